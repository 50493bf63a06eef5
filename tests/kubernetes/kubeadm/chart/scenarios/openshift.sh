# shellcheck shell=bash
# Installations, upgrades and takeovers where the platform assigns the user. See ../openshift.sh.

# runs_as USER: the server of member 0 is a process of that user.
runs_as() {
  prints "^Uid:\s$1\s" pod 0 sh -c 'cat /proc/1/status'
  say "etcd-0 runs as $1"
}

# The members, the hook and the test all read Secrets.
scenario_openshift() {
  start_openshift
  issue member "etcd.$NAMESPACE.svc" "$(member_host '*')"
  issue app app.example
  types helm install etcd ./chart --set tlsSecret=member --wait
  start_client --cacert ca.crt --cert app.crt --key app.key
  runs_as "$ASSIGNED_ID"
  types helm test etcd
  types helm upgrade etcd ./chart --reuse-values --set members=1 --wait
  is_one_cluster 1
}

# A release whose pods name the user 65532 keeps it on OpenShift.
scenario_openshift_upgrade() {
  local before
  types helm install etcd ./chart --set members=1 --wait
  start_client
  start_openshift default
  before=$(uids_of pod etcd-0)
  types helm upgrade etcd ./chart --reuse-values --wait
  rolls_to "$OXETCD_IMAGE" 1
  [ "$(uids_of pod etcd-0)" = "$before" ]
  runs_as 65532
}

# Argo CD cannot see that user, so the member must work on files that belong to another.
scenario_openshift_upgrade_by_argo() {
  argo_sync --set members=1
  start_client
  runs_as 65532
  start_openshift default
  argo_sync --set members=1 --api-versions security.openshift.io/v1
  rolls_to "$OXETCD_IMAGE" 1
  runs_as "$ASSIGNED_ID"
  prints 'Finished defragmenting' pod 0 etcdctl defrag
  delete_pods etcd-0
  is_one_cluster 1
}

scenario_openshift_rejected_release() {
  start_openshift
  types helm install etcd ./chart --set members=1,pod.securityContext.runAsUser=65532 \
    --set pod.securityContext.runAsNonRoot=true,pod.securityContext.seccompProfile.type=RuntimeDefault
  eventually prints 'security context constraint' k events --for statefulset/etcd
  types helm upgrade etcd ./chart --reset-values --set members=1 --wait
  runs_as "$ASSIGNED_ID"
}

scenario_openshift_takeover() {
  start_openshift
  copy_imitation
  copy_page_values
  sed -i 's/^members: 3/members: 1/' "$FILES/values.yaml"
  types helm install etcd ./imitation --set "image=$ETCD_IMAGE,replicaCount=1" --server-side=false --wait
  local password
  password=$(k get secret etcd -o 'jsonpath={.data.etcd-root-password}' | base64 -d)
  quietly pod 0 etcdctl user add "root:$password"
  quietly pod 0 etcdctl auth enable
  start_client --password "$password"
  refused "belong to the user $ASSIGNED_ID" members=1,layout=bitnami,storage.size=8Gi,pod.securityContext.runAsUser=1001
  refused "belong to the user $ASSIGNED_ID" members=1,layout=bitnami,storage.size=8Gi,pod.securityContext.fsGroup=1001
  follow_page migrate-bitnami 'Take over'
  rolls_to "$OXETCD_IMAGE" 1
  runs_as "$ASSIGNED_ID"
  follow_page migrate-bitnami 'Roll back'
  rolls_to "$ETCD_IMAGE" 1
}

# Version 8 always names its user, so its service account needed a permission.
scenario_openshift_permitted_user() {
  local values=members=1,layout=bitnami-8,storage.size=8Gi context
  start_openshift etcd
  copy_imitation
  types helm install etcd ./imitation --set "image=$ETCD_IMAGE,replicaCount=1,version=8,auth=false,nameUser=always" --wait
  start_client
  refused 'pod.serviceAccountName=etcd' $values
  context=$({ helm upgrade etcd ./chart --set $values 2>&1 || true; } | grep -oP 'user 1001. Set pod.securityContext to \K\{.*\}')
  types helm upgrade etcd ./chart --set $values,pod.serviceAccountName=etcd --set-json "pod.securityContext=$context" --wait
  rolls_to "$OXETCD_IMAGE" 1
  runs_as 1001
  say "the hook and the test are admitted too"
  types helm upgrade etcd ./chart --reuse-values --wait
  types helm test etcd
}
