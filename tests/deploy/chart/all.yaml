# Sets every option of the chart that the tests in ../manifests leave alone.
fullnameOverride: store
replicas: 5
image: {repository: registry.example/quorate, tag: "1", pullPolicy: Always, pullSecrets: [registry]}
service: {type: LoadBalancer, port: 12379, annotations: {a: b}}
storage: {size: 50Gi, className: fast}
tls: {enabled: true, existingSecret: certificates, layout: quorate, clientCertAuth: true}
auth: {enabled: true, rootPassword: secret}
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {team: shop}}}]
  peers: [{ipBlock: {cidr: 10.0.0.4/32}}]
metrics:
  enabled: true
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true, labels: {release: prometheus}}
  dashboard: {enabled: true}
backup: {enabled: true, keep: 3, className: cheap}
archive:
  url: s3://backups/shop
  recipients: [age1first, age1second]
  interval: 1m
  retention: 0
  credentialsSecret: bucket
  endpoint: https://s3.example
  region: north
  caSecret: bucket-ca
  identitySecret: secret-key
  verify: {enabled: true, schedule: "0 5 * * 0", scratchSize: 20Gi}
updateStrategy: RollingUpdate
extraEnv: {QUORATE_MEMORY_LIMIT_MIB: 1000000, QUORATE_LOG_LEVEL: debug}
podLabels: {team: shop, app.kubernetes.io/name: ignored}
podAnnotations: {c: d}
priorityClassName: high
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app.kubernetes.io/name: store}}}
topologyKeys: [topology.kubernetes.io/zone]
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
