apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "oxetcd.name" . }}
  labels: {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "oxetcd.labels" . | nindent 6 }}
