#!/bin/sh
# Runs the guides' first programs and the libraries' tests, as CI does, on conda-forge's newest
# Python, Node.js and Java, with the newest packages.
#
#   test-runtimes.sh [LIBRARY...]
#
# The libraries are python, typescript and java. The script works in a copy of the checkout, from
# which it removes the pins. It has a cache of its own, and installs the runtimes anew each time.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/copy.sh
die() { echo "test-runtimes: $*" >&2; exit 1; }
libraries=${*:-java python typescript}
for library in $libraries; do [ -f "scripts/sdk-$library.sh" ] || die "unknown library $library; use python, typescript or java"; done
conda=$(command -v micromamba || command -v mamba || command -v conda) || die "the runtimes come from conda-forge; install micromamba"

scripts/deps.sh cc postgres mariadb mongodb maven
checkout=$PWD usual=$cache cache=$cache/runtimes
mkdir -p "$cache"
for server in postgres mongodb; do ln -sfn "$usual/$server" "$cache/$server"; done
GOFLAGS=$(quick_goflags)
export GOFLAGS POSTRIDER_TEST_CACHE="$cache" POSTRIDER_TEST_REQUIRE=all POSTRIDER_TEST_TIER=ci
export PYTHON="$cache/python/bin/python3"
PATH=$cache/nodejs/path:$PATH jdk=$cache/openjdk/lib/jvm

# Each runtime has its own environment, so that no other holds its version back.
install_runtime() {
	rm -rf "${cache:?}/$1"
	"$conda" create -y -q -p "$cache/$1" -c conda-forge --override-channels "$1" >&2
}

# unpin_java selects the newest Spring Boot, and the newest dependencies of the core library.
unpin_java() (
	cd sdk/java
	plugin=org.codehaus.mojo:versions-maven-plugin:$VERSIONS_PLUGIN drivers="mariadb mysql postgresql sqlite"
	set -- -q -B -DgenerateBackupPoms=false '-Dmaven.version.ignore=(?i).*(alpha|beta|rc|-m|jre).*'
	mvn "$@" -Pboot4 -DincludeProperties=spring-boot.version "$plugin:update-properties"
	# The plugin skips a property that only a child uses. So each driver gets version 0 there, and
	# its new version is copied to the parent.
	for driver in $drivers; do sed -i "s,\${$driver.version}</version>,0</version><!-- $driver -->," postrider/pom.xml; done
	mvn "$@" -pl postrider "$plugin:use-latest-releases"
	for driver in $drivers; do
		version=$(sed -n "s,.*<version>\(.*\)</version><!-- $driver -->,\1,p" postrider/pom.xml)
		sed -i "s,<$driver.version>[^<]*,<$driver.version>${version:?}," pom.xml
		sed -i "/<artifactId>$driver-jdbc</{n;s,>[^<]*<,>$version<,;}" ../../docs/guides/java.md # a test compares them
	done
)

# Each of the next three functions installs what a library's tests need, and prints the versions.

prepare_python() {
	install_runtime python
	sed -i 's/==.*//; /^mypy$/d; /^ruff$/d' sdk/python/tools/requirements.txt
	rm -rf "$cache/sdk-python"
	scripts/sdk-python.sh deps >&2
	"$PYTHON" --version
	"$cache/sdk-python/bin/pip" freeze -r sdk/python/tools/requirements.txt | sed '/^## /,$d' | grep ==
}

prepare_typescript() {
	install_runtime nodejs
	mkdir "$cache/nodejs/path"; ln -s ../bin/node ../bin/npm ../bin/npx "$cache/nodejs/path"
	(cd sdk/typescript && node tools/unpin.mjs >&2)
	scripts/sdk-typescript.sh deps >&2
	echo "Node.js $(node --version)"
	node -e 'const { packages } = require("./sdk/typescript/package-lock.json");
		for (const name in packages[""].devDependencies) console.log(`${name}@${packages[`node_modules/${name}`].version}`)'
}

# Maven downloads with the machine's Java, as in "make deps", which has the machine's certificates.
prepare_java() {
	install_runtime openjdk
	unpin_java >&2
	rm -rf "$cache/sdk-java/builds"
	scripts/sdk-java.sh deps >&2
	"$jdk/bin/java" --version | head -1
	sed -n 's,.*<\(.*\)\.version>\(.*\)</.*,\1:\2,p' sdk/java/pom.xml sdk/java/*/pom.xml
	awk -F '[<>]' '$2 == "artifactId" { name = $3 } $2 == "version" && $3 ~ /^[1-9]/ { print name ":" $3 }' sdk/java/postrider/pom.xml
}

steps() {
	run=newest packages= installs=
	. scripts/gotest.sh
	for library in $libraries; do
		"prepare_$library" >"bin/versions-$library" &
		installs="$installs $!" packages="$packages ./internal/test/sdk$library"
	done
	GOGC=400 go list -export ./cmd/postrider >/dev/null # compiles while the downloads run
	for install in $installs; do wait "$install" || failed=install; done
	[ -z "$failed" ] || die "an installation failed; its error is above"
	export JAVA_HOME="$jdk" PATH="$jdk/bin:$PATH"
	gotest "the libraries on the newest versions" env $packages
	echo "== versions"
	for library in $libraries; do xargs <"bin/versions-$library" | fold -s -w 120; echo; done
	rm -rf "$checkout/bin/test/$run"; mkdir -p "$checkout/bin/test"; cp -R "$results" "$checkout/bin/test"
	finish
}
in_copy steps
