name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # Root on Debian, so the scripts install their own tools. Tests mount disks and make network namespaces.
      image: rust:1.95-trixie
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Node.js, clippy and rustfmt
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -q
          apt-get install -qy --no-install-recommends nodejs npm
          rustup component add clippy rustfmt
      - run: .ci/run

  client-on-windows:
    runs-on: windows-latest
    timeout-minutes: 30
    env:
      # aws-lc then needs no assembler.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo check --locked --package strongroom-client
