{{/*
The server's variables. Settings that etcd lacks are among them, because etcd ignores an unknown
variable and rejects an unknown flag.
*/}}
{{- define "oxetcd.variables" -}}
{{- $f := include "oxetcd.facts" . | fromYaml }}
ETCD_AUTO_MEMBERSHIP: "true"
{{- with .Values.backup.url }}
ETCD_BACKUP_URL: {{ quote . }}
{{- end }}
{{- if and .Values.backup.encryptionSecret (or .Values.backup.url .Values.restoreFrom) }}
ETCD_BACKUP_ENCRYPTION_KEY: /etc/etcd/backup/key
{{- end }}
{{- with .Values.restoreFrom }}
ETCD_RESTORE_FROM: {{ quote . }}
{{- end }}
{{- if (.Values.rootPassword).secret }}
ETCD_ROOT_PASSWORD_FILE: /etc/etcd/root-password/{{ $f.passwordKey }}
{{- end }}
{{- if (.Values.jwt).secret }}
ETCD_AUTH_TOKEN: jwt,priv-key=/etc/etcd/jwt/{{ .Values.jwt.key | default "jwt-token.pem" }},{{ .Values.jwt.options | default "sign-method=RS256,ttl=10m" }}
{{- end }}
{{- if $f.peer.secret }}
# A member is recognized by a name in its certificate, which a client's certificate from the same
# CA lacks. Addresses are not checked, because that of the hook has no name.
ETCD_PEER_CERT_ALLOWED_HOSTNAME: {{ $f.name }}-0.{{ $f.domain }}
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"
{{- end }}
{{- if eq $f.client.scheme "https" }}
OXETCD_FLAGS_OVERRIDE_ENV: "1"
ETCDCTL_ENDPOINTS: https://$(POD_NAME).{{ $f.domain }}:2379
{{- include "oxetcd.etcdctl" $f.client }}
{{- end }}
{{- end }}

{{/* The command and the variables of a member's container. */}}
{{- define "oxetcd.server" -}}
{{- $f := include "oxetcd.facts" . | fromYaml -}}
command:
{{- if .Values.maintenance }}
# The shell ignores the server's command line, which later upgrades compare with their own.
- sh
- -c
- echo "no server runs in this pod until the release has maintenance=false"; sleep 31536000
{{- end }}
- etcd
- --name=$(POD_NAME)
- --data-dir={{ $f.mount }}/data
- --listen-client-urls={{ $f.client.scheme }}://0.0.0.0:2379
- --listen-peer-urls={{ $f.peer.scheme }}://0.0.0.0:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --advertise-client-urls={{ $f.client.scheme }}://$(POD_NAME).{{ $f.domain }}:2379
- --initial-advertise-peer-urls={{ $f.peer.scheme }}://$(POD_NAME).{{ $f.domain }}:2380
{{- range $prefix, $tls := dict "" $f.client "peer-" $f.peer }}
{{- if $tls.auto }}
- --{{ $prefix }}auto-tls=true
{{- else if $tls.secret }}
- --{{ $prefix }}cert-file={{ $tls.cert }}
- --{{ $prefix }}key-file={{ $tls.key }}
{{- if $tls.requireCertificate }}
- --{{ $prefix }}trusted-ca-file={{ $tls.ca }}
- --{{ $prefix }}client-cert-auth=true
{{- end }}
{{- end }}
{{- end }}
{{- range .Values.flags }}
- {{ quote . }}
{{- end }}
env:
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- /* The user's settings win. A variable beside its flag would be fatal. */}}
{{- $given := include "oxetcd.settings" (dict "command" .Values.flags "env" .Values.env) | fromYaml }}
{{- $variables := include "oxetcd.variables" . | fromYaml }}
{{- if hasKey $given "ETCD_PEER_CERT_ALLOWED_CN" }}
{{- $_ := unset $variables "ETCD_PEER_CERT_ALLOWED_HOSTNAME" }}
{{- end }}
{{- range $name, $value := $variables }}
{{- if not (or (hasKey $given $name) (hasKey $given (replace "ETCD_" "ETCD_EXPERIMENTAL_" $name))) }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- range .Values.env }}
- {{ toJson . }}
{{- end }}
envFrom:
- configMapRef: {name: {{ $f.name }}-bootstrap}
{{- with .Values.backup.credentialsSecret }}
- secretRef: {name: {{ quote . }}}
{{- end }}
{{- range .Values.envFrom }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The volumes of a member's pod, and where its container has them. */}}
{{- define "oxetcd.storage" -}}
{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $secrets := dict "tls" $f.client.secret "peer-tls" $f.peer.secret "backup" .Values.backup.encryptionSecret "root-password" (.Values.rootPassword).secret "jwt" (.Values.jwt).secret -}}
volumeMounts:
- {name: data, mountPath: {{ $f.mount }}}
- {name: tmp, mountPath: /tmp}
{{- range $volume, $secret := $secrets }}
{{- if $secret }}
- {name: {{ $volume }}, mountPath: /etc/etcd/{{ $volume }}, readOnly: true}
{{- end }}
{{- end }}
{{- range .Values.volumeMounts }}
- {{ toJson . }}
{{- end }}
volumes:
- {name: tmp, emptyDir: {}}
{{- range $volume, $secret := $secrets }}
{{- if $secret }}
- name: {{ $volume }}
  secret: {secretName: {{ quote $secret }}}
{{- end }}
{{- end }}
{{- range .Values.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The settings of the members in a StatefulSet that `lookup` has returned. */}}
{{- define "oxetcd.liveSettings" -}}
{{- include "oxetcd.settings" (first .spec.template.spec.containers) }}
{{- end }}
