# The usual shapes of files that people have. As packages and images come with it:
global:
  scrape_interval: 15s # Set the scrape interval to every 15 seconds. Default is every 1 minute.
  evaluation_interval: 15s

alerting:
  alertmanagers:
    - static_configs:
        - targets:
          # - alertmanager:9093

rule_files:
  # - "first_rules.yml"

scrape_configs:
  - job_name: "prometheus"
    # metrics_path defaults to '/metrics'
    static_configs:
      - targets: ["localhost:9090"]
        labels:
          app: "prometheus"
---
# Machines in a list.
global: { scrape_interval: 1m, scrape_timeout: 10s, external_labels: { monitor: 'codelab-monitor' } }
scrape_configs:
- job_name: node
  static_configs:
  - targets: ['10.0.0.1:9100', '10.0.0.2:9100']
    labels: { env: production, rack: 12 }
  - targets:
    - 10.0.1.1:9100
    labels:
      env: staging
---
# What runs beside it in a Docker Compose file.
scrape_configs:
  - job_name: 'cadvisor'
    scrape_interval: 5s
    dns_sd_configs:
    - names: ['tasks.cadvisor']
      type: 'A'
      port: 8080
  - job_name: 'containers'
    docker_sd_configs:
      - host: unix:///var/run/docker.sock
    relabel_configs:
      - source_labels: ['__meta_docker_container_name']
        regex: '/(.*)'
        target_label: 'container'
---
# Probes of the blackbox exporter.
scrape_configs:
  - job_name: 'blackbox'
    metrics_path: /probe
    params:
      module: [http_2xx]  # Look for a HTTP 200 response.
    static_configs:
      - targets:
        - http://prometheus.io    # Target to probe with http.
        - https://prometheus.io
        - http://example.com:8080
    relabel_configs:
      - source_labels: [__address__]
        target_label: __param_target
      - source_labels: [__param_target]
        target_label: instance
      - target_label: __address__
        replacement: 127.0.0.1:9115
---
# Pods that ask for it by their annotations.
scrape_configs:
- job_name: kubernetes-pods
  kubernetes_sd_configs:
  - role: pod
  relabel_configs:
  - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape]
    action: keep
    regex: true
  - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path]
    action: replace
    target_label: __metrics_path__
    regex: (.+)
  - source_labels: [__address__, __meta_kubernetes_pod_annotation_prometheus_io_port]
    action: replace
    regex: ([^:]+)(?::\d+)?;(\d+)
    replacement: $1:$2
    target_label: __address__
  - action: labelmap
    regex: __meta_kubernetes_pod_label_(.+)
- job_name: kubernetes-nodes
  scheme: https
  tls_config:
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
  bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  kubernetes_sd_configs:
  - role: node
---
# Services of a Consul.
scrape_configs:
  - job_name: consul
    consul_sd_configs:
      - server: 'consul.example.org:8500'
        services: []
        tags: [metrics]
    relabel_configs:
      - source_labels: [__meta_consul_tags]
        regex: .*,metrics,.*
        action: keep
      - source_labels: [__meta_consul_service]
        target_label: job
---
# Lists that a program writes, and one that it serves.
scrape_configs:
  - job_name: files
    file_sd_configs:
      - files: ['targets/*.json', 'targets/*.yml']
        refresh_interval: 5m
  - job_name: inventory
    http_sd_configs:
      - url: http://inventory.example.org/targets
        basic_auth: { username: prometheus, password_file: inventory.password }
---
# Another Prometheus.
scrape_configs:
  - job_name: 'federate'
    scrape_interval: 15s
    honor_labels: true
    metrics_path: '/federate'
    params:
      'match[]':
        - '{job="prometheus"}'
        - '{__name__=~"job:.*"}'
    static_configs:
      - targets: ['source-prometheus-1:9090']
---
# Virtual machines at Amazon.
scrape_configs:
  - job_name: ec2
    ec2_sd_configs:
      - region: eu-west-1
        port: 9100
        filters:
          - name: tag:Monitoring
            values: ["true"]
    relabel_configs:
      - source_labels: [__meta_ec2_tag_Name]
        target_label: instance
      - { source_labels: [__meta_ec2_instance_state], regex: running, action: keep }
---
# Everything is sent on, and what is too much is dropped.
global:
  scrape_interval: 60s
remote_write:
  - url: https://prometheus-prod-01-eu-west-0.example.org/api/prom/push
    basic_auth:
      username: 123456
      password: secret
    write_relabel_configs:
      - { source_labels: [__name__], regex: "go_.*", action: drop }
scrape_configs:
  - job_name: pushgateway
    honor_labels: true
    sample_limit: 10000
    static_configs: [{ targets: ['pushgateway:9091'] }]
    metric_relabel_configs:
      - action: labeldrop
        regex: 'pod_template_hash|controller_revision_hash'
      - source_labels: [__name__]
        regex: 'container_tasks_state|container_memory_failures_total'
        action: drop
