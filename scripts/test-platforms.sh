#!/bin/sh
# Runs Postrider on stand-ins for other platforms: test-platforms.sh [windows] [arm64] [image]
#
# Wine is not Windows, QEMU is not an ARM processor, and runc is only the lowest layer of a container
# engine. The tests are in scripts/standins. They need root on Debian for amd64, with Linux 6.7 or later.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
die() { echo "test-platforms: $*" >&2; exit 1; }
[ $# -gt 0 ] || set -- windows arm64 image
for part; do [ -f "scripts/standins/test_$part.py" ] || die "unknown part $part; use windows, arm64 or image"; done
[ "$(id -u) $(uname -sm)" = "0 Linux x86_64" ] || die "run this as root, on Linux for amd64"
began=$(date +%s)
scripts/deps.sh "$@"

failed=0
(cd scripts/standins && POSTRIDER_TEST_CACHE=$cache python3 -B -m unittest -v $(printf 'test_%s ' "$@")) || failed=1
echo "== the stand-ins took $(($(date +%s) - began)) s"
exit $failed
