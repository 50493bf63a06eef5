{{- if (.Values.networkPolicy).enabled }}
{{- $f := include "oxetcd.facts" . | fromYaml -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "oxetcd.metadata" (list . $f.name) }}
spec:
  podSelector:
    matchLabels: {{- toYaml $f.selector | nindent 6 }}
  {{- with .Values.networkPolicy.egress }}
  policyTypes: [Ingress, Egress]
  egress: {{- toYaml . | nindent 2 }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
  - ports: [{port: 2379}, {port: 2380}]
    from:
    - podSelector:
        matchLabels: {{- toYaml $f.selector | nindent 10 }}
    - podSelector:
        matchLabels: {{- include "oxetcd.toolLabels" . | nindent 10 }}
  {{- range $port, $from := dict "2379" .Values.networkPolicy.clients "2381" .Values.networkPolicy.metrics }}
  - ports: [{port: {{ $port }}}]
    {{- with $from }}
    from: {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
