# Functions that let the go command download this repository's modules from a
# temporary bare clone, as users download them from the real origin.
# Other scripts source this file after siblings.sh.

# start_origin creates the folder $tmp, which is removed on exit, and publishes HEAD.
start_origin() {
	tmp=$(mktemp -d)
	trap 'chmod -R u+w "$tmp"; rm -rf "$tmp"' EXIT
	trap 'exit 1' HUP INT TERM
	git init -q --bare --initial-branch=main "$tmp/origin.git"
	publish

	# The module cache is private, so that a version of our own modules is never
	# taken from the shared cache or left in it. Links to all other modules save
	# unpacking them again.
	shared=$(go env GOMODCACHE) proxy=$(go env GOPROXY)
	link_all "$shared" "$tmp/mod" cache github.com
	link_all "$shared/github.com" "$tmp/mod/github.com" postrider
	link_all "$shared/cache/download" "$tmp/mod/cache/download" github.com
	link_all "$shared/cache/download/github.com" "$tmp/mod/cache/download/github.com" postrider
}

# link_all FROM TO EXCEPT... links the entries of the folder FROM into the folder TO.
link_all() (
	from=$1 to=$2; shift 2
	mkdir -p "$to"
	[ ! -d "$from" ] || find "$from/" -mindepth 1 -maxdepth 1 $(printf '! -name %s ' "$@") \
		-exec sh -c 'ln -s "$@" "$0"' "$to" {} +
)

# publish makes HEAD the origin's main branch. Tags in HEAD's history come along.
publish() { git -C "$tmp/origin.git" fetch -q --update-shallow "$PWD" +HEAD:refs/heads/main; }

# as_user COMMAND... runs a command outside the workspace, with our module path
# pointing at the origin. Other modules come from the shared cache or GOPROXY.
# CGO_ENABLED=0 and -trimpath match "make package", so that both
# share most compiled dependencies in the build cache.
as_user() (
	n=${GIT_CONFIG_COUNT:-0} owner=${root%/*}
	exec env GIT_CONFIG_COUNT=$((n + 1)) \
		"GIT_CONFIG_KEY_$n=url.file://$tmp/origin.git.insteadOf" "GIT_CONFIG_VALUE_$n=https://$root" \
		GOPRIVATE="$owner" GONOPROXY="$owner" GONOSUMDB="$owner" \
		GOPROXY="file://$shared/cache/download,$proxy" GOMODCACHE="$tmp/mod" GOBIN="$tmp/bin" \
		GOWORK=off CGO_ENABLED=0 "$@"
)

# pin DIR QUERY makes every released module that requires DIR's module require the
# version that QUERY ("main" or a version) has at the origin, with its checksums.
pin() (
	path=$(module_path "$1")
	answer=$(cd "$tmp" && as_user go mod download -json "$path@$2") || { echo "$answer" >&2; exit 1; }
	field() { echo "$answer" | sed -n "s/^	\"$1\": \"\(.*\)\",*\$/\1/p"; }
	version=$(field Version)
	for dir in $released; do
		[ -n "$(required "$1" "$dir/go.mod")" ] || continue
		GOWORK=off go mod edit -require="$path@$version" "$dir/go.mod"
		{
			awk -v path="$path" '$1 != path' "$dir/go.sum"
			echo "$path $version $(field Sum)"
			echo "$path $version/go.mod $(field GoModSum)"
		} | write_sums "$dir"
	done
)

# commit_modules SUBJECT BODY commits changed module files, if any, and publishes them.
commit_modules() (
	sync_workspace
	! git diff --quiet HEAD || exit 0
	# Pseudo-versions are ordered by commit time, to the second. The version of main
	# must be higher than every version that main requires.
	earliest=$(($(git log -1 --format=%ct) + 1))
	[ "$(date +%s)" -ge "$earliest" ] || sleep 1
	[ "$(date +%s)" -ge "$earliest" ] || export GIT_COMMITTER_DATE="$earliest +0000"
	git commit -q -a -m "$1" -m "$2"
	git --no-pager log -1 --format='%h %s'
	publish
)

# try_as_user QUERY installs the command as $tmp/bin/postrider and builds a package
# of each library module, all at QUERY ("main" or a version).
try_as_user() (
	libraries="outbox relay broker/aws broker/pubsub"
	cd "$tmp"
	echo "== go install $root/cmd/postrider@$1"
	as_user go install -trimpath "$root/cmd/postrider@$1"

	# Each library is tried alone, and then all are tried in one application.
	for packages in $libraries "$libraries"; do
		cd "$(mktemp -d "$tmp/app.XXXXXX")"
		echo 'module example.com/app' >go.mod
		{ echo 'package app'; for p in $packages; do echo "import _ \"$root/$p\""; done; } >app.go
		queries=$(for p in $packages; do printf ' %s' "$root/$p@$1"; done)
		echo "== go get$queries"
		as_user go get $queries 2>get.log || { cat get.log >&2; exit 1; }
		as_user go build -trimpath .
	done
)
