#!/usr/bin/env bash
# Records the profile with which build.sh optimizes a release for this machine's architecture.
# Needs PID namespaces, and an llvm-profdata of the LLVM version that `rustc -vV` prints.
set -euo pipefail
[ $# = 1 ] || { echo "usage: $0 DIRECTORY" >&2 && exit 2; }
mkdir -p "$1"
profiles=$(realpath "$1")
arch=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
PATH=$(rustc --print target-libdir)/../bin:$PATH
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
if [[ $(llvm-profdata --version) != *"version $llvm."* ]]; then
  echo "training needs llvm-profdata $llvm: rustup component add llvm-tools" >&2
  exit 1
fi
unshare --map-root-user --pid --fork true

work=$(mktemp -d /var/tmp/oxetcd-train.XXXXXX)
trap 'rm -rf "$work"' EXIT
binary=$("$(dirname "$0")/build.sh" "$arch" instrumented)

# A process writes its counters when it exits, but the load generator kills its members. As the
# first process of a namespace, a member gets SIGTERM instead, and exits. It holds a lock until then.
cat >"$work/member" <<EOF
#!/bin/sh
export LLVM_PROFILE_FILE="$work/%m.profraw"
exec 9>"$work/running"
flock --shared 9
setpriv --pdeathsig KILL unshare --map-root-user --pid --kill-child=TERM "$binary" "\$@" &
wait \$!
EOF
chmod +x "$work/member"

# Code that does not run here is optimized for size, so the background work and saturation run too.
LLVM_PROFILE_FILE=/dev/null "$binary" bench compare --oxetcd "$work/member" --rounds 1 \
  --duration 1s --warmup 1s \
  --workload 'kubernetes=cluster tls kubernetes --rate 500 --compact-interval 10s --duration 60s' \
  --workload 'snapshot=put --rate 500 --background snapshot --background-keys 20000' \
  --workload 'defrag=put --rate 500 --background defrag --background-keys 20000' \
  --workloads put-100,range-l-100,tls-list-pods,range-stream-10k,watch-1000,lease-grant,keepalive-100 >&2
flock --timeout 60 "$work/running" llvm-profdata merge -o "$work/merged" "$work"/*.profraw
counts=$(llvm-profdata show --function=handle_append_entries --counts "$work/merged")
grep -q 'Block counts:.*[1-9]' <<<"$counts" || { echo "no follower wrote its counters" >&2 && exit 1; }
mv "$work/merged" "$profiles/$arch.profdata"
