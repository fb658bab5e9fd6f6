#!/bin/sh
# Tests all modules of go.work with the race detector. Then it tests a released module
# alone (alone.sh) if its own go.mod selects other dependency versions than go.work does,
# and outbox with the oldest Go it promises. "go test ./..." at the root would
# leave the nested modules out without a word. Installs nothing.
# Arguments go to each go test.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
failed=
step() { # step DIR COMMAND…
	dir=$1; shift
	title=$(printf '%.200s' "$dir: $*")
	echo "== $title"
	(cd "$dir" && env "$@") || failed="$failed\n  $title"
}
# Packages mostly wait for servers, so more of them run at once than there are cores.
parallel=$((2 * $(getconf _NPROCESSORS_ONLN)))
# SQLite and its C library are C translated to Go, which the race detector makes many
# times slower and in which it could find nothing of ours.
plain='-race=false -d=checkptr=0'
# The project's own lint tests read files and run scripts. The race detector makes them seven times slower.
lint=internal/test/lint
packages=$(go list -e work | grep -v "/$lint\$")
# Packages start in the order given. The slowest go first, so that they do not run alone at the end.
slowest='./store/adopted ./store/postgres ./relay ./relay/modeltest ./store/mysql ./store/sqlite'
# shellcheck disable=SC2086
step . go test -race -p $parallel -gcflags="modernc.org/sqlite/lib=$plain" -gcflags="modernc.org/libc/...=$plain" \
	-gcflags="modernc.org/memory=$plain" "$@" $slowest $packages
step . go test "$@" ./$lint
versions() ( # versions DIR [WRAPPER] lists the third-party modules that the tests of DIR use
	cd "$1"; shift
	list=$("$@" go list -deps -test -f '{{with .Module}}{{.Path}} {{.Version}}{{end}}' ./...) &&
		echo "$list" | grep -v '^github.com/postrider/' | sort -u
)
for dir in $(scripts/modules.sh); do
	if own=$(versions "$dir" "$PWD/scripts/alone.sh") && [ "$own" = "$(versions "$dir")" ]; then
		echo "== $dir: alone it uses the versions that were just tested"
	else # -short starts no server: the first pass has done that
		step "$dir" "$PWD/scripts/alone.sh" go test -short -p $parallel "$@" ./...
	fi
done
step outbox GOWORK=off GOTOOLCHAIN="$GO_OLD" go test "$@" ./...
if [ -n "$failed" ]; then printf "FAILED:%b\n" "$failed"; exit 1; fi
echo "test: all modules passed"
