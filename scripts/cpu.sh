#!/usr/bin/env bash
# Runs a test program for "go test -exec", and prints the CPU time of it and of the processes that it
# has waited for. "tiers report" reads that line.
"$@"
code=$?
spent=$POSTRIDER_TEST_RUN/cpu-$$
LC_ALL=C times >"$spent" # in a pipe, it would report on a new shell
LC_ALL=C awk -F '[ms ]+' 'NR == 2 { print "CPU seconds:", 60 * ($1 + $3) + $2 + $4 }' "$spent"
exit $code
