apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "queen.name" . }}
  labels: {{- include "queen.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.serviceAccountAnnotations | nindent 4 }}
automountServiceAccountToken: false
