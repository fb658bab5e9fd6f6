#!/bin/sh
# Runs stages of "make test-all", one after another, and prints the minutes of each:
#
#   test-all.sh "STAGE..." [ARGUMENT...]
#
# It resumes, unless RESUME=0: a stage that has passed today with the same inputs does not run
# again, and within a stage, Go's cache has the packages that have passed. The stages use the folder
# and the compiler's flags of .ci/run, so they share its compiled packages.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/copy.sh
stages=${1:?usage: test-all.sh "STAGE..." [ARGUMENT...]}; shift
GOFLAGS=$(quick_goflags)
# The day is an input, because the stores' variations take turns by it.
inputs() {
	git rev-parse 'HEAD^{tree}'; git diff HEAD --binary; git ls-files -zo --exclude-standard | xargs -0 cksum --
	go version; date -u +%F; echo "$GOFLAGS $*"; env | grep -E '^(POSTRIDER|RAPID|PYTEST)_' | sort
}
tree=$(inputs "$@" | git hash-object --stdin)
[ "${RESUME:-1}" = 0 ] || export RESUMED_TREE="$tree"
export GOFLAGS TEST_RESULTS="$PWD/bin/test"

run_stage() {
	case $stage in
	race | versions) scripts/test.sh "$stage" "$@" ;;
	*) scripts/test.sh full "$stage" "$@" ;;
	esac
}

mkdir -p "$TEST_RESULTS"
summary= code=0
for stage in $stages; do
	began=$(date +%s) verdict=passed record=$TEST_RESULTS/passed-$stage
	if [ -n "${RESUMED_TREE:-}" ] && grep -qsx "$tree" "$record"; then
		verdict='passed earlier'
	elif rm -f "$record"; in_copy run_stage "$@"; then
		echo "$tree" >"$record"
	else
		verdict=FAILED code=1
	fi
	seconds=$(($(date +%s) - began))
	summary=$(printf '%s\n%3d:%02d  %s  make test-all-%s' "$summary" $((seconds / 60)) $((seconds % 60)) "$verdict" "$stage")
done
echo "$summary"
exit $code
