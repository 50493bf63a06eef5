#!/bin/bash
# cut-link.sh STORE_BINARY K8S_BIN_DIR
# Cuts the link between the store's leader and a follower, under a real API server that knows all three members.
# Fails if a request that begins more than 3 s later does not succeed within 5 s. It needs root, nft and setpriv.
# STORE_BINARY is oxetcd or etcd. Exit code 0 and the last line `PASS: ..`, or 1 and `FAIL: ..`.
# TIME_SCALE=4 allows for a slow start on a busy machine. WORK=DIR keeps data and logs; so does a failure.
# shellcheck source=plane.sh
. "$(dirname "$(readlink -f "$0")")/plane.sh"
isolate "$@"

NODES=(0 1 2)
BASE=$PORT
PEER_PORTS=($((BASE + 1)) $((BASE + 101)) $((BASE + 201)))
CLUSTER=node0=https://$IP:${PEER_PORTS[0]},node1=https://$IP:${PEER_PORTS[1]},node2=https://$IP:${PEER_PORTS[2]}
MAPS=/api/v1/namespaces/default/configmaps
REQUESTS=200

# on NODE COMMAND..: runs the command with the ports of that node's member.
on() { local NODE=$1 PORT=$((BASE + 100 * $1)); "${@:2}"; }
on_all() { local node; for node in "${NODES[@]}"; do on "$node" "$@" || return; done; }

# A member's peer port also serves as its group ID, and as the mark of the connections that it opens.
start_member() {
  local words id=${PEER_PORTS[NODE]}
  nft "add rule ip cut out ct state new meta skgid $id ct mark set $id" || return
  mapfile -t words < <(manifest etcd)
  start "store$NODE" setpriv --regid "$id" --clear-groups "${words[@]}" --name="node$NODE" --data-dir="$W/data$NODE" --initial-cluster="$CLUSTER"
}
drop_connections() {
  nft "add counter ip cut from$1" &&
    nft "add rule ip cut in ct mark ${PEER_PORTS[$1]} meta l4proto tcp ct original proto-dst ${PEER_PORTS[$2]} counter name from$1 drop"
}
has_lost_packets() { nft list counter ip cut "from$1" | grep -q 'packets [1-9]'; }
leads() { store_page /metrics | grep -x 'etcd_server_is_leader 1'; }
is_leaderless() { store_page /metrics | grep -x 'etcd_server_has_leader 0'; }
find_leader() { for LEADER in "${NODES[@]}"; do on "$LEADER" leads && return; done; return 1; }
create() { api $MAPS -m 5 -H Content-Type:application/json -d "{\"metadata\": {\"name\": \"map$1\"}}"; }
request() { if (($1 % 2)); then create "$1"; else api $MAPS/map0 -m 5; fi; }

control_plane_starts() {
  nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }; add chain ip cut in { type filter hook input priority 0; }' &&
    on_all start_member && on_all within 30 store_page /readyz &&
    start_apiserver --etcd-servers="https://$IP:$BASE,https://$IP:$((BASE + 100)),https://$IP:$((BASE + 200))" && within 30 create 0
}
link_is_cut() {
  within 30 find_leader || return
  FOLLOWER=$(((LEADER + 1) % 3))
  drop_connections "$LEADER" $FOLLOWER && drop_connections $FOLLOWER "$LEADER" && sleep 3
}
requests_end() {
  local n senders=()
  for ((n = 1; n <= REQUESTS; n++)); do
    { request $n >/dev/null 2>>"$W/log/errors" || echo $n; } >>"$W/log/failed" &
    senders+=($!)
    sleep 0.1
  done
  wait "${senders[@]}"
}
packets_were_dropped() { has_lost_packets "$LEADER" && has_lost_packets "$FOLLOWER"; }
follower_is_still_cut_off() { on "$FOLLOWER" within 10 is_leaderless; }

prepare "$@" || { echo "FAIL: kubeadm's phases"; exit 1; }
trap stop_all EXIT
for step in control_plane_starts link_is_cut requests_end packets_were_dropped follower_is_still_cut_off; do
  $step || { echo "FAIL: $step; logs are in $W/log"; exit 1; }
  echo "ok $step ($SECONDS s)"
done
stop_all
[ ! -s "$W/log/failed" ] || { echo "FAIL: $(wc -l <"$W/log/failed") of $REQUESTS requests failed; logs are in $W/log"; exit 1; }
[ -n "${WORK:-}" ] || rm -rf "$W"
echo "PASS: none of $REQUESTS requests failed"
