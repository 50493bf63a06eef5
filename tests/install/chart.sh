# The packed Helm chart renders valid objects and refuses bad values. The scenarios in
# tests/kubernetes/kubeadm/chart run it on Kubernetes.
. tests/install/lib.sh
chart=$(echo "$DIST"/oxetcd-*.tgz)
render() { helm template shop "$chart" --namespace prod "$@"; }
json() { python3 -c 'import json, sys, yaml; [print(json.dumps(it)) for it in yaml.safe_load_all(sys.stdin)]'; }
# field KIND FILTER [FLAG..]: prints a part of the rendered objects of that kind.
field() { render "${@:3}" | json | jq -cSr "select(.kind == \"$1\") | $2"; }

say "the objects are valid"
prints ' 0 chart.s. failed' helm lint --strict "$chart"
cat >values <<END
members: 5
tlsSecret: tls
storage: {className: fast}
backup: {url: "s3://backups/prod", credentialsSecret: s3, encryptionSecret: age}
restoreFrom: latest
rootPassword: {secret: root}
jwt: {secret: jwt}
networkPolicy: {enabled: true, clients: [podSelector: {}], egress: [{}]}
service: {annotations: {a: b}, spec: {type: NodePort}}
flags: [--auto-compaction-retention=1h]
env: [{name: SSL_CERT_FILE, value: /ca/ca.crt}]
envFrom: [configMapRef: {name: more}]
volumes: [{name: ca, configMap: {name: ca}}]
volumeMounts: [{name: ca, mountPath: /ca}]
pod: {nodeSelector: {disk: ssd}}
labels: {team: shop}
annotations: {owner: shop}
podLabels: {tier: data}
podAnnotations: {a: b}
END
render >default.yaml
render -f values >full.yaml
render --set layout=bitnami,tls.client.auto=true,tls.peer.auto=true,maintenance=true >other.yaml
run kubernetes-validate --strict --quiet default.yaml full.yaml other.yaml
render --set pod.nodeSelektor.disk=ssd -s templates/statefulset.yaml >misspelt.yaml
ends 1 nodeSelektor kubernetes-validate --strict misspelt.yaml
same "$(json <full.yaml | jq -r '.metadata | .labels.team + .annotations.owner' | uniq)" shopshop
same "$(field StatefulSet '.spec.template.spec.containers[0].image')" \
  "$(tar -xOf "${ARCHIVE%.tar.gz}.oci.tar" manifest.json | jq -r '.[0].RepoTags[0]')"

say "scaling restarts no pod, and the fields that cannot change are those of installed releases"
same "$(field StatefulSet 'del(.spec.replicas)' -f values --set members=1)" \
  "$(field StatefulSet 'del(.spec.replicas)' -f values)"
fixed='[.metadata.name, (.spec | .serviceName, .selector[][], .volumeClaimTemplates[].metadata.annotations[]?)] | join(" ")'
same "$(field StatefulSet "$fixed" --set installedMembers=5)" \
  'shop-etcd shop-etcd-peers shop oxetcd 5 at http://shop-etcd-peers.prod.svc.cluster.local'

say "a rehearsal gets the key of the backup that it copies, and no backup of its own"
variables='[.spec.template.spec.containers[0].env[].name | select(test("BACKUP|RESTORE"))] | join(" ")'
same "$(field StatefulSet "$variables" -f values --set backup.url=,restoreFrom=latest@s3://backups/prod)" \
  'ETCD_BACKUP_ENCRYPTION_KEY ETCD_RESTORE_FROM'

say "a user's flag replaces the chart's variable"
variables='[.spec.template.spec.containers[0].env[].name | select(test("PEER_CERT|AUTH"))] | join(" ")'
same "$(field StatefulSet "$variables" -f values)" 'ETCD_AUTH_TOKEN ETCD_PEER_CERT_ALLOWED_HOSTNAME'
same "$(field StatefulSet "$variables" -f values --set 'flags={--auth-token=simple,--peer-cert-allowed-cn=m}')" ''

say "cert-manager signs the peers' certificate with a CA of their own"
same "$(field Certificate '.spec | .secretName + ":" + .issuerRef.name' --set tls.issuer.name=company | xargs)" \
  'shop-etcd-client-tls:company shop-etcd-peer-ca:shop-etcd-self-signed shop-etcd-peer-tls:shop-etcd-peer-ca'

say "a strict verifier accepts the certificates, if they are made as the chart requests them"
# request NAME [FLAG..]: like cert-manager, this marks the names as critical if there is no subject.
request() {
  local options
  mapfile -t options < <(field Certificate "select(.spec.secretName == \"$1\").spec"' |
    {"digital signature": "digitalSignature", "key encipherment": "keyEncipherment"} as $key |
    {"server auth": "serverAuth", "client auth": "clientAuth"} as $extended |
    (.usages // ($key | keys)) as $usages |
    "-subj", (if .commonName then "/CN=" + .commonName else "/" end),
    (("basicConstraints=critical,CA:\(.isCA // false)",
      "keyUsage=critical," + ([$key[$usages[]] // empty, (select(.isCA) | "keyCertSign")] | join(",")),
      ([$extended[$usages[]] // empty] | select(any) | "extendedKeyUsage=" + join(",")),
      (select(.dnsNames) | "subjectAltName=" + (if .commonName then "" else "critical," end) +
        (.dnsNames | map("DNS:" + .) | join(",")))) | "-addext", .)' --set tls.issuer.name=company)
  "${new[@]}" -keyout "$1.key" -out "$1.crt" "${options[@]}" "${@:2}" 2>>openssl.log
}
new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc)
"${new[@]}" -subj /CN=company -addext keyUsage=keyCertSign -keyout company.key -out company.crt 2>>openssl.log
request shop-etcd-client-tls -CA company.crt -CAkey company.key
request shop-etcd-peer-ca
request shop-etcd-peer-tls -CA shop-etcd-peer-ca.crt -CAkey shop-etcd-peer-ca.key
for purpose in sslserver sslclient; do
  strictly=(openssl verify -x509_strict -purpose "$purpose" -verify_hostname shop-etcd-0.shop-etcd-peers.prod.svc.cluster.local)
  run "${strictly[@]}" -CAfile company.crt shop-etcd-client-tls.crt
  run "${strictly[@]}" -CAfile shop-etcd-peer-ca.crt shop-etcd-peer-tls.crt
done

say "on OpenShift, the members, the hook and the test leave the user and the group to the platform"
# users [FLAG..]: prints what the pods name, with the number of pods.
users() {
  render "$@" | json | jq -r '.. | select(.containers?) |
    [.serviceAccountName, (.. | objects | .runAsUser, .runAsGroup, .fsGroup) | values] | join(" ")' | uniq -c | xargs
}
openshift=(--api-versions security.openshift.io/v1)
same "$(users)" '3 65532 65532 65532'
same "$(users --set layout=bitnami)" '3 1001 1001 1001'
same "$(users "${openshift[@]}" -f values)" 3
same "$(users "${openshift[@]}" --set layout=bitnami)" 3
same "$(users "${openshift[@]}" --set pod.securityContext.runAsUser=7,pod.serviceAccountName=permitted)" '3 permitted 7'
same "$(users "${openshift[@]}" --set pod.serviceAccountName=later)" '1 later 2'

say "every alert selects this release, and the dashboard is the project's"
monitored=(--set 'monitoring.podMonitor=true,monitoring.rules=true,monitoring.dashboard=true')
same "$(field PrometheusRule '.spec.groups[].rules[] | select(.expr | contains("job=\"prod/shop-etcd\"")).alert' "${monitored[@]}")" \
  "$(json <"$SOURCE/packaging/monitoring/rules.yml" | jq -r '.groups[].rules[].alert')"
same "$(field ConfigMap '.data["oxetcd.json"] // empty | fromjson' "${monitored[@]}")" \
  "$(jq -cS . "$SOURCE/packaging/monitoring/dashboard.json")"

say "with --reuse-values, the values that the schema does not require may be missing"
tar -xzf "$chart"
helm show values "$chart" | json |
  jq '{image, members, tlsSecret, storage, backup, resources, flags, pod, clusterDomain}' >oxetcd/values.yaml
same "$(chart=./oxetcd render)" "$(<default.yaml)"
same "$(chart=./oxetcd render -f values)" "$(<full.yaml)"

say "as a subchart, Bitnami's names follow the alias"
install -D -t parent/charts "$chart"
cat >parent/Chart.yaml <<END
apiVersion: v2
name: parent
version: 1.0.0
dependencies: [{name: oxetcd, version: "*", alias: store, condition: store.enabled}]
END
same "$(chart=./parent field StatefulSet "$fixed" --set global.a=b,store.enabled=true,store.layout=bitnami)" \
  'shop-store shop-store-headless etcd shop store'

say "the guide's applications connect to the Service that its values give them"
for application in apisix milvus; do
  sed -n "/^$application:/,/^\`/p" "$SOURCE/docs/start/migrate-bitnami.md" | sed '$d' | json >example.json
  jq .oxetcd example.json >values.json
  same "$(jq -r ".$application.externalEtcd | (.host // .endpoints)[] | ltrimstr(\"http://\")" example.json)" \
    "$(helm template $application "$chart" --namespace $application -f values.json | json |
      jq -r 'select(.kind == "Service" and .spec.clusterIP != "None") |
        "\(.metadata.name).\(.metadata.namespace).svc.cluster.local:\(.spec.ports[0].port)"')"
done

say "refusals"
ends 1 members render --set members=0
ends 1 replicaCount render --set replicaCount=3
ends 1 'Set backup.url' render --set restoreFrom=latest
ends 1 'Set only one' render --set tlsSecret=tls,tls.peer.auto=true
ends 1 'Set tls.client.keys.ca' render --set tlsSecret=tls,tls.client.keys.ca=
ends 1 'Set monitoring.podMonitor' render --set monitoring.rules=true
ends 1 'Set fullnameOverride' render --set "nameOverride=$(printf 'x%.0s' {1..48})"
