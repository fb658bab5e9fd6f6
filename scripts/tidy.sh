#!/bin/sh
# Runs "go mod tidy" in the named module folders, or in all modules of go.work.
#
# Plain "go mod tidy" ignores go.work. In a released module it would download the
# pinned siblings and miss changes made since. This script tidies a copy of go.mod
# that replaces the siblings by their folders, and keeps the pins' checksums.
set -eu
cd "$(dirname "$0")/.."
. scripts/siblings.sh
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
[ $# -gt 0 ] || set -- $released $(scripts/modules.sh all | grep -xF ./examples || true)
export GOWORK=off

for dir in "$@"; do
	dir=${dir%/}; dir=${dir#./}
	if ! echo "$released" | grep -qxF "$dir"; then
		go -C "$dir" mod tidy # the examples have replace directives of their own
		continue
	fi
	with_folders "$dir" >"$tmp/go.mod"
	if [ -f "$dir/go.sum" ]; then cat "$dir/go.sum"; fi >"$tmp/go.sum"
	ours=$(grep "^${root}[ /]" "$tmp/go.sum" || true)
	go -C "$dir" mod tidy -modfile="$tmp/go.mod"
	go mod edit $(for sibling in $released; do echo "-dropreplace=$(module_path "$sibling")"; done) "$tmp/go.mod"
	cmp -s "$tmp/go.mod" "$dir/go.mod" || cp "$tmp/go.mod" "$dir/go.mod"
	{ cat "$tmp/go.sum"; [ -z "$ours" ] || echo "$ours"; } | write_sums "$dir"
done
sync_workspace
# Go adds to go.work.sum whenever it resolves an import for the first time. Resolve all of them now,
# so that no other target changes that file. Stamping the command would leave its version in the module cache.
GOWORK= go list -buildvcs=false -e -deps -test work github.com/nats-io/nats-server/v2 >/dev/null
