#!/bin/sh
# Publishes the packages that "make package" wrote into DIR. The workflow "release" and the rehearsal
# run it. It is safe to run again after a failure.
#
#   publish.sh npm   DIR VERSION URL       with NPM_TOKEN, or else with npm's own login
#   publish.sh maven DIR VERSION URL       through the API of Maven Central's portal, with CENTRAL_USERNAME,
#                                          CENTRAL_PASSWORD, SIGNING_KEY (armored) and SIGNING_PASSPHRASE
#   publish.sh oci   DIR VERSION REGISTRY  the image and the chart, with Docker's login; prints the image's digest
set -eu
. "$(dirname "$0")/versions.sh"
PATH=$cache/tools/crane/bin:$cache/tools/kubernetes-helm/bin:$PATH
die() { echo "publish: $*" >&2; exit 1; }
case ${1:-}:$#:${4:+given} in
npm:4:given | maven:4:given | oci:4:given) ;;
*) die "usage: publish.sh npm|maven|oci DIR VERSION DESTINATION" ;;
esac
dist=$(cd "$2" && pwd) version=${3#v} destination=${4%/}
[ -f "$dist/postrider-$version.tgz" ] || die "$dist has no packages of $version; run \"make package VERSION=$version\""
(cd "$dist" && shasum -a 256 --quiet -c checksums.txt >&2) || die "the packages differ from their checksums"
pause=${POLL_SECONDS:-10}
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
cd "$tmp"

# channel PUBLISHED... prints the tag for this version. "latest" is the highest full release, and
# until there is one the highest candidate, because an install by name must not get npm's empty 0.0.0.
# A version that a registry gets late does not take a higher version's tag.
channel() {
	sorted=$(printf '%s\n' "$@" "$version" | grep -vxF 0.0.0 | tr - '~' | sort -V | tr '~' -)
	highest=$(echo "$sorted" | tail -1) full=$(echo "$sorted" | grep -v -e - | tail -1)
	case $version in "${full:-$highest}") echo latest ;; "$highest") echo next ;; *) echo earlier ;; esac
}

# npm lists a version only after a scan, which takes longer for a large package. An install silently
# omits a platform's package that is not listed, so the library waits for all of them.
to_npm() {
	echo '{}' >package.json # npm then reads this folder's settings
	[ -z "${NPM_TOKEN:-}" ] || echo "//${destination#*://}/:_authToken=\${NPM_TOKEN}" >.npmrc
	deadline=$(($(date +%s) + 3 * 3600))
	for tarball in "$dist"/postrider-bin-*.tgz; do upload "$tarball"; done
	for tarball in "$dist"/postrider-bin-*.tgz; do await_listing "$tarball"; done
	upload "$dist/postrider-$version.tgz"
	await_listing "$dist/postrider-$version.tgz"
}

name_of() { tar -xzOf "$1" package/package.json | jq -r .name; }

upload() {
	name=$(name_of "$1")
	npm view --registry "$destination" --json "$name" versions >answer 2>log ||
		[ "$(jq -r .error.code answer)" = E404 ] || die "npm cannot list $name: $(cat log)"
	versions=$(jq -r '[.] | flatten[] | strings' answer)
	if echo "$versions" | grep -qxF "$version"; then
		echo "$name@$version is published already"
	# Only the verbose log says why npm does not trust the workflow. npm asks for a second factor only
	# if its standard output is a terminal.
	elif npm publish --registry "$destination" --access public --tag "$(channel $versions)" --loglevel verbose "$1" 2>log; then
		echo "$name@$version is uploaded"
	elif grep -qE 'previously (staged|published)' log; then
		echo "$name@$version was uploaded by an earlier run"
	else
		die "npm refused $name@$version:
$(cat log)"
	fi
}

await_listing() {
	package=$(name_of "$1")@$version
	until listed=$(npm view --registry "$destination" "$package" dist.shasum 2>log) && [ -n "$listed" ]; do
		[ "$(date +%s)" -lt "$deadline" ] || die "npm has not listed $package within three hours; run this again when it has. $(cat log)"
		sleep "$pause"
	done
	[ "$listed" = "$(sum 1 "$1")" ] || die "$package is published with other contents; release a new version"
	echo "$package is listed"
}

# The portal publishes all artifacts of a bundle or none.
to_maven() {
	token=$(printf %s "${CENTRAL_USERNAME:?}:${CENTRAL_PASSWORD:?}" | base64 | tr -d '\n')
	answer=$(portal "published?namespace=io.github.postrider&name=postrider&version=$version")
	if [ "$(printf %s "$answer" | jq .published)" = true ]; then
		echo "io.github.postrider:postrider:$version is published already"
		return
	fi
	write_bundle
	id=$(portal "upload?name=postrider-$version&publishingType=AUTOMATIC" --form 'bundle=@bundle.zip;type=application/octet-stream')
	while true; do
		answer=$(portal "status?id=$id" --request POST --retry 5)
		case $(printf %s "$answer" | jq -r .deploymentState) in
		PUBLISHED) return ;;
		PENDING | VALIDATING | VALIDATED | PUBLISHING) sleep "$pause" ;;
		*) die "the portal refused the bundle: $answer" ;;
		esac
	done
}

# portal PATH OPTION... keeps the token out of the list of processes. A refusal's reason is in the body.
portal() {
	path=$1; shift
	: >body
	echo "Authorization: Bearer $token" |
		curl --silent --show-error --fail-with-body --output body --header @- "$@" "$destination/api/v1/publisher/$path" ||
		die "the portal refused ${path%%\?*}: $(cat body)"
	cat body
}

write_bundle() (
	export GNUPGHOME="$tmp/gnupg"; mkdir -m 700 "$GNUPGHOME"
	trap 'gpgconf --kill gpg-agent' EXIT
	printf '%s\n' "${SIGNING_KEY:?}" | gpg --quiet --batch --import
	tar -xzf "$dist/postrider-maven-$version.tar.gz"
	for file in io/github/postrider/*/*/*; do
		printf '%s\n' "${SIGNING_PASSPHRASE:-}" | gpg --quiet --batch --pinentry-mode loopback --passphrase-fd 0 --armor --detach-sign "$file"
		openssl md5 -r "$file" | cut -d' ' -f1 | tr -d '\n' >"$file.md5"
		for kind in 1 256; do sum $kind "$file" >"$file.sha$kind"; done
	done
	zip -0 -q -r -D bundle.zip io
)

sum() { shasum -a "$1" <"$2" | cut -d' ' -f1 | tr -d '\n'; }

# Pushing the same contents again changes nothing. The chart comes last, because it names the image.
to_oci() {
	image=$destination/postrider
	for archive in "$dist"/*.oci.tar; do
		[ -f "$archive" ] || die "$dist has no image; add linux/amd64 or linux/arm64 to PLATFORMS"
		layout=$(mktemp -d "$tmp/layout.XXXXXX"); tar -xf "$archive" -C "$layout"
		reference=$image@$(jq -r '.manifests[0].digest' "$layout/index.json")
		crane push "$layout" "$reference" >&2
		set -- "$@" --manifest "$reference"
	done
	crane index append "$@" --tag "$image:v$version" >&2
	tags=$(crane ls "$image")
	crane tag "$image:v$version" "$(channel $(echo "$tags" | sed -n 's/^v//p'))" >&2
	# Helm adds a time to the manifest, so a second push would change the chart's digest.
	if ! crane digest "$destination/charts/postrider:$version" >/dev/null 2>&1; then
		case $destination in 127.0.0.1:*) plain=true ;; *) plain=false ;; esac
		helm push --plain-http=$plain "$dist/postrider-chart-$version.tar.gz" "oci://$destination/charts" >&2
	fi
	crane digest "$image:v$version"
}

"to_$1"
