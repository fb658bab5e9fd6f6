# After each merge, renews the pins, which "go install" and "go get" need, and tests the result.
# A push with the workflow's own token starts no further run.
name: main

on:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  pin:
    if: ${{ !github.event.repository.fork }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    concurrency: pin
    permissions:
      contents: write
    outputs:
      commit: ${{ steps.pin.outputs.commit }}
    steps:
      - uses: actions/checkout@v5
        with:
          ref: main
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      # If another merge comes first, the push fails, and that merge's run renews the pins.
      - id: pin
        run: |
          git config user.name postrider
          git config user.email release@postrider.invalid
          make pin
          git push origin main
          echo "commit=$(git rev-parse HEAD)" >>"$GITHUB_OUTPUT"

  test:
    needs: pin
    # If the pins could not be pushed, this tests the merged commit.
    if: ${{ !cancelled() && !github.event.repository.fork }}
    uses: ./.github/workflows/test.yml
    with:
      commit: ${{ needs.pin.outputs.commit || github.sha }}
      pinned: ${{ needs.pin.result == 'success' }}
