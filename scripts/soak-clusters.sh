#!/bin/sh
# Runs two relays and "consume" on real clusters, through a killed, a silent and a cut-off node.
# Usage: soak-clusters.sh [CLUSTER...]
#
# Each cluster gets namespaces of its own, so its packet filter and its processes touch nothing
# else, and end with it. POSTRIDER_BINARY names a command to test in place of a new build.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
die() { echo "soak-clusters: $*" >&2; exit 2; }
all="patroni galera group-replication rabbitmq valkey nats kafka"
[ $# -gt 0 ] || set -- $all
for name; do
	case " $all " in *" $name "*) ;; *) die "unknown cluster \"$name\"; there are: $all" ;; esac
done
isolated="unshare --net --ipc --pid --mount-proc --kill-child"
[ "$(id -u)" = 0 ] && $isolated true || die "this needs root on Linux, with the right to create namespaces"
scripts/deps.sh clusters
[ -n "${POSTRIDER_BINARY:-}" ] || make build

pg=${POSTGRES%%.*}
PATH=$cache/clusters/bin:$cache/nats:/usr/lib/postgresql/$pg/bin:$cache/postgres/$pg/bin:$cache/rabbitmq/$RABBITMQ/bin:$cache/valkey/$VALKEY/bin:$PATH:/usr/sbin
export POSTRIDER_BINARY="${POSTRIDER_BINARY:-$PWD/bin/postrider}" PYTHONDONTWRITEBYTECODE=1
export SOAK_MYSQLD="$cache/mysql-server/$MYSQL/bin/mysqld" SOAK_KAFKA="$cache/kafka/libs"
data=$(mktemp -d "${POSTRIDER_TEST_TMPDIR:-/tmp}/clusters.XXXXXX")
trap 'rm -rf "$data"' EXIT
trap 'exit 130' INT TERM
chmod 755 "$data"
failed= end=$(($(date +%s) + 30 * 60))
for name; do
	left=$((end - $(date +%s))) logs=$PWD/bin/test/clusters/$name
	[ "$left" -gt 0 ] || die "30 minutes have passed before $name"
	rm -rf "$logs"
	mkdir -p "$logs"
	# The shell stays as the namespace's first process, which collects the orphans of killed nodes.
	SOAK_DATA=$data SOAK_LOGS=$logs timeout --foreground -s KILL "$left" \
		$isolated sh -c 'python3 -u scripts/clusters/soak.py "$1"; exit $?' sh "$name" || failed="$failed $name"
	rm -rf "${data:?}"/*
done
[ -z "$failed" ] || die "failed:$failed; the logs are in bin/test/clusters"
echo "soak-clusters: passed: $*"
