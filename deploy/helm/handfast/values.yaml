# Required: the image that you have built from deploy/Dockerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Required: a Secret of yours. Each of its keys is a file in /run/secrets/handfast. It needs
# NAME.token for each of `tokens`, and with a store, store.password and subjects.key.
secretName: ""

# The tokens' names, and their roles: read, write or operate. `null` removes one.
tokens:
  app: write
  operator: operate

# Further settings, as TOML (docs/settings.md). What the values here set wins over them.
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

# The setting `stop_grace_ms`. The pods' grace period follows from it.
stopGraceMs: 10000

service:
  type: ClusterIP
  port: 7400
  annotations: {}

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

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# If empty, the nodes of a cluster prefer different machines.
affinity: {}
