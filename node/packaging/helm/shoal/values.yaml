image:
  # Build the image with the Dockerfile, and push it to a registry that Kubernetes can pull from.
  repository: shoal
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods, at least 3, which is enough for one shard. If you lower it, the last pods are
# drained first. The default must not change, because that would resize the releases that rely on it.
nodes: 6

# Whether the first three pods may form a new cluster. Set this to false after the installation, so
# that they cannot form a second cluster if all three lose their volumes.
founders: true

autopilot:
  # If this is empty, a new cluster has one shard and behaves like one server, and an installed
  # cluster keeps its setting. With a number above 1, a new cluster has a sharded database 0. With
  # auto, all its databases are sharded, and it adds a shard whenever enough pods are surplus.
  shards: ""
  # Replicas per shard.
  replicas: 1
  # Seconds until a failed node is given up.
  grace: 600
  # slots, memory or "no".
  balance: slots

syncReplication:
  # Whether a failover must lose no acknowledged write. A shard then gets at least minReplicas + 1
  # replicas, and every write waits for the disks.
  enabled: false
  minReplicas: 1
  # Milliseconds for which a primary answers reads alone. 1000 is recommended. A lease assumes that no
  # node's clock runs 10% slower than another's, or stops. With 0, reads wait for the replicas.
  readLease: 0

sentinel:
  # Keeps the cluster at one shard, and answers Sentinel clients on port 26379.
  enabled: false
  masterName: mymaster
  # Whether the Sentinel port needs the clients' password.
  requirePassword: true

auth:
  # The clients' password, and the nodes' secret of at least 16 bytes. An empty value keeps the
  # installed one, or generates one.
  password: ""
  clusterSecret: ""
  # A second password that an upgrade leaves valid, until all clients have the new one.
  previousPassword: ""
  # A Secret with the keys password, cluster-secret and optionally previous-password, in place of the
  # values above. To change them, name another Secret.
  existingSecret: ""

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt, which turns on TLS for all connections except
  # metrics. The certificate must be valid for servers and for clients.
  existingSecret: ""
  # Whether clients need a certificate of that CA.
  requireClientCertificate: false

zones:
  # Whether the failure domains are zones instead of Kubernetes nodes. The pods need the label
  # topology.kubernetes.io/zone.
  enabled: false

metrics:
  # Serves Prometheus metrics on port 9121, without a password.
  enabled: true
  # The annotations of the metrics Service.
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "9121"
  prometheusOperator:
    # Creates a ServiceMonitor and a PrometheusRule, with the labels that your Prometheus selects.
    enabled: false
    labels: {}
    # The address at which you host the manual, for the links from alerts to their runbooks.
    manualUrl: ""

persistence:
  # Without volumes, a pod that is replaced returns empty, and copies its shard again.
  enabled: true
  # To raise this later, see "Enlarge the volumes" in the manual.
  size: 4Gi
  storageClass: ""

backup:
  enabled: false
  schedule: "0 3 * * *"
  # The number of backups that are kept.
  keep: 7
  # The time after which a backup is given up, and the age of the last one that raises an alert.
  deadlineSeconds: 43200
  alertAfterSeconds: 129600
  # The claim that receives the backups. If this is empty, the chart creates one.
  existingClaim: ""
  size: 20Gi
  storageClass: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}

# Archives every write, for a restore to any second and for a standby.
archive:
  enabled: false
  # Either s3://bucket/prefix and a Secret with the AWS_* variables, or a claim.
  url: ""
  existingSecret: ""
  existingClaim: ""
  # An account for this pod alone, so that the nodes do not share its access to the bucket.
  serviceAccount: {create: false, name: "", annotations: {}}
  keepFor: 7d
  # The lag that raises an alert.
  alertAfterSeconds: 60
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# Installs the cluster as a read-only copy that follows the archive of another cluster.
standby:
  enabled: false
  # Whether to follow a source that has restarted without its data, which deletes the standby's copy.
  acceptLoss: false
  # The time between comparisons with the archive, such as 7d, or "0" for none. Empty means daily.
  compareInterval: ""
  url: ""
  existingSecret: ""
  existingClaim: ""
  serviceAccount: {create: false, name: "", annotations: {}}
  alertAfterSeconds: 60
  resources:
    requests: {cpu: 100m, memory: 256Mi}

podDisruptionBudget:
  enabled: true

# The Job that validates the configuration, and applies it to the running cluster.
hook:
  enabled: true
  # Turn this off if the Job needs objects that the installation creates, such as a pull secret.
  beforeInstall: true
  # A newer image as REPOSITORY:TAG, if that of the nodes is older than the chart.
  image: ""
  # The time without progress after which a shrink fails.
  patienceSeconds: 90
  # Whether an upgrade may cost the quorum or stop a shard's last copy. Set this only for a repair,
  # or for a cluster without replicas.
  allowOutage: false
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}

service:
  # ClusterIP if empty, NodePort or LoadBalancer. The last two also publish port 6379.
  type: ""
  annotations: {}

# A further Service that has only port 6380, for applications outside Kubernetes.
proxyService:
  # None if empty, ClusterIP, NodePort or LoadBalancer.
  type: ""
  annotations: {}

networkPolicy:
  # Admits only the release's own pods to the cluster bus.
  enabled: false
  # The peers that may reach the client ports and the metrics, as in a NetworkPolicy's "from". An
  # empty list admits none.
  clients: [{podSelector: {}}]
  metrics: [{namespaceSelector: {}}]

serviceAccount:
  # The pods get no token, because they do not use the Kubernetes API.
  create: false
  name: ""
  annotations: {}

# A node keeps itself within the memory limit, of which keys may use most. Kubernetes reserves
# as much memory as the limit.
resources:
  requests: {cpu: 250m}
  limits: {memory: 1Gi}
# A lower limit for the keys. If this is empty, a pod without a memory limit gets 768mb.
maxmemory: ""

# The time for which a deleted pod keeps serving, while it leaves the Service.
preStopSeconds: 5

# Further lines of the configuration file, which override the chart's. They go into a ConfigMap, so
# they must contain no password.
config: ""

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
priorityClassName: ""
commonPodAnnotations: {}
commonPodLabels: {}
# The user and group of all pods. With "", the platform chooses them, as OpenShift requires.
userId: 999
# Overrides fields of the security context of all pods.
podSecurityContext: {}

# These apply only to the pods of the nodes.
affinity: {}
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
podLabels: {}
