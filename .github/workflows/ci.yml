# Runs .ci/run, with Prometheus' PromQL test scripts. The release workflow calls this one.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          path: varve
          persist-credentials: false
      - uses: actions/checkout@v5
        with:
          repository: prometheus/prometheus
          ref: d15adb9ad7e5d9fbde3a9a8f30200593a5a14d86 # version 3.14
          sparse-checkout: promql/promqltest/testdata
          path: prometheus
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup component add clippy rustfmt
      - run: varve/.ci/run
        env:
          PROMQLTEST_DIR: ../prometheus/promql/promqltest/testdata
