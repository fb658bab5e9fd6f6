#!/bin/sh
# extract.sh COMMIT FOLDER writes the files of a commit, given by its full hash, into a folder.
#
# A shallow clone may lack the commit. It is then fetched from a remote into a temporary
# repository, so that the clone stays as it is.
set -eu
[ $# = 2 ] || { echo "usage: extract.sh COMMIT FOLDER" >&2; exit 2; }
mkdir -p "$2"
commit=$1 folder=$(cd "$2" && pwd)
cd "$(dirname "$0")/.."
tmp=$(mktemp -d); trap 'rm -rf "$tmp"' EXIT

fetch() {
	git init -q --bare "$tmp"
	for remote in $(git remote); do
		if git --git-dir="$tmp" fetch -q --depth 1 "$(git remote get-url "$remote")" "$commit"; then return; fi
	done
	echo "extract: this clone lacks the commit $commit, and no remote provided it; use a clone with the full history" >&2
	exit 1
}

git cat-file -e "$commit^{commit}" 2>/dev/null || { fetch; export GIT_DIR="$tmp"; }
git archive -o "$tmp/files.tar" "$commit"
tar -xf "$tmp/files.tar" -C "$folder"
