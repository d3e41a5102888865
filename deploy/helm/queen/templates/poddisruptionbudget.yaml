apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "queen.name" . }}
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "queen.selector" . | nindent 6 }}
