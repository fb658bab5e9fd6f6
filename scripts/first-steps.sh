#!/bin/sh
# Runs the demo and the README's quick start with the postrider on PATH. The workflow "test" runs
# this on macOS, and on Windows in Git's Bash.
set -eu
readme=$(cd "$(dirname "$0")/.." && pwd)/README.md
die() { echo "first-steps: $*" >&2; exit 1; }
tmp=$(mktemp -d); trap 'cd /; rm -rf "$tmp"' EXIT
cd "$tmp"
exec </dev/null
export MSYS2_ARG_CONV_EXCL='*' # Git's Bash would rewrite arguments that look like paths.

# prints PATTERN COMMAND... runs a command, and fails unless a line of its output matches.
prints() {
	pattern=$1; shift
	output=$("$@" 2>&1) || die "$* failed:
$output"
	echo "$output"
	echo "$output" | grep -qE "$pattern" || die "$* printed no line that matches $pattern"
}

echo "== the demo"
prints '^committed=[1-9].* lost=0 invented=0 out_of_order=0' postrider demo

echo "== the quick start"
sed -n '/^postrider init /,/^```/p' "$readme" | sed '$d' >quick-start.sh
prints 'delivered 1 event' sh -e quick-start.sh

echo "== a file's URL as the broker"
folder=$(pwd -W 2>/dev/null || pwd) # with the drive on Windows
postrider write --topic orders --payload '"second"'
postrider relay --once --broker "file:///${folder#/}/events.jsonl"
prints second cat events.jsonl

echo "== the printed migrations"
postrider migrate print --dialect sqlite --format sql >tables.sql
grep -q 'CREATE TABLE' tables.sql || die "the printed SQL creates no table"
! grep 'DROP TABLE' tables.sql || die "the printed SQL drops tables"
echo "first-steps: passed"
