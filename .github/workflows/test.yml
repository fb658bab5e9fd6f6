# Runs .ci/run, and the README's first steps on macOS and Windows, on each pull request and for main.yml.
name: test

on:
  pull_request:
  workflow_call:
    inputs:
      commit:
        description: The commit to test
        type: string
        required: true
      pinned:
        description: Whether the commit's pins were renewed. Stale pins would stop .ci/run before any test.
        type: boolean
        required: true

permissions:
  contents: read

concurrency:
  group: test-${{ inputs.commit || github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # scripts/deps.sh installs Debian 12's packages. The init process reaps the servers that tests kill.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          ref: ${{ inputs.commit }}
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory '*' # the checkout belongs to the runner's user
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false # it restores only an exact key, and each new pin changes a go.sum
      - id: go
        run: |
          echo "build=$(go env GOCACHE)" >>"$GITHUB_OUTPUT"
          echo "modules=$(go env GOMODCACHE)" >>"$GITHUB_OUTPUT"
          echo "version=$(go env GOVERSION)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v5
        with:
          path: |
            ${{ steps.go.outputs.build }}
            ${{ steps.go.outputs.modules }}
          key: test-${{ steps.go.outputs.version }}-${{ hashFiles('**/go.sum') }}
          restore-keys: test-${{ steps.go.outputs.version }}-
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install Python, Java and Maven, because Debian's are too old
        run: |
          micromamba create -q -y -p /opt/languages -c conda-forge python=3.15 openjdk=25 maven
          for program in python3 java javac jar mvn; do ln -s "/opt/languages/bin/$program" /usr/local/bin; done
          echo JAVA_HOME=/opt/languages/lib/jvm >>"$GITHUB_ENV"
      - run: rustup component add clippy rustfmt
      - if: ${{ !inputs.pinned }}
        run: .ci/run --pull-request
      - if: inputs.pinned
        run: .ci/run

  first-steps:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    steps:
      - if: runner.os == 'Windows'
        run: git config --global core.autocrlf true # the default of Git for Windows
      - uses: actions/checkout@v5
        with:
          ref: ${{ inputs.commit }}
          persist-credentials: false
      - uses: actions/setup-go@v6 # It puts the folder of "go install" on PATH.
        with:
          go-version: "1.27"
          cache: false
      - run: go install ./cmd/postrider
      - run: scripts/first-steps.sh
