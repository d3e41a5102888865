{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "queen.name" . }}
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "queen.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The nodes may reach each other on every port. Other pods cannot reach the peer port.
    - from:
        - podSelector:
            matchLabels: {{- include "queen.selector" . | nindent 14 }}
    {{- if or .Values.networkPolicy.clients (not .Values.proxy.enabled) }}
    - ports: [{port: 6632}{{ if .Values.kafka.enabled }}, {port: 9092}{{ end }}]
      from: {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
    {{- else if .Values.kafka.enabled }}
    {{- fail "proxy.enabled closes port 9092, which kafka.enabled needs; list its clients in networkPolicy.clients" }}
    {{- else if .Values.podMonitor.enabled }}
    {{- fail "proxy.enabled closes port 6632, which podMonitor needs; list Prometheus in networkPolicy.clients" }}
    {{- end }}
    {{- if .Values.proxy.enabled }}
    - ports: [{port: 6711}]
    {{- end }}
{{- end }}
