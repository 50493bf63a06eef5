{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- if $f.client.issued }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "oxetcd.metadata" (list . $f.client.secret) }}
spec:
  secretName: {{ $f.client.secret }}
  issuerRef: {{ toJson .Values.tls.issuer }}
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
  - {{ $f.name }}
  - {{ $f.name }}.{{ .Release.Namespace }}
  - {{ $f.name }}.{{ .Release.Namespace }}.svc
  - {{ $f.name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
  - "*.{{ $f.domain }}"
  {{- range .Values.tls.dnsNames }}
  - {{ quote . }}
  {{- end }}
{{- end }}
{{- if $f.peer.issued }}
{{- $ca := print $f.name "-peer-ca" }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "oxetcd.metadata" (list . (print $f.name "-self-signed")) }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "oxetcd.metadata" (list . $ca) }}
spec:
  secretName: {{ $ca }}
  issuerRef: {name: {{ $f.name }}-self-signed}
  isCA: true
  commonName: {{ $ca }}
  duration: 87600h0m0s
  # With the same key, members trust each other while a renewed CA reaches them one by one.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "oxetcd.metadata" (list . $ca) }}
spec:
  ca: {secretName: {{ $ca }}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "oxetcd.metadata" (list . $f.peer.secret) }}
spec:
  secretName: {{ $f.peer.secret }}
  issuerRef: {name: {{ $ca }}}
  commonName: {{ $f.name }}-peer
  privateKey: {algorithm: ECDSA}
  usages: [digital signature, server auth, client auth]
  dnsNames: ["*.{{ $f.domain }}"]
{{- end }}
