# The number of nodes, usually 3 or 5, and never 2. Changing it later adds or removes no member: see docs/operations/install.md.
replicas: 3

# Places each Raft group on some of the pods, so that more pods hold more data: see docs/operations/placement.md.
# Only zoneLabel can change after the first start.
placement:
  enabled: false
  replicasPerGroup: 3  # or 5
  groups: 12
  # The pod label that names its zone. Kubernetes 1.35 and later copy this one from the host; before, an admission
  # webhook must. Without the label, the replicas of a group may share a zone.
  zoneLabel: topology.kubernetes.io/zone

image:
  # Make the image with scripts/package --image, and push it to your registry.
  repository: queen
  tag: ""  # defaults to the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

# Required. A Secret whose keys become environment variables. It must contain QUEEN_RAFT_TOKEN, and is the place for
# QUEEN_ENCRYPTION_KEY, QUEEN_S3_SECRET_KEY and the proxy's secrets. A JWT_SECRET in it replaces the one that the chart
# generates. Put one there if you deploy the output of `helm template`, as Argo CD does, which has a new one each time.
existingSecret: ""

# Other settings, by their names in docs/reference/configuration.md. Values must be strings.
# Clients need a token unless JWT_ENABLED is "false" here.
settings: {}

tls:
  # A Secret of type kubernetes.io/tls. The HTTP ports then serve only HTTPS, and a renewed certificate needs no restart.
  secretName: ""
  # A Secret with tls.crt, tls.key and ca.crt, for mutual TLS between the nodes. It is read only at startup: after
  # each renewal, and before the old certificate expires, run kubectl rollout restart.
  peerSecretName: ""

# Serves tenants on port 6711, through a Service of its own. It also turns on QUEEN_PROXY_ENFORCE, which can be
# overridden under settings.
proxy:
  enabled: false
  serviceType: ClusterIP

# Serves the Kafka protocol on port 9092; see docs/guides/kafka.md. Clients bootstrap from the main Service and then connect to
# each pod by its name, so they must run in the cluster, and a TLS certificate must also cover *.NAME-peers.NAMESPACE.svc.
kafka:
  enabled: false

storage:
  size: 20Gi
  className: ""

resources:
  cpu: "1"  # a request only: a throttled node misses its heartbeats
  memory: 2Gi  # both request and limit; see docs/operations/sizing.md

# Must exceed QUEEN_S3_SHUTDOWN_GRACE_MS by about a minute.
terminationGracePeriodSeconds: 90

# Requires a host for each pod. Turn it off only for a test cluster.
onePodPerHost: true
nodeSelector: {}
tolerations: []
podAnnotations: {}
# For example eks.amazonaws.com/role-arn, with QUEEN_S3_CREDENTIALS=chain.
serviceAccountAnnotations: {}

networkPolicy:
  enabled: true
  # Who may connect to ports 6632 and 9092, as NetworkPolicy peers. If empty, every source may, or with proxy.enabled none.
  # With podMonitor, include Prometheus.
  clients: []

# Creates a PodMonitor for the Prometheus operator, with the labels that deploy/monitoring expects.
podMonitor:
  enabled: false
  # Needed unless JWT_ENABLED is off: a Secret whose key `token` is a read-only token that is not bound to a tenant.
  tokenSecret: ""
  # More fields of its endpoint, such as tlsConfig.
  endpoint: {}
