# The commands of the scripts in Bitnami's image and chart, with their greps, run with the programs
# of the release archive.
. tests/install/lib.sh
nodes 3
peer() { echo "http://192.0.2.1$1:2380"; }
cluster=etcd-0=$(peer 0),etcd-1=$(peer 1),etcd-2=$(peer 2)
endpoints=--endpoints=192.0.2.10:2379,192.0.2.11:2379,192.0.2.12:2379

# pod N [VARIABLE..]: starts etcd with the chart's variables, some of which are no flags.
pod() {
  start "$1" env ETCD_NAME="etcd-$1" ETCD_DATA_DIR="$WORK/data$1" ETCD_LOG_LEVEL=info \
    ETCD_ON_K8S=yes ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=no ETCD_INIT_SNAPSHOT_FILENAME= \
    ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_ADVERTISE_CLIENT_URLS="http://192.0.2.1$1:2379" \
    ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 ETCD_INITIAL_ADVERTISE_PEER_URLS="$(peer "$1")" \
    ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s ETCD_INITIAL_CLUSTER="$cluster" "${@:2}" etcd
}
healthy() { eventually etcdctl endpoint health "--endpoints=192.0.2.1$1:2379"; }
# A pod with data starts once to read from the log whether it is still a member.
member='established TCP streaming connection with remote peer'
no_member='the member has been permanently removed from the cluster|ignored streaming request; ID mismatch|"error":"cluster ID mismatch"|"level":"fatal"'
trial_start() {
  pod "$1"
  eventually grep -Eo -m1 "$member|$no_member" "$1.log"
  stop "$1"
}

say "a new cluster, with a password for root"
for n in 0 1 2; do pod $n; done
for n in 0 1 2; do healthy $n; done
eventually etcdctl endpoint status --cluster $endpoints
prints "^${SERVER[0]}$" pgrep -f '^etcd'
own=--endpoints=http://127.0.0.1:2379
prints 'Authentication Status: false' on 0 etcdctl $own auth status
run on 0 etcdctl $own user add root --interactive=false <<<secret
run on 0 etcdctl $own user grant-role root root
prints 'Authentication Enabled' on 0 etcdctl $own auth enable
prints 'Authentication Status: true' on 1 etcdctl $own auth status
export ETCDCTL_USER=root:secret
eventually etcdctl $endpoints put greeting hello

say "a pod that restarts is still a member"
stop 2
trial_start 2
ends 1 '^0$' grep -Ec "$no_member" 2.log

say "the hook before an upgrade removes it"
others=--endpoints=192.0.2.10:2379,192.0.2.11:2379
id=$(eventually etcdctl member list $others --write-out simple | awk -F ", " '$3 == "etcd-2" { print $1 }')
same "$id" "$(etcdctl $endpoints member list | grep -w "$(peer 2)" | awk -F "," '{ print $1 }')"
eventually etcdctl member remove $others "$id"

say "it finds that out, and joins anew"
trial_start 2
run grep -Eq "$no_member" 2.log
rm -r data2
eventually etcdctl member add etcd-2 $endpoints --peer-urls="$(peer 2)" | grep "^ETCD_" >new_member_envs
pod 2 $(tr -d '"' <new_member_envs)
healthy 2

say "the jobs of cron"
prints 'Finished defragmenting' etcdctl defrag $endpoints --command-timeout=60s --debug=true
prints 'Snapshot saved' etcdctl snapshot save db-1 --endpoints=192.0.2.12:2379

say "start from a snapshot (etcdutl), and recovery from a disaster (etcdctl)"
stop 0 1 2
tools=(etcdutl etcdctl etcdctl)
for n in 0 1 2; do
  rm -r data$n
  run "${tools[n]}" snapshot restore db-1 --name etcd-$n --data-dir "$WORK/data$n" --initial-cluster "$cluster" \
    --initial-cluster-token etcd-cluster-k8s --initial-advertise-peer-urls "$(peer $n)" 2>>restore.log
  pod $n
done
for n in 0 1 2; do healthy $n; done
prints '^hello$' etcdctl $endpoints get greeting
stop 0 1 2
unset ETCDCTL_USER

say "a file made of ETCD_CFG_* variables, with automatic TLS"
cat >etcd.yaml <<END
data-dir: $WORK/auto
listen-client-urls: https://0.0.0.0:2379
advertise-client-urls: https://192.0.2.10:2379
snapshot-count: 5000
client-transport-security:
  auto-tls: true
END
start 0 etcd --config-file etcd.yaml
eventually etcdctl --cert auto/fixtures/client/cert.pem --key auto/fixtures/client/key.pem \
  --insecure-skip-tls-verify endpoint health --endpoints=https://192.0.2.10:2379
