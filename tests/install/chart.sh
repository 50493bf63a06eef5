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
join: true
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

say "scaling restarts no pod, and the fields that cannot change are those of the first chart"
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

say "every alert selects this release, and the dashboard is the project's"
monitored=(--set 'monitoring.podMonitor=true,monitoring.rules=true,monitoring.dashboard=true')
same "$(field PrometheusRule '.spec.groups[].rules[] | select(.expr | contains("job=\"prod/shop-etcd\"")).alert' "${monitored[@]}")" \
  "$(json <"$SOURCE/packaging/monitoring/rules.yml" | jq -r '.groups[].rules[].alert')"
same "$(field ConfigMap '.data["oxetcd.json"] // empty | fromjson' "${monitored[@]}")" \
  "$(jq -cS . "$SOURCE/packaging/monitoring/dashboard.json")"

say "with --reuse-values, only the defaults of the first chart exist"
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

say "refusals"
ends 1 members render --set members=0
ends 1 replicaCount render --set replicaCount=3
ends 1 'Set backup.url' render --set restoreFrom=latest
ends 1 'Set only one' render --set tlsSecret=tls,tls.peer.auto=true
ends 1 'Set tls.client.keys.ca' render --set tlsSecret=tls,tls.client.keys.ca=
ends 1 'Set monitoring.podMonitor' render --set monitoring.rules=true
ends 1 'Set fullnameOverride' render --set "nameOverride=$(printf 'x%.0s' {1..48})"
