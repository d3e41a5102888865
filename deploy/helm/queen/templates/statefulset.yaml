{{- $name := include "queen.name" . }}
{{- $secret := required "set existingSecret to the name of a Secret that contains QUEEN_RAFT_TOKEN" .Values.existingSecret }}
{{- $settings := include "queen.settings" . | fromYaml }}
{{- range $setting, $_ := .Values.settings }}
{{- if hasKey $settings $setting }}{{ fail (printf "settings.%s is set by the chart; remove it" $setting) }}{{ end }}
{{- end }}
{{- $certificates := dict }}
{{- with .Values.tls.secretName }}{{ $_ := set $certificates "tls" . }}{{ end }}
{{- with .Values.tls.peerSecretName }}{{ $_ := set $certificates "peer-tls" . }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "queen.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready before a majority runs, so starting them one by one would never finish.
  podManagementPolicy: Parallel
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "queen.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "queen.labels" . | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      # Kubernetes would otherwise set QUEEN_PROXY_PORT to the URL of a Service named queen-proxy.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- if .Values.onePodPerHost }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "queen.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "queen.selector" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: queen
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The last source of a variable wins, so existingSecret can replace the generated JWT_SECRET.
          envFrom:
            {{- if include "queen.generatesSecret" . }}
            - secretRef:
                name: {{ $name }}-jwt
            {{- end }}
            - secretRef:
                name: {{ $secret | quote }}
          env:
            # Named here so that the pod does not start if the Secret lacks it.
            - name: QUEEN_RAFT_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ $secret | quote }}
                  key: QUEEN_RAFT_TOKEN
            {{- if and (.Values.placement).enabled .Values.placement.zoneLabel (not .Values.settings.QUEEN_RAFT_ZONE) }}
            - name: QUEEN_RAFT_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ .Values.placement.zoneLabel }}']
            {{- end }}
            {{- range $setting, $value := merge $settings (include "queen.userSettings" . | fromYaml) }}
            - name: {{ $setting }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - {name: http, containerPort: 6632}
            - {name: peer, containerPort: 7400}
            {{- if .Values.kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if .Values.proxy.enabled }}
            - {name: proxy, containerPort: 6711}
            {{- end }}
          # /health fails without a majority, which a restart does not cure. It therefore decides only readiness.
          startupProbe:
            tcpSocket: {port: http}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            tcpSocket: {port: http}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /health
              port: http
              scheme: {{ empty .Values.tls.secretName | ternary "HTTP" "HTTPS" }}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Gives the Services time to stop sending requests to this pod.
            preStop:
              sleep: {seconds: 5}
          resources:
            requests:
              cpu: {{ .Values.resources.cpu | quote }}
              memory: {{ .Values.resources.memory }}
            limits:
              memory: {{ .Values.resources.memory }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/queen}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $_ := $certificates }}
            - {name: {{ $volume }}, mountPath: /etc/queen/{{ $volume }}, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- range $volume, $secretName := $certificates }}
        - {name: {{ $volume }}, secret: {secretName: {{ $secretName | quote }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
