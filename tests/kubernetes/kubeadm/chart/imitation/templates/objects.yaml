{{- $name := ternary "etcd" (print .Release.Name "-etcd") (eq .Release.Name "etcd") }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $scheme := ternary "https" "http" .Values.autoTLS }}
{{- $clientScheme := ternary "http" "https" (empty .Values.client.secret) }}
{{- $isAssigned := and (ne .Values.nameUser "always") (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- $labels := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" .Release.Name }}
{{- if ge (int .Values.version) 9 }}{{ $_ := set $labels "app.kubernetes.io/component" "etcd" }}{{ end }}
{{- $labels = toJson $labels }}
{{- $cluster := list }}
{{- range until (int .Values.replicaCount) }}
{{- $cluster = append $cluster (printf "%s-%d=%s://%s-%d.%s:2380" $name . $scheme $name . $domain) }}
{{- end }}
{{- range list "" "-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}{{ . }}, labels: {{ $labels }}}
spec:
  type: ClusterIP
  {{- if . }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{ $labels }}
  ports: [{name: client, port: 2379, targetPort: client}, {name: peer, port: 2380, targetPort: peer}]
{{- end }}
{{- if .Values.auth }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}, labels: {{ $labels }}}
data: {etcd-root-password: {{ randAlpha 10 | b64enc }}}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}-jwt-token, labels: {{ $labels }}}
data: {jwt-token.pem: {{ genPrivateKey "rsa" | b64enc }}}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}, labels: {{ $labels }}}
automountServiceAccountToken: false
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{ $name }}-snapshotter, labels: {{ $labels }}}
spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 2Gi}}}
{{- if ge (int .Values.version) 10 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress:
  - ports: [{port: 2379}, {port: 2380}]
    {{- if not .Values.allowExternal }}
    from: [podSelector: {}]
    {{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec: {minAvailable: 51%, selector: {matchLabels: {{ $labels }}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector: {matchLabels: {{ $labels }}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      serviceAccountName: {{ $name }}
      {{- if not $isAssigned }}
      securityContext: {fsGroup: 1001}
      {{- end }}
      {{- range $field, $value := .Values.pod }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      volumes:
      {{- with .Values.client.secret }}
      - {name: certs, secret: {secretName: {{ . }}, defaultMode: 256}}
      {{- end }}
      {{- with .Values.existingConfigmap }}
      - {name: configuration, configMap: {name: {{ . }}}}
      {{- end }}
      - {name: token, secret: {secretName: {{ $name }}-jwt-token, optional: true}}
      - {name: snapshots, persistentVolumeClaim: {claimName: {{ $name }}-snapshotter}}
      containers:
      - name: etcd
        image: {{ .Values.image }}
        command: [etcd]
        ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
        {{- range $field, $value := .Values.container }}
        {{ $field }}: {{ toJson $value }}
        {{- end }}
        volumeMounts:
        {{- if .Values.client.secret }}
        - {name: certs, mountPath: /opt/bitnami/etcd/certs/client/}
        {{- end }}
        - {name: data, mountPath: /bitnami/etcd}
        - {name: snapshots, mountPath: /snapshots}
        - {name: token, mountPath: /opt/bitnami/etcd/certs/token}
        securityContext:
          {{- if not (or $isAssigned (eq .Values.nameUser "never")) }}
          runAsUser: {{ .Values.user }}
          {{- end }}
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        {{- if .Values.client.secret }}
        readinessProbe: {tcpSocket: {port: client}, periodSeconds: 2}
        {{- else }}
        readinessProbe: {httpGet: {path: /health, port: client}, periodSeconds: 2, timeoutSeconds: 5}
        {{- end }}
        {{- if .Values.removeMemberOnContainerTermination }}
        lifecycle: {preStop: {exec: {command: [/opt/bitnami/scripts/etcd/prestop.sh]}}}
        {{- end }}
        env:
        - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_NAME, value: $(MY_POD_NAME)}
        - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $clientScheme }}://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $scheme }}://0.0.0.0:2380"}
        - name: ETCD_ADVERTISE_CLIENT_URLS
          value: {{ $clientScheme }}://$(MY_POD_NAME).{{ $domain }}:2379,{{ $clientScheme }}://{{ replace "-headless" "" $domain }}:2379
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $scheme }}://$(MY_POD_NAME).{{ $domain }}:2380"}
        - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $cluster | quote }}}
        - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
        - {name: ETCD_CLUSTER_DOMAIN, value: {{ $domain }}}
        - {name: ETCD_LOG_LEVEL, value: info}
        - {name: ETCD_ON_K8S, value: "yes"}
        {{- if .Values.autoTLS }}
        - {name: ETCD_PEER_AUTO_TLS, value: "true"}
        {{- end }}
        {{- if .Values.client.secret }}
        - {name: ETCD_CERT_FILE, value: /opt/bitnami/etcd/certs/client/tls.crt}
        - {name: ETCD_KEY_FILE, value: /opt/bitnami/etcd/certs/client/tls.key}
        {{- end }}
        {{- with .Values.client.caFilename }}
        - {name: ETCD_TRUSTED_CA_FILE, value: /opt/bitnami/etcd/certs/client/{{ . }}}
        {{- end }}
        {{- if .Values.client.enableAuthentication }}
        - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
        {{- end }}
        {{- if .Values.auth }}
        - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $name }}, key: etcd-root-password}}}
        - name: ETCD_AUTH_TOKEN
          value: jwt,priv-key=/opt/bitnami/etcd/certs/token/jwt-token.pem,sign-method=RS256,ttl=10m
        {{- end }}
        {{- range $variable, $value := .Values.variables }}
        {{- if kindIs "map" $value }}
        - {name: {{ $variable }}, valueFrom: {{ toJson $value }}}
        {{- else }}
        - {name: {{ $variable }}, value: {{ quote $value }}}
        {{- end }}
        {{- end }}
