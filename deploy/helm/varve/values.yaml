# See docs/operations/kubernetes.md for installation and upgrades.
# Warnings about unknown keys are in the release's notes; `helm template … | grep WARNING` shows them too.

image:
  repository: varve
  tag: ""             # by default the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Runs all roles in the ingester pods, which may share a node, and scrapes the kubelets. Unless you change their defaults, each pod
# gets 512Mi to 2Gi of memory and a volume of 10Gi. Set ingester.replicas=1 for a single pod.
trial: false

# Ingesters store samples. Three are required to survive the loss of one.
ingester:
  replicas: 3
  quorumGuard: true         # false: upgrades stop ingesters while others are unavailable, and scale in without draining
  drainTimeoutSeconds: 3600 # for the hook that drains ingesters before `replicas` is lowered
  zoneFromNode: null        # read the zone from the Node, which needs a ClusterRole; by default as discovery.clusterWide
  allowSharedNodes: false   # true: several may run on one Kubernetes node, whose loss can then stop the cluster or lose samples
  imageTag: ""        # overrides image.tag, to upgrade only the ingesters
  storage: 100Gi
  storageClass: ""    # prefer a local disk: each write waits for a sync
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}

# Gateways accept writes and scrape targets.
gateway:
  # If you deploy with `helm template`, setting null or enabling autoscaling briefly scales the component down to one pod.
  replicas: 2         # null leaves the number to an autoscaler of your own
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 10, targetCPUUtilizationPercentage: 70}
  # ClientIP keeps each sender on one gateway, whose cache then has its series. It helps with more than about 8 replicas, unless
  # senders share an address or one is too much for a gateway.
  sessionAffinity: None
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}

# Queriers execute queries.
querier:
  replicas: 2
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 10, targetCPUUtilizationPercentage: 70}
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
  cacheGi: 3          # the disk cache of each querier and ruler, which requests 1Gi more of ephemeral storage, unless you set a limit (above this size)
  copyInterval: 5m    # between recovery copies of recent samples; 0s disables them
  secretsKeySecret: "" # a Secret whose secrets.key encrypts Alertmanager configurations in them; otherwise they are left out

# Scheduled backups. They enable the admin API of the ingesters.
backup:
  url: ""             # a bucket, as in archive.url, or a directory in extraVolumeMounts; empty disables backups
  schedule: "0 2 * * *"
  secret: ""          # with the bucket's credentials; by default archive.secret
  keep: null          # the number of generations; by default 7, or 2 without an archive
  resources: {}       # by default 1Gi of memory

# Creates the cluster from archive.url, or from a backup that is copied there. Has no effect while one of the first three ingesters has data.
restore:
  enabled: false
  from: ""            # the URL of a backup, which is read with the archive's credentials
  extraArgs: []       # for `varve archive restore`: [--generation=11, --drill]

# Mutual TLS between processes: a Secret for each component, such as varve-ingester, with ca.pem, node.pem and node.key.
certificates:
  enabled: true       # false: any client that reaches port 9095 is trusted
  generate: true      # a job creates the Secrets that do not exist; false: the pods wait for yours
  issuer: {}          # {kind: ClusterIssuer, name: …}: cert-manager issues the certificates

# TLS and logins of the API: a Secret with web.yml (--web.config.file) and logins.yml (--web.logins.file).
web:
  secret: ""
  scheme: HTTP        # HTTPS, once web.yml has a tls_server_config
  # How the scrape job `varve` and commands in the pods call the API: authorization, basic_auth, tls_config and http_headers, as in
  # a scrape job. They are stored in a ConfigMap, so refer to files of the Secret. With a Secret, the defaults are:
  #   authorization: {credentials_file: /etc/varve/web/token}
  #   tls_config: {ca_file: /etc/varve/web/ca.crt, server_name: varve-querier.NAMESPACE}
  # With a client certificate, also set authorization, unless the certificate is the login. An empty ca_file selects the system's CAs.
  client: {}

# The URL at which users reach Varve. Without it, links in alerts, such as runbook_url, open only inside the cluster.
# Its path becomes the prefix of all routes.
externalUrl: ""

# A Secret with prometheus.yml and alertmanager.yml, in place of the two texts below.
configSecret: ""

# The text of your prometheus.yml. The default, templates/_prometheus.tpl, loads the bundled rules, and has the jobs `varve` and `pods`.
prometheusYml: null

# The job `pods` of the default prometheus.yml scrapes pods with the annotation prometheus.io/scrape: "true". Disable it if monitors
# select the same pods, or sums count them twice.
annotatedPods:
  enabled: true

# The bundled Watchdog, and the rules about targets and hosts. Disable them if you have those of kube-prometheus.
# This Watchdog has severity: info, which kube-prometheus' InfoInhibitor suppresses.
generalRules:
  enabled: true

alertmanagerYml: |
  route: {receiver: nobody}
  receivers: [{name: nobody}]

# The service account's annotations can name a cloud IAM role for the archive.
# GKE Workload Identity also needs VARVE_ARCHIVE_INSTANCE_CREDENTIALS: "true" in env.
serviceAccount:
  # With perRole, also provide NAME-gateway and so on. Hooks and jobs keep their own accounts.
  existingName: ""    # an account to use instead of creating one; the chart binds its roles to it
  annotations: {}
  # An account for each component, such as varve-gateway, with only its permissions. All but the gateway's get the annotations
  # above, and each gets those in its component's serviceAccountAnnotations.
  perRole: false

# Also accept OTLP over gRPC, on port 4317 of the gateway Service. OTLP over HTTP is always enabled.
otlpGrpc: false

# Serve Thanos' StoreAPI on port 10901 of the querier Service.
thanosGrpc: false

# The scope of service discovery: the whole cluster, or the release's namespace. With false, your own jobs need
# `namespaces: {own_namespace: true}`, and cannot read nodes or namespaces.
discovery:
  clusterWide: true

# Reads the Prometheus Operator's ServiceMonitor, PodMonitor, Probe and PrometheusRule objects. Adds `kubernetes_resources` to
# prometheus.yml, unless it has that section.
kubernetesResources:
  enabled: false
  scrapeConfigObjects: false  # true: also scrape the targets of ScrapeConfig objects
  selector: ""                # labels of the objects, such as release=monitoring; by default all
  namespaces: []              # by default all that discovery.clusterWide allows
  namespaceSelector: ""
  trustedNamespaces: null     # whose objects may read files and select other namespaces; by default the release's
  enforcedNamespaceLabel: ""
  tenantLabel: ""
  # The Secrets and ConfigMaps that gateways may read for monitors, by namespace. "*" stands for all names or all namespaces.
  # The release's namespace has the cluster's certificates, so it needs names.
  secrets: {}                 # {team-a: ["*"], monitoring: [grafana-login]}

# Scrapes each node's kubelet, cAdvisor and probes with the labels of kube-prometheus.
kubelet:
  enabled: null               # by default as `trial`
  insecureSkipVerify: true    # false, if the cluster's CA signs the kubelets' certificates
  # NAMESPACE/NAME of the Prometheus Operator's Service for the kubelets, which need not exist. The jobs then produce the series of
  # kube-prometheus-stack's ServiceMonitor: they add its target labels, drop the same metrics, and scrape cAdvisor every 10s.
  operatorService: ""

# A ServiceMonitor with which another Prometheus scrapes Varve.
serviceMonitor:
  enabled: false
  labels: {}                  # {release: monitoring}
  endpoint: {}                # overrides fields of the endpoint: {interval: 30s}

# Allowed API clients of gateways, queriers and rulers: by default pods of the same namespace, because authentication is off
# unless web.secret enables it. An empty list admits only the pods of this release.
networkPolicy:
  enabled: true
  clients: [{podSelector: {}}]
  scrapers: []        # with serviceMonitor, who may reach the API of all components; by default the namespace's Prometheus pods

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

# For all pods, including those of jobs. Each component accepts these keys too, as in ingester.nodeSelector. Its lists are appended,
# and the keys of its maps replace those given here.
nodeSelector: {}
tolerations: []
affinity: {}          # in addition to the ingesters' anti-affinity
priorityClassName: ""
podSecurityContext: {} # overrides the chart's keys, and null removes one; on OpenShift: {runAsUser: null, runAsGroup: null, fsGroup: null}
securityContext: {}   # the same for Varve's containers
extraContainers: []   # not added to jobs
