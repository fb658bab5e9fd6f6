# Tags main and drafts a release. docs/contributing/releasing.md lists the checks that come first.
name: release

on:
  workflow_dispatch:
    inputs:
      version:
        description: The version, such as v0.1.0
        required: true

permissions:
  contents: write

concurrency: release

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      TAG: ${{ inputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          ref: main
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: anchore/sbom-action/download-syft@v0
      - id: versions
        run: grep -o '^GORELEASER=[0-9.]*' scripts/versions.sh >>"$GITHUB_OUTPUT"
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v${{ steps.versions.outputs.GORELEASER }}
          install-only: true
      - name: Tag each module
        run: |
          scripts/release.sh tag "$TAG"
          git merge --ff-only "cmd/postrider/$TAG"
          git push --atomic --tags origin main
      - name: Draft the release
        run: |
          git checkout -q "$TAG"
          GORELEASER_CURRENT_TAG="$TAG" goreleaser release --clean --timeout 80m
        env:
          GITHUB_TOKEN: ${{ github.token }}
