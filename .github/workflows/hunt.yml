# Plays new histories of the model every night. A failure prints the command that repeats it.
name: hunt

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  hunt:
    if: ${{ !github.event.repository.fork }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - run: make hunt MINUTES=60
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failures
          path: bin/hunt/*.log
