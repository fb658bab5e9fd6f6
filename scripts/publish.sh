#!/bin/sh
# Publishes the packages that "make package" wrote into DIR. The workflow "release" and the rehearsal
# run it. It is safe to run again after a failure.
#
#   publish.sh npm   DIR VERSION URL       with npm's own login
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
case $version in *-*) channel=next ;; *) channel=latest ;; esac
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
cd "$tmp"

# The library comes last, so that nobody can install it before its platform's package exists.
to_npm() {
	for tarball in "$dist"/postrider-bin-*.tgz "$dist/postrider-$version.tgz"; do
		package=$(tar -xzOf "$tarball" package/package.json | jq -r .name)@$version
		published=$(npm view --registry "$destination" "$package" dist.shasum 2>/dev/null) || published=
		case $published in
		"") npm publish --registry "$destination" --access public --tag "$channel" --loglevel warn "$tarball" ;;
		"$(sum 1 "$tarball")") echo "$package is published already" ;;
		*) die "$package is published with other contents; release a new version" ;;
		esac
	done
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
		PENDING | VALIDATING | VALIDATED | PUBLISHING) sleep 10 ;;
		*) die "the portal refused the bundle: $answer" ;;
		esac
	done
}

# portal PATH OPTION... keeps the token out of the list of processes.
portal() {
	path=$1; shift
	echo "Authorization: Bearer $token" | curl --silent --show-error --fail --header @- "$@" "$destination/api/v1/publisher/$path"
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
	crane tag "$image:v$version" "$channel" >&2
	# Helm adds a time to the manifest, so a second push would change the chart's digest.
	if ! crane digest "$destination/charts/postrider:$version" >/dev/null 2>&1; then
		case $destination in 127.0.0.1:*) plain=true ;; *) plain=false ;; esac
		helm push --plain-http=$plain "$dist/postrider-chart-$version.tar.gz" "oci://$destination/charts" >&2
	fi
	crane digest "$image:v$version"
}

"to_$1"
