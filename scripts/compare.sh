#!/bin/sh
# Measures Postrider beside a hand-written loop and Debezium on private servers, and
# prints Markdown tables. It needs Linux, "make deps", Maven and a JDK of version 25
# or later. The first run installs Debezium's jars into the cache.
# cmd/postrider/internal/test/compare describes the method. Arguments go to its test:
#
#   -rounds 3 -samples 10000 -warm 3s -highest 8s
#   -events N           in a backlog; by default 100000 on PostgreSQL, and 30000 elsewhere
#   -rate N             transactions a second; by default 500, and 300 on MongoDB
#   -databases postgres,mysql,mongodb
#   -phases drain,steady,highest,snapshot,standby,distance
#   -only NAMES         contestants, such as postrider,debezium; a wrong name lists all
#   -out FOLDER         an absolute path for the results; by default bin/compare. Its runs are not repeated.
#   -postrider BINARY   an absolute path; by default this checkout is built
#   -beside BINARIES    absolute paths of further builds, with distinct file names, for paired runs
#
# COMPARE_TEST names another test that needs Debezium.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
package=./cmd/postrider/internal/test/compare
jars=$cache/debezium
installed=$jars/$DEBEZIUM-$KAFKA-$JNATS-$(cksum <$package/testdata/pom.xml | cut -d' ' -f1)

fail() { echo "compare: $1" >&2; exit 1; }
[ "$(uname -s)" = Linux ] || fail "it reads CPU time and memory from /proc, so it needs Linux"
command -v javac >/dev/null || fail "install a JDK of version 25 or later"

if [ ! -f "$installed" ]; then
	command -v mvn >/dev/null || fail "install Maven"
	echo "compare: installing Debezium $DEBEZIUM into the cache" >&2
	rm -rf "$jars"; mkdir -p "$jars"
	for profile in engine connect; do
		mvn -q -B -f $package/testdata/pom.xml -P$profile -Ddebezium="$DEBEZIUM" \
			-Dkafka="$KAFKA" -Djnats="$JNATS" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$jars/$profile" >&2
	done
	touch "$installed"
fi
javac -proc:none -cp "$jars/engine/*" -d "$jars/engine" $package/testdata/Engine.java

POSTRIDER_TEST_REQUIRE=all exec go test $package -v -count=1 -timeout 0 -run "^${COMPARE_TEST:-TestCompare}\$" -args \
	-debezium "$jars" -debezium-version "${DEBEZIUM%.Final}" -out "$PWD/bin/compare" "$@"
