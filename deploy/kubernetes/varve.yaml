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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ingester
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release, and all pods and jobs call ingesters.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: querier
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
      ports:
        - {port: api}
        - {port: nodes}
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ruler
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: compactor
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release.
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
---
# Source: varve/templates/roll.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: varve-roll
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
data:
  prometheus.yml:
    |
      global:
        scrape_interval: 15s
      rule_files: [/usr/share/varve/rules/*.yml]
      scrape_configs:
        - job_name: varve
          scheme: http
          metrics_path: /metrics
          kubernetes_sd_configs: [{role: pod, namespaces: {own_namespace: true}}]
          relabel_configs:
            - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: varve, action: keep}
            - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance], regex: 'varve', action: keep}
            - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: api, action: keep}
            - {source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop}
            - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
            # A replaced ingester has another address, but continues its series.
            - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
        # Pods with the annotation prometheus.io/scrape: "true".
        - job_name: pods
          kubernetes_sd_configs: [{role: pod}]
          relabel_configs:
            - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep}
            - {source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop}
            - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__}
            - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
              regex: ([^:]+);(\d+)
              replacement: $1:$2
              target_label: __address__
            - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
              regex: (.*:.*);(\d+)
              replacement: "[$1]:$2"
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
data:
  slo.yml: |
    # Burn rate alerts for service level objectives. A burn rate of 1 exhausts the error budget in exactly 30 days.
    #
    # To add a service, add a rule to each of the first three groups, with a new `service` label and the error ratio divided by
    # the allowed error ratio. The alerts at the end apply to all services.
  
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
          # 99 % of the application's requests are not answered with 5xx. The status is in either of two labels.
          - record: service:budget_burn:rate5m
            labels: { service: app-requests }
            expr: |
              (sum(rate(project_ai_requests_total{status=~"5.."}[5m]) or rate(project_ai_requests_total{code=~"5.."}[5m])) or vector(0))
                / sum(rate(project_ai_requests_total[5m])) / 0.01
          # 95 % of the application's requests are answered within 5 seconds.
          - record: service:budget_burn:rate5m
            labels: { service: fast-app-requests }
            expr: |
              (1 - sum(rate(project_ai_request_duration_seconds_bucket{le=~"5|5[.]0"}[5m]))
                / sum(rate(project_ai_request_duration_seconds_count[5m]))) / 0.05
  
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
          - record: service:budget_burn:rate1h
            labels: { service: app-requests }
            expr: |
              (sum(rate(project_ai_requests_total{status=~"5.."}[1h]) or rate(project_ai_requests_total{code=~"5.."}[1h])) or vector(0))
                / sum(rate(project_ai_requests_total[1h])) / 0.01
          - record: service:budget_burn:rate1h
            labels: { service: fast-app-requests }
            expr: |
              (1 - sum(rate(project_ai_request_duration_seconds_bucket{le=~"5|5[.]0"}[1h]))
                / sum(rate(project_ai_request_duration_seconds_count[1h]))) / 0.05
  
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
          - record: service:budget_burn:rate1d
            labels: { service: app-requests }
            expr: |
              (sum(rate(project_ai_requests_total{status=~"5.."}[1d]) or rate(project_ai_requests_total{code=~"5.."}[1d])) or vector(0))
                / sum(rate(project_ai_requests_total[1d])) / 0.01
          - record: service:budget_burn:rate1d
            labels: { service: fast-app-requests }
            expr: |
              (1 - sum(rate(project_ai_request_duration_seconds_bucket{le=~"5|5[.]0"}[1d]))
                / sum(rate(project_ai_request_duration_seconds_count[1d]))) / 0.05
  
      # The long window shows that the burn is significant, the short one that it is ongoing.
      - name: slo
        rules:
          # 2 % of the budget in an hour.
          - alert: ErrorBudgetBurns
            expr: last_over_time(service:budget_burn:rate1h[10m]) > 14.4 and service:budget_burn:rate5m > 14.4
            for: 2m
            labels:
              severity: critical
            annotations:
              summary: The error budget of {{ $labels.service }} is burning at {{ $value | humanize }} times the sustainable rate.
              description: At this rate, the 30-day error budget is exhausted in about two days.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#errorbudgetburns"
          # 10 % of the budget in a day.
          - alert: ErrorBudgetBurns
            expr: last_over_time(service:budget_burn:rate1d[2h]) > 3 and last_over_time(service:budget_burn:rate1h[10m]) > 3
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: The error budget of {{ $labels.service }} is burning at {{ $value | humanize }} times the sustainable rate.
              description: At this rate, the 30-day error budget is exhausted in ten days or less.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#errorbudgetburns"
  targets.yml: |
    # Alerts about scrape targets and their resource usage. The `hosts` group requires node_exporter on each host.
  
    groups:
      - name: targets
        rules:
          # Varve nodes have separate alerts.
          - alert: TargetDown
            expr: up{job!="varve"} == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is down."
              description: Scrapes of the target have failed for 10 minutes.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#targetdown"
          - alert: OpenFilesNearLimit
            expr: process_open_fds / process_max_fds > 0.8
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is using {{ $value | humanizePercentage }} of its file descriptor limit."
              description: At the limit, the process cannot accept new connections.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#openfilesnearlimit"
          # 1 if a process uses as much memory as a day ago.
          - record: instance:memory_growth:ratio1d
            expr: avg_over_time(process_resident_memory_bytes[1h]) / avg_over_time(process_resident_memory_bytes[1h] offset 1d)
          - alert: MemoryGrows
            expr: instance:memory_growth:ratio1d > 1.5 and process_resident_memory_bytes > 1e9
            for: 6h
            labels:
              severity: info
            annotations:
              summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is using {{ $value | humanize }} times as much memory as a day ago."
              description: The process uses more than 1 GB and may have a memory leak.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#memorygrows"
  
      - name: hosts
        interval: 5m
        rules:
          # Seconds until a file system is full, at the rate of the last six hours. Absent unless its usage is growing.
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
              summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
              description: The prediction is based on the last six hours.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfullsoon"
          - alert: DiskFullSoon
            expr: mountpoint:disk_full_seconds:deriv6h < 4 * 86400 and mountpoint:disk_free:ratio < 0.4
            for: 1h
            labels:
              severity: warning
            annotations:
              summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
              description: The prediction is based on the last six hours.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfullsoon"
          - alert: DiskFull
            expr: mountpoint:disk_free:ratio < 0.05
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space left."
              description: Varve rejects writes when its disk is nearly full.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfull"
          - alert: HostMemoryFull
            expr: instance:memory_used:ratio > 0.95
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "Host {{ $labels.instance }} is using {{ $value | humanizePercentage }} of its memory."
              description: The OOM killer may terminate any process on the host.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#hostmemoryfull"
  varve.yml: |
    # Alerts about Varve itself. They expect its scrape job to be named `varve`, as in deploy/prometheus.yml.
    #
    # `critical` is for paging, `warning` for working hours, and `info` for dashboards and inhibition rules.
  
    groups:
      - name: varve-nodes
        rules:
          # Always fires, as a dead man's switch: if its notifications stop, alerting is down.
          - alert: Watchdog
            expr: vector(1)
            labels:
              severity: info
            annotations:
              summary: The alerting pipeline is working.
              description: This alert always fires. Route it to a service that pages you when its notifications stop.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#watchdog"
          - alert: VarveNodeDown
            expr: up{job="varve"} == 0
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: "Varve node {{ $labels.instance }} is down."
              description: In a cluster, the other nodes take over its work.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenodedown"
          # One failed scrape is not enough. If a rollout replaces a pod and the gateway that scraped it, the pod's last sample
          # gets no staleness marker.
          - alert: VarveNodesDown
            expr: count(up{job="varve"} == 0 and count_over_time(up{job="varve"}[10m]) - sum_over_time(up{job="varve"}[10m]) > 1) > 1
            for: 1m
            labels:
              severity: critical
            annotations:
              summary: "{{ $value }} Varve nodes are down."
              description: Partitions that have lost their quorum cannot serve writes or queries.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenodesdown"
          - alert: VarveRestarts
            expr: changes(process_start_time_seconds{job="varve"}[30m]) > 2
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
              description: The process is crashing or being killed repeatedly.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverestarts"
          - alert: VarveConfigNotLoaded
            expr: prometheus_config_last_reload_successful{job="varve"} == 0 or varve_limits_last_reload_successful{job="varve"} == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} failed to load its configuration."
              description: The node keeps its previous configuration, or runs without the invalid part.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveconfignotloaded"
          - alert: VarveScrapeJobsDiffer
            expr: varve_ingester_scrape_job_sets > 1
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: The gateways have {{ $value }} different sets of scrape jobs.
              description: Some targets may be scraped by too few gateways, or not at all.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvescrapejobsdiffer"
          - alert: VarveCertificateExpiring
            expr: varve_certificate_expiry_timestamp_seconds - time() < clamp_max(varve_certificate_lifetime_seconds / 5, 14 * 86400)
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} is about to expire."
              description: New connections fail once it has expired.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvecertificateexpiring"
          - alert: VarveClockWrong
            expr: abs(varve_ingester_clock_ahead_seconds) > 10
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
              description: At a clock skew of 30 seconds, the node gives up leadership of all partitions.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveclockwrong"
  
      - name: varve-storage
        rules:
          - alert: VarveDiskSlow
            expr: histogram_quantile(0.99, sum by (instance, le) (rate(varve_ingester_log_sync_seconds_bucket[5m]))) > 0.25
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "The 99th percentile of disk sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
              description: Every write waits for a disk sync.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvediskslow"
          - alert: VarveReplicaBehind
            expr: varve_ingester_stragglers > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value }} replicas of partitions led by {{ $labels.instance }} are lagging."
              description: A partition with a lagging replica tolerates one fewer node failure.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvereplicabehind"
          - alert: VarveEntryNotApplied
            expr: varve_ingester_poisoned_entries_total > 0
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.instance }} failed to apply {{ $value }} log entries."
              description: This is a bug in Varve. The samples in these entries are missing.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveentrynotapplied"
          - alert: VarveSeriesRefsLow
            expr: varve_ingester_series_refs_left < 5e8
            for: 1h
            labels:
              severity: warning
            annotations:
              summary: "A partition on {{ $labels.instance }} has {{ $value | humanize }} series refs left."
              description: Refs are not being reused. Without any, the partition rejects new series.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveseriesrefslow"
          - alert: VarveClusterStateStopped
            expr: varve_ingester_meta_group_stopped == 1
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} is not receiving cluster state updates."
              description: The node uses the last known cluster state.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveclusterstatestopped"
          - alert: VarveArchiveBehind
            expr: max(varve_archive_behind_seconds) > 6 * 3600
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: Archiving is {{ $value | humanizeDuration }} behind.
              description: Samples accumulate on the nodes and may fill their disks.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivebehind"
          - alert: VarveArchiveDown
            expr: varve_archive_up == 0
            for: 10m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} cannot use the archive: {{ $labels.reason }}"
              description: Queries of archived data may fail, and samples accumulate on the nodes.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivedown"
          - alert: VarveArchiveDaySetAside
            expr: varve_compactor_set_aside > 0
            labels:
              severity: warning
            annotations:
              summary: "Compaction failed for {{ $value }} days of tenant data."
              description: Queries of these days fail. No samples are lost.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivedaysetaside"
          - alert: VarveRecoveryCopyOld
            expr: varve_archive_copy_age_seconds > varve_archive_copy_interval_seconds + 60
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: The last recovery copy of {{ $labels.instance }} is {{ $value | humanizeDuration }} old.
              description: Newer samples, rules and silences cannot be restored from object storage.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverecoverycopyold"
          - alert: VarveDeleteStuck
            expr: max(varve_ingester_delete_overdue_seconds) > 6 * 3600
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: A delete has not advanced for {{ $value | humanizeDuration }}.
              description: Its samples are still stored, and its time range may still reject writes.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvedeletestuck"
          - alert: VarveRetentionShortened
            expr: max(varve_archive_retention_pending_timestamp_seconds > 0 or varve_problem{kind="retention_shortened"} > 0)
            for: 5m
            labels:
              severity: warning
            annotations:
              summary: A shorter retention was configured.
              description: Data older than the new retention will be deleted. See varve cluster status.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveretentionshortened"
  
      - name: varve-samples
        rules:
          - alert: VarveSamplesDiscarded
            expr: sum by (reason) (rate(varve_gateway_discarded_total[5m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanize }} samples per second are being discarded: {{ $labels.reason }}"
              description: Senders do not retry these samples.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvesamplesdiscarded"
          # New series do not count, and a restarted gateway has filled its cache within the hour.
          - alert: VarveSeriesCacheMisses
            expr: |
              (rate(varve_gateway_series_cache_relearned_total[10m]) > 1000)
                / (rate(varve_gateway_series_cache_hits_total[10m]) + rate(varve_gateway_series_cache_misses_total[10m])) > 0.2
            for: 1h
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanizePercentage }} of the series that {{ $labels.instance }} receives are missing from its cache."
              description: A miss takes ten times the CPU time. Configure sender affinity in the load balancer, or raise --gateway.series-cache-entries-max.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveseriescachemisses"
          - alert: VarveScrapedPagesDropped
            expr: sum by (instance) (rate(varve_scrape_dropped_pages_total[5m])) > 0
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "{{ $labels.instance }} is dropping scraped samples."
              description: The ingesters did not accept the samples in time.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvescrapedpagesdropped"
          - alert: VarveForwardingLosesSamples
            expr: |
              sum by (remote_name) (rate(prometheus_remote_storage_samples_failed_total{job="varve"}[15m])) > 0
                or sum by (remote_name) (rate(varve_remote_storage_skipped_entries_total[15m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: Remote write endpoint {{ $labels.remote_name }} is missing samples.
              description: The endpoint rejects them, or was unavailable for too long. The samples are still stored in Varve.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveforwardinglosessamples"
          - alert: VarveSourceFailing
            expr: |
              varve_source_up == 0
                and (rate(varve_source_request_failures_total[10m]) > 0 or rate(varve_source_probe_failures_total[10m]) > 0 or varve_source_endpoints == 0)
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $labels.instance }} cannot read the query source {{ $labels.source }}."
              description: Queries that need the source fail, or return partial results.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvesourcefailing"
  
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
              summary: "{{ $value | humanizePercentage }} of the evaluations in rule group {{ $labels.rule_group }} are failing."
              description: The alerts of a failing rule keep their current state, and its recorded series have gaps.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulesfail"
          - alert: VarveRulesSkipped
            expr: |
              sum by (rule_group) (increase(varve_rule_group_iterations_missed_total[1h]))
                / sum by (rule_group) (increase(varve_rule_group_iterations_total[1h])) > 0.1
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "{{ $value | humanizePercentage }} of the evaluations in rule group {{ $labels.rule_group }} are skipped."
              description: The group takes longer to evaluate than its interval.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulesskipped"
          - alert: VarveRuleFileDiffers
            expr: varve_rules_file_differs == 1
            for: 30m
            labels:
              severity: warning
            annotations:
              summary: "Rule file {{ $labels.file }} on {{ $labels.instance }} differs from the active version."
              description: This node's copy of the file has no effect.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulefilediffers"
          - alert: VarveNotificationsFail
            expr: sum by (integration, reason) (increase(varve_notifications_failed_total[30m])) > 0
            for: 5m
            labels:
              severity: critical
            annotations:
              summary: "Notifications via {{ $labels.integration }} are failing: {{ $labels.reason }}"
              description: Varve retries at every group_interval.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenotificationsfail"
          - alert: VarveAlertsNotSent
            expr: |
              sum by (alertmanager) (rate(varve_notifications_errors_total[5m])) > 0
                or sum by (alertmanager) (rate(varve_notifications_dropped_total[5m])) > 0
            for: 15m
            labels:
              severity: warning
            annotations:
              summary: "Some alerts are not delivered to {{ $labels.alertmanager }}."
              description: This is an external Alertmanager from the `alerting` section of the configuration.
              runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvealertsnotsent"
  windows.yml: |
    # Recording rules for common dashboard queries, over windows of 5 minutes, an hour and a day. Longer windows are evaluated
    # less often, so that a day of samples is not read every minute.
    #
    # Queries look back five minutes for a sample, so query the longer windows with last_over_time(job:up:avg1h[10m]) and
    # last_over_time(job:up:avg1d[2h]).
  
    groups:
      - name: windows-5m
        interval: 1m
        rules:
          # The fraction of time that a job's targets were up.
          - record: job:up:avg5m
            expr: avg by (job) (avg_over_time(up[5m]))
          # Busy cores.
          - record: job:cpu_cores:rate5m
            expr: sum by (job) (rate(process_cpu_seconds_total[5m]))
          - record: job:memory_bytes:max5m
            expr: sum by (job) (max_over_time(process_resident_memory_bytes[5m]))
          # Varve's request rate and 99th percentile latency.
          - record: handler_code:http_requests:rate5m
            expr: sum by (handler, code) (rate(varve_http_requests_total[5m]))
          - record: handler:http_request_seconds:p99_5m
            expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[5m])))
          # Samples received per second.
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: varve-monitoring
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # Read-only access for kubernetes_sd_configs, without Secrets.
  - apiGroups: [""]
    resources: [pods, services, endpoints, nodes, nodes/metrics, namespaces]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses]
    verbs: [get, list, watch]
  # For attach_metadata.
  - apiGroups: [apps]
    resources: [replicasets]
    verbs: [get, list, watch]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch]
  - nonResourceURLs: [/metrics, /metrics/cadvisor]
    verbs: [get]
---
# Source: varve/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: varve-monitoring-zone
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
# Source: varve/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: varve-monitoring
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: varve-monitoring}
subjects:
  - {kind: ServiceAccount, name: varve, namespace: monitoring}
---
# Source: varve/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: varve-monitoring-zone
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: varve-monitoring-zone}
subjects:
  - {kind: ServiceAccount, name: varve, namespace: monitoring}

---
# Source: varve/templates/roll.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: varve-roll
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [varve-ingester]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: ["varve-ingester-0","varve-ingester-1","varve-ingester-2"]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: ["varve-ingester-0","varve-ingester-1","varve-ingester-2"]}
---
# Source: varve/templates/roll.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: varve-roll
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: varve-roll}
subjects:
  - {kind: ServiceAccount, name: varve-roll, namespace: monitoring}
---
# Source: varve/templates/ingester.yaml
# Gives each ingester a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: varve-ingester
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: gateway
  sessionAffinity: None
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # New pods wait for the upgrade of the ingesters. All old pods serve until then.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      serviceAccountName: varve
      # Gateways discover targets, queriers sources, and rulers Alertmanagers and rules. Logins may need the API server's keys.
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 60
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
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
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
          # A node that waits for its peers is alive, and must not be restarted.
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
          env:
            - {name: POD, valueFrom: {"fieldRef":{"fieldPath":"metadata.name"}}}
            - {name: POD_IP, valueFrom: {"fieldRef":{"fieldPath":"status.podIP"}}}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: "/etc/varve/config/alertmanager.yml"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: "/etc/varve/certificates"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_WAIT_FOR_UPGRADE, value: "true"}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
            - {name: VARVE_CONFIG_FILE, value: "/etc/varve/config/prometheus.yml"}
            - {name: VARVE_STORAGE_PATH, value: "/data"}
            - {name: VARVE_TARGET, value: "gateway"}
            - {name: VARVE_URL, value: "http://127.0.0.1:9009"}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
            - {name: varve-tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-gateway
            defaultMode: 0440
        - name: varve-tmp
          emptyDir: {}
        # The cache of archive reads.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # New pods wait for the upgrade of the ingesters. All old pods serve until then.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: querier
  template:
    metadata:
      labels:
        app.kubernetes.io/component: querier
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      serviceAccountName: varve
      # Gateways discover targets, queriers sources, and rulers Alertmanagers and rules. Logins may need the API server's keys.
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 60
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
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
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
            - {name: nodes, containerPort: 9095}
          # A node that waits for its peers is alive, and must not be restarted.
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
          env:
            - {name: POD, valueFrom: {"fieldRef":{"fieldPath":"metadata.name"}}}
            - {name: POD_IP, valueFrom: {"fieldRef":{"fieldPath":"status.podIP"}}}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: "/etc/varve/config/alertmanager.yml"}
            - {name: VARVE_CLUSTER_ADVERTISE_ADDRESS, value: "$(POD_IP):9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: "/etc/varve/certificates"}
            - {name: VARVE_CLUSTER_LISTEN_ADDRESS, value: ":9095"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_WAIT_FOR_UPGRADE, value: "true"}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
            - {name: VARVE_CONFIG_FILE, value: "/etc/varve/config/prometheus.yml"}
            - {name: VARVE_STORAGE_PATH, value: "/data"}
            - {name: VARVE_TARGET, value: "querier"}
            - {name: VARVE_URL, value: "http://127.0.0.1:9009"}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
            - {name: varve-tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-querier
            defaultMode: 0440
        - name: varve-tmp
          emptyDir: {}
        # The cache of archive reads.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # New pods wait for the upgrade of the ingesters. All old pods serve until then.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
      app.kubernetes.io/instance: varve
      app.kubernetes.io/component: ruler
  template:
    metadata:
      labels:
        app.kubernetes.io/component: ruler
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      serviceAccountName: varve
      # Gateways discover targets, queriers sources, and rulers Alertmanagers and rules. Logins may need the API server's keys.
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 60
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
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
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
          # A node that waits for its peers is alive, and must not be restarted.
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
          env:
            - {name: POD, valueFrom: {"fieldRef":{"fieldPath":"metadata.name"}}}
            - {name: POD_IP, valueFrom: {"fieldRef":{"fieldPath":"status.podIP"}}}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: "/etc/varve/config/alertmanager.yml"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: "/etc/varve/certificates"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_WAIT_FOR_UPGRADE, value: "true"}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
            - {name: VARVE_CONFIG_FILE, value: "/etc/varve/config/prometheus.yml"}
            - {name: VARVE_STORAGE_PATH, value: "/data"}
            - {name: VARVE_TARGET, value: "ruler"}
            - {name: VARVE_URL, value: "http://127.0.0.1:9009"}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
            - {name: varve-tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-ruler
            defaultMode: 0440
        - name: varve-tmp
          emptyDir: {}
        # The cache of archive reads.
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
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  serviceName: varve-ingester
  replicas: 3
  # Readiness requires a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  # The job `roll` replaces the pods. The null removes the field from an existing StatefulSet, where it would be invalid.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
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
        app.kubernetes.io/component: ingester
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      serviceAccountName: varve
      # Gateways discover targets, queriers sources, and rulers Alertmanagers and rules. Logins may need the API server's keys.
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 300
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: ingester
                app.kubernetes.io/instance: varve
                app.kubernetes.io/name: varve
            topologyKey: kubernetes.io/hostname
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
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
              app.kubernetes.io/instance: varve
              app.kubernetes.io/component: ingester
      initContainers:
        # Kubernetes copies the zone to a label of the pod only since 1.35.
        - name: zone
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args: [kubernetes, zone, --node=$(NODE), --output=/run/varve/zone]
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources: {requests: {cpu: 10m, memory: 128Mi}, limits: {memory: 128Mi}}
          volumeMounts:
            - {name: varve-zone, mountPath: /run/varve}
            - {name: varve-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      containers:
        - name: varve
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args: [run]
          ports:
            - {name: api, containerPort: 9009}
            - {name: nodes, containerPort: 9095}
          # A node that waits for its peers is alive, and must not be restarted.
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
          env:
            - {name: POD, valueFrom: {"fieldRef":{"fieldPath":"metadata.name"}}}
            - {name: POD_IP, valueFrom: {"fieldRef":{"fieldPath":"status.podIP"}}}
            - {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: "/etc/varve/config/alertmanager.yml"}
            - {name: VARVE_CLUSTER_ADVERTISE_ADDRESS, value: "$(POD).varve-ingester:9095"}
            - {name: VARVE_CLUSTER_CERTIFICATES, value: "/etc/varve/certificates"}
            - {name: VARVE_CLUSTER_LISTEN_ADDRESS, value: ":9095"}
            - {name: VARVE_CLUSTER_PEERS, value: "varve-ingester-0.varve-ingester:9095,varve-ingester-1.varve-ingester:9095,varve-ingester-2.varve-ingester:9095"}
            - {name: VARVE_CLUSTER_ZONE, valueFrom: {"fieldRef":{"fieldPath":"metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: VARVE_CLUSTER_ZONE_FILE, value: "/run/varve/zone"}
            - {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
            - {name: VARVE_CONFIG_FILE, value: "/etc/varve/config/prometheus.yml"}
            - {name: VARVE_STORAGE_PATH, value: "/data"}
            - {name: VARVE_TARGET, value: "ingester"}
            - {name: VARVE_URL, value: "http://127.0.0.1:9009"}
            - {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 4Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
            - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
            - {name: varve-zone, mountPath: /run/varve, readOnly: true}
            - {name: varve-tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: varve}
        - name: rules
          configMap: {name: varve-rules}
        - name: certificates
          secret:
            secretName: varve-ingester
            defaultMode: 0440
        - name: varve-zone
          emptyDir: {}
        # For the init container, because the pod may have no token.
        - name: varve-token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        - name: varve-tmp
          emptyDir: {}
---
# Source: varve/templates/roll.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: varve-roll-1ea8760a
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: roll
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  activeDeadlineSeconds: 3660
  # Each command resumes where it was interrupted.
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/component: roll
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      restartPolicy: Never
      serviceAccountName: varve-roll
      automountServiceAccountToken: true
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
      containers:
        - name: varve
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args:
            - kubernetes
            - roll
            - --statefulset=varve-ingester
            - --timeout=3600s
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 128Mi
---
# Source: varve/templates/certificates.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: varve-certificates
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
---
# Source: varve/templates/prepare.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: varve-prepare
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
---
# Source: varve/templates/certificates.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: varve-certificates
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: ["varve-authority","varve-ingester","varve-gateway","varve-querier","varve-ruler"]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
# Source: varve/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: varve-prepare
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, patch], resourceNames: [varve-ingester]}
---
# Source: varve/templates/certificates.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: varve-certificates
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: varve-certificates}
subjects:
  - {kind: ServiceAccount, name: varve-certificates, namespace: monitoring}
---
# Source: varve/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: varve-prepare
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: varve-prepare}
subjects:
  - {kind: ServiceAccount, name: varve-prepare, namespace: monitoring}
---
# Source: varve/templates/certificates.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: varve-certificates
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: certificates
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 600
  # Each command resumes where it was interrupted.
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/component: certificates
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      restartPolicy: Never
      serviceAccountName: varve-certificates
      automountServiceAccountToken: true
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
      containers:
        - name: varve
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args:
            - kubernetes
            - certificates
            - --authority-secret=varve-authority
            - --secret=varve-ingester=all
            - --secret=varve-gateway=gateway
            - --secret=varve-querier=querier
            - --secret=varve-ruler=ruler
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 128Mi

---
# Source: varve/templates/prepare.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: varve-prepare
  labels:
    app.kubernetes.io/name: varve
    app.kubernetes.io/instance: varve
    app.kubernetes.io/component: prepare
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 3600
  # Each command resumes where it was interrupted.
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/component: prepare
        app.kubernetes.io/instance: varve
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: varve
        app.kubernetes.io/version: 0.6.0
    spec:
      restartPolicy: Never
      serviceAccountName: varve-prepare
      automountServiceAccountToken: true
      # Service link variables would collide with the VARVE_ settings.
      enableServiceLinks: false
      securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
      containers:
        - name: varve
          image: "varve:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
          args:
            - kubernetes
            - prepare
            - --statefulset=varve-ingester
            - --replicas=3
            - --url=http://varve-ingester-0.varve-ingester:9009
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 128Mi

