#!/bin/bash
# failover.sh STORE_BINARY K8S_BIN_DIR
# Kills and freezes the store's leader in turn, under a real control plane with a light load. As under kubeadm, each of three nodes
# has a member, an API server that knows only that member, and a controller manager and a scheduler with default leader election.
# Fails if a node whose member kept running sends a 5xx response, or if one of its controllers loses its leadership.
# STORE_BINARY is oxetcd or etcd. Exit code 0 and the last line `PASS: ..`, or 1 and `FAIL: ..`.
# FAULTS=20 is the number of faults. TIME_SCALE=4 allows for a busy machine. WORK=DIR keeps data and logs; so does a failure.
# shellcheck source=plane.sh
. "$(dirname "$(readlink -f "$0")")/plane.sh"
isolate "$@"

FAULTS=${FAULTS:-20}
[[ $FAULTS =~ ^[1-9][0-9]*$ ]] || { echo "invalid FAULTS \"$FAULTS\": expected a positive number" >&2; exit 2; }
NODES=(0 1 2)
BASE=$PORT
CLUSTER=node0=https://$IP:$((BASE + 1)),node1=https://$IP:$((BASE + 101)),node2=https://$IP:$((BASE + 201))

# on NODE COMMAND..: runs the command with the ports of that node. The nodes share an address and certificates.
on() { local -x NODE=$1 PORT=$((BASE + 100 * $1)) API=$IP:$((BASE + 100 * $1 + 43)); "${@:2}"; }
on_all() { local node; for node in "${NODES[@]}"; do on "$node" "$@" || return; done; }

start_member() { start_pod "store$NODE" etcd --name="node$NODE" --data-dir="$W/data$NODE" --initial-cluster="$CLUSTER"; }
start_audited_apiserver() {
  start_pod "apiserver$NODE" kube-apiserver --bind-address=$IP --secure-port=$((PORT + 43)) --endpoint-reconciler-type=none \
    --audit-policy-file="$W/audit.yaml" --audit-log-path="$W/log/audit$NODE" --audit-log-maxsize=10000
}
# keep_running NAME [FLAG..]: starts a controller unless it runs. It exits when it loses its leadership, which is recorded.
keep_running() {
  alive "$1$NODE" && return
  [ -z "$(pid "$1$NODE")" ] || echo "$(date -r "$W/log/$1$NODE" +%s.%N) $NODE $1" >>"$W/log/exits"
  start_pod "$1$NODE" "kube-$1" --secure-port=0 --master="https://$API" "${@:2}"
}
keep_controllers_running() { keep_running controller-manager --flex-volume-plugin-dir="$W/flex"; keep_running scheduler; }
start_load() { start "load$NODE" python3 "$HERE/fake.py" steady "node$NODE"; }
is_ready() { store_page /readyz && api /readyz; }
leads() { store_page /metrics | grep -x 'etcd_server_is_leader 1'; }
find_leader() { for LEADER in "${NODES[@]}"; do on "$LEADER" leads && return; done; return 1; }
WEB=/apis/apps/v1/namespaces/shop/deployments/web
scale() { api $WEB/scale -X PATCH -H Content-Type:application/merge-patch+json -d "{\"spec\": {\"replicas\": $1}}"; }
has_replicas() { on_all keep_controllers_running; [ "$(api $WEB | jq .status.readyReplicas)" = "$1" ]; }

# A lost write times out after 7 s, and can begin until the election is over. Each fault lasts until such writes have failed.
# A frozen leader must not wake earlier, because it would pass them on to its successor.
freeze_member() { freeze "store$NODE" && sleep 9 && within 30 has_successor && thaw "store$NODE"; }
kill_member() { crash "store$NODE" && sleep 3 && within 30 has_successor && start_member && sleep 6; }
has_successor() { on $(((NODE + 1) % 3)) leads || on $(((NODE + 2) % 3)) leads; }

control_plane_starts() {
  echo '{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived", "ResponseStarted"], "rules": [{"level": "Metadata"}]}' >"$W/audit.yaml"
  : >"$W/log/exits"
  on_all start_member && on_all within 30 store_page /readyz || return
  # API servers that start together race to create the initial objects.
  on 0 start_audited_apiserver && within 120 is_ready && on 1 start_audited_apiserver && on 2 start_audited_apiserver &&
    on_all within 120 is_ready && on_all keep_controllers_running
}
application_runs() {
  start_kubelets 3; on_all start_load
  sed s/NAMESPACE/shop/ "$HERE/objects.yaml" | kubectl apply -f - >/dev/null && within 120 has_replicas 4
}
leaders_fail() {
  local n fault kinds=(freeze kill)
  for ((n = 1; n <= FAULTS; n++)); do
    fault=${kinds[n % 2]}
    # Scaling gives the controllers work to do during the fault.
    within 30 scale $((4 + n % 2)) && within 30 find_leader || return
    echo "$(date +%s.%N) $LEADER $fault" >>"$W/log/faults"
    on "$LEADER" "${fault}_member" && on "$LEADER" within 60 is_ready && on_all keep_controllers_running || return
  done
}
# The pause lets the deadline pass for a renewal that began during the last election.
controllers_still_work() { sleep 3; within 30 scale 6 && within 90 has_replicas 6; }

prepare "$@" || { echo "FAIL: kubeadm's phases"; exit 1; }
trap stop_all EXIT
for step in control_plane_starts application_runs leaders_fail controllers_still_work; do
  $step || { echo "FAIL: $step; logs are in $W/log"; exit 1; }
  echo "ok $step ($SECONDS s)"
done
# The API servers stop first, so that their audit logs do not show the shutdown.
for node in "${NODES[@]}"; do stop "apiserver$node" KILL; done
stop_all
python3 "$HERE/failover_verdict.py" "$W/log" || exit 1
[ -n "${WORK:-}" ] || rm -rf "$W"
