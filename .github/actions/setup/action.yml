name: Set up the container
description: Adds what the scripts need to Rust's Debian image. It restores no cache.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
    - name: Install Python and Rust's linters, and prepare kernel modules and devices
      shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        apt-get -qq update
        apt-get -qq install -y --no-install-recommends jq kmod python3-pip python3-venv zstd
        rustup component add clippy rustfmt
        modprobe --all br_netfilter btrfs
        # A container gets only the device files that exist when it starts.
        for n in $(seq 0 63); do [ -e "/dev/loop$n" ] || mknod "/dev/loop$n" b 7 "$n"; done
