# shellcheck shell=bash
# Changes that cannot be made, and the ways out that the chart names.

# refused PATTERN VALUES: an upgrade to these values fails for that reason, and changes nothing.
refused() {
  local before
  before=$(helm history "$RELEASE")
  fails_with "$1" helm upgrade "$RELEASE" ./chart --set "$2"
  [ "$(helm history "$RELEASE")" = "$before" ]
  say "refused: $2"
}

scenario_refusals() {
  local values=members=1,storage.size=1.5Gi
  types helm install etcd ./chart --set $values --wait
  start_client
  refused 'storage.size=1536Mi.*--cascade=orphan' $values,storage.size=2Gi
  refused 'storage.className=""' $values,storage.className=fast
  refused 'cannot change to https://.*restoreFrom' $values,tlsSecret=tls
  refused 'cannot change to .*example.*restoreFrom' $values,clusterDomain=example
  refused 'Set layout=oxetcd' $values,layout=bitnami
  refused 'Set fullnameOverride=etcd' $values,fullnameOverride=other
  refused 'this cluster is serving' $values,restoreFrom=/snapshot.db

  say "a rollback across a scaling"
  types helm upgrade etcd ./chart --set $values,members=3 --wait
  is_one_cluster 3
  types helm rollback etcd --wait
  is_one_cluster 1

  say "without the StatefulSet, the size can change, and the peer URLs still cannot"
  types kubectl delete statefulset etcd --cascade=orphan
  refused 'cannot change to https://' $values,tlsSecret=tls
  types helm upgrade etcd ./chart --set $values,storage.size=2Gi --wait
  is_one_cluster 1
}

# Members without pods would use up the cluster's tolerance of failures, although all pods are Ready.
scenario_members_without_pods() {
  types helm install etcd ./chart --set members=5 --server-side=false --wait
  start_client
  is_one_cluster 5
  types kubectl scale statefulset etcd --replicas=4
  types kubectl wait --for=delete pod/etcd-4 "--timeout=${PATIENCE_SECONDS}s"
  types helm upgrade etcd ./chart --set members=4 --wait
  is_one_cluster 4
  uninstall
  types helm install etcd ./chart --wait
  is_one_cluster 3
}
