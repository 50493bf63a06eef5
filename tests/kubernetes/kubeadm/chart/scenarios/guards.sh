# shellcheck shell=bash
# What the chart refuses when something that it compares is missing. These pods are never scheduled.

UNSCHEDULED=pod.schedulerName=none
RELEASES=0

# bitnami_has VALUES: installs another release of the imitation, with one member and no password.
bitnami_has() {
  RELEASE=r$((++RELEASES))
  say "Bitnami's release has $1"
  quietly helm install "$RELEASE" ./imitation --set "image=$ETCD_IMAGE,replicaCount=1,version=9,auth=false,$UNSCHEDULED" --set "$1"
  eventually is_rolled_out
}
is_rolled_out() {
  k get statefulset "$RELEASE-etcd" -o json | jq '.status.updatedReplicas == .spec.replicas' | grep -q true
}

# takeover [VALUES]: only renders it, with access to the cluster.
takeover() {
  helm upgrade "$RELEASE" ./chart --dry-run=server --set layout=bitnami,members=1,storage.size=8Gi --set "${1:-members=1}"
}
# needs PATTERN [VALUES]: the takeover is refused for that reason.
needs() { fails_with "$1" takeover "${2:-}"; }
accepts() { quietly takeover "$@"; }

scenario_guards_of_authentication() {
  local tls=tls.client.secret=server values
  copy_imitation
  issue server server.example
  quietly k create secret generic copy --from-file=tls.crt=server.crt,tls.key=server.key,ca.crt
  quietly k create secret generic other --from-file=tls.crt=server.crt,tls.key=server.key,ca.crt=server.crt \
    --from-file=jwt-token.pem=server.key --from-literal=etcd-root-password=other

  bitnami_has auth=false
  accepts
  needs 'would enable authentication' rootPassword.secret=other
  needs 'would enable authentication' 'flags={--root-password-file=/password}'
  needs 'tokens are not signed' jwt.secret=other
  needs 'ALLOWED_HOSTNAME would change' 'flags={--client-cert-allowed-hostname=app}'

  bitnami_has auth=true
  values=rootPassword.secret=$RELEASE-etcd,jwt.secret=$RELEASE-etcd-jwt-token
  accepts "$values"
  needs 'another key' "$values,jwt.secret=other"
  needs 'another key' "$values,jwt.key=misspelt"
  needs 'jwt.options to "sign-method=RS256,ttl=10m"' "$values,jwt.options=sign-method=RS256"
  needs 'tokens are signed' "$values,env[0].name=ETCD_AUTH_TOKEN"
  needs 'root-password/misspelt would be missing' "$values,rootPassword.key=misspelt"
  accepts "$values,rootPassword.secret=,env[0].name=ETCD_ROOT_PASSWORD_FILE"

  bitnami_has client.secret=server
  needs 'requireCertificate=false' $tls
  accepts $tls,tls.client.requireCertificate=false
  needs 'cert.pem would be missing' $tls,tls.client.requireCertificate=false,tls.client.keys.cert=cert.pem

  bitnami_has client.secret=server,client.caFilename=ca.crt
  needs 'Add --client-cert-auth=false' $tls
  needs 'requireCertificate=true' $tls,tls.client.requireCertificate=false
  accepts "$tls,flags={--client-cert-auth=false}"

  bitnami_has client.secret=server,client.caFilename=ca.crt,client.enableAuthentication=true
  accepts tls.client.secret=copy
  needs 'CA of its clients' tls.client.secret=other
  needs 'CA of its clients' "$tls,flags={--trusted-ca-file=}"
  needs 'Add --client-cert-auth=true' "$tls,flags={--client-cert-auth=false}"

  say "settings that are not written in the variables"
  quietly k create configmap settings --from-literal=ETCD_CLIENT_CERT_AUTH=true
  values=client.secret=server,client.caFilename=ca.crt
  local from=variables.ETCD_CLIENT_CERT_AUTH.configMapKeyRef source
  for source in "$from.name=settings,$from.key=ETCD_CLIENT_CERT_AUTH" 'container.args={-client-cert-auth}' \
    'container.envFrom[0].configMapRef.name=settings'; do
    bitnami_has "$values,$source"
    accepts $tls
    needs 'Add --client-cert-auth=true' "$tls,flags={--client-cert-auth=false}"
  done
  quietly k delete configmap settings
  needs 'ConfigMap settings is missing' $tls
  for source in existingConfigmap=settings variables.ETCD_CFG_AUTH_TOKEN=simple; do
    bitnami_has $source
    needs 'configuration file' 'flags={--snapshot-count=5}'
  done

  bitnami_has autoTLS=true,variables.ETCD_PEER_TRUSTED_CA_FILE=/ca.crt
  needs 'CA of its members' 'tls.peer.auto=true,env[0].name=ETCD_PEER_TRUSTED_CA_FILE'
}

scenario_guards_of_a_takeover() {
  local image
  copy_imitation
  bitnami_has nameUser=never
  needs 'name no user'
  accepts pod.securityContext.runAsUser=5
  bitnami_has nameUser=never,image=docker.io/bitnamilegacy/etcd:latest
  accepts
  needs 'user 1001' pod.securityContext.runAsUser=5
  needs 'user 1001' pod.securityContext.runAsNonRoot=true

  for image in etcd:latest "registry.example:3000/etcd@sha256:$(printf '0%.0s' {1..64})"; do
    bitnami_has "replicaCount=3,image=$image"
    needs "annotate --overwrite service $RELEASE-etcd-headless oxetcd/etcd-version=VERSION" members=3
  done
  quietly k annotate --overwrite service "$RELEASE-etcd-headless" oxetcd/etcd-version=3.4.37
  needs 'First upgrade it to etcd 3.5' members=3
  quietly k annotate --overwrite service "$RELEASE-etcd-headless" oxetcd/etcd-version=3.6.4
  accepts members=3
  bitnami_has replicaCount=3,image=etcd:3.4
  needs 'First upgrade it to etcd 3.5' members=3

  quietly k create configmap tuning --from-literal=ETCD_SNAPSHOT_COUNT=5
  quietly k create configmap unrelated --from-literal=A=b
  bitnami_has 'container.envFrom[0].configMapRef.name=tuning'
  needs 'ETCD_SNAPSHOT_COUNT would be lost. Set envFrom' 'envFrom[0].configMapRef.name=unrelated'
  accepts 'envFrom[0].configMapRef.name=tuning'

  bitnami_has version=12
  quietly k patch networkpolicy "$RELEASE-etcd" --type merge -p '{"spec": {"ingress": null}}'
  needs 'networkPolicy.clients' networkPolicy.enabled=true
  quietly k patch service "$RELEASE-etcd" -p '{"metadata": {"annotations": {"internal": "true"}},
    "spec": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]}}'
  needs loadBalancerSourceRanges service.spec.type=LoadBalancer,service.spec.loadBalancerSourceRanges=
  needs 'Add internal' service.spec.type=LoadBalancer,service.annotations.internal=

  say "without the StatefulSet, its pods are compared"
  bitnami_has replicaCount=3,auth=true
  quietly k delete statefulset "$RELEASE-etcd" --cascade=orphan
  needs 'members=3 first'
  needs 'cannot change to https://' members=3,tls.peer.auto=true
  needs 'rootPassword.secret' members=3
  accepts "members=3,rootPassword.secret=$RELEASE-etcd,jwt.secret=$RELEASE-etcd-jwt-token"

  say "the user may be named for the pod, and may be root"
  quietly k label namespace "$NAMESPACE" pod-security.kubernetes.io/enforce-
  bitnami_has user=0
  needs 'user 0'
  bitnami_has nameUser=never,pod.securityContext.runAsUser=7
  needs 'user 7'
}

scenario_guards_of_a_release() {
  local install=(helm install etcd ./chart --set "$UNSCHEDULED")
  say "a claim without labels may hold anything"
  quietly k create -f - <<END
{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-etcd-1"},
 "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}}
END
  fails_with 'label pvc data-etcd-1 app.kubernetes.io/name=oxetcd' "${install[@]}"
  quietly k label pvc data-etcd-1 app.kubernetes.io/name=etcd
  fails_with 'data-etcd-1 is from another chart' "${install[@]}"
  quietly k label --overwrite pvc data-etcd-1 app.kubernetes.io/name=oxetcd
  quietly "${install[@]}" --dry-run=server

  say "no pod is ready"
  # The claims' times have a resolution of one second.
  sleep 1
  argo_sync --no-hooks --set "$UNSCHEDULED,members=1"
  eventually k get pvc data-etcd-0
  fails_with 'data-etcd-1 are older' helm template etcd ./chart --dry-run=server

  say "no pod exists, and neither does the list of members"
  quietly k scale statefulset etcd --replicas=0
  quietly k delete configmap etcd-bootstrap
  fails_with 'replicas=2' helm template etcd ./chart --dry-run=server --set members=1

  say "the members' certificate is missing"
  RELEASE=secure
  issue member "*.secure-etcd-peers.$NAMESPACE.svc.cluster.local"
  quietly helm install secure ./chart --set "$UNSCHEDULED,tlsSecret=member"
  refused 'no certificate under the key cert.pem' tlsSecret=member,tls.peer.keys.cert=cert.pem
  refused 'Secret misspelt has no certificate' tlsSecret=misspelt
}
