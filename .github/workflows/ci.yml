# Runs tier 1 for every change, and both tiers every night or on request.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # The steps install Debian's packages and create namespaces. The benchmarks' baseline needs this compiler.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Some steps need the last release's commit.
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          chown -R root: . "$HOME"
          apt-get update -qq
          apt-get install -qq -y python3-pip
      - name: Tier 1
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: Both tiers
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --all
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            target/ci-logs
            fuzz/artifacts

  other-systems:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: macos-latest, packages: --workspace }
          # raft-kv needs Unix.
          - os: windows-latest
            packages: -p raft-core -p raft-proto -p raft-disk -p raft-driver -p raft-host -p raft-kit -p raft-sim
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo test --locked --no-fail-fast ${{ matrix.packages }}
        env: { RAFT_DEVELOPMENT: "1" }
