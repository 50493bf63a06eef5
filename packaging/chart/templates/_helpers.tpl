{{/* The name of all objects. The labels of a StatefulSet's pods leave it 52 characters. */}}
{{- define "oxetcd.name" -}}
{{- $name := ternary .Release.Name (printf "%s-etcd" .Release.Name) (contains "etcd" .Release.Name) -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s has more than 52 characters" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "oxetcd.labels" -}}
app.kubernetes.io/name: oxetcd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "oxetcd.scheme" -}}
http{{ if .Values.tlsSecret }}s{{ end }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "oxetcd.domain" -}}
{{ include "oxetcd.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The fields of the pod that the value `pod` may replace. */}}
{{- define "oxetcd.pod" -}}
automountServiceAccountToken: false
# A service called etcd would give the pod variables that begin with ETCD_.
enableServiceLinks: false
terminationGracePeriodSeconds: 60
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "oxetcd.labels" . | nindent 12 }}
{{- end }}
