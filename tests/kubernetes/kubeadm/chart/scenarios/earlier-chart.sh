# shellcheck shell=bash
# Upgrades from the chart and the image of the last release.

copy_earlier_chart() {
  : "${EARLIER_OXETCD:?}"
  # The chart has symbolic links to the files for monitoring.
  git -C "$SOURCE" archive "${EARLIER_COMMIT:?}:packaging" chart monitoring |
    tar -x -C "$FILES" --transform 's/^chart/earlier/'
}

scenario_earlier_chart() {
  copy_earlier_chart
  types helm install etcd ./earlier --set "image=$EARLIER_IMAGE,members=1" --wait
  start_client

  say "the reused values keep the earlier image"
  types helm upgrade etcd ./chart --reuse-values
  rolls_to "$EARLIER_IMAGE" 1
  types helm upgrade etcd ./chart --reuse-values --set "image=$OXETCD_IMAGE"
  rolls_to "$OXETCD_IMAGE" 1
  types helm upgrade etcd ./chart --reuse-values --set members=3 --wait
  is_one_cluster 3
}

scenario_earlier_chart_by_argo() {
  copy_earlier_chart
  issue member "etcd.$NAMESPACE.svc" "$(member_host '*')"
  issue app app.example
  helm template etcd ./earlier --no-hooks --namespace "$NAMESPACE" \
    --set "image=$EARLIER_IMAGE,tlsSecret=member" | quietly k apply -f -
  start_client --cacert ca.crt --cert app.crt --key app.key
  is_one_cluster 3

  argo_sync --set tlsSecret=member
  rolls_to "$OXETCD_IMAGE" 3
  lose_volumes 2
  is_one_cluster 3
}
