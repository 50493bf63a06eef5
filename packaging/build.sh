#!/bin/sh
# Builds the static binary of a release for amd64 or arm64, and prints its path.
# OXETCD_PROFILES names the directory in which train.sh has recorded a profile of the same commit.
# OXETCD_AUDITABLE=1 embeds the list of dependencies, and needs cargo-auditable.
# OXETCD_MANUAL_URL is the address of the manual's site, which the binary names in its advice.
# With the same compilers, profile and address, two builds of a commit are equal, in any folder and
# at any time.
set -eu
profile=${OXETCD_PROFILES:+$(realpath -e "$OXETCD_PROFILES")/${1:-}.profdata}
cd "$(dirname "$0")/.."
case "${1:-}" in
amd64) cpu=x86_64 ;;
arm64) cpu=aarch64 ;;
*) echo "usage: $0 amd64|arm64 [instrumented]" >&2 && exit 2 ;;
esac
triple=$cpu-unknown-linux-gnu
cc=cc
[ "$(uname -m)" = $cpu ] || cc=$cpu-linux-gnu-gcc
if ! command -v $cc >/dev/null || [ ! -d "$(rustc --print target-libdir --target $triple)" ]; then
  echo "a build for $1 needs $cc with a static C library, and: rustup target add $triple" >&2
  exit 1
fi
sources=${CARGO_HOME:-$HOME/.cargo}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# Messages of panics and assertions hold paths, and mimalloc holds the date of its build.
export RUSTFLAGS="-C target-feature=+crt-static --remap-path-prefix=$sources=/cargo --remap-path-prefix=$target=/target"
export CFLAGS="-ffile-prefix-map=$sources=/cargo -ffile-prefix-map=$target=/target"
export SOURCE_DATE_EPOCH=0
export OXETCD_GIT_SHA="${OXETCD_GIT_SHA:-$(git describe --always --dirty --abbrev=7 --exclude '*')}"
if [ -n "${OXETCD_MANUAL_URL:-}" ]; then
  export OXETCD_MANUAL_URL="${OXETCD_MANUAL_URL%/}"
else
  unset OXETCD_MANUAL_URL
fi
# By default, getrandom looks for its function with dlsym, which fails here, and then needs /dev/random.
RUSTFLAGS="$RUSTFLAGS --cfg getrandom_backend=\"linux_getrandom\""
[ $cc = cc ] || RUSTFLAGS="$RUSTFLAGS -C linker=$cc"
if [ "${2:-}" = instrumented ]; then
  # rustc would keep unused code here, some of which needs symbols that the static C library lacks.
  RUSTFLAGS="$RUSTFLAGS -C profile-generate -C link-arg=-Wl,--gc-sections"
elif [ -f "$profile" ]; then
  RUSTFLAGS="$RUSTFLAGS -C profile-use=$profile"
else
  echo "there is no profile for $1, so this binary needs more CPU; see packaging/train.sh" >&2
fi
cargo ${OXETCD_AUDITABLE:+auditable} build --locked --profile published -p oxetcd --bin oxetcd --target $triple >&2
echo "$target/$triple/published/oxetcd"
