# shellcheck shell=bash
# Volumes that are lost, late, or worked on.

volume_of() {
  local name
  name=$(k get pvc "data-etcd-$1" -o 'jsonpath={.spec.volumeName}')
  echo "$WORK/node0/srv/volumes/${name:?}"
}

# detach_volume N: pod N stops, and cannot start again until attach_volume.
detach_volume() {
  say "the volume of etcd-$1 cannot be mounted"
  mv "$(volume_of "$1")" "$FILES/detached-$1"
  quietly k delete pod "etcd-$1" --ignore-not-found
}
# attach_volume N: fails if pod N has started without its volume.
attach_volume() {
  eventually prints '^Pending$' k get pod "etcd-$1" -o 'jsonpath={.status.phase}'
  say "the volume of etcd-$1 returns"
  mv "$FILES/detached-$1" "$(volume_of "$1")"
}

replace_by_the_page() {
  local before after
  before=$(member_id 1)
  follow_page helm 'Replace a volume'
  is_one_cluster 3
  after=$(member_id 1)
  [ "$before" != "$after" ]
}

# A recovery may lose the writes that have not reached the survivor.
settle() {
  stop_client
  is_one_cluster 3
}

scenario_quorum_loss() {
  install_members 3
  settle
  lose_volumes 1 2
  launch_client
  waits 1 'etcdutl recover'
  waits 2 'etcdutl recover'
  follow_page helm 'Recover from quorum loss'
  is_one_cluster 3
  replace_by_the_page
}

# survivor_starts_last SURVIVOR LOST LOST
survivor_starts_last() {
  settle
  uninstall
  types kubectl delete pvc "data-etcd-$2" "data-etcd-$3"
  detach_volume "$1"
  launch_client
  types helm install etcd ./chart
  waits "$2" "etcd-$1"
  waits "$3" "etcd-$1"
  # This is time for the two to find each other and hold an election.
  sleep 10
  attach_volume "$1"
  waits "$2" 'etcdutl recover'
  waits "$3" 'etcdutl recover'
  types kubectl exec -i "etcd-$1" -- etcdutl recover --data-dir /var/lib/etcd/data <<<yes
  is_one_cluster 3
}

scenario_late_survivor() {
  install_members 3
  survivor_starts_last 0 1 2
  say "this time, the member that may found a cluster is empty"
  survivor_starts_last 2 0 1
}

scenario_maintenance() {
  install_members 3
  follow_page helm 'Work on a stopped member'
  is_one_cluster 3

  say "a rollback returns to maintenance, and all members stop"
  types helm rollback etcd
  refused 'during maintenance' members=1,maintenance=true
  types kubectl scale statefulset etcd --replicas=0
  eventually has_no_members
  refused 'while no pod runs' members=1
  types kubectl scale statefulset etcd --replicas=3
  eventually prints maintenance=false k logs etcd-0
  types helm upgrade etcd ./chart --reuse-values --set maintenance=false
  delete_pods etcd-{0,1,2}
  is_one_cluster 3
}
