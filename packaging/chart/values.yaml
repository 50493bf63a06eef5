image: localhost/oxetcd/etcd:3.7.1-0

# The number of members. The notes that Helm prints say how to change it later.
members: 3

# Whether a pod with an empty volume joins the running cluster (after `etcdctl member add`).
# Otherwise it bootstraps a new cluster with the other pods.
join: false

# A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. With one, clients and peers
# use TLS and must present a certificate signed by that CA. Choose before the first installation.
tlsSecret: ""

# The volume of each member. See docs/reference/limits.md for the size that a quota needs.
storage:
  size: 10Gi
  className: ""

# The continuous backup.
backup:
  # For example s3://backups/prod?region=eu-central-1
  # Use object storage. The pods share no directory, so a file:// backup is reported as unhealthy.
  url: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # A Secret whose key "key" is an age key. The public key is enough.
  encryptionSecret: ""

resources:
  requests:
    cpu: 100m
    memory: 256Mi

# More flags of etcd, such as --auto-compaction-retention=1h.
flags: []

# More fields of the pod's spec: nodeSelector, tolerations, imagePullSecrets, serviceAccountName.
# affinity, securityContext and terminationGracePeriodSeconds replace those of the chart.
pod: {}

clusterDomain: cluster.local
