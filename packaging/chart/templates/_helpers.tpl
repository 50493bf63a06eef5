{{/*
What the templates derive from the values. `helm upgrade --reuse-values` brings the defaults of the
release's earlier chart, so a value that the schema does not require may be missing.
*/}}
{{- define "oxetcd.facts" -}}
{{- $layout := .Values.layout | default "oxetcd" }}
{{- $bitnami := ne $layout "oxetcd" }}
{{- /* Bitnami's names follow the alias that a parent chart gives it. */}}
{{- $app := .Values.nameOverride | default (ternary .Chart.Name "etcd" (and $bitnami (ne .Chart.Name "oxetcd"))) }}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $app) (contains $app .Release.Name)) }}
{{- $headless := printf "%s-%s" $name (ternary "headless" "peers" $bitnami) }}
name: {{ quote $name }}
bitnami: {{ $bitnami }}
openShift: {{ .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
headless: {{ quote $headless }}
domain: {{ $headless }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
service: {{ $name }}.{{ .Release.Namespace }}.svc{{ if $bitnami }}.{{ .Values.clusterDomain }}{{ end }}
port: {{ (((.Values.service).spec).ports | default list | first).port | default 2379 }}
mount: {{ ternary "/bitnami/etcd" "/var/lib/etcd" $bitnami }}
passwordKey: {{ (.Values.rootPassword).key | default (ternary "etcd-root-password" "password" $bitnami) | quote }}
selector:
  app.kubernetes.io/name: {{ ternary $app (.Values.nameOverride | default "oxetcd") $bitnami | quote }}
  app.kubernetes.io/instance: {{ quote .Release.Name }}
  {{- if eq $layout "bitnami" }}
  app.kubernetes.io/component: etcd
  {{- end }}
{{- range $side, $dir := dict "client" "/etc/etcd/tls" "peer" "/etc/etcd/peer-tls" }}
{{- $tls := dig $side dict ($.Values.tls | default dict) }}
{{- $secret := $tls.secret | default $.Values.tlsSecret }}
{{- $issued := and ($.Values.tls).issuer (not $secret) (not $tls.auto) }}
{{ $side }}:
  scheme: http{{ if or $secret $issued $tls.auto }}s{{ end }}
  auto: {{ not (not $tls.auto) }}
  {{- if or $secret $issued }}
  issued: {{ not $secret }}
  secret: {{ $secret | default (printf "%s-%s-tls" $name $side) | quote }}
  requireCertificate: {{ dig "requireCertificate" true $tls }}
  dir: {{ $dir }}
  {{- range $file, $default := dict "cert" "tls.crt" "key" "tls.key" "ca" "ca.crt" }}
  {{- with dig "keys" $file $default $tls }}
  {{ $file }}: {{ $dir }}/{{ . }}
  {{- end }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* An object's metadata. Takes the context, the name, and optionally labels and annotations. */}}
{{- define "oxetcd.metadata" -}}
{{- $root := first . }}
{{- $more := concat (slice . 2) (list dict dict) }}
{{- $selector := (include "oxetcd.facts" $root | fromYaml).selector -}}
metadata:
  {{- with index . 1 }}
  name: {{ quote . }}
  namespace: {{ quote $root.Release.Namespace }}
  {{- end }}
  labels: {{- merge dict (index $more 0 | default dict) $selector ($root.Values.labels | default dict) | toYaml | nindent 4 }}
  {{- with merge dict (index $more 1 | default dict) ($root.Values.annotations | default dict) }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* The members, in the syntax of --initial-cluster. */}}
{{- define "oxetcd.cluster" -}}
{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- range until (int .Values.members) }}
{{- if . }},{{ end }}{{ $f.name }}-{{ . }}={{ $f.peer.scheme }}://{{ $f.name }}-{{ . }}.{{ $f.domain }}:2380
{{- end }}
{{- end }}

{{/* The members' pods that exist, under the key `items`. Their StatefulSet may have been deleted. */}}
{{- define "oxetcd.livePods" -}}
{{- $name := (include "oxetcd.facts" . | fromYaml).name }}
{{- $replicas := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 }}
{{- $pods := list }}
{{- /* One more shows whether `members` leaves pods out. */}}
{{- range until (max $replicas .Values.members | add1 | int) }}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}{{ $pods = append $pods . }}{{ end }}
{{- end }}
{{- dict "items" $pods | toJson }}
{{- end }}

{{/* The flags and variables of a container, as one map with the names of the variables. */}}
{{- define "oxetcd.settings" -}}
{{- $settings := dict }}
{{- range .env }}{{ $_ := set $settings .name (.value | default "") }}{{ end }}
{{- range concat (.command | default list) (.args | default list) }}
{{- if hasPrefix "--" . }}
{{- $flag := splitn "=" 2 (trimPrefix "--" .) }}
{{- $_ := set $settings (print "ETCD_" ($flag._0 | upper | replace "-" "_")) (ternary $flag._1 "true" (contains "=" .)) }}
{{- end }}
{{- end }}
{{- toYaml $settings }}
{{- end }}

{{/* A quantity as a number, because Kubernetes stores 1.5Gi as 1536Mi. */}}
{{- define "oxetcd.bytes" -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[a-zA-Z]*$" .)) | int64 }}
{{- end }}
