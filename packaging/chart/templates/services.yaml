{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $spec := dict "selector" $f.selector "ports" (list (dict "name" "client" "port" 2379)) -}}
apiVersion: v1
kind: Service
{{ include "oxetcd.metadata" (list . $f.name dict (.Values.service).annotations) }}
spec: {{- mergeOverwrite $spec ((.Values.service).spec | default dict) | toYaml | nindent 2 }}
---
apiVersion: v1
kind: Service
{{ include "oxetcd.metadata" (list . $f.headless) }}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- toYaml $f.selector | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
  - {name: metrics, port: 2381}
