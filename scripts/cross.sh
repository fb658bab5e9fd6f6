#!/bin/sh
# Builds without cgo for the platforms that are released, or for those named:
# the binary into bin/, and every library, used by the binary or not.
set -eu
cd "$(dirname "$0")/.."
. scripts/platforms.sh
[ "${1:-all}" != all ] || set -- $all_platforms
for platform in "$@"; do
	export CGO_ENABLED=0 GOOS="${platform%/*}" GOARCH="${platform#*/}"
	out=$PWD/bin/postrider-$GOOS-$GOARCH; [ "$GOOS" != windows ] || out=$out.exe
	echo "== CGO_ENABLED=0 GOOS=$GOOS GOARCH=$GOARCH go build ./cmd/postrider"
	go build -trimpath -tags grpcnotrace -o "$out" ./cmd/postrider
	# This compiles every package. "go build ./..." would also link the command again.
	for dir in $(scripts/modules.sh); do go -C "$dir" list -trimpath -tags grpcnotrace -export ./... >/dev/null; done
done
