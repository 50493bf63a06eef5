#!/usr/bin/env bash
# Runs oxetcd's image as the etcd of a kubeadm cluster whose nodes each have their own containerd,
# runc and kubelet, and runs the commands of the manual's kubeadm pages on those nodes.
#
#   run.sh PART IMAGE_ARCHIVE ETCD TOOLS [SCENARIO..]
#
# PART is one-node, three-nodes or chart. IMAGE_ARCHIVE is an OCI archive from `cargo xtask image`,
# ETCD is the binary of etcd 3.5, next to its etcdctl, and TOOLS is the directory that .ci/tools
# prints. The part `chart` runs the named scenarios of the Helm chart, or all in chart/scenarios.
# Those that upgrade the earlier chart need the commit of the last release in EARLIER_COMMIT, and its
# binary in EARLIER_OXETCD.
#
# It needs root, cc, curl, iproute2, iptables, jq, openssl, procps, /usr/bin/python3, util-linux, a merged
# /usr, 5 GB of memory, and 5 GB under target/ on a file system that can hold overlayfs layers. The
# kernel must have br_netfilter. It needs neither systemd nor a registry.
# With cgroup v2, the root cgroup must be able to delegate its controllers.
#
# Everything runs in namespaces without a route to the outside. A node sees the machine's /usr
# read-only and none of its sockets, and cannot write global kernel parameters. Unlike on a real node,
# a short script replaces systemctl, OOM scores are not lowered, and kube-proxy and CoreDNS are
# processes of the node that run only for the chart.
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
# shellcheck source=chart/harness.sh
. "$HERE/chart/harness.sh"

# The script runs again as the first process of new namespaces, so that its exit kills all nodes.
if [ "${1:-}" = --inside ]; then
  trap '[ $BASH_SUBSHELL != 0 ] || echo "${BASH_SOURCE[0]}:$LINENO: failed: $BASH_COMMAND" >&2' ERR
  create_network
  extract_blocks
  # shellcheck source=/dev/null
  . "$HERE/$2.sh"
  exit
fi

if [ $# -lt 4 ] || [ ! -f "$HERE/$1.sh" ]; then
  echo "usage: $0 one-node|three-nodes|chart IMAGE_ARCHIVE ETCD TOOLS [SCENARIO..]" >&2
  exit 2
fi
for name in "${@:5}"; do
  if [ "$1" != chart ] || ! declare -F "scenario_$name" >/dev/null; then
    echo "the part $1 has no scenario \"$name\"" >&2
    exit 2
  fi
done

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
cp -L "$4"/{helm,kube-proxy,coredns,minio,mc} "$WORK/bin"
for script in "$HERE"/on-node/*.{sh,py} "$HERE/../../install/cubic.sh"; do install "$script" "$WORK/bin/$(basename "${script%.*}")"; done
cp "$2" "$WORK/images/oxetcd.oci"
KUBERNETES=$("$WORK/bin/kubeadm" version -o short)
export KUBERNETES
pack_images "$3" "$4"

unshare --mount --net --pid --fork --kill-child --mount-proc bash "$0" --inside "$PART" "${@:5}" </dev/null &
child=$!
wait $child
child=
echo "passed: $PART in $SECONDS s"
