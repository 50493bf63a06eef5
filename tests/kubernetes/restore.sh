# shellcheck shell=bash
# The steps of control-plane.sh that restore a deleted namespace, and then the whole cluster twice, under the running API server.

show() { echo "\$ $*"; "$@" 2>&1; }
# refused TEXT COMMAND..: the command must fail, and print the text.
refused() {
  local status=0
  show "${@:2}" >"$W/output" || status=$?
  cat "$W/output"
  [ $status != 0 ] && grep -qF "$1" "$W/output"
}
revision() { etcdctl get none -w fields | awk '/"Revision"/ {print $3}'; }
restore_namespace() { etcdctl backup restore-namespace shop --from "$BACKUP" --yes; }
uids() {
  kubectl get namespace shop --no-headers -o "$UID_COLUMNS" &&
    kubectl -n shop get deployments,replicasets,pods,services,endpointslices,jobs,secrets,configmaps,serviceaccounts,orders --no-headers -o "$UID_COLUMNS"
}
UID_COLUMNS=custom-columns=KIND:.kind,NAME:.metadata.name,UID:.metadata.uid

objects_are_recorded() {
  within 60 is /api/v1/namespaces/shop/pods '[.items[] | select(.metadata.labels.app == "web")] | length' 6 &&
    within 30 is /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices '[.items[].endpoints[]] | length' 6 &&
    within 30 api /api/v1/namespaces/shop/configmaps/kube-root-ca.crt &&
    NODE_PORT=$(api /api/v1/namespaces/shop/services/web | jq -r '.spec.ports[0].nodePort') && uids >"$W/uids"
}
terminating_namespace_is_refused() {
  freeze manager && show kubectl delete namespace shop --wait=false &&
    refused "is still terminating" restore_namespace && thaw manager
}
is_deleted() { is /api/v1/namespaces '[.items[] | select(.metadata.name == "shop")] | length' 0; }
deletion_is_backed_up() { etcdctl backup history /registry/namespaces/shop --brief --from "$BACKUP" | grep ' deleted'; }
history_shows_the_deletion() {
  within 90 is_deleted && within 30 deletion_is_backed_up &&
    show etcdctl backup history /registry/namespaces/shop --brief --from "$BACKUP" >"$W/output" && cat "$W/output" && grep -q 'marked for deletion' "$W/output"
}
taken_node_port_is_refused() {
  show kubectl create service nodeport newcomer --tcp=80 --node-port="$NODE_PORT" &&
    refused "node port $NODE_PORT now belongs to Service default/newcomer" restore_namespace && is_deleted && show kubectl delete service newcomer
}
migrated_version_is_refused() {
  local crd=(kubectl patch crd orders.shop.example.com --type=json)
  show "${crd[@]}" -p '[{"op": "copy", "from": "/spec/versions/0", "path": "/spec/versions/1"},
    {"op": "replace", "path": "/spec/versions/0/storage", "value": false}, {"op": "replace", "path": "/spec/versions/1/name", "value": "v2"}]' &&
    show "${crd[@]}" --subresource=status -p '[{"op": "replace", "path": "/status/storedVersions", "value": ["v2"]}]' &&
    refused "no longer lists v1 in status.storedVersions" restore_namespace && is_deleted &&
    show sh -c "$(grep -o 'kubectl patch [^`]*' "$W/output")"
}
has_same_uids() { uids | diff "$W/uids" -; }
namespace_is_restored() {
  stop manager KILL; show restore_namespace && within 30 has_same_uids &&
    is /api/v1/namespaces/shop/secrets/db '.data.password | @base64d' correct-horse &&
    is /api/v1/namespaces/shop/services/web '.spec.ports[0].nodePort' "$NODE_PORT" &&
    is /apis/shop.example.com/v1/namespaces/shop/orders/o-1 .spec.total 42.5 &&
    restore_namespace 2>&1 | grep -x 'Objects to restore: 0'
}
is_collected() { is /api/v1/namespaces/default/configmaps '[.items[] | select(.metadata.name == "orphan")] | length' 0; }
controllers_keep_the_objects() {
  # The orphan shows that the garbage collector has run, and the seventh pod that the Deployment is managed again.
  api /api/v1/namespaces/default/configmaps -o /dev/null -H Content-Type:application/json \
    -d '{"metadata": {"name": "orphan", "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}]}}' &&
    start_manager --leader-elect=false && show kubectl -n shop scale deployment/web --replicas=7 && within 90 scaled_to 7 &&
    within 90 is_collected && uids >"$W/uids-later" && ! grep -vxFf <(tr -s ' ' <"$W/uids-later") <(tr -s ' ' <"$W/uids")
}
# shows NAME..: the API server lists exactly these ConfigMaps. Lists come from its watch cache.
shows() { is /api/v1/namespaces/states/configmaps '[.items[].metadata.name] | join(" ")' "$*"; }
create() { show kubectl -n states create configmap "$1"; }
states_are_backed_up() {
  stop manager KILL; stop scheduler2 KILL; APISERVER=$(pid apiserver)
  kubectl create namespace states && create early && EARLY=$(revision) && show kubectl -n states delete configmap early &&
    create late && LATE=$(revision) && create lost &&
    within 30 etcdutl restore --from "$BACKUP" --revision "$LATE" --data-dir "$W/unused" --dry-run
}
# restore_cluster REVISION CONFIGMAP
restore_cluster() {
  crash store && rm -r "$ROOT/var/lib/etcd" || return 1
  show etcdutl restore --from "$BACKUP" --revision "$1" --name master --data-dir "$ROOT/var/lib/etcd" && start_store &&
    within 60 shows "$2" && within 30 etcdctl backup status --check
}
first_restore_is_shown() { restore_cluster "$LATE" late && create after-first && within 30 shows after-first late; }
second_restore_is_shown() {
  restore_cluster "$EARLY" early && create after-second && within 30 shows after-second early && kill -0 "$APISERVER"
}
