{{- $name := include "oxetcd.name" . }}
{{- $cluster := list }}
{{- range until (int .Values.members) }}
{{- $url := printf "%s://%s-%d.%s:2380" (include "oxetcd.scheme" $) $name . (include "oxetcd.domain" $) }}
{{- $cluster = append $cluster (printf "%s-%d=%s" $name . $url) }}
{{- end -}}
# Only a pod with an empty volume needs these. They are kept out of the pod's spec, so that a change
# restarts no member while another one is missing.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  labels: {{- include "oxetcd.labels" . | nindent 4 }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $cluster | quote }}
  ETCD_INITIAL_CLUSTER_STATE: {{ if .Values.join }}existing{{ else }}new{{ end }}
