# This page describes the procedures that use these values:
# /usr/share/doc/oxetcd/docs/start/helm.md
image: localhost/oxetcd/etcd:3.7.1-0

# The number of members. Change it to scale the cluster up or down.
members: 3

# The volume of each member. This page gives the size that a quota needs:
# /usr/share/doc/oxetcd/docs/reference/limits.md
storage:
  size: 10Gi
  # If empty, the default class is used. "-" selects volumes without a class.
  className: ""

# The continuous backup.
backup:
  # For example s3://backups/prod?region=eu-central-1
  # Use object storage. The pods share no directory, so a file:// backup is reported as unhealthy.
  url: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # A Secret whose key "key" is an age key. Only a restore needs more than the public key.
  encryptionSecret: ""

# What the cluster starts from if all volumes are empty: a point of the backup ("latest",
# "2026-01-31T14:02:11Z" or "revision:N"), or the URL or absolute path of an etcd snapshot.
# For a rehearsal, leave backup.url empty and append @ and the backup's URL, which is only read.
restoreFrom: ""

# A Secret with the password of the user root. If authentication is off, the members turn it on.
# They ignore blanks around the password, which an application that reads the Secret may not.
rootPassword:
  secret: ""
  # The default is "password", or "etcd-root-password" in Bitnami's layout.
  key: ""

# A Secret with a private key that signs authentication tokens. Without it, they are simple tokens.
jwt:
  secret: ""
  key: jwt-token.pem
  options: sign-method=RS256,ttl=10m

# A Secret with tls.crt, tls.key and ca.crt for both ports. It is the default of tls.client.secret
# and tls.peer.secret. Whoever has this key can act as a member, so give clients their own.
tlsSecret: ""

tls:
  # An issuer of cert-manager, such as {name: company, kind: ClusterIssuer}, for the client port.
  # The peer port gets a CA of its own. This applies to each port that has no `secret` or `auto`.
  issuer: {}
  # More names for the certificate from that issuer.
  dnsNames: []
  client:
    secret: ""
    # Encrypts with a self-signed certificate instead, and authenticates nobody.
    auto: false
    # Whether clients must present a certificate that the Secret's CA has signed.
    requireCertificate: true
    # The keys of the Secret. With ca: "", the tools in the pods trust the public CAs.
    keys: {cert: tls.crt, key: tls.key, ca: ca.crt}
  # TLS between the members cannot be turned on or off after the first installation. To change
  # their CA, first put both CAs into the Secret.
  peer:
    secret: ""
    auto: false
    keys: {cert: tls.crt, key: tls.key, ca: ca.crt}

networkPolicy:
  # Closes the peer port to all but the members and the chart's hook. Policies of your own must let
  # the hook reach DNS and that port. Its pod has the label app.kubernetes.io/name=NAME-tool.
  enabled: false
  # Who may use the client port and the metrics port, each as the `from` of an ingress rule.
  # An empty list allows everybody.
  clients: []
  metrics: []
  # Egress rules for the members. [{}] allows everything, even where other policies do not.
  egress: []

monitoring:
  # A PodMonitor for the Prometheus operator, and a PrometheusRule with the alerts for its job.
  podMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar. One dashboard shows all releases.
  dashboard: false
  # The labels by which your Prometheus and Grafana select these objects.
  labels: {}

# The clients' Service.
service:
  annotations: {}
  # Fields that are added to its spec or replace the chart's, such as `type` and `ports`.
  spec: {}

resources:
  requests:
    cpu: 100m
    memory: 256Mi

# More flags of etcd, such as --auto-compaction-retention=1h.
flags: []

# More variables and volumes for the members, written as in a pod's spec.
env: []
envFrom: []
volumes: []
volumeMounts: []

# More fields of the pod's spec: nodeSelector, tolerations, imagePullSecrets, serviceAccountName.
# affinity, securityContext and terminationGracePeriodSeconds replace those of the chart.
# The chart's securityContext names a user and a group, except on OpenShift.
pod: {}

# For all objects and pods.
labels: {}
annotations: {}
# For the members' pods only.
podLabels: {}
podAnnotations: {}

# While this is true, a pod that you delete returns without a server, so that etcdutl can work on
# its volume. The other pods keep running.
maintenance: false

# An image of oxetcd for the hook that removes members, if `image` is etcd's.
hookImage: ""

# The following values cannot change after the first installation.

# "bitnami" uses the names, labels, paths and user of versions 9 to 12 of Bitnami's chart, and
# "bitnami-8" those of version 8. This page describes the migration:
# /usr/share/doc/oxetcd/docs/start/migrate-bitnami.md
layout: oxetcd

# The objects are named RELEASE-etcd. These replace "etcd" and the whole name.
nameOverride: ""
fullnameOverride: ""

clusterDomain: cluster.local

# Only for `helm template`: the number in the annotation oxetcd/peers of an existing StatefulSet's
# claim template. A new installation needs no change here.
installedMembers: 3
