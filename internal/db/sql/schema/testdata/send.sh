#!/bin/sh
# send.sh POSTRIDER DATABASE_URL FILE publishes every event of a recorded database into a
# file, except the events that are scheduled for later.
set -eu
export POSTRIDER_DATABASE="$2" POSTRIDER_BROKER="file:$3" POSTRIDER_ADMIN__LISTEN=off
export POSTRIDER_DATABASES__0__RETENTION=876000h # the recorded history must not expire
"$1" version | grep -q 'schema [1-7],' || export POSTRIDER_RELAY__CONFIRM_MOVE=file
if "$1" events --topic branched | grep -q order.placed; then
	export POSTRIDER_CONFIG="${0%/*}/branches.yaml"
	"$1" resume --topic branched --branch paused
	"$1" retry --topic branched --branch blocked --yes
fi
if "$1" events --topic retiring | grep -q order.placed; then
	"$1" resume --topic retiring --branch old
fi
if "$1" events --topic asked | grep -q order.placed; then
	"$1" retry --topic asked --yes
fi
"$1" resume --topic paused
"$1" retry --topic blocked --key größe/blocked --yes
"$1" dead retry --all --yes
"$1" replay --all --yes
# While the recorded Retry-After lasts, the first run holds that key again.
"$1" relay --once || { "$1" retry --topic asked --yes; "$1" relay --once; }
