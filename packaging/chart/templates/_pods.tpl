{{/* The fields of the members' pods that the value `pod` may replace. */}}
{{- define "oxetcd.podDefaults" -}}
{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $user := ternary 1001 65532 $f.bitnami }}
{{- /*
OpenShift assigns the user and the group. Members that it has admitted with the chart's user keep
that one, because not every kind of volume hands its files to another.
*/}}
{{- $namesUser := not $f.openShift }}
{{- if $f.openShift }}
  {{- $admitted := (include "oxetcd.livePods" . | fromJson).items }}
  {{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace $f.name).spec }}
    {{- if not .replicas }}{{ $admitted = append $admitted .template }}{{ end }}
  {{- end }}
  {{- range $admitted }}
    {{- if eq (int (.spec.securityContext).runAsUser) $user }}{{ $namesUser = true }}{{ end }}
  {{- end }}
{{- end }}
automountServiceAccountToken: false
# A service called etcd would give the pod variables that begin with ETCD_.
enableServiceLinks: false
terminationGracePeriodSeconds: {{ if .Values.maintenance }}1{{ else }}60{{ end }}
securityContext:
  runAsNonRoot: true
  {{- if $namesUser }}
  runAsUser: {{ $user }}
  runAsGroup: {{ $user }}
  fsGroup: {{ $user }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{ toJson $f.selector }}
{{- end }}

{{- define "oxetcd.pod" -}}
{{- $pod := include "oxetcd.podDefaults" . | fromYaml }}
{{- range $field, $value := .Values.pod }}{{ $_ := set $pod $field $value }}{{ end }}
{{- toYaml $pod }}
{{- end }}

{{/*
The pods of the hook and the test. The members' anti-affinity could leave them no node, and a
service account may not exist before the first installation. On OpenShift, however, it is the
account that permits a user or a group.
*/}}
{{- define "oxetcd.toolPod" -}}
{{- $pod := include "oxetcd.pod" . | fromYaml }}
{{- if not (and (include "oxetcd.facts" . | fromYaml).openShift (pick ($pod.securityContext | default dict) "runAsUser" "fsGroup")) }}
{{- $_ := unset $pod "serviceAccountName" }}
{{- end -}}
restartPolicy: Never
affinity: {{ pick ($pod.affinity | default dict) "nodeAffinity" | toJson }}
{{ omit $pod "affinity" "topologySpreadConstraints" "initContainers" "readinessGates" "schedulingGates" "restartPolicy" | toYaml }}
{{- end }}

{{/* Their labels, which the members' selector must not match. */}}
{{- define "oxetcd.toolLabels" -}}
app.kubernetes.io/name: {{ (include "oxetcd.facts" . | fromYaml).name }}-tool
{{- end }}

{{/* The fields that all containers have. */}}
{{- define "oxetcd.container" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "oxetcd.toolContainer" -}}
{{ include "oxetcd.container" . }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {cpu: "1", memory: 256Mi}
{{- end }}

{{/* The variables with which etcdctl passes the client port's TLS. Takes that port's facts. */}}
{{- define "oxetcd.etcdctl" -}}
{{- if .auto }}
ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true"
{{- end }}
{{- with .ca }}
ETCDCTL_CACERT: {{ . }}
{{- end }}
{{- if .requireCertificate }}
ETCDCTL_CERT: {{ .cert }}
ETCDCTL_KEY: {{ .key }}
{{- end }}
{{- end }}
