#!/usr/bin/env bash
# Builds and checks every file of a release, and leaves them in target/dist. It publishes nothing.
# Needs root on Debian for amd64, FUSE, namespaces, memory cgroups, rustup, micromamba and Python, and
# installs the rest. RELEASE_TAG, if set, must name this version. OXETCD_MANUAL_URL, if set, is the
# address of the manual's site.
set -euo pipefail
cd "$(dirname "$0")/.."

rust=1.100.1
auditable=0.7.7
syft=1.44.0
# The last number of the image's tag. Raise it with each release, because kubeadm upgrades only to a
# higher tag.
revision=0

fail() { echo "$0: $*" >&2 && exit 1; }
[ $# = 1 ] || { echo "usage: $0 REPOSITORY, such as ghcr.io/OWNER/NAME" >&2 && exit 2; }
repository=$1
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
commit=$(git rev-parse --short=7 HEAD)
work=$PWD/target/release-work
# The binaries of a commit are kept, so that a run that was interrupted continues.
built=$work/$commit
out=$work/dist

check_tree() {
  local changes
  changes=$(git status --porcelain)
  [ -z "$changes" ] || fail "a release is made from a commit, but these files differ:"$'\n'"$changes"
  [ "$(git rev-parse --short=7 HEAD)" = "$commit" ] || fail "the commit has changed during the run"
}

install_tools() {
  # The path of cargo-auditable affects the names of symbols, so it must not depend on the checkout.
  local tools=/opt/oxetcd-release
  need aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
  bash tests/install/tools.sh target/peers/install
  cargo install --quiet --debug --locked --root "$tools" "cargo-auditable@$auditable"
  [ -x "$tools/syft-$syft/bin/syft" ] ||
    micromamba create -q -y --no-deps -c conda-forge -p "$tools/syft-$syft" "syft=$syft"
  PATH=$tools/bin:$tools/syft-$syft/bin:$PATH
  cargo xtask peers etcd
}

# build ARCH: each build has its own directory, because their flags differ and two run at once.
build() {
  local binary
  export OXETCD_GIT_SHA=$commit OXETCD_AUDITABLE=1
  [ ! -e "$built/$1" ] || return 0
  if [ "$1" = amd64 ] && [ ! -e "$built/amd64.profdata" ]; then
    CARGO_TARGET_DIR=$work/instrumented packaging/train.sh "$built"
  fi
  binary=$(CARGO_TARGET_DIR=$work/$1 OXETCD_PROFILES=$built packaging/build.sh "$1")
  check_tree
  cp "$binary" "$built/$1.part"
  mv "$built/$1.part" "$built/$1"
}

build_both() {
  local amd64 arm64
  # Each gets a process group, so that no compiler outlives a failure or an interruption.
  set -m
  build amd64 </dev/null &
  amd64=$!
  build arm64 </dev/null &
  arm64=$!
  set +m
  # shellcheck disable=SC2064
  trap "kill -- -$amd64 -$arm64 2>/dev/null || true" EXIT
  # The first failure ends the run.
  wait -n
  wait "$amd64"
  wait "$arm64"
  trap - EXIT
}

# describe ARCH CPU [EMULATOR]: checks the version of the archive's binary, and writes its SBOM from
# the embedded list, which must have every crate that is linked.
describe() {
  local binary=$work/unpacked/$1/etcd sbom=$out/oxetcd-$version-linux-$1.spdx.json printed linked missing
  mkdir -p "${binary%/*}"
  tar -xzf "$out"/etcd-v*-linux-"$1".tar.gz -C "${binary%/*}" --strip-components=1
  printed=$("${@:3}" "$binary" --version)
  [[ $printed = *"$version"* && $printed = *"$commit"* ]] || fail "the binary for $1 reports: $printed"
  SYFT_CHECK_FOR_APP_UPDATE=false syft scan --quiet "file:$binary" --source-name oxetcd \
    --source-version "$version" --output "spdx-json=$sbom"
  linked=$(cargo tree --locked -p oxetcd --target "$2-unknown-linux-gnu" --edges normal,no-proc-macro \
    --prefix none | cut -d' ' -f1,2 | sort -u)
  missing=$(jq -r '.packages[] | "\(.name) v\(.versionInfo)"' "$sbom" | sort -u | comm -13 - <(echo "$linked"))
  [ -z "$missing" ] || fail "the SBOM for $1 lacks these crates:"$'\n'"$missing"
}

[ "${RELEASE_TAG:-v$version}" = "v$version" ] || fail "the tag is $RELEASE_TAG, but the version is $version"
[ "$(id -u) $(uname -m)" = "0 x86_64" ] || fail "run this as root on amd64"
check_tree
export RUSTUP_TOOLCHAIN=$rust
rustup toolchain install "$rust" --no-self-update --profile minimal --component llvm-tools \
  --target aarch64-unknown-linux-gnu
[[ $(rustc --version) = "rustc $rust "* ]] || fail "the first rustc in PATH must be rustup's"
. .ci/setup
step install_tools
# This refuses a bad repository name or address now instead of after the builds.
step cargo xtask image --trial --binary /bin/true --repository "$repository" --out "$out" >/dev/null

rm -rf target/dist "$out" "$work/unpacked"
mkdir -p "$built"
# The binaries contain the address, so those that were kept must have been built for this one.
[ -e "$built/manual-url" ] || echo "${OXETCD_MANUAL_URL:-}" >"$built/manual-url"
[ "$(cat "$built/manual-url")" = "${OXETCD_MANUAL_URL:-}" ] ||
  fail "$built was built with another OXETCD_MANUAL_URL: remove it"
step build_both
step cargo xtask dist --binary "$built/amd64" --binary "$built/arm64" --repository "$repository" \
  --revision "$revision" --out "$out"
step describe amd64 x86_64
step describe arm64 aarch64 qemu-aarch64
# No two training runs count the same, so the binary can be reproduced only with this profile.
gzip -9n <"$built/amd64.profdata" >"$out/amd64.profdata.gz"
(cd "$out" && sha256sum -- *.spdx.json *.profdata.gz >>SHA256SUMS)

step cargo xtask dist-check --from "$out"
ln "$work/unpacked/amd64/etcd" "$work/unpacked/oxetcd"
torture=(cargo xtask torture --strict --binary "$work/unpacked/oxetcd" --etcd target/peers/3.5/bin/etcd --shrink-minutes 0)
step "${torture[@]}" --seed 63 \
  --steps compact+defragment+isolate+power-loss-leader+doctor:1,corrupt-backend:2,concurrent-changes:2,recover-twice:3,export:4,restore-after-empty-start:5 \
  --require history,doctor,backup-status,restore,recovery,one-cluster,repair,membership
step "${torture[@]}" --seed 7 --swaps 1 \
  --steps swap:1,isolate-leader+swap:4,swap-corrupt+swap-after-full-disk+swap-after-changes:5 \
  --require history,swap,etcd-can-start

check_tree
mv "$out" target/dist
step wc -c target/dist/*
printf '\n=== [%d s] oxetcd %s (commit %s) is in target/dist\n' "$SECONDS" "$version" "$commit"
