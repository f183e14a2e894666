# Where Grafana finds metrics and alerts. The variable VARVE_URL has the URL of a node, such as http://127.0.0.1:9009.

apiVersion: 1

datasources:
  - name: Varve
    uid: varve
    type: prometheus
    access: proxy
    url: $VARVE_URL
    isDefault: true
    jsonData:
      httpMethod: POST
      # At least the scrape interval.
      timeInterval: 15s
      prometheusType: Prometheus
      # The version of the API. Without it, older Grafana versions list series to find label values.
      prometheusVersion: 3.14.0
      # A panel refresh queries only the last ten minutes.
      incrementalQuerying: true
      incrementalQueryOverlapWindow: 10m
      # Rules can be viewed and edited in Grafana, and their alerts silenced.
      manageAlerts: true
      alertmanagerUid: varve-alertmanager

  # Alerts and silences. Contact points and notification policies are read-only.
  - name: Varve's alerts
    uid: varve-alertmanager
    type: alertmanager
    access: proxy
    url: $VARVE_URL/alertmanager
    jsonData:
      implementation: prometheus

  # The same Alertmanager, with editors for its configuration. Saving fails while a node has --alertmanager.config-file.
  - name: Varve's notifications
    uid: varve-notifications
    type: alertmanager
    access: proxy
    url: $VARVE_URL/alerting/grafana
    jsonData:
      implementation: mimir
