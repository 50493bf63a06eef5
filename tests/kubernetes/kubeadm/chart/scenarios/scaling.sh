# shellcheck shell=bash
# Changes of the number of members, by the value and in ways that bypass it.

install_members() {
  types helm install etcd ./chart -f values.yaml --set "members=$1" --wait
  [ -n "$CLIENT" ] || start_client
  is_one_cluster "$1"
}

scale_to() {
  types helm upgrade etcd ./chart --reuse-values --set "members=$1" --wait
  is_one_cluster "$1"
}

member_id() { pod "$1" etcdctl endpoint status | cut -d ' ' -f 2 | tr -d ,; }

scenario_scaling() {
  install_members 3
  follow_page helm Scale
  is_one_cluster 5

  say "the leader is among the members that leave"
  eventually pod 0 etcdctl --endpoints=etcd-{0..4}.etcd-peers:2379 move-leader "$(member_id 4)"
  scale_to 1

  say "the members return on the claims that were kept"
  quietly k get pvc data-etcd-{1..4}
  scale_to 5
  lose_volumes 0 3
  is_one_cluster 5

  types helm rollback etcd 1 --wait
  is_one_cluster 3
}

scenario_scaling_without_quorum() {
  install_members 3
  detach_volume 0
  fails_with 'not a quorum' helm upgrade etcd ./chart --reuse-values --set members=1
  prints '^3$' k get statefulset etcd -o 'jsonpath={.spec.replicas}'
  fails_with 'etcd-test' helm test etcd
  client_writes
  attach_volume 0
  is_one_cluster 3
  scale_to 1
}

scenario_scaling_while_down() {
  install_members 2
  stop_client
  detach_volume 0
  detach_volume 1
  eventually prints '^0?$' k get statefulset etcd -o 'jsonpath={.status.readyReplicas}'
  fails_with 'while no pod is ready' helm upgrade etcd ./chart --reuse-values --set members=1
  types helm upgrade etcd ./chart --reuse-values
  attach_volume 0
  attach_volume 1
  is_one_cluster 2
}

scenario_reinstallation() {
  install_members 1
  uninstall
  install_members 3

  say "one of three members has no quorum, until the others are back"
  uninstall
  types helm install etcd ./chart --set members=1
  waits 0 quorum
  scale_to 3

  say "members that were removed return by a reinstallation"
  scale_to 1
  uninstall
  install_members 3
}

scenario_kubectl_scale() {
  install_members 1
  types kubectl scale statefulset etcd --replicas=3
  eventually prints 'needs every member in --initial-cluster' k logs etcd-1
  eventually prints 'needs every member in --initial-cluster' k logs etcd-2
  is_one_cluster 1
  # With --wait, Helm would fail at once because of the crashing pods.
  types helm upgrade etcd ./chart --reuse-values --set members=3
  is_one_cluster 3
  types helm upgrade etcd ./chart --reuse-values --set members=1 --force-conflicts --wait
  is_one_cluster 1
}

scenario_claims_of_another_cluster() {
  install_members 3
  stop_client
  uninstall
  types kubectl delete pvc data-etcd-0
  keep_writes 0
  fails_with 'beside the claims data-etcd-1 data-etcd-2' helm install etcd ./chart --set members=1
  argo_sync --set members=1
  start_client
  is_one_cluster 1

  say "the two other claims hold a quorum of the first cluster"
  fails_with 'data-etcd-1 data-etcd-2 are older' helm template etcd ./chart --dry-run=server
  argo_sync --set members=3
  waits 1 'unrelated cluster'
  waits 2 'unrelated cluster'
  is_one_cluster 1
  lose_volumes 1 2
  is_one_cluster 3
}

# Succeeds if CoreDNS still denies the name of a new Service when it already knows its address.
dns_is_stale() {
  local name=probe-$BASHPID address
  local lookup=(on 0 getent ahostsv4 "$name.$NAMESPACE.svc.cluster.local")
  ! "${lookup[@]}" &&
    address=$(k create service clusterip "$name" --tcp 80 -o 'jsonpath={.spec.clusterIP}') &&
    eventually on 0 getent hosts "$address" && ! "${lookup[@]}"
}

# CoreDNS caches the names of this namespace, and their absence, for 30 seconds.
scenario_stale_dns() {
  eventually dns_is_stale
  install_members 3
  scale_to 1
  scale_to 3
  lose_volumes 0
  is_one_cluster 3
}
