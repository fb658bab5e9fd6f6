#!/usr/bin/env bash
# cpu.sh FILE COMMAND... runs a command. It appends a line to the file with the CPU seconds of the
# command and of the processes that it has waited for, and the current folder.
file=$1; shift
"$@"
code=$?
LC_ALL=C times >"$file-$$" # in a pipe, it would report on a new shell
LC_ALL=C awk -F '[ms ]+' -v folder="$PWD" 'NR == 2 { printf "%.1f %s\n", 60 * ($1 + $3) + $2 + $4, folder }' "$file-$$" >>"$file"
rm "$file-$$"
exit $code
