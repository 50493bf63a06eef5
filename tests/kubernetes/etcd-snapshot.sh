#!/bin/bash
# etcd-snapshot.sh ETCD_BINARY K8S_BIN_DIR OXETCD_BINARY
# The real API server on real etcd 3.6 or later. oxetcd's etcdctl reads a snapshot that etcd's own has saved, and restores a deleted namespace from it.
# Exit code 0 and the last line `PASS`, or 1 and `FAIL: ..`. TIME_SCALE and WORK are as in control-plane.sh.
# shellcheck source=plane.sh
. "$(dirname "$(readlink -f "$0")")/plane.sh"
[ $# = 3 ] || { echo "usage: $0 ETCD_BINARY K8S_BIN_DIR OXETCD_BINARY"; exit 2; }
isolate "$@"
OXETCD=$(readlink -f "$3")

ours() { "$OXETCD" ctl "$@" --from "$W/snapshot.db"; }
# Everything but the revisions, with the Secret as the API server decrypts it.
objects() {
  kubectl -n shop get namespace/shop -o json | jq 'del(.metadata.resourceVersion)' &&
    kubectl -n shop get deployments,services,jobs,secrets,configmaps -o json | jq 'del(.. | .resourceVersion?)'
}
has_same_objects() { objects | diff "$W/objects" -; }
is_gone() { kubectl get namespace shop 2>&1 | grep NotFound; }

cluster_starts() { start_pod store etcd && within 30 store_page /health && start_apiserver --etcd-compaction-interval=10s; }
snapshot_is_saved() {
  sed s/NAMESPACE/shop/ "$HERE/objects.yaml" | kubectl apply -f - && objects >"$W/objects" && etcdctl snapshot save "$W/snapshot.db"
}
namespace_is_deleted() {
  start_pod manager kube-controller-manager --secure-port=0 --leader-elect=false --controllers=namespace-controller &&
    kubectl delete namespace shop --wait=false && within 90 is_gone && stop manager KILL
}
snapshot_is_read() {
  ours get /registry/deployments/shop/web --decode | grep -x 'kind: Deployment' &&
    ours diff /registry/secrets/ | grep -x -- '- /registry/secrets/shop/db'
}
namespace_is_restored() { ours backup restore-namespace shop --yes && within 30 has_same_objects && grep -q '"password"' "$W/objects"; }

prepare "$1" "$2" || { echo "FAIL: kubeadm's phases"; exit 1; }
trap stop_all EXIT
for step in cluster_starts snapshot_is_saved namespace_is_deleted snapshot_is_read namespace_is_restored; do
  if ! $step >"$W/log/step" 2>&1; then tail -20 "$W/log/step"; echo "FAIL: $step; logs are in $W/log"; exit 1; fi
  echo "ok $step ($SECONDS s)"
done
stop_all; [ -n "${WORK:-}" ] || rm -rf "$W"
echo PASS
