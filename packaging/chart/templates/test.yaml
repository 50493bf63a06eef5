{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
# `helm test`: the Service and every member must respond to a linearizable read.
apiVersion: v1
kind: Pod
{{ include "oxetcd.metadata" (list . (print $f.name "-test") (include "oxetcd.toolLabels" . | fromYaml) $hook) }}
spec:
  {{- include "oxetcd.toolPod" . | nindent 2 }}
  containers:
  - name: test
    image: {{ .Values.image | quote }}
    {{- include "oxetcd.toolContainer" . | nindent 4 }}
    command:
    {{- if (.Values.rootPassword).secret }}
    # The second attempt ignores blanks and a byte order mark, as the server does for a new root.
    - sh
    - -c
    - ETCDCTL_PASSWORD="$(echo "$ROOT_PASSWORD")" "$@" || echo $ROOT_PASSWORD | "$@"
    - sh
    {{- end }}
    - etcdctl
    - endpoint
    - health
    - --dial-timeout=20s
    - --command-timeout=20s
    - --endpoints={{ $f.client.scheme }}://{{ $f.service }}:{{ $f.port }}
    {{- range until (int .Values.members) }}
    - --endpoints={{ $f.client.scheme }}://{{ $f.name }}-{{ . }}.{{ $f.domain }}:2379
    {{- end }}
    {{- if or (.Values.rootPassword).secret (include "oxetcd.etcdctl" $f.client) }}
    env:
    {{- end }}
    {{- range $name, $value := include "oxetcd.etcdctl" $f.client | fromYaml }}
    - {name: {{ $name }}, value: {{ quote $value }}}
    {{- end }}
    {{- with (.Values.rootPassword).secret }}
    - {name: ETCDCTL_USER, value: root}
    - name: ROOT_PASSWORD
      valueFrom: {secretKeyRef: {name: {{ quote . }}, key: {{ quote $f.passwordKey }}}}
    {{- end }}
  {{- with $f.client.secret }}
    volumeMounts:
    - {name: tls, mountPath: {{ $f.client.dir }}, readOnly: true}
  volumes:
  - name: tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
