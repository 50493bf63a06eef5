#!/usr/bin/env bash
# Runs oxetcd's image as the etcd of a kubeadm cluster whose nodes each have their own containerd,
# runc and kubelet, and runs the commands of the manual's kubeadm pages on those nodes.
#
#   run.sh PART IMAGE_ARCHIVE ETCD TOOLS
#
# PART is one-node or three-nodes. IMAGE_ARCHIVE is an OCI archive from `cargo xtask image`, ETCD is
# the binary of etcd 3.5, and TOOLS is the directory that .ci/tools prints.
#
# It needs root, cc, curl, iproute2, procps, util-linux, a merged /usr, 3 GB of memory, and 4 GB under
# target/ on a file system that can hold overlayfs layers. It needs neither systemd nor a registry.
# With cgroup v2, the root cgroup must be able to delegate its controllers.
#
# Everything runs in namespaces without a route to the outside. A node sees the machine's /usr
# read-only and none of its sockets, and cannot write global kernel parameters. Unlike on a real node,
# a short script replaces systemctl, OOM scores are not lowered, and there is no kube-proxy or CoreDNS.
# After a failure, the nodes' logs are in target/kubeadm-logs.
set -Eeuo pipefail
HERE=$(dirname "$(realpath "$0")")
SOURCE=$(realpath "$HERE/../../..")
# shellcheck source=checks.sh
. "$HERE/checks.sh"
# shellcheck source=images.sh
. "$HERE/images.sh"
# shellcheck source=nodes.sh
. "$HERE/nodes.sh"
# shellcheck source=cluster.sh
. "$HERE/cluster.sh"
# shellcheck source=pages.sh
. "$HERE/pages.sh"

# The script runs again as the first process of new namespaces, so that its exit kills all nodes.
if [ "${1:-}" = --inside ]; then
  trap '[ $BASH_SUBSHELL != 0 ] || echo "${BASH_SOURCE[0]}:$LINENO: failed: $BASH_COMMAND" >&2' ERR
  create_network
  extract_blocks
  # shellcheck source=/dev/null
  . "$HERE/$2.sh"
  exit
fi

if [ $# != 4 ] || [ ! -f "$HERE/$1.sh" ]; then
  echo "usage: $0 one-node|three-nodes IMAGE_ARCHIVE ETCD TOOLS" >&2
  exit 2
fi

keep_logs() {
  local logs=$SOURCE/target/kubeadm-logs
  rm -rf "$logs" && mkdir "$logs"
  (cd "$WORK" && find . -maxdepth 7 \( -path './node?/var/log/*' -o -path './node?.log' \) -name '*.log' -exec cp --parents -t "$logs" {} +)
  find "$logs" \( -path '*/etcd/*.log' -o -name kubelet.log -o -name 'node?.log' \) -exec tail -v -n 12 {} + | cut -c1-400
  echo "FAILED: $PART. The nodes' logs are in $logs."
}

clean_up() {
  local status=$?
  set +e
  if [ -n "${child:-}" ]; then kill -KILL "$child" && wait "$child"; fi 2>/dev/null
  [ $status = 0 ] || keep_logs
  remove_cgroups
  rm -rf --one-file-system "$WORK"
}

PART=$1
mkdir -p "$SOURCE/target"
WORK=$(mktemp -d "$SOURCE/target/kubeadm.XXXXXX")
export WORK
trap clean_up EXIT
mkdir "$WORK"/{bin,images,backup}
cp -L "$4"/kube{adm,let,ctl} "$4"/{containerd,containerd-shim-runc-v2,ctr,runc,bridge,host-local,loopback} "$WORK/bin"
for script in "$HERE"/on-node/*.sh; do install "$script" "$WORK/bin/$(basename "$script" .sh)"; done
cp "$2" "$WORK/images/oxetcd.oci"
KUBERNETES=$("$WORK/bin/kubeadm" version -o short)
export KUBERNETES
pack_images "$3" "$4"

unshare --mount --net --pid --fork --kill-child --mount-proc bash "$0" --inside "$PART" </dev/null &
child=$!
wait $child
child=
echo "passed: $PART in $SECONDS s"
