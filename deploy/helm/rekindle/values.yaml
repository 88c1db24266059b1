# docs/kubernetes.md explains the layouts, and what happens when pods stop or lose their volumes.

# For a chart that has this one as a dependency, with `condition: rekindle.enabled`. This chart does not read it.
enabled: true
# The name of the StatefulSet, the main Service and the Secret, in place of RELEASE-rekindle. It cannot change later.
fullnameOverride: ""

# The image, with its tag. A published chart has that of its release. In a checkout, name the one that you have pushed.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# quorum    voters that lose no acknowledged write, and fail over by themselves
# single    one plain server; the target of `rekindle migrate`, and the only layout that can change later (to quorum)
# sentinel  asynchronous replicas, with a sentinel in each pod
# cluster   shards with asynchronous replicas, for cluster clients
layout: quorum
# The pods of quorum and sentinel: 3 or 5. A quorum can change between them.
replicas: 3
cluster:
  shards: 3
  replicasPerShard: 1
sentinel:
  primaryName: mymaster
  resources:
    requests: {cpu: 20m, memory: 32Mi}

# How long the primary may be silent before it is replaced. The default is 700 in the layout quorum, and otherwise 3000.
# failoverAfterMs: 700
# With everysec, a power cut on most nodes stops a quorum until an operator steps in.
appendfsync: always
# More lines of redis.conf. The options that the chart relies on are refused.
config: ""
# Whether ACL SETUSER and CONFIG SET on the primary reach all pods and outlast restarts, and the pods follow a new password in the Secret.
# auto is true for a new release, and false for one whose volumes were made without it.
sharing: auto
# Whether replicas answer the reads that come to them through the Service, without being stale. It needs sharing.
localReads: false
# The port of the sidecar for applications, which also takes the one below. In a pod that uses two releases, give one 6376.
proxyPort: 6378
# Further applications, each with its own user and its own data. Each needs `database` or `prefix`. For example:
#   orders: {database: 15}
#   mail: {prefix: "mail:"}
#   reports: {database: 15, readOnly: true}
applications: {}

auth:
  # A Secret with the passwords. Without one the chart makes them, and keeps them through upgrades. Tools that use `helm template`, such as
  # Argo CD, would make new ones each time, so they need this.
  # For the users of `rekindle init`, in the layout quorum: the keys server.password, admin.password, app.password, archiver.password and
  # monitor.password. Add proxy.password for the sidecars, and NAME.password for each of `applications`.
  # For the one user `default`, with all rights: the key `password`.
  existingSecret: ""
  # The key of the password of `default` in existingSecret.
  existingSecretPasswordKey: password
  # A Secret with the key `users.acl`: further users, one a line.
  aclSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns TLS on for all ports. The pods use the certificate as clients, too.
  existingSecret: ""
  # Whether clients need a certificate.
  authClients: false

metrics:
  # The admin port demands a token, except for probes. It is the key admin.token of the Secret with the passwords, or the key `token` of the
  # Secret that is named here. If auth.existingSecret lacks the key, nobody can read the metrics.
  tokenSecret: ""
  # These two need the Prometheus operator.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # The rules cover all releases, so enable them in one.
  rules:
    enabled: false
    labels: {}

# Continuous backup, by a pod of its own. docs/archive.md explains it.
archive:
  enabled: false
  # s3://BUCKET/PREFIX. Empty for a directory on the archiver's volume, which does not survive the loss of all volumes.
  destination: ""
  # A Secret whose keys become the archiver's environment: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and if needed AWS_REGION and
  # AWS_ENDPOINT_URL. For the role of a service account, give --cloud-credentials below instead.
  existingSecret: ""
  # How long moments stay restorable, such as 30d. Without it the archive keeps its period, which is 7d for a new one.
  keep: ""
  # Further options of `rekindle archive run`.
  extraArgs: []
  # The archiver's volume. Up to 1 GB waits there while the store is away.
  persistence:
    size: 8Gi
    storageClass: ""
  # A restore in this pod needs the memory for the data.
  resources:
    requests: {cpu: 50m, memory: 128Mi}

persistence:
  size: 8Gi
  # Empty for the default class.
  storageClass: ""

service:
  type: ClusterIP
  annotations: {}
  # These two also apply to the Service for reads. Empty for the cluster's default.
  ipFamilyPolicy: ""
  ipFamilies: []
  # The networks that a LoadBalancer admits. Empty for all.
  loadBalancerSourceRanges: []

# Only the release's own pods reach the ports that have no password, such as the cluster bus.
networkPolicy:
  enabled: true
  # Who reaches the other ports, as the `from` of a NetworkPolicy. Empty for everybody.
  from: []
  # Further ports for those clients, such as that of a sidecar.
  extraPorts: []

# The service mesh that the pods are in: none, istio (sidecars), istio-ambient or linkerd. See docs/reference/groups.md.
# istio          the server waits for the sidecar to start. At a stop, the sidecar stays for drainSeconds plus 25 s, for the handover
# istio-ambient  the NetworkPolicy admits port 15008 and Istio's probes
# linkerd        the NetworkPolicy admits port 4143, the data ports are opaque, and Linkerd's proxy stays during the handover.
#                For its metrics, add 4191 to networkPolicy.extraPorts
mesh: none
# Leaves the user and the groups of podSecurityContext to OpenShift.
openShift: false

resources:
  requests: {cpu: 100m, memory: 256Mi}

# required: each pod needs a node of its own. preferred: pods may share a node, and then fail together.
antiAffinity: required
# Whether each server takes its zone from its pod's label topology.kubernetes.io/zone, which Kubernetes 1.35 copies from the node.
# The pods are then spread evenly over the zones, unless you give topologySpreadConstraints.
zones: false
nodeAffinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# Further containers and volumes of each pod, and further mounts of the server and the sentinel, as Kubernetes writes them.
sidecars: []
extraVolumes: []
extraVolumeMounts: []

serviceAccount:
  create: false
  # Empty for the release's name if create is true, and else for the namespace's default account.
  name: ""
  annotations: {}
  # Rekindle itself does not use the token.
  automountToken: false

# RollingUpdate replaces the pods for you. With OnDelete an upgrade replaces none, and you delete each pod when it is safe.
updateStrategy: RollingUpdate
# How long a pod that is to stop keeps serving, so that the Services have dropped it first.
drainSeconds: 5
# That time, a handover of at most 20 s, and the last write to the disk must fit in.
terminationGracePeriodSeconds: 60

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

clusterDomain: cluster.local
