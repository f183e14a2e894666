# docs/operations/kubernetes.md says how to install this chart, and what to do before and after.

image:
  repository: varve
  tag: ""             # by default the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Keep the samples. Three are the fewest that survive the loss of one. Before you remove some, drain them with `varve cluster drain`.
ingester:
  replicas: 3
  allowSharedNodes: false   # true: several may run on one Kubernetes node, whose loss can then stop the cluster or lose samples
  imageTag: ""        # overrides image.tag, to upgrade only the ingesters
  storage: 100Gi
  storageClass: ""    # a local disk, if you can choose: each write waits for it
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}

# Take writes, and scrape.
gateway:
  replicas: 2
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}

# Answer queries.
querier:
  replicas: 2
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}

# Evaluate rules, and tell people of alerts. Serve the API of an Alertmanager, for silences and alerts of other Prometheus servers.
ruler:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 1Gi}

# Move samples to the archive. They run if there is one.
compactor:
  replicas: 1
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}

# Where old samples go. Without it, the ingesters keep them all.
archive:
  url: ""             # s3://bucket/prefix?region=eu-west-1, az://container/prefix?account=name or gs://bucket/prefix
  secret: ""          # a Secret with AWS_ACCESS_KEY_ID, GOOGLE_SERVICE_ACCOUNT_KEY or the like; not needed with a role
  copyInterval: 5m    # between recovery copies of recent samples; 0s disables them
  secretsKeySecret: "" # a Secret whose secrets.key encrypts Alertmanager configurations in them; otherwise they are left out

# How processes know each other: a Secret for each component, such as varve-ingester, with ca.pem, node.pem and node.key.
certificates:
  enabled: true       # false: whoever reaches port 9095 is trusted
  issuer: {}          # {kind: ClusterIssuer, name: …}: cert-manager makes the certificates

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

# The service account's annotations can name a role of the cloud, for the archive.
# GKE Workload Identity also needs VARVE_ARCHIVE_INSTANCE_CREDENTIALS: "true" in env.
serviceAccount:
  annotations: {}

# What gateways may look for targets in: the whole cluster, or their own namespace.
discovery:
  clusterWide: true

# Who may reach the API of gateways, queriers and rulers: by default pods of the same namespace, since nobody is asked for a login
# unless web.secret says so. An empty list admits only the pods of this release.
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

# Further settings of all processes, by their names in docs/reference/flags.md. They override those that the chart sets.
# A value is a string, a number, a boolean, or {valueFrom: …}. A null is ignored.
env: {}               # {VARVE_STORAGE_RETENTION_TIME: 30d}

# For the pods of all components.
podLabels: {}         # {azure.workload.identity/use: "true"}
podAnnotations: {}
extraVolumes: []      # [{name: limits, configMap: {name: varve-limits}}]
extraVolumeMounts: [] # [{name: limits, mountPath: /etc/varve/limits, readOnly: true}]
nodeSelector: {}
tolerations: []
