# Notification routing. An existing alertmanager.yml works unchanged. See deploy/alertmanager.yml for an example.

route:
  receiver: nobody
  group_by: [alertname]

receivers:
  - name: nobody
