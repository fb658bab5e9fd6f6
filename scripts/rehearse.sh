#!/bin/sh
# Rehearses the release of the packages against registries on loopback, and keeps nothing of it.
# PLATFORMS defaults to all. It must include this machine's, and one of Linux for the image.
# "rehearse.sh rules" runs only the first part, which builds nothing.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/siblings.sh
. scripts/platforms.sh
version=${VERSION:-$(next_version)} platforms=${PLATFORMS:-all} own=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
[ "$platforms" != all ] || platforms=$all_platforms
case " $platforms " in *" $own "*) ;; *) echo "rehearsal: add this machine's $own to PLATFORMS" >&2; exit 1 ;; esac

tools=$cache/rehearsal
[ -d "$tools/python" ] || { echo 'rehearsal: its tools are missing; run "scripts/deps.sh rehearsal"' >&2; exit 1; }
PATH=$tools/python/bin:$tools/npm/node_modules/.bin:$cache/tools/crane/bin:$cache/tools/kubernetes-helm/bin:$PATH
export NPM_CONFIG_UPDATE_NOTIFIER=false NPM_CONFIG_AUDIT=false NO_COLOR=1 MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"
# The new projects have their own Maven repository, which keeps only the artifacts of others.
export POMCHECKER REHEARSAL_REPOSITORY="$tools/repository"
rm -rf "$REHEARSAL_REPOSITORY/io/github/postrider"
[ "${1:-}" != rules ] || exec python3 -B -u scripts/rehearsal/rules.py
exec python3 -B -u scripts/rehearsal/main.py "${version#v}" $platforms
