# Scrape jobs and rule files. This example scrapes Varve itself. An existing prometheus.yml works unchanged.
#
# After a change: varve check config FILE, and then send the node a SIGHUP, or restart it.

global:
  scrape_interval: 15s

# Recording rules, SLOs and alerts. See docs/operations/alerting.md to configure notifications.
rule_files: [rules/*.yml]

scrape_configs:
  - job_name: varve
    static_configs:
      - targets: ["127.0.0.1:9009"]
    # For a node with TLS and logins (docs/operations/security.md); the login needs the permission `cluster`:
    # scheme: https
    # tls_config: {ca_file: /etc/varve/tls/ca.crt}
    # authorization: {credentials_file: /etc/varve/tls/metrics.token}

  # - job_name: node
  #   static_configs:
  #     - targets: ["host-1:9100", "host-2:9100"]
