# Runs the gate. docs/reference/checks.md describes its stages.
name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

# A new commit cancels the run of its pull request. Every push to main is checked, because each has its own base.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests build the commits of earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true # go.mod names only the first release, without its security fixes
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          generate-run-shell: false
      - name: Run the gate
        env:
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
        run: |
          # The first push has no earlier commit, and a force push may have replaced it.
          git cat-file -e "$CI_BASE^{commit}" 2>/dev/null || unset CI_BASE
          .ci/run
