image:
  # Required: the image that you have built from the Containerfile.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods. Surplus pods are drained before they end.
hosts: 3
# The first 1, 3 or 5 pods run config servers. This number is fixed at the installation.
configServers: 3

# Each pod gets a node of its own. Set this to false only for a trial.
separateNodes: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
resources:
  requests: { cpu: 500m, memory: 1Gi }

# Fixed at the installation. To grow a volume, edit its claim.
storage:
  size: 10Gi
  className: ""

# How long a surplus pod waits for its drain, and how long any pod may then take to write its data.
drainSeconds: 1800
stopSeconds: 120

# Lets `helm upgrade` begin while a pod is not ready.
allowUnready: false

# For the credentials of backup stores.
env: []
envFrom: []
serviceAccountAnnotations: {}

# A Secret whose key `secret` has 32 or more random characters. By default the chart makes that Secret.
# Tools that only render the chart, such as Argo CD, need this value and instance.spec.passwordSecret.
joinSecret: ""

# The first instance. The instance and its Service have the name of the release.
instance:
  create: true
  # See `kubectl explain polluxinstance.spec`. Without passwordSecret the chart makes the Secret RELEASE-password.
  spec:
    edition: standard
    durability: sync

networkPolicy:
  create: true
  # Who may connect, as in the field `from` of a NetworkPolicy. An empty list admits nobody.
  clients:
    - podSelector: {}
  # Who may reach console, REST API and metrics, for example Prometheus.
  console: []

# A PodMonitor is created if the cluster has the Prometheus operator.
monitor:
  create: true
  labels: {}

operator:
  resources:
    requests: { cpu: 50m, memory: 64Mi }
