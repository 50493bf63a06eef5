# shellcheck shell=bash
# Taking over from Bitnami's chart, and rolling back. ../imitation stands for that chart.

copy_imitation() { cp -r "$SOURCE/tests/kubernetes/kubeadm/chart/imitation" "$FILES"; }

# Writes the page's first example to values.yaml.
copy_page_values() {
  awk '/^```/ { if (inside) exit; inside = /yaml/; next } inside' "$SOURCE/docs/start/migrate-bitnami.md" >"$FILES/values.yaml"
}

# rolls_to IMAGE N: waits until all N pods have the current definition and are one cluster.
rolls_to() {
  types kubectl rollout status "statefulset/$RELEASE"
  prints "^($1 ?){$2}$" k get pods -l apps.kubernetes.io/pod-index \
    -o 'jsonpath={.items[*].spec.containers[0].image}'
  is_one_cluster "$2"
}

# Prints what the clients depend on, in a form that changes if an object is created again.
inheritance() {
  k get service/etcd service/etcd-headless secret/etcd secret/etcd-jwt-token serviceaccount/etcd \
    pvc/data-etcd-0 pvc/etcd-snapshotter -o 'jsonpath={.items[*].metadata.uid} {.items[*].data}'
}

scenario_takeover() {
  local password before
  copy_imitation
  # Most of these releases were installed by Helm 3, which has no server-side apply.
  types helm install etcd ./imitation --set "image=$ETCD_IMAGE" --server-side=false --wait
  password=$(k get secret etcd -o 'jsonpath={.data.etcd-root-password}' | base64 -d)
  quietly pod 0 etcdctl user add "root:$password"
  quietly pod 0 etcdctl auth enable
  before=$(inheritance)
  start_client --password "$password"

  copy_page_values
  follow_page migrate-bitnami 'Take over'
  rolls_to "$OXETCD_IMAGE" 3
  [ "$(inheritance)" = "$before" ]

  say "a member that oxetcd has replaced is reversible too"
  lose_volumes 1
  is_one_cluster 3
  follow_page migrate-bitnami 'Roll back'
  rolls_to "$ETCD_IMAGE" 3
  [ "$(inheritance)" = "$before" ]
}

# Version 8 with self-signed peer certificates, as a dependency of an application's chart.
scenario_takeover_subchart() {
  RELEASE=shop-etcd
  copy_imitation
  mkdir -p "$FILES"/{shop,wrapper}/charts
  echo '{apiVersion: v2, name: shop, version: 1.0.0,
    dependencies: [{name: etcd, version: "*", condition: etcd.enabled}]}' >"$FILES/shop/Chart.yaml"
  echo '{apiVersion: v2, name: wrapper, version: 1.0.0,
    dependencies: [{name: shop, version: "*"}, {name: oxetcd, version: "*"}]}' >"$FILES/wrapper/Chart.yaml"
  mv "$FILES/imitation" "$FILES/shop/charts"
  cp -r "$FILES"/{shop,chart} "$FILES/wrapper/charts"

  types helm install shop ./shop --set "etcd.image=$ETCD_IMAGE" \
    --set etcd.version=8,etcd.auth=false,etcd.autoTLS=true --wait
  start_client
  types helm upgrade shop ./wrapper --set shop.etcd.enabled=false \
    --set oxetcd.layout=bitnami-8,oxetcd.storage.size=8Gi,oxetcd.tls.peer.auto=true
  rolls_to "$OXETCD_IMAGE" 3
  types helm rollback shop
  rolls_to "$ETCD_IMAGE" 3
}

# Clients need a certificate to connect, and a password to log in. With --client-cert-auth, the
# gateway would reject the certificate, because it has a common name.
scenario_takeover_of_certificates() {
  local password values=members=1,tls.client.secret=server
  copy_imitation
  copy_page_values
  issue server "etcd.$NAMESPACE.svc.cluster.local" "*.etcd-headless.$NAMESPACE.svc.cluster.local" localhost
  issue app app.example
  types helm install etcd ./imitation --set "image=$ETCD_IMAGE,replicaCount=1,client.secret=server,client.caFilename=ca.crt" --wait
  password=$(k get secret etcd -o 'jsonpath={.data.etcd-root-password}' | base64 -d)
  local certs=/opt/bitnami/etcd/certs/client
  local etcdctl=(pod 0 etcdctl --endpoints https://localhost:2379 --cacert "$certs/ca.crt" --cert "$certs/tls.crt" --key "$certs/tls.key")
  eventually "${etcdctl[@]}" user add "root:$password"
  quietly "${etcdctl[@]}" auth enable
  local login=(as_user curl -fsS -m 20 --cacert ca.crt -d "{\"name\": \"root\", \"password\": \"$password\"}"
    "https://etcd-0.etcd-headless.$NAMESPACE.svc.cluster.local:2379/v3/auth/authenticate")
  eventually prints token "${login[@]}" --cert app.crt --key app.key

  fails_with 'Add --client-cert-auth=false' helm upgrade etcd ./chart -f values.yaml --set $values
  types helm upgrade etcd ./chart -f values.yaml --set "$values,flags={--client-cert-auth=false}" --wait
  prints "^$OXETCD_IMAGE$" k get pod etcd-0 -o 'jsonpath={.spec.containers[0].image}'
  eventually prints token "${login[@]}" --cert app.crt --key app.key
  fails_with 'curl: \((16|35|52|55|56)\)' "${login[@]}"
  types helm test etcd
}

# One member is Bitnami's default.
scenario_takeover_by_argo() {
  local values=layout=bitnami,storage.size=8Gi
  copy_imitation
  helm template etcd ./imitation --set "image=$ETCD_IMAGE,replicaCount=1,auth=false" | quietly k apply -f -
  start_client
  argo_sync --set $values,members=1
  rolls_to "$OXETCD_IMAGE" 1
  argo_sync --set $values,members=3
  is_one_cluster 3
}

scenario_takeover_refusals() {
  local values=layout=bitnami,storage.size=8Gi,members=1 need
  copy_imitation
  types helm install etcd ./imitation --set "image=$ETCD_IMAGE,replicaCount=1,allowExternal=false" \
    --set removeMemberOnContainerTermination=true,variables.ETCD_AUTO_COMPACTION_RETENTION=1h --wait
  start_client
  refused 'Set layout=bitnami,' members=1
  refused 'Set storage.size=8Gi' layout=bitnami
  refused 'members=1 first' $values,members=3
  for need in Termination=false {rootPassword,jwt}.secret RETENTION networkPolicy.{enabled,clients,egress}; do
    refused "$need" $values
  done
  refused 'requireCertificate=false' $values,tls.client.secret=tls
  refused 'type ClusterIP' $values,service.spec.type=NodePort
  refused 'user 1001' $values,pod.securityContext.runAsUser=1
  quietly k patch service etcd -p '{"metadata": {"annotations": {"internal": "true"}},
    "spec": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]}}'
  refused loadBalancerSourceRanges $values,service.spec.type=LoadBalancer
  refused 'Add internal' $values,service.spec.type=LoadBalancer

  say "an installation on the claims that Bitnami's release has left"
  uninstall
  fails_with 'Set layout=bitnami' helm install etcd ./chart
  types helm install etcd ./chart --set $values --wait
  is_one_cluster 1
}

# A cluster that never ran etcd changes to etcd's image.
scenario_export() {
  local n
  types helm install etcd ./chart --wait
  start_client
  types helm upgrade etcd ./chart --set maintenance=true
  delete_pods etcd-{0,1,2}
  for n in 0 1 2; do
    eventually pod $n sh -c true
    types kubectl exec etcd-$n -- etcdutl export --data-dir /var/lib/etcd/data --target-version 3.5 --all-stopped
  done
  types helm upgrade etcd ./chart --set "image=$ETCD_IMAGE,hookImage=$OXETCD_IMAGE"
  delete_pods -l app.kubernetes.io/name=oxetcd
  rolls_to "$ETCD_IMAGE" 3
}
