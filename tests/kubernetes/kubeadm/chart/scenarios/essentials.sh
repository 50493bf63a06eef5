# shellcheck shell=bash
# The life of a release, by Helm and by `helm template`. .ci/run has the first of these.

scenario_essentials() {
  configure_backup
  echo 'members: 1' >>"$FILES/values.yaml"
  follow_page helm Install
  start_client
  scale_to 3
  replace_by_the_page

  stop_client
  is_backed_up
  sed -i /^members:/d "$FILES/values.yaml"
  follow_page helm Restore
  start_client
  is_one_cluster 3
  types helm test etcd
  eventually prints '^$' k get pod etcd-test --ignore-not-found -o name
}

scenario_argo() {
  configure_backup
  argo_sync -f values.yaml --set members=1
  start_client
  local members
  for members in 3 3 5 1 3; do
    argo_sync -f values.yaml --set members=$members
    is_one_cluster $members
  done
  fails_with 'cannot restore' argo_sync -f values.yaml --set restoreFrom=latest
  lose_volumes 0
  is_one_cluster 3

  stop_client
  is_backed_up
  types kubectl delete statefulset etcd --cascade=foreground
  types kubectl delete pvc --all
  argo_sync -f values.yaml
  waits 0 'holds data'
  argo_sync -f values.yaml --set restoreFrom=latest
  delete_pods etcd-{0,1,2}
  start_client
  is_one_cluster 3

  argo_sync -f values.yaml
  types kubectl rollout status statefulset etcd
  is_one_cluster 3
}
