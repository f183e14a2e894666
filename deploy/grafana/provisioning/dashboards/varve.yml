# Loads the dashboards in /etc/grafana/dashboards, with a folder for each directory. To change one, save a copy of it.

apiVersion: 1

providers:
  - name: varve
    type: file
    allowUiUpdates: false
    updateIntervalSeconds: 60
    options:
      path: /etc/grafana/dashboards
      foldersFromFilesStructure: true
