#!/usr/bin/env bash
# load.sh OXETCD ETCD K8S_BIN_DIR
# Runs the same load of a real control plane on one member of each server, and prints their costs as a Markdown table.
# NODES (200) nodes renew their leases. PODS (3000) pods, in deployments of 100, are created, scheduled and given a status.
# Then the API server restarts, and the deployments are deleted. The history is not compacted.
# Each member has an ext4 file system on a loop device of its own, so this needs root, besides what plane.sh needs.
# TIME_SCALE=4 allows for a busy machine. A failure keeps the logs.
set -uo pipefail
# shellcheck source=plane.sh
. "$(dirname "$(readlink -f "$0")")/plane.sh"
NODES=${NODES:-200} PODS=${PODS:-3000}
# A compaction every five minutes would fall only into the slower runs.
API_FLAGS=(--etcd-compaction-interval=0)
CLIENT_FLAGS=(--kube-api-qps=200 --kube-api-burst=300 --leader-elect-lease-duration=300s --leader-elect-renew-deadline=240s)

deployments() {
  local number
  for number in $(seq $((PODS / 100))); do cat <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: team-$number}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: team-$number}
spec:
  replicas: 100
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web, team: team-$number}, annotations: {prometheus.io/scrape: "true"}}
    spec:
      containers:
      - name: web
        image: registry.example/web:1.$number
        ports: [{name: http, containerPort: 8080}]
        env: [{name: LOG_LEVEL, value: info}, {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 128Mi}}
        readinessProbe: {httpGet: {path: /ready, port: http}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: team-$number}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}}
END
  done
}

# These conditions ask rarely, so that they add little to the load.
sum_is() { sleep 3; [ "$(api "$1?resourceVersion=0" | jq "[.items[] | $2] | add // 0")" = "$3" ]; }
no_pods() { sleep 3; [ "$(api '/api/v1/pods?limit=1' | jq '.items | length')" = 0 ]; }

sample_memory() { while awk '/^RssAnon/ {print $2}' "/proc/$1/status"; do sleep 0.2; done; }
sectors_written() { sync -f "$DATA" && awk '{print $7}' "/sys/dev/block/$(mountpoint -d "$DATA")/stat"; }

# The mount disappears with the mount namespace of this run.
mount_disk() {
  DATA=$ROOT/var/lib/etcd
  mkdir -p "$DATA" && truncate -s 16G "$W/disk" && mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$W/disk" &&
    mount -o loop "$W/disk" "$DATA" && rm "$W/disk" && SECTORS_BEFORE=$(sectors_written)
}
boot() {
  start_store && start memory sample_memory "$(pid store)" && start_apiserver "${API_FLAGS[@]}" &&
    start_manager "${CLIENT_FLAGS[@]}" && start_scheduler scheduler "${CLIENT_FLAGS[@]}" &&
    within 60 api /api/v1/namespaces/default/serviceaccounts/default
}
register_nodes() { start_kubelets "$NODES" && within 120 sum_is /api/v1/nodes 'select(.spec.taints == null) | 1' "$NODES"; }
create_pods() {
  deployments | kubectl create --validate=false -f - >/dev/null &&
    within 600 sum_is /apis/apps/v1/deployments .status.readyReplicas "$PODS"
}
# The manager is paused until the nodes have renewed their leases, so that it does not consider them dead.
restart_apiserver() {
  kill -STOP "$(pid manager)" "$(pid scheduler)" "$(pid kubelets)" && stop apiserver KILL &&
    start_apiserver "${API_FLAGS[@]}" && within 60 api '/api/v1/pods?resourceVersion=0&labelSelector=none' &&
    kill -CONT "$(pid kubelets)" && sleep 10 && kill -CONT "$(pid manager)" "$(pid scheduler)"
}
delete_pods() { kubectl delete deployments --all --all-namespaces --wait=false >/dev/null && within 600 no_pods; }
# The figures must include the last backend commit.
settle() {
  local name
  for name in kubelets manager scheduler apiserver; do stop $name KILL; done
  sleep 11
}

# Prints a name and a value on each line. Leases are renewed by the clock, so a slower run has more writes.
figures() {
  store_page /metrics | awk '/^etcd_debugging_mvcc_current_revision / {printf "Writes|%d\n", $2 - 1; found = 1} END {exit !found}' &&
    awk -v hz="$(getconf CLK_TCK)" '{printf "CPU, s|%.1f\n", ($14 + $15) / hz}' "/proc/$(pid store)/stat" &&
    sort -n "$W/log/memory" | awk 'END {printf "Peak private memory, MiB|%.1f\n", $1 / 1024}' &&
    du -sk "$DATA/member/snap" | awk '{printf "Backend on disk, MiB|%.1f\n", $1 / 1024}' &&
    sectors_written | awk -v before="$SECTORS_BEFORE" '{printf "Written to the device, MiB|%.0f\n", ($1 - before) / 2048}'
}

# measure STORE_BINARY K8S_BIN_DIR
measure() {
  local phase
  isolate "$@" >&2
  prepare "$@" >&2 || { echo "FAIL: kubeadm's phases" >&2; exit 1; }
  trap stop_all EXIT
  for phase in mount_disk boot register_nodes create_pods restart_apiserver delete_pods settle; do
    echo "[$SECONDS s] $1: $phase" >&2
    $phase >&2 || { echo "FAIL: $phase; the logs are in $W/log" >&2; exit 1; }
  done
  figures || { echo "FAIL: the figures could not be read; the logs are in $W/log" >&2; exit 1; }
  stop_all
  umount --lazy "$DATA" && rm -rf "$W"
}

if [ -n "${PLANE_ISOLATED:-}" ]; then
  measure "$@"
  exit
fi
[ $# = 3 ] || { echo "usage: $0 OXETCD ETCD K8S_BIN_DIR" >&2; exit 2; }
((PODS > 0 && PODS % 100 == 0)) || { echo "invalid PODS \"$PODS\": expected a positive multiple of 100" >&2; exit 2; }
isolated() { PLANE_ISOLATED=1 WORK='' unshare --net --mount bash "$0" "$@"; }
oxetcd=$(isolated "$1" "$3") || exit
etcd=$(isolated "$2" "$3") || exit
echo "| $NODES nodes and $PODS pods | oxetcd | etcd | Ratio |"
echo "|---|--:|--:|--:|"
paste -d'|' <(echo "$oxetcd") <(echo "$etcd") | awk -F'|' '{printf "| %s | %s | %s | %.2f |\n", $1, $2, $4, $2 / $4}'
