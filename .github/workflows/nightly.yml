# Runs the tests that .ci/run leaves out: the stages of "make test-all" every night, and the rest every week.
name: nightly

on:
  schedule:
    - cron: "47 1 * * *"
    - cron: "47 4 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    if: ${{ !github.event.repository.fork && github.event.schedule != '47 4 * * 6' }}
    strategy:
      fail-fast: false
      matrix:
        stage: [engine, stores, brokers, commands, libraries, chaos, race, versions]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # scripts/deps.sh installs Debian 12's packages. The init process reaps the servers that tests kill.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/languages
        with:
          cache: ${{ matrix.stage }}
      - run: make deps test-all-${{ matrix.stage }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: results-${{ matrix.stage }}
          path: bin/test

  weekly:
    if: ${{ !github.event.repository.fork && github.event.schedule != '47 1 * * *' }}
    strategy:
      fail-fast: false
      matrix:
        target:
          - soak-adopted
          - soak-adopted-store
          - soak-brokers
          - soak-chaos
          - soak-clusters
          - soak-commands
          - soak-model
          - soak-mongodb
          - soak-mysql
          - soak-postgres
          - soak-stores
          - soak-tail
          - fuzz
          - release-rehearsal
          - test-debezium
          - test-newest
          - test-platforms
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The clusters need network namespaces, and the platforms run a container of their own.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size 2g --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/languages
        with:
          cache: test
      - run: make deps ${{ matrix.target }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: results-${{ matrix.target }}
          path: bin/test
