# Reads the trx files of .ci/run, because the console's summary leaves out inconclusive tests. Repeats the failures, for a log that is cut
# short. The variable "unavailable" lists the programs that could not be installed, and "steps" names the file with the failed steps.
function plain(text) {
    gsub(/&lt;/, "<", text); gsub(/&gt;/, ">", text); gsub(/&quot;/, "\"", text); gsub(/&#xD;/, "", text); gsub(/&amp;/, "\\&", text)
    return text
}
function attribute(key) {
    return match($0, " " key "=\"[^\"]*\"") ? plain(substr($0, RSTART + length(key) + 3, RLENGTH - length(key) - 4)) : ""
}
function show(text, most, pattern,    lines, count, i) {
    count = split(text, lines, "\n")
    for (i = 1; i <= count && most > 0; i++) if (lines[i] ~ pattern) { print "    " substr(lines[i], 1, 400); most-- }
}
function finish(    program) {
    if (outcome == "") return
    program = message
    if (!sub(/^(OneTimeSetUp: )?Missing program: /, "", program)) program = ""
    sub(/([.,:;] |[.]?\n|[.]$).*/, "", program)
    if (outcome == "Passed") passed++
    else if (outcome == "NotExecuted" && program in lacks) { skipped++; skips[program]++ }
    else {
        failed++
        print (outcome == "NotExecuted" ? "Skipped or inconclusive, which counts as failed" : outcome) ": " name
        show(message, 50, "."); show(trace, 5, "."); show(output, 12, "^(Thread-pool starvation|DISTCACHE_)")

        # A test sees only status 500. The cause is in the log of the process that it has started.
        show(output, 6, "Exception( [(][^)]*[)])?: ")
    }
    outcome = message = trace = output = ""
}
BEGIN {
    for (i = split(unavailable, names, "\n"); i > 0; i--) lacks[names[i]]
    while ((getline line < steps) > 0) { print substr(line, 1, 400); isBroken = 1 }
    RS = "<"
}
/^UnitTestResult / { finish(); name = attribute("testName"); outcome = attribute("outcome") }
/^\/Results>/ { finish() }
outcome != "" && sub(/^Message>/, "") { message = plain($0) }
outcome != "" && sub(/^StackTrace>/, "") { trace = plain($0) }
outcome != "" && sub(/^StdOut>/, "") { output = plain($0) }
END {
    for (program in skips) print "Could not be installed here: " program ". Tests skipped for that: " skips[program]
    if (passed + failed == 0) { print "No test ran."; isBroken = 1 }

    # The last line must not look green when a step has failed.
    if (isBroken && !failed) failed = 1
    printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped
    exit failed > 0
}
