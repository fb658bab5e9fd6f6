#!/bin/sh
# Writes all packages into dist/, or into the new folder that the argument names: archives with their
# SBOMs, wheels, npm tarballs, jars and the chart and, for Linux, a .deb, an .rpm and an OCI image.
# It needs no tag, container engine or registry.
#
#   PLATFORMS  "all", or a list such as "linux/arm64 darwin/arm64". The default is this machine's.
#   VERSION    the version of every package. The default names the tag or the commit.
#   REGISTRY   makes REGISTRY/postrider the chart's default image, and marks the npm packages as to be published.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/siblings.sh
. scripts/platforms.sh
die() { echo "package: $*" >&2; exit 1; }
out=${1:-dist} platforms=${PLATFORMS:-$(go env GOHOSTOS)/$(go env GOHOSTARCH)}
[ $# = 0 ] || [ ! -e "$out" ] || die "$out exists already; name a new folder"
[ "$platforms" != all ] || platforms=$all_platforms
for platform in $platforms; do
	case " $all_platforms " in *" $platform "*) ;; *) die "unknown platform $platform; use \"all\" or some of: $all_platforms" ;; esac
done
PATH=$cache/tools/goreleaser/bin:$cache/tools/syft/bin:$cache/tools/kubernetes-helm/bin:$PATH
for tool in goreleaser syft helm; do command -v $tool >/dev/null || die "$tool is missing; run \"scripts/deps.sh packaging\""; done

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
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH VERSION="$version"

# "goreleaser release" has no flag for the platforms, so a copy of its file names them.
{
	sed "s/targets: \[.*/targets: [$(echo $platforms | tr '/ ' _,)]/" .goreleaser.yaml
	echo "dist: $tmp/built"
} >"$tmp/goreleaser.yaml"
goreleaser release --snapshot --timeout 4h --config "$tmp/goreleaser.yaml" >"$tmp/log" 2>&1 ||
	{ cat "$tmp/log" >&2; die "goreleaser failed"; }
dist=$tmp/dist; mkdir "$dist"
mv "$tmp/built/postrider_${version}_"* "$dist"

set -- "$tmp"/built/postrider_*/postrider*
for library in python typescript java; do "scripts/sdk-$library.sh" package "$dist" "$@" >/dev/null; done
for binary; do
	platform=$(platform_of "$binary"); arch=${platform#*/}
	[ "${platform%/*}" != linux ] || python3 scripts/image.py "$binary" "$arch" "$version" "$dist/postrider_${version}_linux_$arch.oci.tar"
done

# Helm's own name for the chart's archive is that of the npm tarball.
cp -RL deploy/helm/postrider "$tmp/chart"
sed "s,^  repository: ,&${REGISTRY:+$REGISTRY/}," deploy/helm/postrider/values.yaml >"$tmp/chart/values.yaml"
helm package "$tmp/chart" --version "$version" --app-version "$(echo "v$version" | tr + -)" --destination "$tmp" >/dev/null
mv "$tmp/postrider-$version.tgz" "$dist/postrider-chart-$version.tar.gz"

(cd "$dist" && { sha256sum postrider* 2>/dev/null || shasum -a 256 postrider*; } >checksums.txt)
rm -rf "$out"; mv "$dist" "$out"
ls -1 "$out"/*
