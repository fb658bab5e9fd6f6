# Tags main, builds all packages and publishes them. docs/contributing/releasing.md lists the set-up.
#
# The packages are built once and kept in the GitHub release. After a failure, or to add a registry,
# start the workflow again with the same version: it takes them from there, and skips what is published.
name: release

on:
  workflow_dispatch:
    inputs:
      version:
        description: The version, such as v0.1.0 or v0.1.0-rc.1
        required: true
      pypi: {description: Publish to PyPI, type: boolean, default: true}
      npm: {description: Publish to npm, type: boolean, default: true}
      maven: {description: Publish to Maven Central, type: boolean, default: true}
      oci: {description: Publish the image and the chart, type: boolean, default: true}

permissions: {}

concurrency: release

defaults:
  run:
    shell: bash # with pipefail

env:
  VERSION: ${{ inputs.version }}
  REGISTRY: ${{ vars.REGISTRY }}
  GH_REPO: ${{ github.repository }}

jobs:
  # A pushed tag cannot be taken back, so a missing setting must stop the release before that.
  settings:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    environment: release
    steps:
      - if: github.ref != 'refs/heads/main'
        run: echo "::error::Start this workflow on main."; exit 1
      - run: ': "${REGISTRY:?}"' # The packages depend on it, whichever registries this run has.
      - if: inputs.maven
        run: ': "${CENTRAL_URL:?}" "${CENTRAL_USERNAME:?}" "${CENTRAL_PASSWORD:?}" "${SIGNING_KEY:?}"'
        env:
          CENTRAL_URL: ${{ vars.CENTRAL_URL }}
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}

  build:
    needs: settings
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Take the packages of an earlier run
        id: earlier
        run: |
          release=$(gh api --paginate "repos/$GH_REPO/releases" --jq '.[] | select(.tag_name == env.VERSION) | [.assets[] | select(.state == "uploaded") | .name]')
          [ -z "$release" ] || echo drafted=true >>"$GITHUB_OUTPUT"
          if [[ $release == *'"checksums.txt"'* ]]; then
            gh release download "$VERSION" --dir dist
            echo built=true >>"$GITHUB_OUTPUT"
          fi
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Tag each module, and build and check the packages
        if: ${{ !steps.earlier.outputs.built }}
        run: |
          last=cmd/postrider/$VERSION
          pushed=$(git tag --list "$last")
          [ -n "$pushed" ] || scripts/release.sh tag "$VERSION"
          git checkout -q "refs/tags/$last"
          scripts/deps.sh packaging
          make package-check PLATFORMS=all
          [ -n "$pushed" ] || git push --atomic --tags origin HEAD:refs/heads/main
      - if: ${{ !steps.earlier.outputs.built }}
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/checksums.txt
      - if: ${{ !steps.earlier.outputs.drafted }}
        run: gh release create "$VERSION" --draft --verify-tag --prerelease="$PRERELEASE" --title "$VERSION" --notes "$NOTES"
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(inputs.version, '-') }}
          NOTES: See the [changelog](${{ github.server_url }}/${{ github.repository }}/blob/${{ inputs.version }}/CHANGELOG.md).
      - name: Attach the packages, and then the checksums that mark them as complete
        if: ${{ !steps.earlier.outputs.built }}
        run: |
          gh release upload "$VERSION" --clobber dist/postrider*
          gh release upload "$VERSION" --clobber dist/checksums.txt
        env:
          GH_TOKEN: ${{ github.token }}
      - run: sha256sum --quiet -c checksums.txt
        working-directory: dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist
          compression-level: 0
          overwrite: true
          retention-days: 7

  pypi:
    needs: build
    if: inputs.pypi
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with: {name: dist, path: dist}
      - run: mkdir python && mv dist/postrider_outbox-* python
      - uses: pypa/gh-action-pypi-publish@release/v1 # It adds attestations.
        with:
          packages-dir: python
          skip-existing: true
          verbose: true # shows the reason for a refusal

  npm:
    needs: build
    if: inputs.npm
    runs-on: ubuntu-24.04
    timeout-minutes: 200 # The script waits up to three hours for npm's scans.
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: {name: dist, path: dist}
      - uses: actions/setup-node@v5
        with:
          node-version: 26 # Trusted publishing needs npm 11.5.1.
      - run: scripts/publish.sh npm dist "$VERSION" "$(npm config get registry)"
        env:
          NPM_CONFIG_PROVENANCE: "true"
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }} # optional, in place of trusted publishing

  maven:
    needs: build
    if: inputs.maven
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    environment: release
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: {name: dist, path: dist}
      - run: scripts/publish.sh maven dist "$VERSION" "$CENTRAL_URL"
        env:
          CENTRAL_URL: ${{ vars.CENTRAL_URL }}
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}
          SIGNING_PASSPHRASE: ${{ secrets.SIGNING_PASSPHRASE }}

  oci:
    needs: build
    if: inputs.oci
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: {name: dist, path: dist}
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: scripts/deps.sh publishing
      - id: push
        run: |
          docker login "${REGISTRY%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          digest=$(scripts/publish.sh oci dist "$VERSION" "$REGISTRY")
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ vars.REGISTRY }}/postrider
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  # The tags are public by now, so a registry that refuses or is left out does not hold the release back.
  announce:
    needs: [build, pypi, npm, maven, oci]
    if: ${{ !cancelled() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: write
    steps:
      - run: gh release edit "$VERSION" --draft=false
        env:
          GH_TOKEN: ${{ github.token }}
