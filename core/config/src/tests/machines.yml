# What small and middle-sized set-ups have: machines, containers, a swarm, a cloud, probes, a pushgateway.
global:
  scrape_interval: &often 15s
  scrape_timeout: 10s
alerting:
  alertmanagers:
  - static_configs:
    - targets:
      # - alertmanager:9093
rule_files:
  # - "first_rules.yml"
scrape_configs:
- job_name: prometheus
  static_configs: [{targets: ["localhost:9090"], labels: {app: prometheus, floor: 3}}]
- job_name: blackbox
  metrics_path: /probe
  params: {module: [http_2xx]}
  static_configs:
  - targets: ["https://example.org/", "http://example.com:8080"]
  relabel_configs:
  - {source_labels: [__address__], target_label: __param_target}
  - {source_labels: [__param_target], target_label: instance}
  - {target_label: __address__, replacement: "127.0.0.1:9115"}
- job_name: pushgateway
  honor_labels: yes
  scrape_interval: *often
  static_configs: [{targets: [pushgateway:9091]}]
- job_name: files
  file_sd_configs: [{files: [targets/*.json, more/one.yml], refresh_interval: 1m}]
- job_name: node
  dns_sd_configs: [{names: [tasks.node-exporter], type: A, port: 9100}]
- job_name: docker
  docker_sd_configs: [{host: "unix:///var/run/docker.sock"}]
  relabel_configs:
  - {source_labels: [__meta_docker_container_label_prometheus_job], regex: .+, action: keep}
- job_name: dockerswarm
  dockerswarm_sd_configs:
  - {host: "unix:///var/run/docker.sock", role: tasks, filters: [{name: desired-state, values: [running]}]}
  relabel_configs:
  - {source_labels: [__meta_dockerswarm_task_desired_state], regex: running, action: Keep}
- job_name: ec2
  sample_limit: 1e4
  body_size_limit: 10MB
  ec2_sd_configs:
  - region: eu-west-1
    port: 9100
    filters: [{name: "tag:Environment", values: [production]}]
  relabel_configs:
  - {source_labels: [__meta_ec2_tag_Name], target_label: instance}
- job_name: consul
  consul_sd_configs: [{server: "localhost:8500", services: [], token: hidden}]
- job_name: api
  scheme: https
  basic_auth: {username: me, password_file: /etc/password}
  http_sd_configs: [{url: "https://inventory.example.org/targets"}]
