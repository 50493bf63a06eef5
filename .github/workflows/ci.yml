name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The checks need Debian, root, FUSE, loop devices, mount and network namespaces, and IPv6 on loopback.
    container:
      image: rust:1.95-bookworm
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - name: Install Python and Rust's linters
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get -qq update
          apt-get -qq install -y python3-pip python3-venv
          rustup component add clippy rustfmt
      - run: .ci/run
      - name: Check dependencies for security advisories
        run: |
          PATH="$(.ci/tools):$PATH"
          cargo deny check advisories
