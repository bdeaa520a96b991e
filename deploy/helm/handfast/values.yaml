# Required: the image that you have built from deploy/Dockerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the objects, if not RELEASE-handfast, or a release's name that contains `handfast`.
fullnameOverride: ""
# For all objects and pods.
commonLabels: {}
commonAnnotations: {}

# Required: a Secret of yours. Each of its keys is a file in /run/secrets/handfast. It needs
# NAME.token for each of `tokens`, and with a store, store.password and subjects.key.
secretName: ""

# The tokens' names, and their roles: metrics, read, write or operate. `null` removes one.
# A ServiceMonitor adds `monitor: metrics`. Scopes go into `config`, under [auth.tokens.NAME].
tokens:
  app: write
  operator: operate

# Any further settings, as TOML (docs/settings.md). What the values here set wins over them.
#   config: |
#     cluster = "production"
#
#     [resources.bank]
#     url = "postgres://handfast@db1.internal/bank"
#     secret_file = "/run/secrets/handfast/bank.password"
#
#     [traces]
#     endpoint = "http://otel-collector.monitoring.svc:4318"
config: ""

# Variables of the node, as in a container's spec: settings (HANDFAST_…), OTEL_…, or the secrets
# that `secret_env` and `token_env` name.
env: []
envFrom: []

# With `url`, the nodes are a cluster on this PostgreSQL (docs/how-to/cluster.md), and have no
# volume. Without, there is one node. To change between the two, move the data to a new release.
store:
  # Without a password. Its `ca_file`, `tls` and `durability` go into `config`, under [store].
  url: ""
  nodes: 2

# The volume of a single node. It must keep what was synced: no network file system.
# It stays when the release is removed.
volume:
  size: 10Gi
  storageClassName: ""

tls:
  # A Secret with tls.crt and tls.key; the API then speaks only TLS. A cluster also needs ca.crt,
  # and the name *.NAME-nodes.NAMESPACE.svc in the certificate, where NAME is the Service's.
  secretName: ""
  # Serves tokens without a certificate, for a network that a mesh encrypts.
  allowPlainText: false

# The setting `stop_grace_ms`. The pods' grace period follows from it.
stopGraceMs: 10000

service:
  type: ClusterIP
  port: 7400
  labels: {}
  annotations: {}
  loadBalancerSourceRanges: []

# With `host`, an Ingress. Give its controller the limits of docs/how-to/deploy.md by annotations.
ingress:
  host: ""
  className: ""
  tlsSecretName: ""
  labels: {}
  annotations: {}

# Lets only the nodes and the peers in `from` reach a node. List Prometheus and the ingress too.
networkPolicy:
  enabled: false
  from: []

# For the Prometheus Operator. It scrapes each node with monitor.token of the Secret, as the job
# handfast/NAMESPACE/RELEASE, which the alerts and the dashboard in deploy/monitoring match.
serviceMonitor:
  enabled: false
  # Those by which your Prometheus selects it.
  labels: {}
  annotations: {}
  # The alerts need 30s or less.
  interval: 15s
  scrapeTimeout: ""
  # If empty, TLS is verified with ca.crt of `tls.secretName` and the name NAME.NAMESPACE.svc.
  tlsConfig: {}
  relabelings: []
  metricRelabelings: []

# Without `create` or `name`, the pods have the namespace's default account.
serviceAccount:
  create: false
  name: ""
  labels: {}
  annotations: {}
  # With `null`, the token is mounted only if `config` or `env` names a file in its directory,
  # /var/run/secrets/kubernetes.io/serviceaccount, as an issuer's `token_file` does.
  automountToken: null

resources:
  requests:
    cpu: 250m
    memory: 512Mi

# For a platform that chooses the user itself, set the three numbers to `null`.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Ten minutes to read a long log.
startupProbe: { periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 300 }
livenessProbe: { periodSeconds: 10, timeoutSeconds: 5 }
readinessProbe: { periodSeconds: 2, timeoutSeconds: 2 }

# As in a pod's spec, such as a ConfigMap with your authority's certificate, or a database's proxy.
extraVolumes: []
extraVolumeMounts: []
initContainers: []
extraContainers: []
hostAliases: []
dnsConfig: {}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# If empty, the nodes of a cluster prefer different machines.
affinity: {}
topologySpreadConstraints: []

# Further objects of the release, such as an ExternalSecret. They are not templates.
extraObjects: []
