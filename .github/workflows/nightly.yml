# Runs what is too slow for a pull request.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        command:
          - cargo xtask simulate --seeds 1000
          - cargo xtask simulate --bugs
          - cargo xtask chaos
          - cargo xtask chaos --partition-changes 30
          - cargo xtask s3
          - cargo xtask fuzz-api
          - cargo xtask fuzz-http --seconds 1800
          - cargo xtask soak-pages && cargo xtask soak-window && cargo xtask soak-outage
          - cargo build --package willow && cargo xtask proxies
          - cargo build --package willow && cargo xtask alerts
          - cargo build --package willow && cargo xtask kubernetes
          # conda-forge lacks these versions, so they are compiled.
          - cargo build --package willow && cargo xtask kubernetes 1.37.3 1.35.12
          - cargo build --package willow && cargo xtask keycloak
          - cargo build --package willow && cargo xtask tasks --seeds 50
          # These only check that the benchmark programs work.
          - cargo build --package willow && cargo xtask bench clients --willow target/debug/willow --rounds 1 --count 100
          - cargo build --package willow && cargo xtask bench push --willow target/debug/willow --items 1000
          # Without the variable, this includes the test that compiles an API server of Kubernetes.
          - env -u CI ./run test go controllers
    steps:
      - uses: actions/checkout@v4
        with:
          # `cargo xtask tasks` takes released clients from the history.
          fetch-depth: 0
      - uses: Swatinem/rust-cache@v2
      - if: contains(matrix.command, 'proxies') || contains(matrix.command, 's3') || contains(matrix.command, 'kubernetes')
        uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.command }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo check --workspace
      - run: cargo build --package willow && cargo xtask packages --willow target/debug/willow
