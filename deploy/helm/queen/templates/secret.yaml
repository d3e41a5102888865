{{- if include "queen.generatesSecret" . }}
{{- $name := printf "%s-jwt" (include "queen.name" .) }}
{{- if eq $name .Values.existingSecret }}{{ fail (printf "the chart creates the Secret %s; give existingSecret another name" $name) }}{{ end }}
{{- /* An upgrade keeps the secret, because a new one would end every token. */}}
{{- $present := dig "data" "JWT_SECRET" "" (lookup "v1" "Secret" .Release.Namespace $name) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "queen.labels" . | nindent 4 }}
data:
  JWT_SECRET: {{ $present | default (randAlphaNum 64 | b64enc) | quote }}
{{- end }}
