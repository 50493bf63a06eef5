#!/usr/bin/env bash
# Boots Debian's kernel under QEMU with cgroup v2 only, and tests a static binary of oxetcd on its ext4.
#
#   run.sh [--tests EXECUTABLE] [--tools DIRECTORY] amd64|arm64 OXETCD [PATTERN..]
#
# It runs the cases whose names match one of the regular expressions. Without any, it runs those
# that are quick enough for an emulated processor, and lists the others. The cases are:
#
#   cluster/{kill,snapshot,backup,takeover}  Three members, which must keep every acknowledged write.
#   cluster/{pages,profile}  A member refuses huge pages, and its CPU profile names functions.
#   memory/{max,high}/TEST  With --tests, the executable of tests/cluster/tests: each test that needs
#                           memory cgroups, under memory.max and memory.high.
#   node/{kubelet,kubeadm}  With --tools, the directory that .ci/tools prints: a kubeadm node.
#
# The last two groups use this machine's /usr, so they need a guest of its architecture. Such a guest
# uses KVM if that works. All others are emulated. GUEST_CPUS sets the number of processors, and
# CASE_SECONDS the time limit of a case.
#
# It needs Debian with a merged /usr, QEMU, cpio, e2fsprogs and kmod, and for a node what
# tests/kubernetes/kubeadm/run.sh needs. A guest has no network device, and can write only to its disk
# and to target/kernel-logs/ARCH. Its packages are kept in target/peers/kernel.
set -euo pipefail
HERE=$(dirname "$(realpath "$0")")
SOURCE=$(realpath "$HERE/../..")
# shellcheck source=packages.sh
. "$HERE/packages.sh"
# shellcheck source=../kubernetes/kubeadm/images.sh
. "$SOURCE/tests/kubernetes/kubeadm/images.sh"
: "${GUEST_CPUS:=$(nproc)}" "${CASE_SECONDS:=1800}"
BOOT_SECONDS=600
DEFAULT_PATTERNS=(
  ^cluster/ ^node/kubelet
  ^memory/max/{large_store::,same_limit::more_connections}
  /memory::{a_member_starts,a_running_member,a_takeover,requests_that_wait,three_members}
)

refuse() { echo "$0: $*" >&2 && exit 2; }

all_cases() {
  local name
  printf '%s\n' cluster/{kill,snapshot,backup,takeover,pages,profile}
  [ -z "$tools" ] || printf '%s\n' node/{kubelet,kubeadm}
  [ -n "$tests" ] || return 0
  # The list has no reasons, but a run that ignores a test prints its reason.
  "$tests" --list --ignored | sed -n 's/: test$//p' | xargs -r "$tests" --color=never --exact |
    sed -n 's/^test \(.*\) \.\.\. ignored, .*memory cgroups.*/\1/p' | sort | grep . >"$WORK/tests" ||
    refuse "$tests has no test that needs memory cgroups"
  for name in max high; do sed "s|^|memory/$name/|" "$WORK/tests"; done
}

# select_cases [PATTERN..]
select_cases() {
  local pattern
  all_cases >"$WORK/all"
  for pattern; do
    grep -qE -- "$pattern" "$WORK/all" || refuse "no case matches \"$pattern\": expected one of"$'\n'"$(<"$WORK/all")"
  done
  if [ $# = 0 ]; then
    set -- "${DEFAULT_PATTERNS[@]}"
    printf '%s\n' "$@" | { grep -vEf - "$WORK/all" || true; } | sed 's/^/# left out: /' >&2
  fi
  printf '%s\n' "$@" | grep -Ef - "$WORK/all"
}

create_disk() {
  local root=$WORK/root name
  mkdir -p "$root"/{etc,tests/kubernetes,opt/{oxetcd,etcd}}
  for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done
  cp -aL /etc/os-release "$root/etc"
  cp -a /etc/alternatives "$root/etc"
  echo '127.0.0.1 localhost' >"$root/etc/hosts"
  cp -r "$HERE" "$root/tests"
  cp -r "$SOURCE/tests/kubernetes/kubeadm" "$root/tests/kubernetes"
  cp "$WORK/cases" "$root"
  cp "$oxetcd" "$root/opt/oxetcd/oxetcd"
  for name in etcd etcdctl etcdutl; do ln -s oxetcd "$root/opt/oxetcd/$name"; done
  cp "$tree/usr/bin/etcd" "$root/opt/etcd"
  [ -z "$tests" ] || cp "$tests" "$root/opt/tests"
  mkfs.ext4 -q -E assume_storage_prezeroed=1 -d "$root" "$WORK/disk" 20G >/dev/null
}

# A node's programs and images are prepared here, where it is faster.
pack_node() {
  local script
  mkdir "$WORK"/{node/bin,images}
  cp -L "$tools"/{kube{adm,let,ctl},containerd{,-shim-runc-v2},ctr,runc,bridge,host-local,loopback} "$WORK/node/bin"
  for script in "$SOURCE"/tests/{kubernetes/kubeadm/on-node/{systemctl,cubic-bridge},install/cubic}.sh; do
    install "$script" "$WORK/node/bin/$(basename "$script" .sh)"
  done
  KUBERNETES=$("$tools/kubeadm" version -o short)
  pack_pause
  pack "$OXETCD_IMAGE" "$WORK/root/opt/oxetcd/etcd"
  pack_control_plane "$tools"
  mv "$WORK/images" "$WORK/node"
}

# kvm_works: /dev/kvm can exist on a machine that cannot run a guest. Without a disk, this kernel soon panics.
kvm_works() {
  [ "$ARCH" != amd64 ] || grep -qwE 'vmx|svm' /proc/cpuinfo || return
  [[ $(timeout 30 "${qemu[@]}" -accel kvm -cpu host -serial stdio -append "console=$console panic=-1" 2>&1 </dev/null) = *'Kernel panic'* ]]
}

tests='' tools=''
while [ $# -gt 1 ]; do
  case $1 in
  --tests) tests=$(realpath -e "$2") ;;
  --tools) tools=$(realpath -e "$2") ;;
  *) break ;;
  esac
  shift 2
done
# The emulated processors are old ones, whose instructions are the cheapest to emulate.
case $#:${1:-} in
1:*) refuse "the path of a static binary must follow the architecture" ;;
*:amd64) qemu=(qemu-system-x86_64 -machine q35) cpu=Westmere console=ttyS0 ;;
*:arm64) qemu=(qemu-system-aarch64 -machine "virt,gic-version=max") cpu=neoverse-n1 console=ttyAMA0 ;;
*) refuse "expected [--tests EXECUTABLE] [--tools DIRECTORY] amd64|arm64 OXETCD [PATTERN..]" ;;
esac
ARCH=$1
oxetcd=$(realpath -e "$2")
tree=$SOURCE/target/peers/kernel/$ARCH
logs=$SOURCE/target/kernel-logs/$ARCH
usr=/usr
if [ "$ARCH" != "$(dpkg --print-architecture)" ]; then
  [ -z "$tests$tools" ] || refuse "--tests and --tools need a guest of this machine's architecture"
  usr=$tree/usr
fi

mkdir -p "$SOURCE/target"
WORK=$(mktemp -d "$SOURCE/target/kernel.XXXXXX")
trap '[ -z "${guest:-}" ] || kill "$guest" || true; wait; rm -rf "$WORK"' EXIT
select_cases "${@:3}" >"$WORK/cases"
count=$(wc -l <"$WORK/cases")
[ -d "$tree" ] || unpack_packages "$tree"
pack_initramfs "$tree" "$WORK/initramfs.cpio"
create_disk
mkdir "$WORK/node"
if grep -q ^node/ "$WORK/cases"; then pack_node; fi
rm -rf "$logs" && mkdir -p "$logs"

qemu+=(-nodefaults -nic none -display none -no-reboot -m 6G -kernel "$tree"/boot/vmlinuz-*)
accelerator=tcg
if [ "$usr" = /usr ] && kvm_works; then accelerator=kvm cpu=host; fi
echo "# $ARCH under $accelerator: $count cases"
timeout --foreground $((BOOT_SECONDS + count * CASE_SECONDS)) "${qemu[@]}" -accel $accelerator -cpu "$cpu" \
  -smp "$GUEST_CPUS" -initrd "$WORK/initramfs.cpio" \
  -append "console=$console loglevel=3 panic=-1 mitigations=off cgroup_no_v1=all CASE_SECONDS=$CASE_SECONDS" \
  -drive "file=$WORK/disk,format=raw,if=virtio,cache=unsafe" \
  -virtfs "local,mount_tag=usr,path=$usr,security_model=none,multidevs=remap,readonly=on" \
  -virtfs "local,mount_tag=node,path=$WORK/node,security_model=none,readonly=on" \
  -virtfs "local,mount_tag=logs,path=$logs,security_model=none" \
  -chardev "stdio,id=console,logfile=$logs/console.log" -serial chardev:console </dev/null &
guest=$!
wait $guest || echo "QEMU failed or ran out of time"
guest=
if ! grep -q "^verdict: $count passed, 0 failed" "$logs/console.log"; then
  echo "FAILED: $ARCH. The logs are in $logs."
  exit 1
fi
echo "passed: $ARCH under $accelerator in $SECONDS s"
