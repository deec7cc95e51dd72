image:
  # Required: the image that you have built from the Containerfile.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# All names begin with NAME: the name of the release, or RELEASE-nameOverride, or fullnameOverride.
# NAME is fixed at the installation. In a dependency of another chart, set one of these values.
nameOverride: ""
fullnameOverride: ""
# For all objects of the chart. The pods get the labels too.
commonLabels: {}
commonAnnotations: {}

# The number of pods. Surplus pods are drained before they end.
hosts: 3
# The first 1, 3 or 5 pods run config servers. This number is fixed at the installation.
configServers: 3

# Each pod gets a node of its own. Set this to false only for a trial.
separateNodes: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Alarms and checks of room follow the limit of memory, and the number of threads follows the limit of CPU.
resources:
  requests: { cpu: 500m, memory: 1Gi }

# These fields replace the defaults for hosts and operator: user, group and fsGroup 999, and the level `restricted`.
podSecurityContext: {}
securityContext: {}
# true, false or auto. On OpenShift the pods name no user and no group, and the operator gets one more right.
openShift: auto

# Fixed at the installation. To grow a volume, edit its claim.
storage:
  size: 10Gi
  className: ""

# How long a surplus pod waits for its drain, and how long any pod may then take to write its data.
drainSeconds: 1800
stopSeconds: 120

# Lets `helm upgrade` begin while a pod is not ready.
allowUnready: false

# For the credentials, authorities and shared directories of backup stores.
env: []
envFrom: []
extraVolumes: []
extraVolumeMounts: []
serviceAccountAnnotations: {}

# A Secret whose key `secret` has 32 or more random characters. By default the operator creates NAME-join.
joinSecret: ""

# A Secret with the keys tls.crt and tls.key. The first instance then also serves TLS, at port 6380.
tlsSecret: ""

# The first instance.
instance:
  create: true
  # The name of the instance and its Service. The default is NAME. Another name creates another instance.
  name: ""
  # See `kubectl explain polluxinstance.spec`. Without passwordSecret the operator creates INSTANCE-password.
  spec:
    edition: standard
    durability: sync

networkPolicy:
  create: true
  # Who may connect, as in the field `from` of a NetworkPolicy. An empty list admits nobody.
  clients:
    - podSelector: {}
  # Whether all addresses may connect to an instance whose Service is a LoadBalancer or a NodePort.
  # true, false or auto: true unless you have changed `clients`, or an upgrade finds the policy closed.
  admitExposed: auto
  # Who may reach console, REST API and metrics, for example Prometheus.
  console: []

# A PodMonitor is created if the cluster has the Prometheus operator.
monitor:
  create: true
  labels: {}

operator:
  podLabels: {}
  podAnnotations: {}
  env: []
  resources:
    requests: { cpu: 50m, memory: 64Mi }
