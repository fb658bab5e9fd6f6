#!/bin/sh
# Prints the packages that a run of the tests covers. They start in this order, so the slowest are first.
#
#   packages.sh plain           those whose tests start no server
#   packages.sh servers         all others; CI runs both
#   packages.sh quick           the plain ones, and those of the others that have many quick tests
#   packages.sh cacheable       the plain ones whose results Go may cache
#   packages.sh stage STAGE     a stage of "make test-all"; each package is in exactly one
#   packages.sh long FOLDER...  those with tests that have a long form, in and below the folders
set -eu
cd "$(dirname "$0")/.."
commands=./cmd/postrider/internal
slowest="$commands/test/consumetest $commands/test/operatortest $commands/test/relaytest ./relay/modeltest ./relay/scenariotest
	./store/adopted ./store/mysql ./store/postgres ./internal/operate ./internal/test/sdkjava ./internal/test/sdkpython
	./internal/test/sdktypescript ./store/mongodb $commands/test/chaos"
# Linking the servers' clients takes longer than the quick tests of most other packages.
many_quick_tests="$commands/(test/(consume|operator|relay)test|cli|cli/relaycmd|demo)|./relay/(scenario|model)test|./store/sqlite|./consumer|."

# tested prints each package that has tests, followed by the word "servers" if they can start one.
tested() {
	list=$(go list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.TestImports}} {{.XTestImports}}{{end}}' work) || return
	echo "$list" | sed -E 's,^github.com/postrider/postrider,.,; s, .*/test/(testenv|clitest)[] ].*, servers,; s, \[.*,,; s,/testenv$,& servers,'
}

case ${1:-} in
plain) packages=$(tested | grep -v ' ') ;;
servers) packages=$(tested | sed -n 's/ servers$//p') ;;
quick) packages=$(tested | grep -xE "[^ ]*|($(echo "$many_quick_tests" | sed 's/\./\\./g')) servers" | cut -d' ' -f1) ;;
cacheable) # Go does not notice what another process reads, or a change outside the package's module
	packages=$(tested | grep -v ' ' | while read -r package; do
		grep -qE '"os/exec"|"\.\.|/test/vectors"' "$package"/*_test.go || echo "$package"
	done)
	;;
stage)
	packages=$(tested | cut -d' ' -f1 | while read -r package; do
		case $package/ in
		$commands/test/chaos/) stage=chaos ;;
		./cmd/* | ./admin/* | ./internal/operate/*) stage=commands ;;
		./store/* | ./internal/db/*) stage=stores ;;
		./broker/* | ./consumer/*) stage=brokers ;;
		./internal/test/* | ./examples/*) stage=libraries ;;
		*) stage=engine ;;
		esac
		[ $stage != "$2" ] || echo "$package"
	done)
	;;
long)
	shift
	long='tier\.(Soak|Soaking|Scale|FullSize)\(|brokertest\.(Run|Outage)\(|testenv\.Browser\('
	packages=$(grep -rlE --include='*_test.go' --exclude-dir=testdata "$long" "$@" | xargs -n1 dirname | sed -E 's,^(\./)?,./,' | sort -u)
	;;
*) packages= ;;
esac
[ -n "$packages" ] || { echo "packages: \"$*\" selects none" >&2; exit 2; }
printf '%s\n' $slowest | grep -xF "$packages" || true
echo "$packages" | grep -vxF "$(printf '%s\n' $slowest)" || true
