# README.md explains each value. values.schema.json refuses names that do not exist.

image:
  repository: willow-deployments
  # The default is the version of the chart's app.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# All replicas work at the same time. If one fails, the others take over within two seconds.
replicas: 3

# The name of this Kubernetes cluster. Rules of Willow can count each cluster, or several together.
cluster: main
# The queue in Willow. Several clusters can share it.
queue: deployments
# Taints in Willow that hold no rollout of this cluster back, each as KEY or KEY=VALUE.
tolerate: []

willow:
  # The URLs of its nodes. The default is the release `willow` in the same namespace, with three nodes.
  servers: []
  # A secret with the CA of the servers, under the key `tls-ca.pem` or `ca.crt`. If it is empty, the CAs of the image are used.
  caSecret: willow-clients
  # A secret with the token of the controller, under the key `token`. If it is empty, the controller sends none.
  tokenSecret: willow-deployments

resources:
  requests: { cpu: 50m, memory: 64Mi }

nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

metrics:
  # Where /metrics answers, without a password. `127.0.0.1:8080` is only for containers of the same pod, and `""` is nowhere.
  listen: ":8080"
  # A PodMonitor for the Prometheus Operator.
  podMonitor: false
  # Labels of the PodMonitor, if your Prometheus selects them by labels.
  labels: {}
