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
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: [sim, mutants, torture, kubeadm, chart, failures, limits, soak, fuzz]
    # The torture test needs Debian, root, FUSE and network namespaces, and the kubeadm nodes need cgroups.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - if: matrix.part == 'kubeadm' || matrix.part == 'chart' || matrix.part == 'failures'
        uses: mamba-org/setup-micromamba@v2
      - if: matrix.part == 'kubeadm' || matrix.part == 'chart' || matrix.part == 'failures'
        run: apt-get -qq update && apt-get -qq install -y python3-venv
      - if: matrix.part == 'torture' || matrix.part == 'failures'
        uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - run: .ci/nightly ${{ matrix.part }}
        env:
          NIGHTLY_FIRST_SEED: ${{ inputs.first-seed }}
      - name: Keep logs and failing inputs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: nightly-${{ matrix.part }}
          path: |
            target/nightly
            target/kubeadm-logs
          if-no-files-found: ignore
