#!/usr/bin/env bash
# Tests .ci/parts and .ci/cache on a tiny project: no failure may pass unnoticed, and no clone may
# get another clone's code.
set -euo pipefail
source=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export OXETCD_CACHE=$work/cache
unset CARGO_TARGET_DIR

fail() { echo "FAILED: $*" >&2 && exit 1; }

# clone NAME: enters a project whose program prints NAME, and whose sources are older than any build.
clone() {
  mkdir -p "$work/$1/src"
  cd "$work/$1"
  cp -r "$source/.ci" .
  printf '[package]\nname = "own"\nedition = "2024"\n[dependencies]\nitoa = "1"\n' >Cargo.toml
  echo "fn main() { print!(\"$1\") }" >src/main.rs
  touch -d 2020-01-01 src/main.rs
  cargo generate-lockfile --quiet --offline
}

# builds NAME N: with the cache, a new clone compiles N crates and runs its own program.
builds() {
  clone "$1"
  .ci/cache restore debug
  [ "$(cargo run --offline 2>build.log)" = "$1" ] || fail "$1 does not run its own program"
  [ "$(grep -c Compiling build.log)" = "$2" ] || fail "$1 must compile $2 crates: $(<build.log)"
  .ci/cache save debug
}

builds cold 2
builds warm 1
truncate --size=-100 "$OXETCD_CACHE"/debug-*
builds damaged 2
builds repaired 1
echo '# another input' >>Cargo.toml
.ci/cache restore debug
.ci/cache save debug
[ "$(find "$OXETCD_CACHE" -type f | wc -l)" = 1 ] || fail "an old directory was saved under a new key"
OXETCD_CACHE='' builds disabled 2
OXETCD_CACHE=/dev/null/cache builds unwritable 2

# gate BODY: runs a part with that body before one that passes, and beside another.
gate() {
  rm -f reached
  bash -euo pipefail -c ". .ci/parts; first() { $1; }; later() { touch reached; }; other() { :; }
    together 'spare first later' 'part other'; exit_if_failed" gate >gate.log 2>&1
}

gate true || fail "parts that pass: $(<gate.log)"
for body in 'false; true' 'false | true' 'kill -9 $$'; do
  ! gate "$body" || fail "the part '$body' has passed"
  grep -q 'FAILED: first$' gate.log || fail "the part '$body' is not named: $(<gate.log)"
  [ -e reached ] || fail "the part '$body' has stopped a later one"
done

second_run='! bash -c ". .ci/parts" gate'
gate "$second_run" || fail "a second run has started beside the first: $(<gate.log)"
echo "the scripts of the gate have passed"
