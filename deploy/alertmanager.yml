# Notification routing, in Alertmanager's format. An existing alertmanager.yml works unchanged.
#
#   varve check alertmanager-config deploy/alertmanager.yml
#   varve routes test --config.file=deploy/alertmanager.yml alertname=DiskFull severity=critical
#   varve run --alertmanager.config-file=deploy/alertmanager.yml
#
#   severity   receivers                                              secret files
#   critical   Slack; PagerDuty after 15 minutes, and after an hour   slack-url, pagerduty-key, pagerduty-key-second
#   warning    Slack; email after 30 minutes                          slack-url, smtp-password
#   info       a webhook                                              webhook-url
#
# Set your mail addresses below, and put the secret files beside this one, so that it can be shared. Remove the receivers that
# you do not use, and their routes.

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

    # Informational alerts interrupt nobody. They are posted as JSON, for example to an event log.
    - matchers: [severity="info"]
      receiver: webhook

    # A warning is handled during working hours. One that lasts is also mailed, once a day.
    - matchers: [severity="warning"]
      receiver: chat
      continue: true
    - matchers: [severity="warning"]
      receiver: email
      group_wait: 30m
      repeat_interval: 24h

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
  - name: webhook
    webhook_configs:
      - url_file: webhook-url

  - name: email
    email_configs:
      - to: team@example.com
        from: varve@example.com
        smarthost: smtp.example.com:587
        auth_username: varve@example.com
        auth_password_file: smtp-password
        send_resolved: true

  - name: chat
    slack_configs:
      - api_url_file: slack-url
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
      - routing_key_file: pagerduty-key

  - name: second-on-call
    pagerduty_configs:
      - routing_key_file: pagerduty-key-second
