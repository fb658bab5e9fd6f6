#!/bin/sh
# Records a database that a release writes. Run it in a checkout of that release, after
# "make build". NAME is the release's name in scripts/releases.txt.
#
#   record.sh NAME bin/postrider postgres://USER@HOST:PORT/DATABASE
#   record.sh NAME bin/postrider mysql://USER@HOST:PORT/DATABASE      (MariaDB, without a password)
#   record.sh NAME bin/postrider sqlite:FILE
#   record.sh NAME bin/postrider mongodb://HOST:PORT/DATABASE
#
# The database must be empty. The .gz file is its dump, with events in every state.
# DIALECT.jsonl is what the release publishes from that state after send.sh.
set -eu
[ $# = 3 ] || { echo "usage: record.sh NAME POSTRIDER DATABASE_URL" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd) postrider=$2 url=$3 dialect=${3%%:*}
out=$here/${1}release receiver=$url format=sql
schema=$(awk -v name="$1" '$1 == name { print $2 }' "$here/../../../../../scripts/releases.txt")
"$postrider" version | grep -q "schema $schema," || { echo "record: $postrider is not the $1 release" >&2; exit 1; }
mkdir -p "$out"
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
export POSTRIDER_DATABASE="$url" POSTRIDER_ADMIN__LISTEN=off

case $dialect in
postgres)
	sql() { psql -q "$url" -c "$1"; }
	dump() { pg_dump --inserts --no-owner --no-privileges "$url" | grep -v -e '^\\' -e '^SET transaction_timeout'; } # for any client and server version
	;;
mysql)
	login=$(echo "$url" | sed 's,mysql://\(.*\)@\(.*\):\(.*\)/\(.*\),--no-defaults -u\1 -h\2 -P\3 \4,')
	sql() { mariadb $login -e "$1"; }
	dump() { mariadb-dump $login --hex-blob | sed '/sandbox mode/d; s/DEFINER=`[^ ]*` //'; }
	;;
sqlite)
	sql() { sqlite3 "${url#sqlite:}" "$1"; }
	dump() { sql .dump; }
	sql 'PRAGMA journal_mode = WAL'
	;;
mongodb) # The brokers below need SQL, so the dump program fills the inbox.
	receiver=sqlite:$tmp/receiver.db format=json
	sql() { sqlite3 "$tmp/receiver.db" "$1"; }
	dump() { go run "$here/dump_mongodb.go" "$url"; }
	sql 'PRAGMA journal_mode = WAL'
	"$postrider" migrate up --database "$receiver"
	;;
esac

# The broker "inbox" records events in the receiver's inbox. The broker "refusing" rejects them.
"$postrider" migrate up
sql "CREATE TABLE refusing (consumer varchar(99), identity varchar(99), PRIMARY KEY (consumer, identity), CHECK (consumer = ''))"
# INSERT IGNORE turns a failed check into a warning.
[ "$dialect" != mysql ] || sql "CREATE TRIGGER refuse BEFORE INSERT ON refusing FOR EACH ROW SIGNAL SQLSTATE '45000'"
cat >"$tmp/postrider.yaml" <<YAML
brokers:
  - {name: inbox, url: "sql+$receiver", options: {record_only: true, consumer: billing}}
  - {name: refusing, url: "sql+$receiver", options: {record_only: true, inbox: refusing}}
  - {name: blocking, url: "sql+$receiver", options: {record_only: true, inbox: refusing, consumer: blocking}}
  - {name: killing, url: "sql+$receiver", options: {record_only: true, inbox: refusing, consumer: killing}}
  - {name: unused, url: "file:$tmp/unused.jsonl"}
routes:
  - {topic: delivered, broker: inbox}
  - {topic: retried, broker: refusing}
  - {topic: blocked, broker: refusing, max_attempts: 1, on_failure: block}
  - {topic: dead, broker: refusing, max_attempts: 1, on_failure: dead_letter}
YAML
branched=
# From the fifth release on, one topic has a branch for each state of a copy.
if "$postrider" pause --help | grep -q -e --branch; then
	branched=branched
	cat >>"$tmp/postrider.yaml" <<YAML
  - topic: branched
    branches:
      - {name: delivered, broker: inbox}
      - {name: paused, broker: unused}
      - {name: retried, broker: refusing}
      - {name: blocked, broker: blocking, max_attempts: 1, on_failure: block}
      - {name: dead, broker: killing, max_attempts: 1, on_failure: dead_letter}
YAML
	"$postrider" pause --config "$tmp/postrider.yaml" --topic branched --branch paused --by operator
fi
retiring=
# From the seventh release on, the record says that a branch is retired. Its copies still wait.
if "$postrider" help | grep -q catalog; then
	retiring=retiring
	echo '  - {topic: retiring, branches: [{name: kept, broker: inbox}, {name: old, broker: unused, retired: false}]}' >>"$tmp/postrider.yaml"
	"$postrider" pause --config "$tmp/postrider.yaml" --topic retiring --branch old --by operator
fi

# write TOPIC FLAG... writes three events of one key: JSON with every attribute, bytes, and a tombstone.
write() {
	topic=$1; shift
	set -- write --topic "$topic" --key "größe/$topic" "$@"
	"$postrider" "$@" --type order.placed --schema-version 2 --subject-version 7 --header "tenant=l'été" --payload '{"total": 1.10, "note": "✓\\"}'
	printf '\000\377\n' | "$postrider" "$@" --content-type application/octet-stream
	"$postrider" "$@" --tombstone
}
for topic in delivered retried blocked dead $branched $retiring; do write $topic; done
"$postrider" relay --once --config "$tmp/postrider.yaml" || [ $? = 1 ] # 1: the refused events are left
if [ -n "$retiring" ]; then
	write retiring
	sed 's/retired: false/retired: true/' "$tmp/postrider.yaml" >"$tmp/retired.yaml"
	"$postrider" relay --once --config "$tmp/retired.yaml" || [ $? = 1 ]
fi
# From the tenth release on, a relay with another broker waits for a confirmation.
[ "$schema" -lt 8 ] || export POSTRIDER_RELAY__CONFIRM_MOVE=file
# From the eighth release on, an operator can retire a branch against a running relay, which then skips it.
if "$postrider" help | grep -q '^ *retire '; then
	cat >"$tmp/overruled.yaml" <<YAML
brokers: [{url: "file:$tmp/overruled.jsonl"}]
routes: [{topic: overruled, branches: [{name: kept}, {name: skipped, type: "order.*"}]}]
YAML
	write overruled
	"$postrider" relay --config "$tmp/overruled.yaml" &
	until "$postrider" events --topic overruled | grep -q 'no pending'; do sleep 1; done
	"$postrider" retire --topic overruled --branch skipped --by operator
	kill $!; wait
	write overruled
fi
# From the ninth release on, an operator can permit a rollback. One event has a long Retry-After.
if "$postrider" retire --help | grep -q -e --rollback; then
	python3 "$here/receiver.py" "$tmp/port" & hook=$!
	until [ -s "$tmp/port" ]; do sleep 1; done
	cat >"$tmp/permitted.yaml" <<YAML
brokers: [{url: "file:$tmp/permitted.jsonl"}, {name: hook, url: "http://127.0.0.1:$(cat "$tmp/port")/", options: {allow_private: 127.0.0.0/8}}]
routes: [{topic: permitted, branches: [{name: kept}, {name: new}]}, {topic: asked, broker: hook}, {topic: taken, broker: hook}]
YAML
	write permitted
	"$postrider" relay --config "$tmp/permitted.yaml" & relay=$!
	write taken
	write asked
	until "$postrider" events --topic asked --json | grep -q '"held": "retry"'; do write taken; sleep 1; done
	until "$postrider" events --topic taken | grep -q 'no pending'; do sleep 1; done
	"$postrider" retire --topic permitted --branch new --rollback --by operator
	kill $relay; wait $relay
	kill $hook
	write permitted
fi
sql 'DROP TABLE refusing'
"$postrider" pause --topic paused --by operator --reason maintenance
write paused
for topic in pending $branched; do write $topic; done
write scheduled --at 2126-01-01T00:00:00Z
write due --at 2s
sleep 3

dump >"$tmp/dump"
gzip -9n <"$tmp/dump" >"$out/$dialect.$format.gz"
"$here/send.sh" "$postrider" "$url" "$tmp/events.jsonl"
cat "$tmp/events.jsonl" >"$out/$dialect.jsonl"
