# Reads trx files, and prints for each fixture the sum of its tests' durations, the number of its tests, and its name.
function attribute(key) {
    return match($0, " " key "=\"[^\"]*\"") ? substr($0, RSTART + length(key) + 3, RLENGTH - length(key) - 4) : ""
}
BEGIN { RS = "<" }

# A file has all results first, and then the definitions, which name the fixtures.
/^UnitTestResult / {
    split(attribute("duration"), time, ":")
    secondsOfTest[FILENAME, attribute("testId")] += time[1] * 3600 + time[2] * 60 + time[3]
}
/^UnitTest / { id = attribute("id") }
/^TestMethod / {
    fixture = attribute("className")
    gsub(/&quot;/, "\"", fixture)
    seconds[fixture] += secondsOfTest[FILENAME, id]
    tests[fixture]++
}
END { for (fixture in seconds) printf "%5.0f s %5d tests  %s\n", seconds[fixture], tests[fixture], fixture }
