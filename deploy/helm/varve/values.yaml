# See docs/operations/kubernetes.md for installation and upgrades.

image:
  repository: varve
  tag: ""             # by default the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Ingesters store samples. Three are required to survive the loss of one.
ingester:
  replicas: 3
  drainTimeoutSeconds: 3600 # for the hook that drains ingesters before `replicas` is lowered; 0 disables the hook
  allowSharedNodes: false   # true: several may run on one Kubernetes node, whose loss can then stop the cluster or lose samples
  imageTag: ""        # overrides image.tag, to upgrade only the ingesters
  storage: 100Gi
  storageClass: ""    # prefer a local disk: each write waits for a sync
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}

# Gateways accept writes and scrape targets.
gateway:
  replicas: 2
  # ClientIP keeps each sender on one gateway, whose cache then has its series. It helps with more than about 8 replicas, unless
  # senders share an address or one is too much for a gateway.
  sessionAffinity: None
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}

# Queriers execute queries.
querier:
  replicas: 2
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}

# Rulers evaluate rules, send notifications and serve the Alertmanager API.
ruler:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 1Gi}

# Compactors merge samples into the archive. They run only if one is configured.
compactor:
  replicas: 1
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}

# Long-term storage. Without it, the ingesters keep all samples.
archive:
  url: ""             # s3://bucket/prefix?region=eu-west-1, az://container/prefix?account=name or gs://bucket/prefix
  secret: ""          # a Secret with AWS_ACCESS_KEY_ID, GOOGLE_SERVICE_ACCOUNT_KEY or the like; not needed with a role
  copyInterval: 5m    # between recovery copies of recent samples; 0s disables them
  secretsKeySecret: "" # a Secret whose secrets.key encrypts Alertmanager configurations in them; otherwise they are left out

# Mutual TLS between processes: a Secret for each component, such as varve-ingester, with ca.pem, node.pem and node.key.
certificates:
  enabled: true       # false: any client that reaches port 9095 is trusted
  issuer: {}          # {kind: ClusterIssuer, name: …}: cert-manager issues the certificates

# TLS and logins of the API: a Secret with web.yml (--web.config.file) and logins.yml (--web.logins.file).
web:
  secret: ""
  scheme: HTTP        # HTTPS, once web.yml has a tls_server_config
  # How the scrape job `varve` and commands in the pods call the API: authorization, basic_auth, tls_config and http_headers, as in
  # a scrape job. They are stored in a ConfigMap, so refer to files of the Secret. With a Secret, the defaults are:
  #   authorization: {credentials_file: /etc/varve/web/token}
  #   tls_config: {ca_file: /etc/varve/web/ca.crt, server_name: varve-querier.NAMESPACE}
  client: {}

# The URL at which users reach Varve. Without it, links in alerts, such as runbook_url, open only inside the cluster.
# Its path becomes the prefix of all routes.
externalUrl: ""

# A Secret with prometheus.yml and alertmanager.yml, in place of the two texts below.
configSecret: ""

# The text of your prometheus.yml. The default, templates/_prometheus.tpl, loads the alerts about Varve, and scrapes Varve and the
# pods with the annotation prometheus.io/scrape: "true".
prometheusYml: null

alertmanagerYml: |
  route: {receiver: nobody}
  receivers: [{name: nobody}]

# The service account's annotations can name a cloud IAM role for the archive.
# GKE Workload Identity also needs VARVE_ARCHIVE_INSTANCE_CREDENTIALS: "true" in env.
serviceAccount:
  annotations: {}

# Also accept OTLP over gRPC, on port 4317 of the gateway Service. OTLP over HTTP is always enabled.
otlpGrpc: false

# The scope of service discovery: the whole cluster, or the release's namespace.
discovery:
  clusterWide: true

# Allowed API clients of gateways, queriers and rulers: by default pods of the same namespace, because authentication is off
# unless web.secret enables it. An empty list admits only the pods of this release.
networkPolicy:
  enabled: true
  clients: [{podSelector: {}}]

# One host for all: writes go to the gateways, silences and changes of rules to the rulers, everything else to the queriers.
ingress:
  enabled: false
  className: ""
  annotations: {}
  host: varve.example
  tlsSecret: ""

# ConfigMaps for the sidecar of Grafana's chart.
dashboards:
  enabled: false

# Further settings of all processes, as variables (docs/reference/flags.md). They override those that the chart sets.
# A value is a string, a number, a boolean, or {valueFrom: …}. A null is ignored.
env: {}               # {VARVE_STORAGE_RETENTION_TIME: 30d}

# For the pods of all components.
podLabels: {}         # {azure.workload.identity/use: "true"}
podAnnotations: {}
extraVolumes: []      # [{name: limits, configMap: {name: varve-limits}}]
extraVolumeMounts: [] # [{name: limits, mountPath: /etc/varve/limits, readOnly: true}]
nodeSelector: {}
tolerations: []
