# docs/operations/kubernetes.md says how to install this chart, and what to do before and after.

image:
  repository: varve
  tag: ""             # by default the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Keep the samples. Three are the fewest that survive the loss of one. Before you remove some, drain them with `varve cluster drain`.
ingester:
  replicas: 3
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

# How processes know each other: a Secret for each component, such as varve-ingester, with ca.pem, node.pem and node.key.
certificates:
  enabled: true       # false: whoever reaches port 9095 is trusted
  issuer: {}          # {kind: ClusterIssuer, name: …}: cert-manager makes the certificates

# TLS and logins of the API: a Secret with web.yml (--web.config.file) and logins.yml (--web.logins.file).
web:
  secret: ""
  scheme: HTTP        # HTTPS, once web.yml has a tls_server_config

# The URL at which users reach Varve. Without it, links in alerts, such as runbook_url, open only inside the cluster.
externalUrl: ""

# A Secret with prometheus.yml and alertmanager.yml, in place of the two texts below.
configSecret: ""

prometheusYml: |
  global:
    scrape_interval: 15s
  rule_files: [/usr/share/varve/rules/*.yml]
  scrape_configs:
    - job_name: varve
      kubernetes_sd_configs: [{role: pod, namespaces: {own_namespace: true}}]
      relabel_configs:
        - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: varve, action: keep}
        - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: api, action: keep}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
    # Pods with the annotation prometheus.io/scrape: "true".
    - job_name: pods
      kubernetes_sd_configs: [{role: pod}]
      relabel_configs:
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep}
        - {source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop}
        - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__}
        - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
          regex: (.+);(\d+)
          replacement: $1:$2
          target_label: __address__
        - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
        - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}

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
# unless web.secret says so.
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

# Further settings of all processes, by their names in docs/reference/flags.md.
env: {}               # {VARVE_STORAGE_RETENTION_TIME: 30d}

nodeSelector: {}
tolerations: []
