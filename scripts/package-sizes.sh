#!/bin/sh
# Fails if a registry would refuse a package in DIR for its size, or if the release build of the
# command has grown by a jump.
#
#   package-sizes.sh DIR [COMMAND]
set -eu
last_release=71757986 # the bytes of the command for linux/amd64, which each release updates
dist=${1:?usage: package-sizes.sh DIR [COMMAND]} failed=0

# below BYTES REASON FILE...
below() {
	limit=$1 reason=$2; shift 2
	for file; do
		[ -f "$file" ] || continue
		bytes=$(($(wc -c <"$file")))
		[ "$bytes" -lt "$limit" ] || { echo "package-sizes: ${file##*/} has $bytes bytes, want less than $limit: $reason" >&2; failed=1; }
	done
}

below $((100 * 1024 * 1024)) "PyPI's limit for a file" "$dist"/postrider_outbox-*
below 200000000 "npm states no limit, but has refused larger packages" "$dist"/*.tgz
below 1000000000 "Maven Central's limit for a bundle" "$dist"/postrider-maven-*.tar.gz
below $((2048 * 1024 * 1024)) "GitHub's limit for a release's file" "$dist"/*
[ $# = 1 ] || below $((last_release * 11 / 10)) 'a tenth more than the last release; see "The size of the command" in CONTRIBUTING.md' "$2"
exit $failed
