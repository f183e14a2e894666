# Scrape jobs and rule files. An existing prometheus.yml works unchanged. Varve reloads it automatically.

global:
  scrape_interval: 15s

# Rules about Varve itself, from deploy/rules. Put your own beside this file.
rule_files: [/usr/share/varve/rules/*.yml, rules/*.yml]

scrape_configs:
  - job_name: varve
    # Served whatever path VARVE_URL has.
    metrics_path: /prometheus/metrics
    static_configs:
      - targets: ["127.0.0.1:9009"]

  - job_name: grafana
    static_configs:
      - targets: ["grafana:3000"]
