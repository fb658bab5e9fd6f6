#!/bin/sh
# Makes the commits and tags of a release in a temporary clone of HEAD, and installs
# the result as users do.
#
#   scripts/release.sh rehearse [VERSION]   then discards them ("make release-rehearsal" runs this)
#   scripts/release.sh tag [VERSION]        then fetches them into this repository
#
# Each module is tagged after its go.mod requires the new tags of its siblings.
# VERSION defaults to the next patch version, or v0.1.0 for the first release.
set -eu
cd "$(dirname "$0")/.."
. scripts/siblings.sh
. scripts/origin.sh
die() { echo "release: $*" >&2; exit 1; }

here=$PWD mode=${1:-} version=${2:-$(next_version)}
case $mode in rehearse | tag) ;; *) die "usage: release.sh rehearse|tag [VERSION]" ;; esac
# PyPI has no other kinds of prerelease.
echo "$version" | grep -qE '^v[01]\.[0-9]+\.[0-9]+(-(alpha|beta|rc)\.?[0-9]+)?$' || die "$version is not a version such as v0.1.0 or v0.1.0-rc.1"
tags=$(for dir in $released; do printf ' %s' "$(tag_name "$dir" "$version")"; done)
for tag in $tags; do
	! git rev-parse -q --verify "refs/tags/$tag" >/dev/null || die "the tag $tag exists already"
done
name=$(git config user.name || echo postrider) email=$(git config user.email || echo release@postrider.invalid)

start_origin
git clone -q "$tmp/origin.git" "$tmp/repo"
cd "$tmp/repo"
git config user.name "$name"; git config user.email "$email"
for dir in $released; do
	tag=$(tag_name "$dir" "$version")
	echo "== $(module_path "$dir") $version"
	commit_modules "all: prepare the tag $tag" "A released module requires its siblings at the same release."
	git tag "$tag"
	git -C "$tmp/origin.git" fetch -q "$PWD" tag "$tag"
	pin "$dir" "$version"
done

try_as_user "$version"
"$tmp/bin/postrider" version

if [ "$mode" = rehearse ]; then
	echo "release: rehearsed $version"
	exit
fi
cd "$here"
for tag in $tags; do git fetch -q --no-tags "$tmp/repo" tag "$tag"; done
echo "release: the tags are in this repository. To publish them, run on main:"
echo "  git merge --ff-only cmd/postrider/$version"
echo "  git push --atomic origin main$tags"
