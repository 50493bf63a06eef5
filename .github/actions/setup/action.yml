name: Set up the container
description: Adds what the scripts need to Rust's Debian image. It restores no cache.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
    - name: Install Rust, Python and Java, and prepare kernel modules and devices
      shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        apt-get -qq update
        apt-get -qq install -y --no-install-recommends jq kmod zstd
        rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt
        rustup default 1.100.1
        micromamba create -q -y -c conda-forge -p /opt/languages python=3.15.1 pip openjdk=25.0.2 maven=3.9.16
        echo /opt/languages/bin >>"$GITHUB_PATH"
        modprobe --all br_netfilter btrfs
        # A container gets only the device files that exist when it starts.
        for n in $(seq 0 63); do [ -e "/dev/loop$n" ] || mknod "/dev/loop$n" b 7 "$n"; done
    # Debian testing had etcd 3.5.30 at this time. A comment in the image's source list has the address
    # of the snapshot that the image was built from.
    - name: Take etcd's packages from a snapshot of Debian
      shell: bash
      run: |
        snapshots=$(grep -m 1 -o 'http.*/archive/debian/' /etc/apt/sources.list.d/debian.sources)
        echo "OXETCD_DEBIAN_SNAPSHOT=${snapshots}20261030T120000Z" >>"$GITHUB_ENV"
