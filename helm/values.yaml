# See docs/operate/kubernetes.md.

# These name the objects: <release>-<nameOverride>, or <fullnameOverride>. They are fixed after the installation.
nameOverride: ""
fullnameOverride: ""

# The pods mount their volumes, but run no server. For `kotoba-cluster recover`.
maintenance: false

image:
  repository: "" # required, because no image is published
  tag: "" # default: the chart's appVersion
  pullPolicy: ""
  pullSecrets: [] # names of Secrets

# The number of servers. Raising it adds servers; lowering it first moves their data to the others.
replicas: 3

# These two are fixed when the cluster is created.
partitionCount: 64
replicationFactor: 3

storage:
  size: 20Gi
  className: "" # default: the cluster's default class

# The memory limit is each server's memory budget. Kubernetes reserves all of it, unless you request less.
# Give it a unit, as in 1.5Gi or 3000M.
resources:
  requests: {cpu: "1"}
  limits: {memory: 2Gi}

auth:
  # A Secret with `password`, for the user neo4j, and `admin-key`. Default: a generated one.
  existingSecret: ""

# Single sign-on: the text of --oidc-file. Give it with --set-file oidc=oidc.conf.
oidc: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Default: a generated one.
  existingSecret: ""
  # Raise this to renew the generated certificate.
  serial: 1
  # A Secret with tls.crt and tls.key, as from a public authority, for the clients that dial one of its names.
  clientSecret: ""

service:
  type: ClusterIP # or LoadBalancer or NodePort
  # Where drivers are routed. `dialled`: to the address in their URL.
  # `servers`: to externalHost, or else to the pods.
  routing: dialled
  # ClientIP keeps a client on one pod, which saves HTTP transactions a hop. None spreads its
  # connections. The default is ClientIP, but None for a LoadBalancer, which may refuse it.
  sessionAffinity: ""
  annotations: {}
  # The DNS name of a load balancer. It is added to the certificate.
  externalHost: ""
  # Further DNS names that clients dial. They are added to the certificate too.
  extraHosts: []
  loadBalancerSourceRanges: [] # default: every address
  nodePorts: {} # such as {bolt: 30687, https: 30443}; default: assigned by Kubernetes

# Admits only the servers to the peers' port, and only `clients` to HTTPS and Bolt.
networkPolicy:
  enabled: false
  clients: [] # the `from` of an ingress rule; default: everybody

# How long a stopping pod keeps serving while the others have no majority without it. It should exceed a restart.
stopWaitSeconds: 180

# That of the StatefulSet. With {rollingUpdate: {partition: 1}}, the first pod is not updated.
# To switch a running release to {type: OnDelete}, Helm 4 needs --server-side=false.
updateStrategy: {}

# Limits evictions, as when a host is drained.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: "" # or AlwaysAllow

# Each takes initialDelaySeconds, periodSeconds, timeoutSeconds and failureThreshold.
probes:
  startup: {} # default: every 2 s, for six hours
  liveness: {} # default: every 10 s; six failures restart the server
  readiness: {} # default: every 2 s; three failures take the pod out of the Service

# Further settings of docs/configuration.md, such as KOTOBA_BACKUP_TARGETS or KOTOBA_QUERY_LOG_DIR.
# The schema refuses those that the chart sets.
env: {}
# A Secret with further variables, such as the credentials of a bucket.
envSecret: ""

# A PodMonitor and the alert rules, for the Prometheus Operator.
monitoring:
  enabled: false
  keySecret: "" # a Secret whose `key` is an API key of the role reader
  labels: {} # those by which your Prometheus selects both objects

serviceAccountName: ""
priorityClassName: ""
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}

# Each of these replaces its default. On OpenShift, which assigns the user, set podSecurityContext.runAsNonRoot=true.
podSecurityContext: {} # default: user and group 1000, and the runtime's seccomp profile
securityContext: {} # default: no privileges, and a read-only root
topologySpreadConstraints: [] # default: over hosts and zones

# Such as a shared folder for KOTOBA_IMPORT_DIR or KOTOBA_BACKUP_TARGETS.
extraVolumes: []
extraVolumeMounts: []
# Sidecars, such as a log shipper. The servers' volume is called `data`.
extraContainers: []
# The size of a writable /tmp, such as 1Gi, which the libraries of plugins may need.
# It is an emptyDir, so `kubectl drain` then needs --delete-emptydir-data.
tmpSize: ""

# The job that runs before a scale-down or a rollback. It does not inherit these four from the servers.
scaleDown:
  resources: {} # default: requests of 100m and 128Mi, and a limit of 256Mi
  serviceAccountName: ""
  podLabels: {}
  podAnnotations: {}
