# Checks each pull request. `./run test --all` does the same on any machine, except for the dependencies.
name: pull request
on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        lanes: [quick, format lints, unit slow, process, console clients docs, sim tasks installs, go controllers, java, deploy, proxies, push]
    env:
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v4
        with:
          # The demo runs over the history, and the lane `tasks` takes released clients from it.
          fetch-depth: 0
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.lanes }}
      - if: matrix.lanes == 'proxies'
        uses: mamba-org/setup-micromamba@v2
      - run: ./run test ${{ matrix.lanes }}

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check licenses bans sources
