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

# write_api CHECKOUT FILE PACKAGE writes the API of a checkout into FILE, and that of one package into
# FILE.package. A temporary workspace leaves out the examples and the command, which no program can import.
write_api() (
	cd "$1"
	export GOGC=400 GOWORK="$tmp/go.work"
	sed -E -e '/\.\/examples/d' -e '/\.\/cmd\//d' -e "s,([[:blank:]])\.(/|\$),\1$PWD/," go.work >"$GOWORK"
	# A module without packages keeps the command's versions, which the tests have already compiled.
	if [ "$1" = . ]; then
		mkdir "$tmp/newest"
		sed 's,^module .*,module newest,' cmd/postrider/go.mod >"$tmp/newest/go.mod"
		cp cmd/postrider/go.sum "$tmp/newest"
		echo "use $tmp/newest" >>"$GOWORK"
	fi
	"$apidiff" -m -w "$2" "$root"
	"$apidiff" -w "$2.package" "$root/$3"
	# In a workspace, apidiff records the module of whichever package it loads first, and pairs
	# packages by their path below that module. Both files must therefore name the root module.
	python3 -W ignore -c 'import sys, zipfile
with zipfile.ZipFile(sys.argv[1], "a") as api: api.writestr("module", sys.argv[2])' "$2" "$root"
)

# incompatible ARGUMENT... lists incompatible changes. apidiff exits with 0 even if it finds some, and
# names every internal package that it skips.
incompatible() {
	"$apidiff" -incompatible "$@" 2>"$tmp/log" || die "apidiff failed: $(cat "$tmp/log")"
}

# The adapters' types have moved from relay to relay/driver, behind aliases. apidiff takes each use of
# one for a change. without_moves drops the lines whose two sides differ only in that package.
without_moves() {
	awk -v root="$root" '{
		line = $0
		gsub(root "/relay(/driver)?\\.", "", line)
		at = index(line, ": changed from ")
		sides = at ? substr(line, at + length(": changed from ")) : ""
		half = substr(sides, 1, (length(sides) - length(" to ")) / 2)
		if (sides != half " to " half) print
	}'
}

write_api . "$tmp/new.api" relay/driver
for release in $(awk '!/^#/ { print $3 }' scripts/releases.txt); do
	old=$cache/apidiff/$APIDIFF/$release-$(go env GOVERSION).api
	if [ ! -f "$old" ] || [ ! -f "$old.package" ]; then
		scripts/extract.sh "$release" "$tmp/$release"
		write_api "$tmp/$release" "$tmp/old.api" relay
		mv "$tmp/old.api" "$old"
		mv "$tmp/old.api.package" "$old.package"
	fi
	# outbox.SchemaVersion names the current version of the tables, so its value is meant to change.
	# examples/embedding is in the root module of a release, but it is a program and cannot be imported.
	incompatible -m "$old" "$tmp/new.api" >"$tmp/all"
	sed -e '/^- \.\/outbox\.SchemaVersion: value changed /d' -e '/^- package .*\/examples\/embedding: removed$/d' "$tmp/all" >"$tmp/changes"
	# That comparison does not look inside a moved type, so this one does. The names that relay/driver
	# lacks have stayed in relay.
	incompatible "$old.package" "$tmp/new.api.package" >"$tmp/moved"
	sed -E -e '/^- [[:alnum:]_]+: removed$/d' -e 's,^- ,- ./relay/driver.,' "$tmp/moved" >>"$tmp/changes"
	changes=$(without_moves <"$tmp/changes")
	[ -z "$changes" ] || die "these changes break programs written for the release $release (docs/compatibility.md):
$changes"
done
echo "api-check: passed"
