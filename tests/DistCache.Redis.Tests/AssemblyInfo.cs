[assembly: ReportStarvation]
