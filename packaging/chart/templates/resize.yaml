{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $members := int .Values.members }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $f.name }}
{{- $image := .Values.hookImage | default .Values.image }}
{{- $events := list "pre-upgrade" "pre-rollback" }}
{{- if not $live }}
  {{- /* An earlier installation may have had more members. One alone cannot remove any. */}}
  {{- if and (gt $members 1) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-%d" $f.name $members)) }}
    {{- $events = append $events "post-install" }}
  {{- end }}
{{- else if eq $members (int $live.spec.replicas) }}
  {{- /* An image of etcd lacks the command. That of a release which is taken over may too. */}}
  {{- if or
    (not (hasKey (include "oxetcd.liveSettings" $live | fromYaml) "ETCD_AUTO_MEMBERSHIP"))
    (regexMatch `(k8s\.io|coreos|etcd-development)/etcd[:@]` $image) }}
    {{- $events = without $events "pre-upgrade" }}
  {{- end }}
{{- end }}
{{- $hook := dict
  "helm.sh/hook" (join "," $events)
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
  "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $labels := include "oxetcd.toolLabels" . | fromYaml -}}
# A StatefulSet deletes its surplus pods all at once, so their members must be removed first.
apiVersion: batch/v1
kind: Job
{{ include "oxetcd.metadata" (list . (print $f.name "-resize") $labels $hook) }}
spec:
  backoffLimit: 0
  # A Job that cannot start must not remove members long after Helm has given up.
  activeDeadlineSeconds: 280
  template:
    {{- include "oxetcd.metadata" (list . "" $labels) | nindent 4 }}
    spec:
      {{- include "oxetcd.toolPod" . | nindent 6 }}
      containers:
      - name: resize
        image: {{ quote $image }}
        {{- include "oxetcd.toolContainer" . | nindent 8 }}
        command:
        - etcdutl
        - resize
        {{- /* Where surplus members are known to exist, a failure of DNS must not hide them. */}}
        {{- if not (and (lt $members (int ($live.spec).replicas)) ($live.status).readyReplicas) }}
        - --if-running
        {{- end }}
        - --initial-cluster={{ include "oxetcd.cluster" . }}
        {{- with .Values.restoreFrom }}
        - {{ print "--restore-from=" . | quote }}
        {{- end }}
        {{- range until 4 }}
        - --peer-urls={{ $f.peer.scheme }}://{{ $f.name }}-{{ add $members . }}.{{ $f.domain }}:2380
        {{- end }}
        {{- if $f.peer.auto }}
        - --insecure-skip-tls-verify
        {{- else if $f.peer.secret }}
        - --cacert={{ $f.peer.ca }}
        - --cert={{ $f.peer.cert }}
        - --key={{ $f.peer.key }}
        volumeMounts:
        - {name: tls, mountPath: {{ $f.peer.dir }}, readOnly: true}
      volumes:
      # Argo CD also runs the hook before the first installation, when the Secret may not exist.
      - name: tls
        secret: {secretName: {{ quote $f.peer.secret }}, optional: true}
        {{- end }}
