{{- $name := include "queen.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  selector: {{- include "queen.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 6632, targetPort: http}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "queen.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7400, targetPort: peer}
{{- if .Values.proxy.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-proxy
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  type: {{ .Values.proxy.serviceType }}
  selector: {{- include "queen.selector" . | nindent 4 }}
  ports:
    - {name: proxy, port: 6711, targetPort: proxy}
{{- end }}
