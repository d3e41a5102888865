{{- if .Values.podMonitor.enabled }}
{{- $mayScrape := or .Values.podMonitor.tokenSecret (.Values.podMonitor.endpoint).authorization (contains "/metrics/" (.Values.settings.JWT_SKIP_PATHS | default "")) }}
{{- if and (include "queen.requiresTokens" .) (not $mayScrape) }}
{{- fail "the metrics need a token: set podMonitor.tokenSecret, or add /metrics/prometheus to settings.JWT_SKIP_PATHS" }}
{{- end }}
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
      {{- with .Values.podMonitor.tokenSecret }}
      authorization:
        credentials: {name: {{ . | quote }}, key: token}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: queen}
        - {targetLabel: cluster, replacement: "{{ .Release.Namespace }}/{{ .Release.Name }}"}
      {{- with .Values.podMonitor.endpoint }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end }}
