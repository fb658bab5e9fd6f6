#!/bin/sh
# Runs stages of "make test-all", one after another, and prints the minutes of each:
#
#   test-all.sh "STAGE..." [ARGUMENT...]
#
# A package that has passed with the same inputs does not run again, unless RESUME=0. The stages use
# the folder and the compiler's flags of .ci/run, so they share its compiled packages and its results.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/copy.sh
stages=${1:?usage: test-all.sh "STAGE..." [ARGUMENT...]}; shift
GOFLAGS=$(quick_goflags)
export GOFLAGS RESUME="${RESUME:-1}" TEST_RESULTS="$PWD/bin/test" SERVERS_FOLLOW=1

run_stage() {
	case $stage in
	ci) scripts/test.sh quick "$@" && scripts/test.sh servers "$@" ;;
	race | versions | audit) scripts/test.sh "$stage" "$@" ;;
	*) scripts/test.sh full "$stage" "$@" ;;
	esac
}

summary= code=0
for stage in $stages; do
	began=$(date +%s) verdict=passed
	in_copy run_stage "$@" || { verdict=FAILED; code=1; }
	seconds=$(($(date +%s) - began))
	summary=$(printf '%s\n%3d:%02d  %s  make test-all-%s' "$summary" $((seconds / 60)) $((seconds % 60)) $verdict "$stage")
done
echo "$summary"
exit $code
