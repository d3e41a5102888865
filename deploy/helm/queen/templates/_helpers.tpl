{{/* Short enough for the suffixes of pod names and revision labels. */}}
{{- define "queen.name" -}}
{{- (contains "queen" .Release.Name) | ternary .Release.Name (printf "%s-queen" .Release.Name) | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "queen.selector" -}}
app.kubernetes.io/name: queen
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "queen.labels" -}}
{{ include "queen.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The value of QUEEN_RAFT_PEERS. Pod N is node N + 1. */}}
{{- define "queen.peers" -}}
{{- $name := include "queen.name" . -}}
{{- if eq (int .Values.replicas) 2 -}}
{{- fail "replicas is 2, but a cluster of two stops whenever either pod does; use 1, or 3 or more" -}}
{{- end -}}
{{- $peers := list -}}
{{- range until (int .Values.replicas) -}}
{{- $host := printf "%s-%d.%s-peers.%s.svc" $name . $name $.Release.Namespace -}}
{{- $peers = append $peers (printf "%d=%s:7400/%s:6632" (add1 .) $host $host) -}}
{{- end -}}
{{- join "," $peers -}}
{{- end -}}

{{/* The settings that follow from the chart's values, as YAML. */}}
{{- define "queen.settings" -}}
PORT: "6632"
QUEEN_RAFT_DIR: /var/lib/queen/raft
QUEEN_RAFT_REPLICATOR: raft
QUEEN_RAFT_NODE_ID: ordinal
QUEEN_RAFT_PEERS: {{ include "queen.peers" . | quote }}
{{- if (.Values.placement).enabled }}
{{- if lt (int .Values.replicas) (int .Values.placement.replicasPerGroup) }}
{{- fail "replicas must be at least placement.replicasPerGroup" }}
{{- end }}
QUEEN_RAFT_REPLICAS: {{ .Values.placement.replicasPerGroup | quote }}
QUEEN_RAFT_GROUPS: {{ .Values.placement.groups | quote }}
{{- end }}
{{- if .Values.tls.secretName }}
QUEEN_TLS_CERT: /etc/queen/tls/tls.crt
QUEEN_TLS_KEY: /etc/queen/tls/tls.key
{{- end }}
{{- if .Values.tls.peerSecretName }}
QUEEN_RAFT_TLS_CERT: /etc/queen/peer-tls/tls.crt
QUEEN_RAFT_TLS_KEY: /etc/queen/peer-tls/tls.key
QUEEN_RAFT_TLS_CA: /etc/queen/peer-tls/ca.crt
{{- end }}
{{- if .Values.kafka.enabled }}
QUEEN_KAFKA_EMBEDDED: "true"
QUEEN_KAFKA_PORT: "9092"
{{- end }}
{{- if .Values.proxy.enabled }}
QUEEN_PROXY_EMBEDDED: "true"
QUEEN_PROXY_PORT: "6711"
{{- end }}
{{- end -}}

{{/* The values under `settings`, with the defaults that they may override, as YAML. */}}
{{- define "queen.userSettings" -}}
{{- /* A pod's own name may not resolve yet when it starts, so the peer port does not bind that. */ -}}
{{- $listeners := dict "QUEEN_BIND_ADDR" "0.0.0.0" "QUEEN_RAFT_LISTEN" "0.0.0.0:7400" -}}
{{- $ofProxy := .Values.proxy.enabled | ternary (dict "QUEEN_PROXY_ENFORCE" "true") dict -}}
{{- mergeOverwrite $listeners (dict "JWT_ENABLED" "true") $ofProxy .Values.settings | toYaml -}}
{{- end -}}

{{/* Not empty unless the values turn JWT_ENABLED off. */}}
{{- define "queen.requiresTokens" -}}
{{- if has (get (include "queen.userSettings" . | fromYaml) "JWT_ENABLED" | lower) (list "true" "1" "yes" "on") }}true{{ end -}}
{{- end -}}

{{/* Not empty if the chart generates a JWT_SECRET: tokens are required, and the values name no other key or issuer. */}}
{{- define "queen.generatesSecret" -}}
{{- $otherKeys := pick .Values.settings "JWT_SECRET" "JWT_SECRET_FILE" "JWT_PUBLIC_KEY" "JWT_PUBLIC_KEY_FILE" "JWT_JWKS_URL" "QUEEN_OIDC_ROLES" -}}
{{- $isHmac := hasPrefix "HS" (.Values.settings.JWT_ALGORITHM | default "HS256") -}}
{{- if and (include "queen.requiresTokens" .) $isHmac (not $otherKeys) }}true{{ end -}}
{{- end -}}
