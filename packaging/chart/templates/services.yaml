apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxetcd.name" . }}
  labels: {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  selector: {{- include "oxetcd.labels" . | nindent 4 }}
  ports:
  - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxetcd.name" . }}-peers
  labels: {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "oxetcd.labels" . | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
  - {name: metrics, port: 2381}
