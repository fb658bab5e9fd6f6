# Lets CI and the linter share their caches with each other and among clones. Source this file from
# the root of the repository, after versions.sh.

# in_copy COMMAND... runs a command in a copy of the checkout that always has the same path, and
# uses the checkout's history. Clones take turns.
#
# The linter's cache holds absolute paths, at which it reads the nolint comments, so clones that shared
# it would read each other's files. The copy also lets a long run ignore edits in the checkout.
in_copy() (
	if [ "${CHECKOUT_COPY:-}" = "$PWD" ]; then "$@"; exit; fi
	dir=$cache/checkout
	command -v flock >/dev/null || dir=$dir-$(pwd | cksum | cut -d' ' -f1) # clones cannot take turns
	mkdir -p "$dir"
	exec 9>"$dir/lock"
	! command -v flock >/dev/null || flock -n 9 || { echo "waiting for another run in $dir" >&2; flock 9; }
	rm -rf "$dir/src"; mkdir "$dir/src"
	git -c core.quotePath=false ls-files --cached --others --exclude-standard | while read -r file; do
		[ ! -e "$file" ] || echo "$file"
	done | tar -cf - -T - | tar -xf - -C "$dir/src"
	echo "gitdir: $(git rev-parse --absolute-git-dir)" >"$dir/src/.git"
	cd "$dir/src"
	export CHECKOUT_COPY="$PWD"
	("$@") 9>&- # a process that outlives the command must not keep the lock
	exit $?     # without this, dash would not fork above, and so would release the lock
)

# quick_goflags prints GOFLAGS with which our packages compile in a third less time, without inlining
# and debug information. The engine keeps its inlining, because its simulations compute a lot.
quick_goflags() {
	own=github.com/postrider/postrider
	echo "-trimpath $(go env GOFLAGS) '-gcflags=$own/...=-l -dwarf=false' -gcflags=$own/relay/...=-dwarf=false"
}
