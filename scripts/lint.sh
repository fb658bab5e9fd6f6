#!/bin/sh
# Lints every module of go.work, the web page, the workflows and the code in other languages, with
# the linters that "make deps" installed. "lint.sh fmt" formats the Go code instead.
set -eu
cd "$(dirname "$0")/.."
. scripts/versions.sh
. scripts/copy.sh
linter=$cache/tools/golangci-lint/golangci-lint
[ -x "$linter" ] || { echo 'lint: no golangci-lint; run "make deps"' >&2; exit 1; }
[ "${1:-}" != fmt ] || exec "$linter" fmt ./...

actionlint=$cache/tools/actionlint/bin/actionlint
[ -x "$actionlint" ] || { echo 'lint: no actionlint; run "make deps"' >&2; exit 1; }

failed=0
echo "== actionlint"
"$actionlint" .github/workflows/*.yml || failed=1
echo "== golangci-lint run"
# One run loads the modules' common dependencies once. Much of its time goes to garbage collection.
packages=$(scripts/modules.sh all | sed 's,$,/...,')
golangci() { GOLANGCI_LINT_CACHE=${PWD%/src}/lint GOFLAGS=$(quick_goflags) GOGC=400 GOMEMLIMIT=8GiB "$linter" run --allow-parallel-runners $packages; }
in_copy golangci || failed=1
scripts/sdk-java.sh lint & # it uses one core, and so do the linters below
scripts/lint-web.sh || failed=1
scripts/lint-rust.sh || failed=1
scripts/sdk-python.sh lint || failed=1
scripts/site.sh lint || failed=1
scripts/sdk-typescript.sh lint || failed=1
wait $! || failed=1
exit $failed
