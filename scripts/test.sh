#!/bin/sh
# Runs one tier of the tests. It installs nothing.
#
#   test.sh quick       the quick tests, which need only Go
#   test.sh servers     what CI adds to quick: real servers, the long simulations, and the engine under the race detector
#   test.sh area AREA   one area of areas.txt, under the race detector
#   test.sh all         everything but the soak, mostly under the race detector
#
# Further arguments go to "go test".
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
tier=${1:?usage: test.sh quick|servers|area AREA|all [ARGUMENT...]}; shift
run=$tier
if [ "$tier" = area ]; then run=area-$1; packages=$(scripts/area.sh packages "$1"); shift; fi
. scripts/gotest.sh
unset POSTRIDER_TEST_TIER
export POSTRIDER_TEST_REQUIRE="${POSTRIDER_TEST_REQUIRE-all}"
launcher=env
# "make test" and CI give the model the same histories each time. The other runs draw new ones.
case $tier in quick | servers) export RAPID_SEED="${RAPID_SEED:-1}" ;; esac

# SQLite and its C library are C translated to Go, which the race detector makes many
# times slower and in which it could find nothing of ours. The detector multiplies the memory that
# a heap takes, so these tests collect garbage at Go's default pace.
race() {
	title=$1 plain='-race=false -d=checkptr=0'; shift
	gotest "$title, under the race detector" "$launcher" -race -parallel "$cores" -exec 'env -u GOGC' \
		-gcflags="modernc.org/sqlite/lib=$plain" -gcflags="modernc.org/libc/...=$plain" -gcflags="modernc.org/memory=$plain" "$@"
}

# versions [WRAPPER] lists the third-party modules that the tests of the current folder use.
versions() {
	list=$("$@" go list -deps -test -f '{{with .Module}}{{.Path}} {{.Version}}{{end}}' ./...) &&
		echo "$list" | grep -v '^github.com/postrider/' | sort -u
}

# Linking a test program with the servers' clients takes longer than most packages' quick tests. So
# quick leaves a package whose tests import testenv to CI, unless it is named here, the slowest first.
commands='./cmd/postrider/internal/test/consumetest ./cmd/postrider/internal/test/operatortest ./cmd/postrider/internal/test/relaytest ./cmd/postrider/internal/cli'
always_quick="$commands ./relay/scenariotest ./relay/modeltest ./store/sqlite ./cmd/postrider/internal/demo ./consumer ."
quick_packages() {
	list=$(go list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.TestImports}} {{.XTestImports}}{{end}}' work) &&
		echo "$always_quick" && echo "$list" | grep -v '/internal/test/testenv[] ]' | cut -d' ' -f1
}

# Packages start in the order given. The slowest go first, so that they do not run alone at the end.
slowest="./cmd/postrider/internal/test/chaos $commands ./store/adopted ./store/postgres ./relay/scenariotest ./relay/modeltest ./store/mysql ./store/sqlite"
slowest=$slowest' ./internal/test/sdkjava ./internal/test/sdkpython ./internal/test/sdktypescript'
slowest_with_servers="$commands ./store/adopted ./store/mysql ./store/postgres ./internal/operate ./internal/test/sdkjava"
slowest_with_servers=$slowest_with_servers' ./internal/test/sdkpython ./internal/test/sdktypescript ./store/mongodb ./cmd/postrider/internal/test/chaos'
# These count a database's work, or repeat a store's suite with other settings or columns. Only
# their areas run them under the race detector.
repetitions='^TestCost($|_)|S22_HotQueriesUse|^TestSuite_(S51_Empty|TimeZones|UnusualSettings|Latin1)'
repetitions=$repetitions'|^TestSuite_SQLite$/^(status|text_id|untouched)$|^TestSuite_Postgres$/^status$'
# These take minutes under it.
repetitions=$repetitions'|S94_GonePausesTheURL|Concurrency_FailuresOnTheSameHost'

case $tier in
quick)
	unset POSTRIDER_SOAK
	packages=$(quick_packages)
	echo "Compiling and running the quick tests. On two cores, this takes about two minutes, and four the first time."
	gotest "the quick tests" env -short "$@" $packages
	finish
	"$tiers" ran "$results"/*
	echo 'The rest need servers or take long. "make deps test AREA=NAME" runs an area of scripts/areas.txt,'
	echo '".ci/run --pull-request" what each change must pass, and "make deps test-all" everything.'
	exit
	;;
servers)
	export POSTRIDER_TEST_TIER=ci
	# This tier runs each test of the source that quick skipped for it, or has no result for.
	left=$("$tiers" left bin/test/quick/*) || { echo 'test: run "make test" first' >&2; exit 1; }
	# The engine's tests run in simulated time, so they can use the processor whenever the others wait.
	# -short leaves out the long simulations, which run below without the race detector.
	(
		launcher=nice
		race "the engine" -short "$@" ./relay/scenariotest ./relay/internal/...
		[ -z "$failed" ]
	) >"$POSTRIDER_TEST_RUN/engine.log" 2>&1 &
	engine=$!
	gotest "the tests with servers" env "${left%% *}" $slowest_with_servers ${left#* } "$@"
	race "the consumer and the admin API" -short "$@" ./consumer ./admin
	wait $engine || failed="$failed\n  the engine, under the race detector"
	cat "$POSTRIDER_TEST_RUN/engine.log"
	# Arguments may select tests.
	[ $# -gt 0 ] || "$tiers" audit-ci bin/test/quick/* "$results"/* || failed="$failed\n  CI did not reach some tests"
	;;
area)
	race "$run" "$@" $packages
	;;
all)
	# These packages run other programs, or repeat concurrent code that its own package tests under
	# the race detector. Their areas use the detector, and so does the argument -race.
	drivers='/examples/|/internal/test/|/internal/(cli|capture|adopt|debezium/importer|operate|sql/schema|migrate)$'
	packages=$(go list -e $slowest work | grep -Ev '/(test/lint|internal/test/chaos|relay/(model|scenario)test)$')
	gotest "the commands, the libraries and the examples" env "$@" $(echo "$packages" | grep -E "$drivers")
	race "all other packages" -skip "$repetitions" "$@" $(echo "$packages" | grep -Ev "$drivers")
	race "the short simulations" -short "$@" ./relay/scenariotest
	gotest "chaos, the simulations, the model and the project's rules" env "$@" \
		./cmd/postrider/internal/test/chaos ./relay/scenariotest ./relay/modeltest ./internal/test/lint
	gotest "the repetitions" env -run "$repetitions" "$@" \
		./store/postgres ./store/mysql ./store/adopted ./store/mongodb ./store/sqlite ./broker/webhook
	# Arguments may select tests.
	[ $# -gt 0 ] || "$tiers" audit "$results"/* || failed="$failed\n  some tests are in no tier"
	top=$PWD
	# The libraries require older versions than the workspace selects. Those are mostly the servers'
	# clients, so the tests run at CI's tier. The engine and the tests of other programs are left out.
	for dir in $(scripts/modules.sh); do
		cd "$top/$dir"
		alone=$(echo "$dir" | sed 's,[a-z][a-z]*,..,g')/scripts/alone.sh
		own=$(versions "$alone") && [ "$own" = "$(versions)" ] ||
			gotest "$dir, with the dependency versions of its own go.mod" "env POSTRIDER_TEST_TIER=ci $alone" "$@" \
				$("$alone" go list ./... | grep -Ev '/postrider/(relay|internal/test)(/|$)')
	done
	cd "$top/outbox"
	gotest "outbox, with the oldest Go that it supports" "env GOWORK=off GOTOOLCHAIN=$GO_OLD" "$@" ./...
	;;
*)
	echo "test: unknown tier $tier" >&2
	exit 2
	;;
esac
finish
