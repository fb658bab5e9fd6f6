# Runs the parts of .ci/run side by side, and the README's first steps on macOS and Windows, on each pull request and for main.yml.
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
  part:
    strategy:
      fail-fast: false
      matrix:
        part: [test, engine, stores, brokers, commands, libraries, chaos, race, checks]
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
      - uses: ./.github/actions/languages
        with:
          cache: ${{ matrix.part }}
      - if: ${{ !inputs.pinned }}
        run: .ci/run --pull-request ${{ matrix.part }}
      - if: inputs.pinned
        run: .ci/run ${{ matrix.part }}

  # One check with a fixed name, for a rule of the branch. It must fail, and not be skipped, if a part has failed.
  test:
    needs: part
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - run: test ${{ needs.part.result }} = success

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
