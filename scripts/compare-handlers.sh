#!/bin/sh
# Measures the libraries' handlers beside job queues, which it installs into the cache.
# internal/test/handlerbench has the method. It needs Linux and "make deps AREA=typescript".
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
graphile=0.18.0 pgqueuer=1.6.0
peers=$cache/handler-peers/$graphile-$pgqueuer

scripts/sdk-typescript.sh build
export HANDLER_PEERS="$peers"
if [ ! -f "$peers/installed" ]; then
	echo "compare-handlers: will install graphile-worker (npm) and PgQueuer (PyPI) into the cache"
	rm -rf "$peers"
	npm install --prefix "$peers" --ignore-scripts --no-audit --no-fund "graphile-worker@$graphile"
	python3 -m venv "$peers/python"
	"$peers/python/bin/pip" install -q "pgqueuer[asyncpg]==$pgqueuer" uvloop
	touch "$peers/installed"
fi
go build -o "$peers/benchworker" ./examples/internal/benchworker
unset POSTRIDER_TEST_TMPDIR # commits must reach a disk
exec go test ./internal/test/handlerbench -run xxx -bench Handlers -benchtime 1x "$@"
