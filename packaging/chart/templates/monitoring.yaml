{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $monitoring := .Values.monitoring | default dict }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "oxetcd.metadata" (list . $f.name $monitoring.labels) }}
spec:
  selector:
    matchLabels: {{- toYaml $f.selector | nindent 6 }}
  podMetricsEndpoints:
  - port: metrics
    # A pod's address changes when it is replaced, and its name does not.
    relabelings:
    - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if $monitoring.rules }}
---
# The rules select only this release, by the job name that the operator gives its PodMonitor.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "oxetcd.metadata" (list . $f.name $monitoring.labels) }}
spec: {{- .Files.Get "rules.yml" | replace `job=~".*etcd.*"` (printf `job="%s/%s"` .Release.Namespace $f.name) | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "oxetcd.metadata" (list . (print $f.name "-dashboard") (merge dict ($monitoring.labels | default dict) (dict "grafana_dashboard" "1"))) }}
data:
  oxetcd.json: {{ .Files.Get "dashboard.json" | toJson }}
{{- end }}
