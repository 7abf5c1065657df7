name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "23 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  # Including the event keeps a push from cancelling the weekly run.
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    name: Linux (${{ matrix.steps || 'default' }})
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # `.ci/run --list` describes the steps. The empty string selects the default run.
        include:
          # Pinned, because the default run denies warnings and every Clippy release adds some.
          - { steps: "", rust: "1.100" }
          - { steps: extended, rust: stable }
          - { steps: install bench cross msrv, rust: stable }
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install ${{ matrix.rust }} --profile default && rustup default ${{ matrix.rust }}
      - if: matrix.steps == ''
        uses: actions/setup-node@v6
        with:
          node-version: 26
      # Packet captures and network namespaces need root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.steps }}

  other-systems:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    defaults:
      run:
        shell: bash
    env:
      # Lets aws-lc-sys build on Windows without NASM installed.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo run --locked -- local --nodes 3 --tls --check
      - run: cargo test --locked --no-fail-fast

  # Checks that take too long for every change, or that can start failing without one.
  weekly:
    name: Weekly (${{ matrix.step }})
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        step: [advisories, attack, latest, libfuzzer, limbo, long]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - if: matrix.step == 'long'
        run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run install long
      - if: matrix.step != 'long'
        run: .ci/run ${{ matrix.step }}
      - if: failure() && matrix.step == 'libfuzzer'
        uses: actions/upload-artifact@v6
        with:
          name: failing-inputs
          path: fuzz/artifacts
