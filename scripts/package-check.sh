#!/bin/sh
# Checks what "make package" wrote into dist/ for this platform. It unpacks each package
# outside the checkout, checks its contents, and runs the demo from the .deb and from the image.
# It installs nothing.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
dist=$PWD/dist
PATH=$PATH:/usr/sbin
die() { echo "package-check: $*" >&2; exit 1; }
for tool in dpkg-deb rpm umoci jq readelf; do command -v $tool >/dev/null || die "$tool is missing; run \"make deps\""; done
set -- "$dist"/postrider_*_"$(go env GOHOSTARCH)".deb
[ -f "$1" ] || die 'dist/ has no packages for this platform; run "make package"'
name=${1%.deb}
version=${name#"$dist"/postrider_}; version=${version%%_*}
(cd "$dist" && sha256sum --quiet -c checksums.txt)
sizes=$PWD/scripts/package-sizes.sh
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT
cd "$tmp"

# has WHAT TEXT PATTERN fails unless a line of TEXT matches PATTERN.
has() { printf '%s\n' "$2" | grep -qE -- "$3" || die "$1: no line matches $3 in:
$2"; }
# files FILE... fails unless each file exists and has content.
files() { for file in "$@"; do [ -s "$file" ] || die "$file is missing or empty"; done; }
# demo COMMAND... runs the demo with an empty environment and checks its last line.
demo() {
	output=$(env -i "$@" demo --events 200 </dev/null 2>&1) || die "the demo failed:
$output"
	echo "$output" | tail -1
	has demo "$output" '^committed=[1-9].* lost=0 invented=0 out_of_order=0$'
}
common="etc/postrider/postrider.yaml usr/bin/postrider usr/lib/systemd/system/postrider.service
	usr/lib/systemd/system/postrider-consume@.service usr/lib/systemd/system/postrider-reconcile@.service
	usr/share/man/man1/postrider.1.gz usr/share/man/man1/postrider-migrate-up.1.gz usr/share/doc/postrider/NOTICE
	usr/share/bash-completion/completions/postrider usr/share/fish/vendor_completions.d/postrider.fish"

echo "== .deb"
dpkg-deb --raw-extract "$name.deb" deb
binary=$tmp/deb/usr/bin/postrider unit=deb/usr/lib/systemd/system/postrider.service
(cd deb && files $common usr/share/doc/postrider/copyright usr/share/zsh/vendor-completions/_postrider)
has conffiles "$(cat deb/DEBIAN/conffiles)" '^/etc/postrider/postrider.yaml$'
has unit "$(cat $unit)" '^ExecStart=/usr/bin/postrider relay --config /etc/postrider/postrider.yaml$'
user=$(sed -n 's/^User=//p' $unit)
has postinst "$(cat deb/DEBIAN/postinst)" "useradd .* $user\$"
! dpkg-deb --contents "$name.deb" | grep -vE '^[-d]rw.r-.r-. root/root ' || die "these files of the .deb have a wrong mode or owner"
sections=$(readelf --wide --sections "$binary")
! echo "$sections" | grep -E '\.symtab|debug_info' || die "the binary is not stripped"
"$sizes" "$dist" "$binary"
"$binary" version | grep -F "v$version" || die "the binary is not version $version"
bash -n deb/usr/share/bash-completion/completions/postrider
has "man page" "$(gzip -dc deb/usr/share/man/man1/postrider.1.gz)" '^\.TH POSTRIDER 1 '
demo "$binary"

echo "== .rpm"
query() { rpm --dbpath "$tmp/rpmdb" --query --package "$@" "$name.rpm"; }
rpm --dbpath "$tmp/rpmdb" --checksig --nosignature --quiet "$name.rpm" || die "the digests of the .rpm are wrong"
listing=$(query --queryformat '[%{FILENAMES} %{FILEUSERNAME} %{FILEDIGESTS} %{FILEFLAGS:fflags}\n]')
for file in $common; do has .rpm "$listing" "^/$file root $(sha256sum <"deb/$file" | cut -d' ' -f1) "; done
has .rpm "$listing" '^/etc/postrider/postrider.yaml .* cn$' # configuration that an upgrade does not replace
has .rpm "$listing" '^/usr/share/licenses/postrider/LICENSE '
has .rpm "$listing" '^/usr/share/zsh/site-functions/_postrider '
has "scripts of the .rpm" "$(query --scripts)" "useradd .* $user\$"

echo "== .tar.gz"
mkdir tar; tar -xzf "$name.tar.gz" -C tar
(cd tar && files LICENSE NOTICE deploy/postrider.yaml deploy/systemd/postrider.service man/man1/postrider.1.gz \
	completions/postrider.bash completions/postrider.zsh completions/postrider.fish)
[ -x tar/postrider ] && cmp tar/postrider "$binary" || die "the .tar.gz does not hold the executable of the .deb"

echo "== wheels, npm tarballs and jars"
mkdir wheel npm
python3 -m zipfile -e "$dist"/postrider_outbox-*linux*_"$(uname -m)".whl wheel
cmp wheel/*.data/scripts/postrider "$binary" || die "the wheel does not hold the executable of the .deb"
[ -f wheel/postrider/py.typed ] || die "the wheel does not hold the Python library"
tar -xzf "$dist"/postrider-bin-*-linux-"$(node -p process.arch)".tgz -C npm
cmp npm/package/postrider "$binary" || die "the platform's npm tarball does not hold the executable of the .deb"
has "the TypeScript library" "$(tar -tzf "$dist/postrider-${version%%+*}.tgz")" '^package/dist/index\.d\.ts$'
has "the Java library" "$(python3 -m zipfile -l "$dist/postrider-${version%%+*}.jar")" '^db/postrider/liquibase/changelog\.xml '
has "the Maven repository" "$(tar -tzf "$dist"/postrider-maven-*.tar.gz)" '/postrider-parent-.*\.pom$'
mkdir maven; tar -xzf "$dist"/postrider-maven-*.tar.gz -C maven
jars=$dist/postrider-${version%%+*}.jar:$(echo maven/io/github/postrider/postrider-bin/*/"postrider-bin-${version%%+*}-linux-${name##*_}.jar")
java -cp "$jars" io.github.postrider.Command version | grep -F "v$version" || die "the jar of postrider-bin does not run version $version"

echo "== image"
mkdir oci; tar -xf "$name.oci.tar" -C oci
rootless=; [ "$(id -u)" = 0 ] || rootless=--rootless
umoci unpack $rootless --image "oci:$(umoci list --layout oci)" image
rootfs=$tmp/image/rootfs
(cd oci && files $(jq -r '.[] | .Config, .Layers[]' manifest.json))
(cd "$rootfs" && files usr/share/zoneinfo.zip usr/share/doc/postrider/LICENSE)
grep -q 'BEGIN CERTIFICATE' "$rootfs/etc/ssl/certs/ca-certificates.crt" || die "the image has no CA certificates"
has "mode of the image's /tmp" "$(stat -c %a "$rootfs/tmp")" '^1777$'
config=oci/$(jq -r '.[0].Config' oci/manifest.json)
account=$(jq -r .config.User "$config") entrypoint=$(jq -r '.config.Entrypoint[0]' "$config")
has "user of the image" "$account" '^[1-9][0-9]*:[1-9][0-9]*$'
cmp "$rootfs$entrypoint" "$binary"
if [ -z "$rootless" ]; then
	# A container engine provides /dev/null. The demo needs it to start its relays.
	mkdir "$rootfs/dev"; install -m 666 /dev/null "$rootfs/dev/null"
	demo $(jq -r '.config.Env[]' "$config") "$(command -v chroot)" --userspec="$account" "$rootfs" "$entrypoint"
else
	echo "not root, so the image's binary runs without chroot"
	demo "$rootfs$entrypoint"
fi
echo "package-check: passed"
