# shellcheck shell=bash
# Upgrades from the chart and the image of commit 31df819d, which did not manage the members.

copy_earlier_chart() {
  : "${EARLIER_OXETCD:?}"
  git -C "$SOURCE" archive --prefix=earlier/ 31df819d:packaging/chart | tar -x -C "$FILES"
}

scenario_earlier_chart() {
  copy_earlier_chart
  types helm install etcd ./earlier --set "image=$EARLIER_IMAGE,members=1" --wait
  start_client
  refused 'members=1 first' members=3

  say "the reused values lack the new defaults, and keep the earlier image"
  types helm upgrade etcd ./chart --reuse-values
  rolls_to "$EARLIER_IMAGE" 1
  types helm upgrade etcd ./chart --reuse-values --set "image=$OXETCD_IMAGE"
  rolls_to "$OXETCD_IMAGE" 1
  types helm upgrade etcd ./chart --reuse-values --set members=3 --wait
  is_one_cluster 3

  types helm upgrade etcd ./chart --reuse-values --set members=1 --wait
  types helm rollback etcd 1
  rolls_to "$EARLIER_IMAGE" 1
}

# The certificate has the names that the earlier chart asked for.
scenario_earlier_chart_by_argo() {
  copy_earlier_chart
  issue member "etcd.$NAMESPACE.svc" etcd-{0,1,2}"$(member_host '')"
  issue app app.example
  helm template etcd ./earlier --set "image=$EARLIER_IMAGE,tlsSecret=member" | quietly k apply -f -
  start_client --cacert ca.crt --cert app.crt --key app.key
  is_one_cluster 3
  prints etcdserver version_at 2380 app

  argo_sync --set tlsSecret=member
  rolls_to "$OXETCD_IMAGE" 3
  is_rejected_at 2380 app
  lose_volumes 2
  is_one_cluster 3
}
