#!/bin/bash
# restore.sh OXETCD_BINARY K8S_BIN_DIR
# Restores a deleted namespace, and then the whole cluster twice, under a running Kubernetes control plane. Prints a transcript.
# Exit code 0 and the last line `PASS: ..`, or 1 and `FAIL: ..`.
# TIME_SCALE=4 allows for a busy machine. WORK=DIR keeps data and logs; so does a failure.
# shellcheck source=plane.sh
. "$(dirname "$(readlink -f "$0")")/plane.sh"
isolate "$@"

show() { echo "\$ $*"; "$@" 2>&1; }
# refused TEXT COMMAND..: the command must fail, and print the text.
refused() { local text=$1; shift; ! show "$@" >"$W/output" && cat "$W/output" && grep -qF "$text" "$W/output"; }
is() { [ "$(api "$1" | jq -r "$2")" = "$3" ]; }
revision() { etcdctl get none -w fields | awk '/"Revision"/ {print $3}'; }
start_member() { start_pod store etcd --backup-url="$BACKUP"; within 30 store_page /readyz; }
start_controllers() { start_pod manager kube-controller-manager --secure-port=0 --flex-volume-plugin-dir="$W/flex" --leader-elect=false; }
uids() {
  kubectl get namespace shop --no-headers -o "$UID_COLUMNS" &&
    kubectl -n shop get deployments,replicasets,pods,services,endpointslices,jobs,secrets,configmaps,serviceaccounts,orders --no-headers -o "$UID_COLUMNS"
}
UID_COLUMNS=custom-columns=KIND:.kind,NAME:.metadata.name,UID:.metadata.uid
WEB=/apis/apps/v1/namespaces/shop/deployments/web

control_plane_starts() {
  # The API server's compactor panics if a restore goes back to before its first compaction.
  start_member && start_apiserver --etcd-compaction-interval=1h || return 1
  start_controllers; start_pod scheduler kube-scheduler --secure-port=0 --leader-elect=false; start_kubelets 1
}
application_runs() {
  sed s/NAMESPACE/shop/ "$HERE/objects.yaml" | kubectl apply -f - &&
    within 30 api /apis/shop.example.com/v1/namespaces/shop/orders -H Content-Type:application/json \
      -d '{"apiVersion": "shop.example.com/v1", "kind": "Order", "metadata": {"name": "o-1"}, "spec": {"total": 42.5}}' &&
    within 90 is $WEB .status.readyReplicas 4 && within 60 is /apis/batch/v1/namespaces/shop/jobs/import .status.succeeded 3 &&
    within 30 is /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices '[.items[].endpoints[]] | length' 4 &&
    within 30 api /api/v1/namespaces/shop/configmaps/kube-root-ca.crt &&
    NODE_PORT=$(api /api/v1/namespaces/shop/services/web | jq -r '.spec.ports[0].nodePort') && uids >"$W/uids" && cat "$W/uids"
}
terminating_namespace_is_refused() {
  kill -STOP "$(pid manager)" && show kubectl delete namespace shop --wait=false &&
    refused "is still terminating" "${RESTORE[@]}" --yes && kill -CONT "$(pid manager)"
}
is_deleted() { is /api/v1/namespaces '[.items[] | select(.metadata.name == "shop")] | length' 0; }
deletion_is_backed_up() { etcdctl backup history /registry/namespaces/shop --brief --from "$BACKUP" | grep ' deleted'; }
history_shows_the_deletion() {
  within 90 is_deleted && within 30 deletion_is_backed_up &&
    show etcdctl backup history /registry/namespaces/shop --brief --from "$BACKUP" >"$W/output" && cat "$W/output" && grep -q 'marked for deletion' "$W/output"
}
taken_node_port_is_refused() {
  show kubectl create service nodeport newcomer --tcp=80 --node-port="$NODE_PORT" &&
    refused "node port $NODE_PORT now belongs to Service default/newcomer" "${RESTORE[@]}" --yes && is_deleted && show kubectl delete service newcomer
}
migrated_version_is_refused() {
  local crd=(kubectl patch crd orders.shop.example.com --type=json)
  show "${crd[@]}" -p '[{"op": "copy", "from": "/spec/versions/0", "path": "/spec/versions/1"},
    {"op": "replace", "path": "/spec/versions/0/storage", "value": false}, {"op": "replace", "path": "/spec/versions/1/name", "value": "v2"}]' &&
    show "${crd[@]}" --subresource=status -p '[{"op": "replace", "path": "/status/storedVersions", "value": ["v2"]}]' &&
    refused "no longer lists v1 in status.storedVersions" "${RESTORE[@]}" --yes && is_deleted &&
    show sh -c "$(grep -o 'kubectl patch [^`]*' "$W/output")"
}
has_same_uids() { uids | diff "$W/uids" -; }
namespace_is_restored() {
  stop manager KILL; show "${RESTORE[@]}" --yes && within 30 has_same_uids && uids &&
    is /api/v1/namespaces/shop/secrets/db '.data.password | @base64d' correct-horse &&
    is /api/v1/namespaces/shop/services/web '.spec.ports[0].nodePort' "$NODE_PORT" &&
    is /apis/shop.example.com/v1/namespaces/shop/orders/o-1 .spec.total 42.5 &&
    "${RESTORE[@]}" --yes 2>&1 | grep -x 'Objects to restore: 0'
}
is_collected() { is /api/v1/namespaces/default/configmaps '[.items[] | select(.metadata.name == "orphan")] | length' 0; }
controllers_keep_the_objects() {
  # The orphan shows that the garbage collector has run, and the fifth pod that the Deployment is managed again.
  api /api/v1/namespaces/default/configmaps -o /dev/null -H Content-Type:application/json \
    -d '{"metadata": {"name": "orphan", "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}]}}' &&
    start_controllers && show kubectl -n shop scale deployment/web --replicas=5 && within 90 is $WEB .status.readyReplicas 5 &&
    within 90 is_collected && uids >"$W/uids-later" && ! grep -vxFf <(tr -s ' ' <"$W/uids-later") <(tr -s ' ' <"$W/uids")
}
# shows NAME..: kubectl lists exactly these ConfigMaps. Lists come from the API server's watch cache.
shows() { [ "$(kubectl -n states get configmaps -o 'jsonpath={.items[*].metadata.name}')" = "$*" ]; }
create() { show kubectl -n states create configmap "$1"; }
states_are_backed_up() {
  stop manager KILL; stop scheduler KILL; APISERVER=$(pid apiserver)
  kubectl create namespace states && create early && EARLY=$(revision) && show kubectl -n states delete configmap early &&
    create late && LATE=$(revision) && create lost &&
    within 30 etcdutl restore --from "$BACKUP" --revision "$LATE" --data-dir "$W/unused" --dry-run
}
# restore_cluster REVISION CONFIGMAP
restore_cluster() {
  stop store KILL; rm -rf "$ROOT/var/lib/etcd"
  show etcdutl restore --from "$BACKUP" --revision "$1" --name master --data-dir "$ROOT/var/lib/etcd" && start_member &&
    within 60 shows "$2" && within 30 etcdctl backup status --check && show kubectl -n states get configmaps
}
first_restore_is_shown() { restore_cluster "$LATE" late && create after-first && within 30 shows after-first late; }
second_restore_is_shown() {
  restore_cluster "$EARLY" early && create after-second && within 30 shows after-second early && kill -0 "$APISERVER"
}

prepare "$@" || { echo "FAIL: kubeadm's phases"; exit 1; }
trap stop_all EXIT
BACKUP=file://$W/backup
RESTORE=(etcdctl backup restore-namespace shop --from "$BACKUP")
passed=0
for step in control_plane_starts application_runs terminating_namespace_is_refused history_shows_the_deletion taken_node_port_is_refused \
  migrated_version_is_refused namespace_is_restored controllers_keep_the_objects states_are_backed_up first_restore_is_shown second_restore_is_shown; do
  if ! $step; then tail -20 "$W/output" 2>/dev/null; echo "FAIL: $step, after $passed steps; logs are in $W/log"; exit 1; fi
  passed=$((passed + 1)); echo "ok $step ($SECONDS s)"
done
stop_all; [ -n "${WORK:-}" ] || rm -rf "$W"
echo "PASS: $passed steps in $SECONDS s"
