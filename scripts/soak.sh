#!/bin/sh
# Runs one part of the long tests.
# Usage: soak.sh PART [ARGUMENTS FOR GO TEST]
#
# A missing server fails a part. No part uses the race detector. "make test" runs the
# short form of most tests under it, and ARGS=-race adds it here.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
part=${1:?usage: soak.sh stores|model|brokers|commands|chaos|tail|tail-more|adopted-store|adopted|postgres|mysql}
shift
arguments=$*
export POSTRIDER_TEST_REQUIRE=all
failed=

run() { # run "VARIABLE=VALUE …" [FLAGS AND PACKAGES OF GO TEST]
	setting=$1; shift
	echo "== $(date -u +%H:%M:%S) $setting go test $*"
	# shellcheck disable=SC2086
	env $setting go test -count=1 -timeout 2h -p $((2 * $(getconf _NPROCESSORS_ONLN))) $arguments "$@" || failed="$failed\n  $setting $*"
}
long=POSTRIDER_SOAK=1

case $part in
stores)
	# shellcheck disable=SC2046
	run $long $(go list ./store/... | grep -v /store/adopted)
	;;
model)
	run $long ./relay/modeltest
	;;
brokers)
	run $long ./broker/... ./broker/aws/... ./broker/pubsub/... ./consumer/... ./cmd/postrider/internal/e2e
	run POSTRIDER_TEST_NATS_VERSION=2.9 -skip Cluster ./broker/nats ./consumer/nats
	run POSTRIDER_TEST_RABBITMQ_VERSION=3 ./broker/rabbitmq ./consumer/rabbitmq
	run POSTRIDER_TEST_REDIS_VERSION=7.0 ./broker/redis
	;;
commands)
	run $long ./cmd/postrider/internal/cli ./cmd/postrider/internal/plugins ./internal/test/endtoend ./examples/orders/... ./examples/polling/... ./examples/spatial/...
	;;
chaos | tail | tail-more) # the random rounds take turns with the versions, and the tail's tests run on each
	case $part in
	chaos) tests=-skip='AdoptedTablesSoak|Tail' versions="$POSTGRES $POSTGRES_SOAK" ;;
	tail) tests=-run=Tail versions=$POSTGRES ;;
	*) tests=-run=Tail versions=$POSTGRES_SOAK ;;
	esac
	POSTRIDER_TEST_PG_VERSIONS=$(for p in $versions; do printf '%s ' "${p%%.*}"; done)
	export POSTRIDER_TEST_PG_VERSIONS
	run $long "$tests" ./cmd/postrider/internal/chaos
	;;
adopted-store)
	run $long ./store/adopted/...
	;;
adopted)
	run $long -run AdoptedTablesSoak ./cmd/postrider/internal/chaos
	;;
postgres) # every version but the first, which "make test" runs
	for p in ${POSTGRES#* } $POSTGRES_SOAK; do
		version=POSTRIDER_TEST_PG_VERSIONS=${p%%.*}
		run "$version" -run 'TestSuite($|_Postgres|_Unusual)|Tail' ./store/postgres ./store/adopted
		run "$version" -run 'TestPostgres|RunsEachVersion' ./internal/doctor ./internal/test/testenv
		run "$version" -run '^Test(Migrate|AnEvent|Commands_Unusual|Adopt_)/(postgres|PostgreSQL)' ./cmd/postrider/internal/cli
	done
	;;
mysql)
	for m in $MYSQL_SOAK; do
		version=POSTRIDER_TEST_MYSQL_VERSION=$m
		run "$version" -skip '/(MariaDB|mariadb|postgres|pgx|sqlite)' ./store/mysql ./internal/operate ./internal/test/outboxsql
		run "$version" -run '^TestMySQL|TestBroker_MySQL|TestCommands_Unusual/MySQL' ./internal/doctor ./broker/sqlinbox ./cmd/postrider/internal/cli
		run "$version $long" -run 'TestSuite_MySQL' ./store/adopted
	done
	;;
*)
	echo "soak: unknown part $part" >&2
	exit 2
	;;
esac
if [ -n "$failed" ]; then printf "FAILED:%b\n" "$failed"; exit 1; fi
echo "soak: $part passed ($(date -u +%H:%M:%S))"
