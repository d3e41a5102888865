{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "queen.name" . }}
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "queen.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics/prometheus
      scheme: {{ empty .Values.tls.secretName | ternary "http" "https" }}
      relabelings:
        - {targetLabel: job, replacement: queen}
        - {targetLabel: cluster, replacement: "{{ .Release.Namespace }}/{{ .Release.Name }}"}
      {{- with .Values.podMonitor.endpoint }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end }}
