#!/bin/sh
# Fails if the exported Go API has changed incompatibly since any release.
# It compares all packages of the released modules, except the internal ones.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/siblings.sh
die() { echo "api-check: $*" >&2; exit 1; }
apidiff=$cache/apidiff/$APIDIFF/apidiff
[ -x "$apidiff" ] || die 'apidiff is missing; run "make deps"'
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT

# write_api CHECKOUT FILE writes the API of a checkout into a file. A temporary workspace
# leaves out the examples and the command, which no program can import.
write_api() (
	cd "$1"
	export GOGC=400 GOWORK="$tmp/go.work"
	sed -E -e '/\.\/examples/d' -e '/\.\/cmd\//d' -e "s,([[:blank:]])\.(/|\$),\1$PWD/," go.work >"$GOWORK"
	"$apidiff" -m -w "$2" "$root"
	# In a workspace, apidiff records the module of whichever package it loads first, and pairs
	# packages by their path below that module. Both files must therefore name the root module.
	python3 -W ignore -c 'import sys, zipfile
with zipfile.ZipFile(sys.argv[1], "a") as api: api.writestr("module", sys.argv[2])' "$2" "$root"
)

write_api . "$tmp/new.api"
for release in $(awk '!/^#/ { print $3 }' scripts/releases.txt); do
	old=$cache/apidiff/$APIDIFF/$release-$(go env GOVERSION).api
	if [ ! -f "$old" ]; then
		scripts/extract.sh "$release" "$tmp/$release"
		write_api "$tmp/$release" "$tmp/old.api"
		mv "$tmp/old.api" "$old"
	fi
	# apidiff exits with 0 even if it finds changes, and names every internal package that it skips.
	changes=$("$apidiff" -m -incompatible "$old" "$tmp/new.api" 2>"$tmp/log") || die "apidiff failed: $(cat "$tmp/log")"
	# outbox.SchemaVersion names the current version of the tables, so its value is meant to change.
	# examples/embedding is in the root module of a release, but it is a program and cannot be imported.
	changes=$(echo "$changes" | sed -e '/^- \.\/outbox\.SchemaVersion: value changed /d' -e '/^- package .*\/examples\/embedding: removed$/d')
	[ -z "$changes" ] || die "these changes break programs written for the release $release (docs/compatibility.md):
$changes"
done
echo "api-check: passed"
