---
# Source: varve/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: varve-ingester
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ingester
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the cluster, and all of them talk to ingesters.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}
        - {port: nodes}
---
# Source: varve/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: varve-gateway
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the cluster.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}
    - from:
        - podSelector: {}
      ports:
        - {port: api}
---
# Source: varve/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: varve-querier
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: querier
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: querier
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the cluster.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}
    - from:
        - podSelector: {}
      ports:
        - {port: api}
---
# Source: varve/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: varve-ruler
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ruler
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ruler
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the cluster.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}
    - from:
        - podSelector: {}
      ports:
        - {port: api}
---
# Source: varve/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: varve-compactor
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: compactor
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: compactor
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the cluster.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}

---
# Source: varve/templates/ingester.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve-ingester
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  # With two of three replicas, a partition takes no writes once another one is lost.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ingester

---
# Source: varve/templates/stateless.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve-gateway
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: gateway
---
# Source: varve/templates/stateless.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve-querier
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: querier
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: querier
---
# Source: varve/templates/stateless.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve-ruler
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ruler
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ruler
---
# Source: varve/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: varve
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
---
# Source: varve/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: varve
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
data:
  prometheus.yml:
    |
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
  alertmanager.yml:
    |
      route: {receiver: nobody}
      receivers: [{name: nobody}]
---
# Source: varve/templates/config.yaml
# Alerts about Varve itself.
apiVersion: v1
kind: ConfigMap
metadata:
  name: varve-rules
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
data:
  slo.yml: |
    # Service level objectives, by how fast their error budgets burn: 1 uses a budget up in exactly 30 days.
    #
    # To add a service of your own, add a rule to each of the first three groups, with a `service` of its own and the share of
    # failed requests divided by the share that may fail. The alerts at the end hold for all services.
  
    groups:
      - name: slo-5m
        interval: 1m
        rules:
          # 99.9 % of writes are not answered with 5xx.
          - record: service:budget_burn:rate5m
            labels: { service: writes }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write", code=~"5.."}[5m])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write"}[5m])) / 0.001
          # 99.9 % of queries are not answered with 5xx.
          - record: service:budget_burn:rate5m
            labels: { service: queries }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)", code=~"5.."}[5m])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)"}[5m])) / 0.001
          # 99 % of queries are answered within half a second.
          - record: service:budget_burn:rate5m
            labels: { service: fast-queries }
            expr: |
              (1 - sum(rate(varve_http_request_duration_seconds_bucket{handler=~"/api/v1/query(_range)?", le="0.5"}[5m]))
                / sum(rate(varve_http_request_duration_seconds_count{handler=~"/api/v1/query(_range)?"}[5m]))) / 0.01
  
      - name: slo-1h
        interval: 5m
        rules:
          - record: service:budget_burn:rate1h
            labels: { service: writes }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write", code=~"5.."}[1h])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write"}[1h])) / 0.001
          - record: service:budget_burn:rate1h
            labels: { service: queries }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)", code=~"5.."}[1h])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)"}[1h])) / 0.001
          - record: service:budget_burn:rate1h
            labels: { service: fast-queries }
            expr: |
              (1 - sum(rate(varve_http_request_duration_seconds_bucket{handler=~"/api/v1/query(_range)?", le="0.5"}[1h]))
                / sum(rate(varve_http_request_duration_seconds_count{handler=~"/api/v1/query(_range)?"}[1h]))) / 0.01
  
      - name: slo-1d
        interval: 1h
        rules:
          - record: service:budget_burn:rate1d
            labels: { service: writes }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write", code=~"5.."}[1d])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(write|push|receive)|/prom/remote/write"}[1d])) / 0.001
          - record: service:budget_burn:rate1d
            labels: { service: queries }
            expr: |
              (sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)", code=~"5.."}[1d])) or vector(0))
                / sum(rate(varve_http_requests_total{handler=~"/api/v1/(query|query_range|series|labels|label/.+)"}[1d])) / 0.001
          - record: service:budget_burn:rate1d
            labels: { service: fast-queries }
            expr: |
              (1 - sum(rate(varve_http_request_duration_seconds_bucket{handler=~"/api/v1/query(_range)?", le="0.5"}[1d]))
                / sum(rate(varve_http_request_duration_seconds_count{handler=~"/api/v1/query(_range)?"}[1d]))) / 0.01
  
      # The long window says that it matters, the short one that it still goes on.
      - name: slo
        rules:
          # 2 % of the budget in an hour.
          - alert: ErrorBudgetBurns
            expr: last_over_time(service:budget_burn:rate1h[10m]) > 14.4 and service:budget_burn:rate5m > 14.4
            for: 2m
            labels:
              severity: critical
            annotations:
              summary: The error budget of {{ $labels.service }} burns {{ $value | humanize }} times too fast.
              description: At this rate, the errors that are allowed in 30 days have happened in about two days.
              runbook_url: docs/operations/runbooks.md#errorbudgetburns
          # 10 % of the budget in a day.
          - alert: ErrorBudgetBurns
            expr: last_over_time(service:budget_burn:rate1d[2h]) > 3 and last_over_time(service:budget_burn:rate1h[10m]) > 3
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: The error budget of {{ $labels.service }} burns {{ $value | humanize }} times too fast.
              description: At this rate, the errors that are allowed in 30 days have happened in ten days or less.
              runbook_url: docs/operations/runbooks.md#errorbudgetburns
  targets.yml: |
    # Alerts about whatever is scraped, and trends of what it uses. Those of the group `hosts` need a node_exporter on each host.
  
    groups:
      - name: targets
        rules:
          # Nodes of Varve have alerts of their own.
          - alert: TargetDown
            expr: up{job!="varve"} == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} of {{ $labels.job }} is down."
              description: Its scrapes have failed for 10 minutes.
              runbook_url: docs/operations/runbooks.md#targetdown
          - alert: OpenFilesNearLimit
            expr: process_open_fds / process_max_fds > 0.8
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} of {{ $labels.job }} has {{ $value | humanizePercentage }} of its files open."
              description: At 100 %, it can accept no more connections.
              runbook_url: docs/operations/runbooks.md#openfilesnearlimit
          # 1 if a process uses as much memory as a day ago.
          - record: instance:memory_growth:ratio1d
            expr: avg_over_time(process_resident_memory_bytes[1h]) / avg_over_time(process_resident_memory_bytes[1h] offset 1d)
          - alert: MemoryGrows
            expr: instance:memory_growth:ratio1d > 1.5 and process_resident_memory_bytes > 1e9
            for: 6h
            labels:
              severity: info
            annotations:
              summary: "{{ $labels.instance }} of {{ $labels.job }} uses {{ $value | humanize }} times the memory of yesterday."
              description: It has more than 1 GB, and may have a leak.
              runbook_url: docs/operations/runbooks.md#memorygrows
  
      - name: hosts
        interval: 5m
        rules:
          # When a file system is full if it fills up as in the last six hours; none for those that do not.
          - record: mountpoint:disk_full_seconds:deriv6h
            expr: |
              node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
                / -(deriv(node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}[6h]) < 0)
          - record: mountpoint:disk_free:ratio
            expr: |
              node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
                / node_filesystem_size_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
          - record: instance:memory_used:ratio
            expr: 1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes
          - alert: DiskFullSoon
            expr: mountpoint:disk_full_seconds:deriv6h < 86400 and mountpoint:disk_free:ratio < 0.2
            for: 30m
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.mountpoint }} of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
              description: That is if it goes on as in the last six hours.
              runbook_url: docs/operations/runbooks.md#diskfullsoon
          - alert: DiskFullSoon
            expr: mountpoint:disk_full_seconds:deriv6h < 4 * 86400 and mountpoint:disk_free:ratio < 0.4
            for: 1h
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.mountpoint }} of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
              description: That is if it goes on as in the last six hours.
              runbook_url: docs/operations/runbooks.md#diskfullsoon
          - alert: DiskFull
            expr: mountpoint:disk_free:ratio < 0.05
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.mountpoint }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} left."
              description: Varve refuses writes on a disk that is nearly full.
              runbook_url: docs/operations/runbooks.md#diskfull
          - alert: HostMemoryFull
            expr: instance:memory_used:ratio > 0.95
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory."
              description: The system may end any of its processes.
              runbook_url: docs/operations/runbooks.md#hostmemoryfull
  varve.yml: |
    # Alerts about Varve itself. The job that scrapes it is called `varve`, as in deploy/prometheus.yml.
    #
    # `critical` wakes somebody, `warning` is for working hours, and `info` is for dashboards and inhibit rules.
  
    groups:
      - name: varve-nodes
        rules:
          # Always fires: whoever misses it knows that alerting itself is down.
          - alert: Watchdog
            expr: vector(1)
            labels:
              severity: info
            annotations:
              summary: Alerts reach people.
              description: This alert always fires. Route it to a service that calls you when it stops.
              runbook_url: docs/operations/runbooks.md#watchdog
          - alert: VarveNodeDown
            expr: up{job="varve"} == 0
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} does not answer."
              description: The other nodes of a cluster do its work meanwhile.
              runbook_url: docs/operations/runbooks.md#varvenodedown
          - alert: VarveNodesDown
            expr: count(up{job="varve"} == 0) > 1
            for: 1m
            labels:
              severity: critical
            annotations:
              summary: "{{ $value }} nodes do not answer."
              description: Partitions that have lost most of their replicas take no writes and answer no queries.
              runbook_url: docs/operations/runbooks.md#varvenodesdown
          - alert: VarveRestarts
            expr: changes(process_start_time_seconds{job="varve"}[30m]) > 2
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} has started {{ $value }} times in half an hour."
              description: Something ends the process again and again.
              runbook_url: docs/operations/runbooks.md#varverestarts
          - alert: VarveConfigNotLoaded
            expr: prometheus_config_last_reload_successful{job="varve"} == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} has a mistake in its configuration."
              description: The node goes on with the earlier one, or without what has the mistake.
              runbook_url: docs/operations/runbooks.md#varveconfignotloaded
          - alert: VarveScrapeJobsDiffer
            expr: varve_ingester_scrape_job_sets > 1
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: The gateways have {{ $value }} different sets of scrape jobs.
              description: Some targets may be scraped by too few gateways, or not at all.
              runbook_url: docs/operations/runbooks.md#varvescrapejobsdiffer
          - alert: VarveClockWrong
            expr: abs(varve_ingester_clock_ahead_seconds) > 10
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off."
              description: From 30 seconds on, the node leads no partition.
              runbook_url: docs/operations/runbooks.md#varveclockwrong
  
      - name: varve-storage
        rules:
          - alert: VarveDiskSlow
            expr: histogram_quantile(0.99, sum by (instance, le) (rate(varve_ingester_log_sync_seconds_bucket[5m]))) > 0.25
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync."
              description: Every write waits for one.
              runbook_url: docs/operations/runbooks.md#varvediskslow
          - alert: VarveReplicaBehind
            expr: varve_ingester_stragglers > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value }} replicas of partitions that {{ $labels.instance }} leads are behind."
              description: A partition with a replica that is behind can lose one node less.
              runbook_url: docs/operations/runbooks.md#varvereplicabehind
          - alert: VarveEntryNotApplied
            expr: varve_ingester_poisoned_entries_total > 0
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.instance }} could not apply {{ $value }} entries of its log."
              description: This is a bug in Varve. The samples of these entries are missing.
              runbook_url: docs/operations/runbooks.md#varveentrynotapplied
          - alert: VarveClusterStateStopped
            expr: varve_ingester_meta_group_stopped == 1
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} does not see changes of the cluster."
              description: It works with what it last knew.
              runbook_url: docs/operations/runbooks.md#varveclusterstatestopped
          - alert: VarveArchiveBehind
            expr: max(varve_archive_behind_seconds) > 6 * 3600
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: The archive is {{ $value | humanizeDuration }} behind.
              description: Samples stay on the nodes, whose disks fill up.
              runbook_url: docs/operations/runbooks.md#varvearchivebehind
          - alert: VarveArchiveDown
            expr: varve_archive_up == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} does not use the archive: {{ $labels.reason }}"
              description: Queries of archived days may fail, and samples stay on the nodes.
              runbook_url: docs/operations/runbooks.md#varvearchivedown
          - alert: VarveArchiveDaySetAside
            expr: varve_compactor_set_aside > 0
            labels:
              severity: warning
            annotations:
              summary: "{{ $value }} days of tenants could not be merged into the archive."
              description: Queries of these days fail. No sample is lost.
              runbook_url: docs/operations/runbooks.md#varvearchivedaysetaside
          - alert: VarveRetentionShortened
            expr: max(varve_archive_retention_pending_timestamp_seconds) > 0
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: A shorter retention takes effect at {{ $value | humanizeTimestamp }}.
              description: It will delete data from the archive.
              runbook_url: docs/operations/runbooks.md#varveretentionshortened
  
      - name: varve-samples
        rules:
          - alert: VarveSamplesDiscarded
            expr: sum by (reason) (rate(varve_gateway_discarded_total[5m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanize }} samples a second are not stored: {{ $labels.reason }}"
              description: Their senders do not send them again.
              runbook_url: docs/operations/runbooks.md#varvesamplesdiscarded
          - alert: VarveScrapedPagesDropped
            expr: sum by (instance) (rate(varve_scrape_dropped_pages_total[5m])) > 0
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.instance }} loses what it scrapes."
              description: The ingesters have not taken it in time.
              runbook_url: docs/operations/runbooks.md#varvescrapedpagesdropped
          - alert: VarveForwardingLosesSamples
            expr: |
              sum by (remote_name) (rate(prometheus_remote_storage_samples_failed_total{job="varve"}[15m])) > 0
                or sum by (remote_name) (rate(varve_remote_storage_skipped_entries_total[15m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: The remote storage {{ $labels.remote_name }} misses samples.
              description: It refuses them, or was away for too long. Varve itself has them.
              runbook_url: docs/operations/runbooks.md#varveforwardinglosessamples
  
      - name: varve-rules
        rules:
          - alert: VarveRulesFail
            expr: |
              sum by (rule_group) (increase(varve_rule_evaluation_failures_total[1h]))
                / sum by (rule_group) (increase(varve_rule_evaluations_total[1h])) > 0.1
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanizePercentage }} of the evaluations of {{ $labels.rule_group }} fail."
              description: Alerts of a rule that fails stay as they are, and its series have gaps.
              runbook_url: docs/operations/runbooks.md#varverulesfail
          - alert: VarveRulesSkipped
            expr: |
              sum by (rule_group) (increase(varve_rule_group_iterations_missed_total[1h]))
                / sum by (rule_group) (increase(varve_rule_group_iterations_total[1h])) > 0.1
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanizePercentage }} of the evaluations of {{ $labels.rule_group }} are skipped."
              description: The group takes longer than its interval.
              runbook_url: docs/operations/runbooks.md#varverulesskipped
          - alert: VarveRuleFileDiffers
            expr: varve_rules_file_differs == 1
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.file }} of {{ $labels.instance }} is not what holds in the cluster."
              description: The file has no effect.
              runbook_url: docs/operations/runbooks.md#varverulefilediffers
          - alert: VarveNotificationsFail
            expr: sum by (integration, reason) (increase(varve_notifications_failed_total[30m])) > 0
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "People are not notified by {{ $labels.integration }}: {{ $labels.reason }}"
              description: Varve tries again with each interval of a group.
              runbook_url: docs/operations/runbooks.md#varvenotificationsfail
          - alert: VarveAlertsNotSent
            expr: |
              sum by (alertmanager) (rate(varve_notifications_errors_total[5m])) > 0
                or sum by (alertmanager) (rate(varve_notifications_dropped_total[5m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.alertmanager }} does not get all alerts."
              description: It is one of those that `alerting` names.
              runbook_url: docs/operations/runbooks.md#varvealertsnotsent
  windows.yml: |
    # What a dashboard asks for again and again, computed once: windows of 5 minutes, an hour and a day. Each is evaluated as
    # often as it is worth it, so that a day is not read every minute.
    #
    # Queries look back five minutes for a sample. Ask for the longer windows with last_over_time(job:up:avg1h[10m]) and
    # last_over_time(job:up:avg1d[2h]).
  
    groups:
      - name: windows-5m
        interval: 1m
        rules:
          # How much of the time the targets of a job were up: 1 is all of it.
          - record: job:up:avg5m
            expr: avg by (job) (avg_over_time(up[5m]))
          # Busy cores.
          - record: job:cpu_cores:rate5m
            expr: sum by (job) (rate(process_cpu_seconds_total[5m]))
          - record: job:memory_bytes:max5m
            expr: sum by (job) (max_over_time(process_resident_memory_bytes[5m]))
          # Requests a second to Varve, and how long the slowest of a hundred takes.
          - record: handler_code:http_requests:rate5m
            expr: sum by (handler, code) (rate(varve_http_requests_total[5m]))
          - record: handler:http_request_seconds:p99_5m
            expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[5m])))
          # Samples a second that Varve receives.
          - record: job:samples_received:rate5m
            expr: sum by (job) (rate(varve_gateway_samples_total[5m]))
  
      - name: windows-1h
        interval: 5m
        rules:
          - record: job:up:avg1h
            expr: avg by (job) (avg_over_time(up[1h]))
          - record: job:cpu_cores:rate1h
            expr: sum by (job) (rate(process_cpu_seconds_total[1h]))
          - record: job:memory_bytes:max1h
            expr: sum by (job) (max_over_time(process_resident_memory_bytes[1h]))
          - record: handler_code:http_requests:rate1h
            expr: sum by (handler, code) (rate(varve_http_requests_total[1h]))
          - record: handler:http_request_seconds:p99_1h
            expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[1h])))
          - record: job:samples_received:rate1h
            expr: sum by (job) (rate(varve_gateway_samples_total[1h]))
  
      - name: windows-1d
        interval: 1h
        rules:
          - record: job:up:avg1d
            expr: avg by (job) (avg_over_time(up[1d]))
          - record: job:cpu_cores:rate1d
            expr: sum by (job) (rate(process_cpu_seconds_total[1d]))
          - record: job:memory_bytes:max1d
            expr: sum by (job) (max_over_time(process_resident_memory_bytes[1d]))
          - record: handler_code:http_requests:rate1d
            expr: sum by (handler, code) (rate(varve_http_requests_total[1d]))
          - record: handler:http_request_seconds:p99_1d
            expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[1d])))
          - record: job:samples_received:rate1d
            expr: sum by (job) (rate(varve_gateway_samples_total[1d]))

---
# Source: varve/templates/access.yaml
# What kubernetes_sd_configs looks at. Nothing is changed, and no Secret is read.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: varve-monitoring
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [""]
    resources: [pods, services, endpoints, nodes, nodes/metrics, namespaces]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses]
    verbs: [get, list, watch]
  - nonResourceURLs: [/metrics, /metrics/cadvisor]
    verbs: [get]
---
# Source: varve/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: varve-monitoring
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: varve-monitoring
subjects:
  - {kind: ServiceAccount, name: varve, namespace: monitoring}

---
# Source: varve/templates/ingester.yaml
# Gives each ingester a name of its own, under which the others reach it.
apiVersion: v1
kind: Service
metadata:
  name: varve-ingester
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  clusterIP: None
  # They have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
  ports:
    - {name: api, port: 9009, targetPort: api}
    - {name: nodes, port: 9095, targetPort: nodes}
---
# Source: varve/templates/stateless.yaml
apiVersion: v1
kind: Service
metadata:
  name: varve-gateway
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
  ports:
    - {name: api, port: 9009, targetPort: api}
---
# Source: varve/templates/stateless.yaml
apiVersion: v1
kind: Service
metadata:
  name: varve-querier
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: querier
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: querier
  ports:
    - {name: api, port: 9009, targetPort: api}
---
# Source: varve/templates/stateless.yaml
apiVersion: v1
kind: Service
metadata:
  name: varve-ruler
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ruler
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ruler
  ports:
    - {name: api, port: 9009, targetPort: api}

---
# Source: varve/templates/stateless.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: varve-gateway
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
        app.kubernetes.io/instance: varve
        app.kubernetes.io/component: gateway
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      serviceAccountName: varve
      # Gateways look for targets, and rulers for Alertmanagers, where the configuration says so.
      automountServiceAccountToken: true
      # Kubernetes would describe services in variables that begin with VARVE_, as settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: gateway
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: gateway
      containers:
        - name: varve
          image: "varve:0.1.0"
          imagePullPolicy: IfNotPresent
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
          env:
            - {name: VARVE_TARGET, value: gateway}
            - {name: VARVE_STORAGE_PATH, value: /data}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: /etc/varve/certificates}
            - {name: VARVE_CONFIG_FILE, value: /etc/varve/config/prometheus.yml}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: /etc/varve/config/alertmanager.yml}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A node that waits for others is alive: restarting it would help nobody.
          livenessProbe:
            httpGet: {path: /-/healthy, port: api, scheme: HTTP}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /-/ready, port: api, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Until then, services may still send requests here.
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-gateway
            defaultMode: 0440
        # Queries keep here what they have read of the archive.
        - name: data
          emptyDir: {sizeLimit: 12Gi}
---
# Source: varve/templates/stateless.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: varve-querier
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: querier
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: querier
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
        app.kubernetes.io/instance: varve
        app.kubernetes.io/component: querier
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      serviceAccountName: varve
      # Gateways look for targets, and rulers for Alertmanagers, where the configuration says so.
      automountServiceAccountToken: false
      # Kubernetes would describe services in variables that begin with VARVE_, as settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: querier
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: querier
      containers:
        - name: varve
          image: "varve:0.1.0"
          imagePullPolicy: IfNotPresent
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
          env:
            - {name: VARVE_TARGET, value: querier}
            - {name: VARVE_STORAGE_PATH, value: /data}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: /etc/varve/certificates}
            - {name: VARVE_CONFIG_FILE, value: /etc/varve/config/prometheus.yml}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: /etc/varve/config/alertmanager.yml}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A node that waits for others is alive: restarting it would help nobody.
          livenessProbe:
            httpGet: {path: /-/healthy, port: api, scheme: HTTP}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /-/ready, port: api, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Until then, services may still send requests here.
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-querier
            defaultMode: 0440
        # Queries keep here what they have read of the archive.
        - name: data
          emptyDir: {sizeLimit: 12Gi}
---
# Source: varve/templates/stateless.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: varve-ruler
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ruler
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ruler
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
        app.kubernetes.io/instance: varve
        app.kubernetes.io/component: ruler
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      serviceAccountName: varve
      # Gateways look for targets, and rulers for Alertmanagers, where the configuration says so.
      automountServiceAccountToken: true
      # Kubernetes would describe services in variables that begin with VARVE_, as settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: ruler
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: ruler
      containers:
        - name: varve
          image: "varve:0.1.0"
          imagePullPolicy: IfNotPresent
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
          env:
            - {name: VARVE_TARGET, value: ruler}
            - {name: VARVE_STORAGE_PATH, value: /data}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: /etc/varve/certificates}
            - {name: VARVE_CONFIG_FILE, value: /etc/varve/config/prometheus.yml}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: /etc/varve/config/alertmanager.yml}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A node that waits for others is alive: restarting it would help nobody.
          livenessProbe:
            httpGet: {path: /-/healthy, port: api, scheme: HTTP}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /-/ready, port: api, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Until then, services may still send requests here.
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-ruler
            defaultMode: 0440
        # Queries keep here what they have read of the archive.
        - name: data
          emptyDir: {sizeLimit: 12Gi}
---
# Source: varve/templates/ingester.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: varve-ingester
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
spec:
  serviceName: varve-ingester
  replicas: 3
  # None is ready before most of them are there, so they have to start together. Updates go from one to the next all the same.
  podManagementPolicy: Parallel
  # Time to catch up before the next one is updated.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ingester
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
        app.kubernetes.io/instance: varve
        app.kubernetes.io/component: ingester
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      serviceAccountName: varve
      # Gateways look for targets, and rulers for Alertmanagers, where the configuration says so.
      automountServiceAccountToken: false
      # Kubernetes would describe services in variables that begin with VARVE_, as settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 300
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: ingester
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: ingester
      containers:
        - name: varve
          image: "varve:0.1.0"
          imagePullPolicy: IfNotPresent
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
            - {name: nodes, containerPort: 9095}
          env:
            - {name: VARVE_TARGET, value: ingester}
            - {name: VARVE_STORAGE_PATH, value: /data}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: /etc/varve/certificates}
            - {name: VARVE_CLUSTER_LISTEN_ADDRESS, value: ":9095"}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: VARVE_CLUSTER_ADVERTISE_ADDRESS, value: "$(POD).varve-ingester:9095"}
            # Empty before Kubernetes 1.35. Then replicas go to any ingesters, whatever their zones.
            - name: VARVE_CLUSTER_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: VARVE_CONFIG_FILE, value: /etc/varve/config/prometheus.yml}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: /etc/varve/config/alertmanager.yml}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A node that waits for others is alive: restarting it would help nobody.
          livenessProbe:
            httpGet: {path: /-/healthy, port: api, scheme: HTTP}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /-/ready, port: api, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Until then, services may still send requests here.
            preStop:
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-ingester
            defaultMode: 0440
