name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      first-seed:
        description: The first seed, to repeat an earlier run. By default it is derived from the date.

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: [sim, mutants, sweep, torture, upgrade, runbooks, drills, kubeadm, chart, failures, distance, crowd, growth, breadth, disks, upstream, limits, kernels, large, clients, libraries, examples, patroni, soak, fuzz, advisories, release]
    # This is the container of ci.yml.
    container:
      image: rust:1.95.0-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns=host --shm-size=4g --sysctl net.ipv6.conf.all.disable_ipv6=0
      volumes: ["/lib/modules:/lib/modules:ro", /tmp, /var/tmp]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - if: contains(fromJSON('["torture", "runbooks", "drills", "failures", "distance", "crowd", "growth", "breadth", "disks", "upstream", "large", "clients", "libraries", "examples", "patroni"]'), matrix.part)
        uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: 1.27.5
          cache: false
      - if: matrix.part == 'clients' || matrix.part == 'libraries'
        uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26.15.1
      # The release is built without a cache, as it is for a tag.
      - if: matrix.part != 'release'
        uses: ./.github/actions/cache
      - run: .ci/nightly "$PART"
        env:
          PART: ${{ matrix.part }}
          NIGHTLY_FIRST_SEED: ${{ inputs.first-seed }}
      - name: Keep logs and failing inputs
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: nightly-${{ matrix.part }}
          path: |
            target/nightly
            target/kernel-logs
            target/kubeadm-logs
            target/torture
            target/upgrade
          if-no-files-found: ignore
