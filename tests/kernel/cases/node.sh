# shellcheck shell=bash
# node/NAME: a node of tests/kubernetes/kubeadm whose etcd image holds the static binary.

# shellcheck source=../../kubernetes/kubeadm/images.sh
. "$HERE/images.sh"
# shellcheck source=../../kubernetes/kubeadm/nodes.sh
. "$HERE/nodes.sh"
# shellcheck source=../../kubernetes/kubeadm/cluster.sh
. "$HERE/cluster.sh"

ETCD_SETTINGS="etcd: {local: {imageRepository: ${OXETCD_IMAGE%/*}, imageTag: ${OXETCD_IMAGE##*:}}}"
LIMIT=$((256 << 20))

# boot_with PREFIX..: boots the node with the images whose names begin so.
boot_with() {
  local name
  mkdir -p "$WORK"/{images,backup}
  ln -s /node/bin "$WORK/bin"
  for name; do cp "/node/images/$name"* "$WORK/images"; done
  create_network
  boot 0
  cp -a /opt/oxetcd "$WORK/node0/opt"
  say "containerd has imported the images"
}

has_budget_within_limit() {
  member_page 0 metrics |
    awk -v limit=$LIMIT '$1 == "oxetcd_client_memory_limit_bytes" { print; fits = $2 > limit / 4 && $2 < limit } END { exit !fits }'
}

# The kubelet runs kubeadm's etcd pod with a memory limit, without an API server.
case_kubelet() {
  local phase
  boot_with pause etcd
  on 0 ctr -n k8s.io run --detach --null-io --memory-limit $LIMIT --cgroup /limited registry.k8s.io/pause:3.10.1 limited
  prints "^$LIMIT\$" on 0 cat /sys/fs/cgroup/limited/memory.max
  say "runc has started a container with a memory limit"

  configure_init "$ETCD_SETTINGS"
  for phase in 'certs all' 'kubeconfig kubelet' 'etcd local'; do
    # shellcheck disable=SC2086
    quietly on 0 kubeadm init phase $phase --config /root/kubeadm.yaml
  done
  sed -i "s/^    resources:/&\n      limits: {memory: $LIMIT}/" "$WORK/node0$MANIFEST"
  quietly on 0 kubeadm init phase kubelet-start --config /root/kubeadm.yaml
  eventually on 0 test -e /sys/fs/cgroup/kubepods/burstable/memory.max
  say "the kubelet has created kubepods"
  eventually has_budget_within_limit
  eventually etcdctl 0 put greeting hello
  say "the etcd pod serves, and has found its memory limit"

  power_off 0
  boot 0
  eventually prints '^hello$' etcdctl 0 get greeting
  say "the pod has its key after all processes of the node were killed"
}

case_kubeadm() {
  boot_with pause etcd kube-
  init "$ETCD_SETTINGS
$WITHOUT_ELECTIONS"
  say "kubeadm init has succeeded"
  runs_oxetcd 0
  write 0 greeting
  has 0 greeting
  mirror_pod_is_current 0
  eventually prints ' \(oxetcd ' in_pod 0 etcd --version
}

WORK=$PWD/$1
KUBERNETES=$(/node/bin/kubeadm version -o short)
"case_$1"
