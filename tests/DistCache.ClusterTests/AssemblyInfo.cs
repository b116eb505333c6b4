// No fixture is [Parallelizable]: the processes of one test would starve those of another. See docs/decisions/0015.
[assembly: ReportStarvation]
