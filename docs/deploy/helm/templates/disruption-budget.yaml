apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "respkv.name" . | toJson }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "respkv.nodeLabels" . | nindent 6 }}
