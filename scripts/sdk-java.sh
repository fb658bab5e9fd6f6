#!/bin/sh
# The chores of the Java libraries in sdk/java. Only "deps" uses the network.
#
#   deps             resolves all plugins and dependencies into a Maven repository in the cache
#   lint             runs Error Prone on all modules and their tests, and NullAway on the main source
#   mvn ARGUMENT...  runs Maven in the current folder, with that repository
#   copy DIR         copies what a build reads, so that DIR/sdk/java builds outside the checkout
#   package DIR [BINARY...]
#                    writes the jars, and an archive that holds them in the layout of a Maven repository;
#                    postrider-bin has a jar with a classifier for each binary, and depends on all of them
#   classpath [KIND] builds the starter's tests if needed, and prints a class path: "service" (the default)
#                    for io.github.postrider.e2e.OrderService, or "boot3" or "boot4" for the test suite
#   bench URL...     compares a write with a hand-written INSERT; each JDBC URL names an empty database
#
# VERSION=1.2.3 names the version of the jars.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
. "$root/scripts/versions.sh"
. "$root/scripts/platforms.sh"
die() { echo "sdk-java: $*" >&2; exit 1; }
resolved=$cache/sdk-java/$(cat "$root"/sdk/java/pom.xml "$root"/sdk/java/*/pom.xml | cksum | cut -d' ' -f1)

# A build ends before the optimizing compiler would pay off. Error Prone uses the internals of javac.
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$cache/sdk-java/repository ${MAVEN_OPTS:-}"
# Verifying the bytecode of Maven and its plugins only slows its start. Tests run in another JVM, which verifies.
MAVEN_OPTS="-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote $MAVEN_OPTS"
for package in api code comp file main model parser processing tree util; do
	MAVEN_OPTS="$MAVEN_OPTS --add-opens=jdk.compiler/com.sun.tools.javac.$package=ALL-UNNAMED"
done

need_deps() { [ -f "$resolved" ] || die 'the Java dependencies are missing or out of date; run "make deps AREA=java"'; }
copy() { tar -cf - -C "$root" --exclude target LICENSE outbox/migrations outbox/names_rules.go sdk/java sdk/vectors | tar -xf - -C "$1"; }
enter_copy() { tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT; copy "$tmp"; cd "$tmp/sdk/java"; }
# quietly COMMAND... shows the output only if the command fails. Maven's -q would hide the warnings.
quietly() { "$@" >"$tmp/log" 2>&1 || { sed "/^\[INFO\]/d; s,$tmp/,," "$tmp/log" >&2; exit 1; }; }

# start_artifact NAME POM makes an artifact's folder, and sets $stem to the start of its files' names.
start_artifact() { stem=$tmp/io/github/postrider/$1/$version/$1-$version; mkdir -p "${stem%/*}"; cp "$2" "$stem.pom"; }
# add_jar SUFFIX ARGUMENT... adds a jar to that artifact.
add_jar() { suffix=$1; shift; jar --create --file "$stem$suffix.jar" --date 2026-01-01T00:00:00Z "$@"; }

package_library() {
	start_artifact "$1" "$1/pom.xml"
	cp "$1/target/$1-$version.jar" "$stem.jar"; cp "$stem.jar" "$out"
	add_jar -sources -C "$1/src/main/java" .
	quietly javadoc -J-XX:TieredStopAtLevel=1 -quiet -notimestamp -encoding UTF-8 -Xdoclint:none -d "$1/target/javadoc" \
		-classpath "$(cat "$1/target/classpath")" -sourcepath "$1/src/main/java" $(find "$1/src/main/java" -name '*.java')
	add_jar -javadoc -C "$1/target/javadoc" .
}

# Each binary is in one jar, because Maven Central limits the bytes that a project publishes.
package_command() {
	start_artifact postrider-bin postrider-bin.pom
	mkdir -p bin/META-INF; cp "$root/LICENSE" "$root/NOTICE" bin/META-INF
	for binary; do
		platform=$(platform_of "$binary"); platform=${platform%/*}-${platform#*/}
		case $platform in windows-*) program=postrider.exe ;; *) program=postrider ;; esac
		mkdir -p "bin/postrider-bin/$platform"; cp "$binary" "bin/postrider-bin/$platform/$program"
		add_jar "-$platform" -C bin META-INF -C bin "postrider-bin/$platform"
		cat >>platforms.xml <<-END
		    <dependency>
		      <groupId>io.github.postrider</groupId>
		      <artifactId>postrider-bin</artifactId>
		      <version>$version</version>
		      <classifier>$platform</classifier>
		      <scope>runtime</scope>
		    </dependency>
		END
	done
	sed '/<dependencies>/r platforms.xml' postrider-bin.pom >"$stem.pom"
	add_jar "" -C bin META-INF
	# Maven Central requires these two even of an artifact without Java code.
	echo "The command is written in Go. Its source and manual are at https://github.com/postrider/postrider." >README.txt
	add_jar -sources README.txt; add_jar -javadoc README.txt
}

case ${1:-} in
deps)
	[ ! -f "$resolved" ] || exit 0
	echo "deps: will install the Java libraries' plugins and dependencies (Maven) into the cache"
	# Plugins resolve some of their dependencies only when they run, so each module builds an empty test.
	enter_copy
	for pom in */pom.xml; do
		src=${pom%/*}/src; rm -r "$src"; mkdir -p "$src/test/java/empty"
		echo 'package empty; class EmptyTest {}' >"$src/test/java/empty/EmptyTest.java"
	done
	for profile in lint boot4; do
		quietly mvn -B -P$profile -Dexec.skip -Dmaven.install.skip install dependency:build-classpath
	done
	touch "$resolved"
	;;
lint)
	need_deps; enter_copy
	quietly mvn -B -o -Plint -Dexec.skip test-compile
	;;
mvn)
	need_deps; shift
	exec mvn -B -o "$@"
	;;
copy)
	copy "${2:?usage: $0 copy DIR}"
	;;
package)
	out=$(mkdir -p "${2:?usage: $0 package DIR [BINARY...]}" && cd "$2" && pwd)
	version=${VERSION:-0.0.0-devel}; version=${version%%+*}
	shift 2
	for binary; do set -- "$@" "$(cd "$(dirname "$binary")" && pwd)/${binary##*/}"; shift; done
	need_deps; enter_copy
	sed -i.bak "s/0\.0\.0-SNAPSHOT/$version/" pom.xml */pom.xml postrider-bin.pom
	quietly mvn -B -o -Dmaven.test.skip package dependency:build-classpath -Dmdep.outputFile=target/classpath
	start_artifact postrider-parent pom.xml
	for pom in */pom.xml; do package_library "${pom%/*}"; done
	[ $# = 0 ] || package_command "$@"
	COPYFILE_DISABLE=1 tar -czf "$out/postrider-maven-$version.tar.gz" -C "$tmp" io/github/postrider
	;;
classpath)
	kind=${2:-service}
	case $kind in service | boot3 | boot4) ;; *) die "usage: $0 classpath [service|boot3|boot4]" ;; esac
	need_deps; enter_copy
	# A build is named after its sources and appears by one rename, so it is safe without a lock.
	# The lock only keeps concurrent callers from each making the same build.
	if command -v flock >/dev/null; then exec 9>"$cache/sdk-java/builds.lock"; flock 9; fi
	builds=$cache/sdk-java/builds; starter=postrider-spring-boot-starter
	sum=$(find ../.. -type f -exec cksum {} + | sort | cksum | cut -d' ' -f1); build=$builds/$sum
	if [ ! -d "$build" ]; then
		quietly mvn -B -o -DskipCoreTests -Pclasspath test-compile
		mkdir -p "$builds"; find "$builds" -mindepth 1 -maxdepth 1 -mtime +7 -exec rm -rf {} +
		staged=$(mktemp -d "$builds/staged.XXXXXX")
		cp -R $starter/target "$staged/$sum"; cp -R postrider/target/classes "$staged/$sum/core"
		mv "$staged/$sum" "$builds" 2>/dev/null || [ -d "$build" ] || die "cannot create $build"
		rm -rf "$staged"
	fi
	touch "$build"
	case $kind in
	service) libraries=$(cat "$build/service.classpath"):$(tr : '\n' <"$build/suite.classpath" | grep /org/postgresql/postgresql/) ;;
	boot3) libraries=$(cat "$build/suite.classpath") ;;
	boot4)
		list=$resolved.boot4 # it depends only on the POMs
		if [ ! -f "$list" ]; then
			quietly mvn -B -o -Pclasspath,boot4 -Dmaven.main.skip -Dexec.skip compile
			cp $starter/target/suite.classpath "$list.$$"; mv "$list.$$" "$list"
		fi
		libraries=$(cat "$list")
		;;
	esac
	echo "$build/core:$build/classes:$build/test-classes:$libraries"
	;;
bench)
	shift; [ $# -gt 0 ] || die "usage: $0 bench JDBC-URL..."
	need_deps; enter_copy; cd postrider
	quietly mvn -B -o test-compile dependency:build-classpath -Dmdep.outputFile=classpath
	for url; do java -cp "target/classes:target/test-classes:$(cat classpath)" io.github.postrider.WriteBenchmark "$url"; done
	;;
*) die "usage: $0 deps|lint|mvn ARGUMENT...|copy DIR|package DIR [BINARY...]|classpath [KIND]|bench URL..." ;;
esac
