# Required: an image built from the repository's Dockerfile, with its tag or digest.
image: ""
imagePullSecrets: [] # such as [{name: registry}]

# replicated or cluster. Fixed at installation.
mode: replicated

# The first three pods bootstrap. Further pods wait for `respkv cluster add`.
replicas: 3

# Directives of respkv, such as cache-memory. A change restarts the pods one at a time.
config:
  # maxmemory limits all data, also on disk. The index of keys, search indexes and large values must
  # fit in memory: see docs/sizing.md.
  maxmemory: 768mb
  maxmemory-policy: noeviction

# A CPU limit would pause the node, which can cause elections. Unless config sets cache-memory, the
# cache gets three eighths of the memory limit. Below 512Mi, the server chooses the cache's size.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# The volume of each pod. Fixed at installation.
storage:
  size: 10Gi
  className: "" # empty: the default class

auth:
  # A Secret with the keys password and cluster-secret. Empty: the chart generates one.
  existingSecret: ""
  # While you rotate the cluster secret: also accept that Secret's key cluster-secret-previous.
  acceptPreviousClusterSecret: false

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt. Empty: no TLS. On or off from installation.
  existingSecret: ""

backup:
  # s3://BUCKET/PREFIX, or a directory under /backups. Empty: no backup.
  url: ""
  keep: 7d
  existingSecret: "" # for S3: a Secret with the AWS_* variables
  serviceAccountName: "" # for S3: a service account with a role, instead of keys
  existingClaim: "" # for a directory: the PersistentVolumeClaim to mount at /backups
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {} # those by which your Prometheus selects PodMonitors
  targetLabels: {} # for all metrics; {backup: none} tells the alerts that no backup is needed

# required: at most one pod on a Kubernetes node. preferred: for test clusters with fewer nodes.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# How long a restarted pod must be ready before a rolling update stops the next one.
# auto: 10, or 70 in cluster mode, where a pod leads again once DNS has its new address.
minReadySeconds: auto

# helm upgrade refuses an update that would stop a pod while another one is down.
updateCheck: true
# An admission policy makes every rolling update wait while a pod is down. It needs Kubernetes 1.30,
# and the permission to create a ValidatingAdmissionPolicy and its binding, which are cluster-wide.
updatePolicy: true

# The pods' user, group and fsGroup: a number, or none if the platform assigns them.
# auto: none on OpenShift, and 999 elsewhere.
userId: auto

# As a dependency, the chart accepts `condition: respkv.enabled`, and each alias is a separate
# deployment with objects named RELEASE-ALIAS.
# nameOverride replaces the chart's name or alias in the names of all objects. Fixed at installation.
nameOverride: ""

# The DNS domain of the Kubernetes cluster. Fixed at installation.
clusterDomain: cluster.local
