#!/bin/sh
# The chores of the Python library in sdk/python.
#
#   deps                installs the pinned tools and drivers into the cache
#   lint                runs ruff on all Python files, and mypy --strict on the source
#   generate            copies outbox/migrations into the package; run it after adding a migration
#   package DIR BINARY...
#                       writes a wheel for the platform of each binary, and a source archive
#
# PYTHON names the interpreter, and VERSION=1.2.3 the version of the wheels.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
. "$root/scripts/versions.sh"
. "$root/scripts/platforms.sh"
sdk=$root/sdk/python venv=$cache/sdk-python
die() { echo "sdk-python: $*" >&2; exit 1; }
pins() { grep -sv "^#" "$1/requirements.txt"; }
current() { [ "$(pins "$sdk/tools")" = "$(pins "$venv")" ] && "$venv/bin/python3" -c '' 2>/dev/null; }
need_tools() { current || die 'the Python tools are missing or out of date; run "make deps"'; }
pip() { "$venv/bin/python3" -m pip -q --disable-pip-version-check "$@" --only-binary :all:; }
oldest_celery() {
	[ -d "$venv/celery-5.3" ] ||
		pip install --no-deps --target "$venv/celery-5.3" celery==5.3.0 kombu==5.3.0 redis==4.6.0 async-timeout==4.0.3
}

case ${1:-} in
deps)
	! current || { oldest_celery; exit; }
	echo "deps: will install the Python library's tools and drivers (PyPI) into the cache"
	rm -rf "$venv"; "${PYTHON:-python3}" -m venv "$venv"
	pip install -r "$sdk/tools/requirements.txt"
	# The tests install these two into empty environments, without a network.
	pip download --no-deps -d "$venv/wheels" $(grep -E '^(flit_core|standardwebhooks)(==|$)' "$sdk/tools/requirements.txt")
	oldest_celery
	cp "$sdk/tools/requirements.txt" "$venv"
	;;
lint)
	need_tools; cd "$sdk"
	"$venv/bin/ruff" check -q --no-cache . "$root/scripts"
	"$venv/bin/ruff" format -q --no-cache --diff . "$root/scripts"
	"$venv/bin/python3" -m mypy --strict --no-error-summary --cache-dir "$venv/mypy" src tests/usage_types.py \
		tools/package.py tools/postrider_build.py "$root"/scripts/*.py "$root"/scripts/rehearsal/*.py
	"$venv/bin/python3" -m mypy --strict --no-error-summary --cache-dir "$venv/mypy" "$root"/scripts/standins/*.py
	# Only "make soak-clusters" installs all of its clients.
	"$venv/bin/python3" -m mypy --strict --no-error-summary --cache-dir "$venv/mypy" \
		--disable-error-code import-not-found --disable-error-code import-untyped "$root"/scripts/clusters/*.py
	;;
generate)
	"${PYTHON:-python3}" -B "$sdk/tools/generate.py"
	;;
package)
	[ $# -ge 3 ] || die "usage: $0 package DIR BINARY..."
	need_tools; out=$2; shift 2
	for binary; do platform=$(platform_of "$binary"); set -- "$@" "$platform=$binary"; shift; done
	"$venv/bin/python3" -B "$sdk/tools/package.py" "$out" "${VERSION:-0.0.0-devel}" "$@"
	;;
*) die "usage: $0 deps|lint|generate|package DIR BINARY..." ;;
esac
