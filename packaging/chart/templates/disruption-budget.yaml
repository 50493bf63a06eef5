{{- $f := include "oxetcd.facts" . | fromYaml -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "oxetcd.metadata" (list . $f.name) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $f.selector | nindent 6 }}
