# The commands of Kubespray's roles etcd, recover_control_plane and remove-node, with their greps,
# run with the programs of the release archive.
. tests/install/lib.sh
nodes 3
certificate member IP:127.0.0.1,IP:192.0.2.10,IP:192.0.2.11,IP:192.0.2.12
certificate admin IP:127.0.0.1
export ETCDCTL_API=3 ETCDCTL_CACERT=$WORK/ca.crt ETCDCTL_CERT=$WORK/admin.crt ETCDCTL_KEY=$WORK/admin.key
export ETCDCTL_ENDPOINTS=https://192.0.2.10:2379,https://192.0.2.11:2379
peer() { echo "https://192.0.2.1$1:2380"; }

# service N STATE CLUSTER: starts etcd without arguments, with the variables of /etc/etcd.env.
service() {
  start "$1" env ETCD_NAME="etcd$1" ETCD_DATA_DIR="$WORK/data$1" ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd \
    ETCD_INITIAL_CLUSTER_STATE="$2" ETCD_INITIAL_CLUSTER="$3" ETCD_{INITIAL_ADVERTISE,LISTEN}_PEER_URLS="$(peer "$1")" \
    ETCD_ADVERTISE_CLIENT_URLS="https://192.0.2.1$1:2379" \
    ETCD_LISTEN_CLIENT_URLS="https://192.0.2.1$1:2379,https://127.0.0.1:2379" \
    ETCD_METRICS=basic ETCD_LISTEN_METRICS_URLS="http://192.0.2.1$1:2381,http://127.0.0.1:2381" \
    ETCD_ELECTION_TIMEOUT=5000 ETCD_HEARTBEAT_INTERVAL=250 ETCD_PROXY=off ETCD_AUTO_COMPACTION_RETENTION=8 \
    ETCD_SNAPSHOT_COUNT=100000 ETCD_QUOTA_BACKEND_BYTES=2147483648 ETCD_MAX_REQUEST_BYTES=1572864 \
    ETCD_LOG_LEVEL=info ETCD_MAX_SNAPSHOTS=5 ETCD_MAX_WALS=5 ETCD_{,PEER_}CLIENT_CERT_AUTH=True \
    ETCD_{,PEER_}TRUSTED_CA_FILE=ca.crt ETCD_{,PEER_}CERT_FILE=member.crt ETCD_{,PEER_}KEY_FILE=member.key \
    ETCD_CIPHER_SUITES=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 \
    ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s etcd
}
up() { eventually curl -fsSk -m 10 --cert member.crt --key member.key "https://192.0.2.1$1:2379/health"; }
healthy="set -o pipefail && etcdctl endpoint --cluster status && etcdctl endpoint --cluster health 2>&1 | grep -v 'Error: unhealthy cluster' >/dev/null"

say "install"
prints "^etcd Version: $VERSION$" etcd --version
cluster=etcd0=$(peer 0),etcd1=$(peer 1)
for n in 0 1; do service $n new "$cluster"; done
for n in 0 1; do up $n; done
eventually bash -c "$healthy"
run etcdctl put /registry/a one
prints '^/registry/a$' etcdctl get --keys-only --from-key ""

say "join"
ends 1 '^$' sh -c 'etcdctl member list | grep -w -q 192.0.2.12'
eventually etcdctl member add etcd2 --peer-urls="$(peer 2)"
run bash -c 'set -o pipefail && etcdctl member list | grep -w 192.0.2.12 >/dev/null'
service 2 existing "$cluster,etcd2=$(peer 2)"
up 2
eventually sh -c "etcdctl member add etcd2 --peer-urls=$(peer 2) 2>&1 >/dev/null | grep -o 'Error: .*Peer URLs already exists'"
eventually bash -c "$healthy"

say "a broken member is found and removed"
stop 2
ends 1 '^Error: unhealthy cluster' etcdctl endpoint --cluster health
eventually etcdctl member remove "$(etcdctl member list | tr -d ' ' | awk -F, '$3 == "etcd2" { print $1 }')"

say "remove-node finds the id in JSON"
id=$(run etcdctl member list -w json | python3 -c 'import json, sys
print(*("%x" % m["ID"] for m in json.load(sys.stdin)["members"] if m["peerURLs"][0] == sys.argv[1]))' "$(peer 1)")
same "$id" "$(etcdctl member list | grep -w etcd1 | cut -d, -f1)"

say "recovery of a lost quorum"
stop 1
ETCDCTL_ENDPOINTS=https://192.0.2.10:2379
prints 'Snapshot saved' etcdctl snapshot save snapshot.db
stop 0
rm -r data0
run etcdctl snapshot restore snapshot.db --name etcd0 --initial-cluster "etcd0=$(peer 0)" \
  --initial-cluster-token k8s_etcd --initial-advertise-peer-urls "$(peer 0)" --data-dir "$WORK/data0" 2>restore.log
service 0 existing "etcd0=$(peer 0)"
up 0
eventually bash -c "$healthy"
prints '^one$' etcdctl get /registry/a
