#!/bin/sh
# Keeps the versions at which the released modules require each other up to date.
#
#   scripts/pin.sh           updates stale pins and commits the result
#   scripts/pin.sh --check   lists stale pins, and fails if there are any
#
# "go install ...@main" refuses a go.mod with replace directives, so each go.mod
# requires its siblings at a commit of this repository: a pin. A commit cannot name
# itself, so each level of the dependency order needs a commit of its own.
set -eu
cd "$(dirname "$0")/.."
. scripts/siblings.sh
. scripts/origin.sh
die() { echo "pin: $*" >&2; exit 1; }

# Packages that only tests import, such as internal/test/testenv.
helpers='internal/*test*'

# changed_inputs DIR COMMIT prints the files that go into builds of DIR's module and
# differ between COMMIT and HEAD.
changed_inputs() (
	cd "$1"
	commit=$2
	set -f
	set -- ':!*_test.go' ':(exclude,glob)**/testdata/**' ":(exclude,glob)$helpers/**" \
		$(git ls-files '*/go.mod' | sed 's,\(.*\)/go.mod,:!\1/,')
	embedded=$(git grep --no-color --no-line-number --no-full-name '^//go:embed ' -- '*.go' "$@" | awk '{
		dir = $1; sub(/[^\/]*:\/\/go:embed$/, "", dir)
		for (i = 2; i <= NF; i++) { gsub(/^["`]|["`]$/, "", $i); sub(/^all:/, "", $i); print dir $i, dir $i "/*" }
	}')
	git diff --name-only --no-renames "$commit" HEAD -- go.mod '*.go' '*.s' '*.c' '*.h' '*.syso' $embedded "$@"
	# A user's "go mod tidy" loads the imports of our tests, so they must exist.
	for helper in $(git ls-files ":(glob)$helpers/**/*.go" ':(exclude,glob)**/testdata/**' | sed 's,/[^/]*$,,' | sort -u); do
		git cat-file -e "$commit:./$helper" 2>/dev/null || echo "$helper"
	done
)

# why_stale DIR prints why DIR's module needs a new pin, or nothing.
why_stale() (
	version=$(pins "$1")
	case $version in
	'') exit ;;
	*[[:space:]]*) echo "it is required at several versions:" $version; exit ;;
	*[-.]??????????????-????????????) commit=${version##*-} ;;
	*) commit=refs/tags/$(tag_name "$1" "$version") ;;
	esac
	if ! git merge-base --is-ancestor "$commit" HEAD 2>/dev/null; then
		echo "$version is not in the history of HEAD"
		exit
	fi
	files=$(changed_inputs "$1" "$commit")
	[ -z "$files" ] || echo "$(echo "$files" | wc -l | tr -d ' ') of its files changed after $version, such as $(echo "$files" | head -1)"
)

case ${1:-} in '' | --check) ;; *) die "usage: pin.sh [--check]" ;; esac
shallow=$(git rev-parse --is-shallow-repository) || die "pins name commits, so this needs a git clone"
[ "$shallow" = false ] || die 'this clone is shallow and may lack the pinned commits; run "git fetch --unshallow"'

if [ "${1:-}" = --check ]; then
	stale=
	for dir in $released; do
		reason=$(why_stale "$dir")
		[ -z "$reason" ] || { echo "pin: $(module_path "$dir") is stale: $reason" >&2; stale=1; }
	done
	[ -z "$stale" ] || die 'users would build stale code; run "make pin"'
	exit
fi

git diff --quiet HEAD || die "commit or stash your changes first: a pin can only name committed code"
start_origin
scripts/tidy.sh $released
commit_modules "all: tidy the released modules" "A module must list what its siblings require before it can be installed."

pending=
commit_pins() {
	commit_modules "all: pin ${pending:-the sibling modules}" '"go install" and "go get" build sibling modules at the required versions.'
	pending=
}
for dir in $released; do
	[ -n "$(pins "$dir")" ] || continue
	git diff --quiet HEAD -- "$dir/go.mod" || commit_pins
	reason=$(why_stale "$dir")
	if [ -n "$reason" ]; then
		pin "$dir" main
		pending="${pending:+$pending and }$(echo "$dir" | sed 's/^\.$/the root module/')"
	else
		pin "$dir" "$(pins "$dir")" # restores checksums that a merge lost
	fi
done
commit_pins
echo "pin: all pins are current"
