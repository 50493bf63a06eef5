{{- $f := include "oxetcd.facts" . | fromYaml -}}
# The list is kept out of the pod's spec, so that scaling restarts no member. oxetcd ignores the
# state, which keeps etcd's image from founding a cluster on an empty volume.
apiVersion: v1
kind: ConfigMap
{{ include "oxetcd.metadata" (list . (print $f.name "-bootstrap")) }}
data:
  ETCD_INITIAL_CLUSTER: {{ include "oxetcd.cluster" . | quote }}
  ETCD_INITIAL_CLUSTER_STATE: existing
