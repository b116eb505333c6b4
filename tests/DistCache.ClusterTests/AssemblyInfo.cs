// A fixture runs alone, unless it is [Parallelizable] because it does not depend on short time limits. See docs/decisions/0015.
// The longest fixtures have an [Order], so that none of them begins when the other workers have nothing left to do.
[assembly: LevelOfParallelism(4)]
[assembly: ReportStarvation]
[assembly: FailOnBrokenInvariants]
