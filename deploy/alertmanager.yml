# Notification routing, in Alertmanager's format. An existing alertmanager.yml works unchanged.
#
#   varve check alertmanager-config deploy/alertmanager.yml
#   varve routes test --config.file=deploy/alertmanager.yml alertname=DiskFull severity=critical
#   varve run --alertmanager.config-file=deploy/alertmanager.yml
#
# Write your own addresses below `receivers` first. Secrets are read from files, so that this one can be shared.

route:
  # The default receiver.
  receiver: chat
  # Alerts that share these labels are sent in one notification.
  group_by: [alertname, cluster, namespace]
  # The first alert of a group waits for others that have the same cause.
  group_wait: 30s
  # The minimum interval between notifications about changes.
  group_interval: 5m
  # The interval at which an unchanged notification is repeated.
  repeat_interval: 4h

  routes:
    # `Watchdog` always fires. Route it to an external service that pages you when it stops:
    # - matchers: [alertname="Watchdog"]
    #   receiver: watchdog
    #   repeat_interval: 5m

    # Informational alerts are only for inhibition rules and dashboards.
    - matchers: [severity="info"]
      receiver: nobody

    # A critical alert escalates. `continue` passes it to the next routes, each of which waits longer, and sends nothing if
    # the alert resolves first. To stop the escalation, silence the alert. The wait starts with the first alert of a group;
    # alerts that join later are sent every `group_interval`.
    - matchers: [severity="critical"]
      receiver: chat
      continue: true
    # Page if it still fires after 15 minutes.
    - matchers: [severity="critical"]
      receiver: on-call
      group_wait: 15m
      repeat_interval: 1h
      continue: true
    # Escalate after another 45 minutes.
    - matchers: [severity="critical"]
      receiver: second-on-call
      group_wait: 1h
      repeat_interval: 1h

inhibit_rules:
  # A critical alert inhibits the matching warnings.
  - source_matchers: [severity="critical"]
    target_matchers: [severity=~"warning|info"]
    equal: [alertname, cluster, namespace, instance, service]
  - source_matchers: [severity="warning"]
    target_matchers: [severity="info"]
    equal: [alertname, cluster, namespace, instance, service]

receivers:
  # A receiver without integrations sends nothing.
  - name: nobody

  - name: chat
    slack_configs:
      - api_url_file: /etc/varve/slack-url
        channel: '#alerts'
        send_resolved: true
        # The default text is empty. `<` is escaped, so that a label value cannot mention a channel.
        text: |-
          {{ range .Alerts -}}
          *{{ or .Annotations.summary .Labels.alertname | reReplaceAll "<" "&lt;" }}* ({{ .Status }})
          {{- with .Annotations.runbook_url }} <{{ . }}|Runbook>{{ end }}
          {{ .Annotations.description | reReplaceAll "<" "&lt;" }}
          {{ end }}

  - name: on-call
    pagerduty_configs:
      - routing_key_file: /etc/varve/pagerduty-key

  - name: second-on-call
    pagerduty_configs:
      - routing_key_file: /etc/varve/pagerduty-key-second
