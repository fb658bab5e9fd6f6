#!/bin/sh
# Writes the packages for this platform into dist/: a .tar.gz, the wheels, npm tarballs and jars
# and, on Linux, a .deb, an .rpm and an OCI image archive. It needs no tag, container engine
# or registry.
# VERSION=1.2.3 overrides the version, which otherwise names the tag or the commit.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/siblings.sh
die() { echo "package: $*" >&2; exit 1; }
os=$(go env GOHOSTOS) arch=$(go env GOHOSTARCH)
PATH=$cache/tools/goreleaser/bin:$PATH
command -v goreleaser >/dev/null || die 'goreleaser is missing; run "make deps"'
[ "$os" != linux ] || command -v umoci >/dev/null || die 'umoci is missing; run "make deps"'

# describe prints HEAD's release tag, or a version in the form of Go's pseudo-versions.
describe() {
	[ -e .git ] || { echo v0.0.0-devel; return; } # a source archive
	dirty=; git diff --quiet HEAD || dirty=+dirty
	tag=$(git tag --points-at HEAD | sed -n 's,^\(cmd/postrider/\)\{0\,1\}\(v[0-9].*\),\2,p' | head -1)
	[ -z "$tag" ] || { echo "$tag$dirty"; return; }
	base=$(next_version)-0.
	git describe --tags --match 'v[0-9]*' --exclude '*-*' >/dev/null 2>&1 || base=v0.0.0-
	echo "$base$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd)-$(git rev-parse HEAD | cut -c1-12)$dirty"
}
version=${VERSION:-$(describe)}; version=${version#v}
echo "$version" | grep -qE '^[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.+-]+)?$' || die "VERSION=$version is not a version such as 1.2.3"

tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
# "goreleaser release" has no flag for one platform, so a copy of its file names only this one.
{
	sed "s/goos: \[.*/goos: [$os]/; s/goarch: \[.*/goarch: [$arch]/" .goreleaser.yaml
	echo "dist: $tmp/dist"
} >"$tmp/goreleaser.yaml"
PACKAGE_VERSION=$version goreleaser release --snapshot --skip=sbom --timeout 2h --config "$tmp/goreleaser.yaml" >"$tmp/log" 2>&1 ||
	{ cat "$tmp/log" >&2; die "goreleaser failed"; }
[ "$os" != linux ] || scripts/image.sh "$tmp"/dist/*/postrider "$version" "$tmp/dist/postrider_${version}_${os}_$arch.oci.tar"

rm -rf dist; mkdir dist
mv "$tmp/dist/postrider_${version}_${os}_$arch".* dist/
for library in python typescript; do VERSION=$version "scripts/sdk-$library.sh" package "$PWD/dist" "$tmp"/dist/*/postrider >/dev/null; done
VERSION=$version scripts/sdk-java.sh package dist "$tmp"/dist/*/postrider
(cd dist && { sha256sum postrider* 2>/dev/null || shasum -a 256 postrider*; } >checksums.txt)
ls -1 dist/*
