# README.md explains each value. values.schema.json refuses names that do not exist.

image:
  repository: willow
  # The default is the version of the chart's app.
  tag: ""
  # Such as sha256:…. It takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 3 nodes go on if one fails, and 5 if two fail. Further nodes are for partitioned and isolated spaces.
nodes: 3

zones:
  # How a node learns the label topology.kubernetes.io/zone of its host. `endpoints`: an init container reads it from the
  # EndpointSlices of the release, which needs a Role. `podLabel`: Kubernetes 1.35 and later copy it to the pod. `none`: no zones.
  from: endpoints
  # The zone that leaders prefer.
  leader: ""

# How long a node may stay away before its replicas are rebuilt on other nodes. The default is 10m.
rebuildAfter: ""
# The minimum of Raft's election timeout, which grows with the round trips between the nodes. The default is 550ms.
electionTimeout: ""

# `automatic`: when something changes, the release replaces its pods, one after the other. This needs a Role. `manual`: a pod gets
# the change when you delete it. Wait until it is ready before you delete the next one.
updates: automatic

# All addresses of the pod. In a cluster that has only IPv6, write "[::]".
listen: 0.0.0.0

# Settings of the server, with the names from `willow server --help`, in lower case and without WILLOW_SERVER_.
# For example: {max_connections: 20000, log_format: json}
settings: {}

access:
  # A secret with the token of the first administrator, under the key `token`. It must exist before the pods start.
  secret: willow-admin
  # A ConfigMap with the CA of issuers of tokens, under the key `ca.crt`. With kube-root-ca.crt, which each namespace has, the
  # servers can read the keys of this Kubernetes at its API server (docs/operating/access.md).
  issuerCA: ""

certificates:
  # `secrets`: the two secrets below exist already; deploy/helm/certificates.sh makes them.
  # `cert-manager`: cert-manager makes them.
  from: secrets
  # What nodes show each other: ca.pem, node.pem and node.key. With cert-manager: ca.crt, tls.crt and tls.key.
  nodes: willow-nodes
  # What clients see: tls-ca.pem, server.pem and server.key. With cert-manager: ca.crt, tls.crt and tls.key.
  clients: willow-clients
  # With cert-manager: more names by which clients reach Willow, such as that of a load balancer.
  names: []
  # With cert-manager: who signs the certificate that clients see. By default, a CA of this release does.
  # Its secrets must have the CA as `ca.crt`. For example: {kind: ClusterIssuer, name: company-ca}
  issuer: {}

storage:
  # Willow needs twice its live data, and 832 MiB (docs/internals/storage.md). So this is enough for 4.5 GiB of data, which would not
  # fit into the memory below.
  size: 10Gi
  # The default is the default class of the cluster. Each write waits for the disk, so take a class on SSDs.
  class: null

# Continuous backups. They are off until you set either `s3` or `claim`.
backup:
  # Such as s3://bucket/willow.
  s3: ""
  # A secret whose keys become variables of the nodes, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  credentialsSecret: ""
  # A PersistentVolumeClaim that all nodes can mount at the same time (ReadWriteMany).
  claim: ""
  # A secret with an age identity, under the key `key`. It encrypts the backups, so keep a copy outside of this cluster.
  keySecret: ""
  # The defaults are 30s and 7d.
  interval: ""
  retention: ""
  # `latest`, or the id or time of a backup. The release then has one node, which restores it. Clear this afterwards.
  restore: ""

resources:
  requests:
    # An idle node needs 2% of a core. This is the share that it gets on a busy machine. A leader that gets too little loses
    # its leadership.
    cpu: 250m
    # The request equals the limit, so that this memory is guaranteed.
    memory: 2Gi
  limits:
    # Willow stores nothing more when it needs 80% of this. There is no limit for the CPU: it would stop a leader for parts
    # of each 100 ms, and all clients would wait.
    memory: 2Gi

# `required`: never two nodes on one machine, because its loss would stop the cluster. `preferred`: only for trials on fewer
# machines than nodes.
spread: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Terms of `podAntiAffinity` are added to that of `spread`.
affinity: {}
# Replaces the default, which spreads the nodes over zones if possible. Without a labelSelector, a constraint selects the nodes.
topologySpreadConstraints: []
podAnnotations: {}
podLabels: {}
# Labels of all objects and pods.
commonLabels: {}
# Environment variables of the nodes, as `env` of a container.
extraEnv: []

# `null` removes a field. On OpenShift, which assigns the ids, remove runAsUser, runAsGroup and fsGroup.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise, each start changes the owner of all files.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
# Of each container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Only nodes of this release reach the port for nodes.
  enabled: true
  # Who reaches the port for clients, as `from` of a NetworkPolicy. By default, everybody does.
  clients: []

# Workers that post the items of a queue to a URL (docs/reference/push.md), by name. For example:
# {mail: {queue: mail, url: "http://app.shop.svc/jobs", tokenSecret: mail-token, signingSecret: mail-signing}}
push: {}

monitoring:
  # A ServiceMonitor for the Prometheus Operator.
  serviceMonitor: false
  # A secret with a token that may read metrics, under the key `token`. NOTES.txt says how to make it.
  secret: willow-metrics
  # A PrometheusRule with the alerts of deploy/prometheus/willow.rules.yaml.
  rules: false
  # A ConfigMap with the dashboard, for the sidecar of Grafana.
  dashboard: false
  # Labels of these three, if your Prometheus selects them by labels.
  labels: {}
