// More than a small machine has cores, because tests with several nodes mostly wait for them to find each other.
[assembly: LevelOfParallelism(4)]
// A fixture that observes the whole process, or depends on a short time limit, is [NonParallelizable].
// [CancelAfter] belongs on methods. On a fixture it also limits the sum of the tests, and NUnit then crashes the process.
[assembly: Parallelizable(ParallelScope.Fixtures)]
[assembly: ReportStarvation]
[assembly: FailOnBrokenInvariants]
