name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The checks need Debian, root, FUSE, loop devices, namespaces, and IPv6 on loopback. They use the
    # host's cgroups, because the container's own has processes and so cannot delegate controllers.
    # Members keep their data in volumes, because overlayfs ignores sync_file_range. The simulator's
    # backends are in /dev/shm.
    container:
      image: rust:1.95.0-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns=host --shm-size=4g --sysctl net.ipv6.conf.all.disable_ipv6=0
      volumes: ["/lib/modules:/lib/modules:ro", /tmp, /var/tmp]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: ./.github/actions/cache
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: 1.27.5
          cache-dependency-path: tests/go.sum
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26.15.1
      - run: .ci/run
      - run: .ci/run etcd-3.6 etcd-3.7
      # The other findings appear without a commit and name no defect, so the nightly run reports them.
      - name: Check dependencies for vulnerabilities and unsoundness
        run: |
          PATH="$(.ci/tools):$PATH"
          cargo deny check --warn unmaintained --warn notice --warn yanked advisories
