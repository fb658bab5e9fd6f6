#!/bin/sh
# Runs one part of the long tests.
# Usage: soak.sh PART [ARGUMENTS FOR GO TEST]
#
# A missing server fails a part. No part uses the race detector. "make test-all" runs the
# short form of most tests under it, and ARGS=-race adds it here.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
part=${1:?usage: soak.sh stores|model|brokers|commands|chaos|tail|adopted-store|adopted|postgres|mysql|mongodb}
shift
arguments=$*
export POSTRIDER_TEST_REQUIRE=all POSTRIDER_SOAK_SIZE="${POSTRIDER_SOAK_SIZE:-10}"
run=soak-$part
. scripts/gotest.sh

run() { # run "VARIABLE=VALUE …" [FLAGS AND PACKAGES OF GO TEST]
	setting=$1; shift
	gotest "$run: $setting" "env $setting" -timeout 2h -parallel "$cores" $arguments "$@"
}

# long "FOLDER …" [FLAGS OF GO TEST] runs the packages whose tests have a long form, in that form.
long() {
	selection=$(scripts/packages.sh long $1); shift
	run POSTRIDER_SOAK=1 "$@" $selection
}

# Below the full size, an older server gets the stores' tests without their variations.
variations=
[ "$POSTRIDER_SOAK_SIZE" -ge 100 ] || variations=POSTRIDER_TEST_TIER=ci

case $part in
stores)
	long "store/postgres store/mysql store/sqlite"
	;;
model)
	export RAPID_CHECKS=$((1 + POSTRIDER_SOAK_SIZE / 4)) # of each kind of history on MariaDB, where one takes many seconds
	long "relay"
	;;
brokers)
	long "broker consumer cmd/postrider/internal/test/e2e"
	run POSTRIDER_TEST_NATS_VERSION=2.9 -skip Cluster ./broker/nats ./consumer/nats
	run POSTRIDER_TEST_RABBITMQ_VERSION=3 ./broker/rabbitmq ./consumer/rabbitmq
	run POSTRIDER_TEST_REDIS_VERSION=7.0 ./broker/redis ./consumer/redis
	;;
commands)
	long "admin cmd/postrider/internal/capture cmd/postrider/internal/cli cmd/postrider/internal/test/consumetest cmd/postrider/internal/test/operatortest cmd/postrider/internal/test/relaytest cmd/postrider/internal/reconcile internal examples"
	;;
chaos | tail) # the tests take turns with the versions
	if [ "$part" = chaos ]; then tests=-skip='AdoptedTablesSoak|Tail|MongoDB'; else tests=-run=Tail; fi
	POSTRIDER_TEST_PG_VERSIONS=$(for p in $POSTGRES $POSTGRES_SOAK; do printf '%s ' "${p%%.*}"; done)
	export POSTRIDER_TEST_PG_VERSIONS
	long "cmd/postrider/internal/test/chaos" "$tests"
	;;
adopted-store)
	long "store/adopted" -skip '^TestSuite_(Postgres|SQLite)$|/^(postgres|mariadb|sqlite)$' # those are the same in "make test-all"
	;;
adopted)
	run POSTRIDER_SOAK=1 -run AdoptedTablesSoak ./cmd/postrider/internal/test/chaos
	;;
postgres) # every version but the first, which the other tiers run
	for p in ${POSTGRES#* } $POSTGRES_SOAK; do
		version=POSTRIDER_TEST_PG_VERSIONS=${p%%.*}
		run "$version $variations" -run 'TestSuite($|_Postgres|_Unusual)|Tail' ./store/postgres ./store/adopted
		run "$version" -run 'TestPostgres|RunsEachVersion' ./internal/operate/sqldoctor ./internal/test/testenv
		run "$version" -skip SpringModulith -run '^Test(Migrate|AnEvent|Commands_Unusual|Adopt_)/(postgres|PostgreSQL)' ./cmd/postrider/internal/cli/... ./cmd/postrider/internal/test/operatortest ./cmd/postrider/internal/test/relaytest
	done
	;;
mysql)
	for m in $MYSQL_SOAK; do
		version=POSTRIDER_TEST_MYSQL_VERSION=$m
		run "$version $variations" -skip '/(MariaDB|mariadb|postgres|pgx|sqlite)' ./store/mysql
		run "$version" -skip '/(MariaDB|mariadb|postgres|pgx|sqlite)' ./internal/operate ./internal/test/outboxsql # MySQL is a variation there
		run "$version" -run '^TestMySQL|TestBroker_MySQL|TestCommands_Unusual/MySQL' ./internal/operate/sqldoctor ./broker/sqlinbox ./cmd/postrider/internal/test/relaytest
		run "$version POSTRIDER_SOAK=1" -run 'TestSuite_MySQL' ./store/adopted
	done
	;;
mongodb)
	run POSTRIDER_SOAK=1 -run 'TestChaos_MongoDB' ./cmd/postrider/internal/test/chaos
	long "store/mongodb mongoinbox"
	for m in $MONGODB_SOAK; do
		version=POSTRIDER_TEST_MONGODB_VERSION=$m
		run "$version" ./store/mongodb ./internal/db/mongodb/... ./internal/operate/mongoops ./internal/operate/mongoconn ./internal/receive/inboxdocs
		run "$version POSTRIDER_SOAK=1" -run 'TestChaos_MongoDBFailovers' ./cmd/postrider/internal/test/chaos
	done
	;;
*)
	echo "soak: unknown part $part" >&2
	exit 2
	;;
esac
finish
