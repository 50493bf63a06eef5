{{- $name := include "oxetcd.name" . }}
{{- $scheme := include "oxetcd.scheme" . }}
{{- $domain := include "oxetcd.domain" . }}
{{- $pod := include "oxetcd.pod" . | fromYaml }}
{{- range $field, $value := .Values.pod }}{{ $_ := set $pod $field $value }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.members }}
  serviceName: {{ $name }}-peers
  # Pods start together, as none is ready without a quorum. Updates replace one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "oxetcd.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "oxetcd.labels" . | nindent 8 }}
    spec:
      {{- toYaml $pod | nindent 6 }}
      containers:
      - name: etcd
        image: {{ .Values.image | quote }}
        command:
        - etcd
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/etcd/data
        - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
        - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --advertise-client-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
        - --initial-advertise-peer-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2380
        {{- if .Values.tlsSecret }}
        {{- range list "" "peer-" }}
        - --{{ . }}cert-file=/etc/etcd/tls/tls.crt
        - --{{ . }}key-file=/etc/etcd/tls/tls.key
        - --{{ . }}trusted-ca-file=/etc/etcd/tls/ca.crt
        - --{{ . }}client-cert-auth=true
        {{- end }}
        {{- end }}
        {{- with .Values.backup.url }}
        - {{ printf "--backup-url=%s" . | quote }}
        {{- if $.Values.backup.encryptionSecret }}
        - --backup-encryption-key=/etc/etcd/backup/key
        {{- end }}
        {{- end }}
        {{- range .Values.flags }}
        - {{ quote . }}
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        {{- if .Values.tlsSecret }}
        - {name: ETCDCTL_ENDPOINTS, value: "https://$(POD_NAME).{{ $domain }}:2379"}
        - {name: ETCDCTL_CERT, value: /etc/etcd/tls/tls.crt}
        - {name: ETCDCTL_KEY, value: /etc/etcd/tls/tls.key}
        - {name: ETCDCTL_CACERT, value: /etc/etcd/tls/ca.crt}
        {{- end }}
        envFrom:
        - configMapRef: {name: {{ $name }}-bootstrap}
        {{- with .Values.backup.credentialsSecret }}
        - secretRef: {name: {{ quote . }}}
        {{- end }}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # Only readiness asks for a quorum: a restart does not bring one back.
        startupProbe:
          httpGet: {path: /livez, port: 2381}
          periodSeconds: 2
          timeoutSeconds: 15
          failureThreshold: 300
        livenessProbe:
          httpGet: {path: /livez, port: 2381}
          timeoutSeconds: 15
          failureThreshold: 8
        readinessProbe:
          httpGet: {path: /readyz, port: 2381}
          periodSeconds: 2
          timeoutSeconds: 5
        # The pod leaves the service first. At SIGTERM a leader then hands over before it ends.
        lifecycle:
          preStop: {sleep: {seconds: 5}}
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/etcd}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.tlsSecret }}
        - {name: tls, mountPath: /etc/etcd/tls, readOnly: true}
        {{- end }}
        {{- if .Values.backup.encryptionSecret }}
        - {name: backup, mountPath: /etc/etcd/backup, readOnly: true}
        {{- end }}
      volumes:
      - {name: tmp, emptyDir: {}}
      {{- with .Values.tlsSecret }}
      - name: tls
        secret: {secretName: {{ quote . }}}
      {{- end }}
      {{- with .Values.backup.encryptionSecret }}
      - name: backup
        secret: {secretName: {{ quote . }}}
      {{- end }}
  volumeClaimTemplates:
  - metadata:
      name: data
      # Kubernetes refuses changes here, hence an upgrade that changes the peers' URLs by accident.
      # More pods could found a second cluster behind the same service; fewer could lose the quorum.
      annotations:
        oxetcd/peers: {{ printf "%d at %s://%s" (int .Values.members) $scheme $domain | quote }}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ .Values.storage.size | quote }}}
