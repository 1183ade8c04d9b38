# docs/src/how-to/helm.md has the procedures. Unknown keys are errors.

# The name of the client Service and of the StatefulSet. Default: RELEASE-CHART, where CHART is the alias of a subchart,
# or RELEASE if that contains CHART. Another name is another cluster.
fullnameOverride: ""

# Three nodes tolerate one failure, and five tolerate two. Remove a member before you lower the number. 0 stops all.
replicas: 3

# Keeps clusters apart; it is not a secret. Default: NAMESPACE/NAME. It cannot change after the installation.
clusterToken: ""

# For the client addresses that the nodes advertise. If empty, these resolve only in the release's namespace.
clusterDomain: cluster.local

image:
  # A released chart names the released image. Otherwise run `make image`, and push the image to your registry.
  repository: quorate
  tag: latest
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

service:
  type: ClusterIP
  # The port for the etcd and REST APIs. Peers use 2380.
  port: 2379
  annotations: {}

storage:
  # Kubernetes does not let an upgrade change the size or the class. To grow a volume, edit its claim.
  size: 10Gi
  # Default: the default class of the Kubernetes cluster.
  className: ""
  # The data directory on the volume. A restore needs a new one.
  directory: quorate

tls:
  # TLS for clients, and mutual TLS for peers. Renewed certificates need no restart.
  enabled: false
  existingSecret: ""
  # The keys of that Secret:
  # - kubernetes: ca.crt, and tls.crt and tls.key for all pods, as cert-manager writes them.
  # - quorate: ca.pem, and NAME.pem and NAME-key.pem for each pod and for root, as `quorate tls init` writes them.
  layout: kubernetes
  # With the layout quorate: a Secret with ca.pem, root.pem and root-key.pem for the Jobs. Default: existingSecret.
  rootSecret: ""
  # Reject clients without a certificate. The probes then use the metrics port, which also serves /metrics to anyone.
  clientCertAuth: false

# An installation needs auth.enabled, tls.clientCertAuth or auth.allowAnonymous.
auth:
  # Creates the user root, and requires authentication from the first request on. Setting this to false again does not
  # disable authentication.
  enabled: false
  # A Secret with the key root-password and, without TLS, the key peer-token.
  existingSecret: ""
  # Instead of existingSecret. Changing this value does not change root's password: run `quorate user passwd root` too.
  rootPassword: ""
  # With rootPassword and without TLS: at least 16 characters, instead of the generated peer token.
  peerToken: ""
  # Permits a cluster in which anyone who can connect can read and write all data. REST clients that reach it by a name
  # of your own, such as an Ingress's, need that name in extraEnv.QUORATE_ALLOWED_HOSTS.
  allowAnonymous: false

# A Secret with the key `token`, instead of the peer token that Kubernetes generates if `tls` and `auth` provide no
# credential for peers.
peerTokenSecret: ""

# Only the nodes can connect to the peer port, if the network plugin enforces NetworkPolicies.
networkPolicy:
  enabled: true
  # Who else can connect to the peer port, such as members outside this release. Items of a NetworkPolicy's `from`.
  peers: []
  # Who can connect to the other ports, besides the nodes and the chart's Jobs. Include your Prometheus.
  clients: []
  # Without `clients`, anyone can. Policies only add to each other, so set this to false if yours select the clients.
  allowAll: true

metrics:
  # Serves /metrics at port 2381, without TLS or authentication. The client port always serves it, with both.
  enabled: false
  # The next two need the Prometheus Operator. Give them the labels that your Prometheus selects.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar. The dashboard shows all clusters, so enable it in only one release.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

backup:
  enabled: false
  # In UTC.
  schedule: "17 3 * * *"
  keep: 14
  # Room for one more than `keep`: the oldest backup is removed when the next is complete.
  # After a restore, the earlier backups stay as well, until you delete them.
  size: 20Gi
  className: ""
  # Use this volume claim instead of creating one.
  existingClaim: ""
  # With `replicas: 0`, restores the file with this name from the backup volume.
  restore: ""

# Continuous backup: see docs/src/how-to/continuous-backup.md. It does not need `backup`.
archive:
  # Enables it: s3://BUCKET/PREFIX, or file:///archive with existingClaim. Give each cluster its own.
  url: ""
  # Public keys, as age-keygen prints them.
  recipients: []
  # Instead of recipients. The archive holds every value that was ever written.
  unencrypted: false
  interval: 10s
  # 0 keeps everything.
  retention: 7d
  # For S3: a Secret with the key `credentials`, in the format of ~/.aws/credentials. A change needs no restart.
  credentialsSecret: ""
  # For S3. Default: Amazon's endpoint for the region.
  endpoint: ""
  region: ""
  # For S3: a Secret with the key ca.crt, which replaces the public CAs.
  caSecret: ""
  # For file:///archive: a ReadWriteMany volume claim, which all pods mount at /archive.
  existingClaim: ""
  # A Secret with the key `identity`, the file that age-keygen has written. Only the Jobs below mount it.
  identitySecret: ""
  # A CronJob that replays the newest base and its log.
  verify:
    enabled: false
    # In UTC.
    schedule: "47 4 * * *"
    # The limit of an emptyDir, which must hold the whole state. Default: storage.size.
    scratchSize: ""
    # If the archive has several timelines, and none succeeds the others: see `quorate backup list`.
    timeline: ""
  # With `replicas: 0`, restores this state: newest, a revision, or a time such as 2027-01-01T09:30:00Z.
  restore: ""
  # For that restore, if it could mean several timelines: see `quorate backup list`.
  restoreTimeline: ""

# OnDelete: an upgrade restarts no pod, and you run deploy/kubernetes/roll after it.
# RollingUpdate: Kubernetes restarts the pods, but can stop one while another is down, which loses the quorum.
updateStrategy: OnDelete

# More memory than a busy node uses: a machine that runs short evicts the pods that exceed their request first.
# The node divides the limit among caches, connections, responses and watchers: see docs/src/reference/limits.md.
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 1Gi}

# More variables for the nodes, such as `QUORATE_LOG_LEVEL: debug`: see docs/src/reference/flags.md.
extraEnv: {}

# For the nodes.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
affinity: {}
# The pods are spread evenly over the values of each of these node labels, where possible.
topologyKeys: [kubernetes.io/hostname]

# For the nodes and the Jobs.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
