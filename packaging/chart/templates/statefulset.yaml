{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $f.name }}
{{- $storage := include "oxetcd.storage" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "oxetcd.metadata" (list . $f.name) }}
spec:
  replicas: {{ .Values.members }}
  serviceName: {{ $f.headless }}
  # Pods start together, as none is ready without a quorum. Updates replace one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ if .Values.maintenance }}OnDelete{{ else }}RollingUpdate{{ end }}}
  minReadySeconds: 10
  selector:
    matchLabels: {{- toYaml $f.selector | nindent 6 }}
  template:
    {{- include "oxetcd.metadata" (list . "" (merge dict $f.selector (.Values.podLabels | default dict)) .Values.podAnnotations) | nindent 4 }}
    spec:
      {{- include "oxetcd.pod" . | nindent 6 }}
      containers:
      - name: etcd
        image: {{ .Values.image | quote }}
        {{- include "oxetcd.server" . | nindent 8 }}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # Only readiness asks for a quorum: a restart does not bring one back.
        readinessProbe:
          httpGet: {path: /readyz, port: 2381}
          periodSeconds: 2
          timeoutSeconds: 5
        {{- if not .Values.maintenance }}
        # A member that waits passes /livez, and later responds to nothing while it opens its data.
        # This path succeeds only after both, which may take days.
        startupProbe:
          httpGet: {path: /livez/serializable_read, port: 2381}
          periodSeconds: 2
          timeoutSeconds: 15
          failureThreshold: 1000000
        livenessProbe:
          httpGet: {path: /livez, port: 2381}
          timeoutSeconds: 15
          failureThreshold: 8
        # The pod leaves the service first. At SIGTERM a leader then hands over before it ends.
        lifecycle:
          preStop: {sleep: {seconds: 5}}
        {{- end }}
        resources: {{- toYaml .Values.resources | nindent 10 }}
        {{- include "oxetcd.container" . | nindent 8 }}
        volumeMounts: {{- toYaml $storage.volumeMounts | nindent 8 }}
      volumes: {{- toYaml $storage.volumes | nindent 6 }}
  volumeClaimTemplates:
  {{- /* Kubernetes allows no change here. refusals.yaml checks that the values ask for none. */}}
  {{- range ($live.spec).volumeClaimTemplates }}
  - {{ dict "metadata" (pick .metadata "name" "labels" "annotations") "spec" .spec | toJson }}
  {{- else }}
  - metadata:
      name: data
      {{- if not $f.bitnami }}
      # This makes Kubernetes refuse a change of the peers' URLs. The number has no effect.
      annotations:
        oxetcd/peers: {{ .Values.installedMembers | default 3 }} at {{ $f.peer.scheme }}://{{ $f.domain }}
      {{- end }}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.storage.className }}
      storageClassName: {{ trimPrefix "-" . | quote }}
      {{- end }}
      resources:
        requests: {storage: {{ .Values.storage.size | quote }}}
  {{- end }}
