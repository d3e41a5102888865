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
    # All ports, because each Raft group has a peer port of its own.
    - from:
        - podSelector:
            matchLabels: {{- include "queen.selector" . | nindent 14 }}
    {{- if or .Values.networkPolicy.clients (not .Values.proxy.enabled) }}
    - ports: [{port: 6632}]
      from: {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
    {{- else if .Values.podMonitor.enabled }}
    {{- fail "proxy.enabled closes port 6632, which podMonitor needs; list Prometheus in networkPolicy.clients" }}
    {{- end }}
    {{- if .Values.proxy.enabled }}
    - ports: [{port: 6711}]
    {{- end }}
{{- end }}
