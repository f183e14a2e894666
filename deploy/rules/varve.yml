# Alerts about Varve itself. The job that scrapes it is called `varve`, as in deploy/prometheus.yml.
#
# `critical` wakes somebody, `warning` is for working hours, and `info` is for dashboards and inhibit rules.

groups:
  - name: varve-nodes
    rules:
      # Always fires: whoever misses it knows that alerting itself is down.
      - alert: Watchdog
        expr: vector(1)
        labels:
          severity: info
        annotations:
          summary: Alerts reach people.
          description: This alert always fires. Route it to a service that calls you when it stops.
          runbook_url: docs/operations/runbooks.md#watchdog
      - alert: VarveNodeDown
        expr: up{job="varve"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: The other nodes of a cluster do its work meanwhile.
          runbook_url: docs/operations/runbooks.md#varvenodedown
      - alert: VarveNodesDown
        expr: count(up{job="varve"} == 0) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes do not answer."
          description: Partitions that have lost most of their replicas take no writes and answer no queries.
          runbook_url: docs/operations/runbooks.md#varvenodesdown
      - alert: VarveRestarts
        expr: changes(process_start_time_seconds{job="varve"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in half an hour."
          description: Something ends the process again and again.
          runbook_url: docs/operations/runbooks.md#varverestarts
      - alert: VarveConfigNotLoaded
        expr: prometheus_config_last_reload_successful{job="varve"} == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has a mistake in its configuration."
          description: The node goes on with the earlier one, or without what has the mistake.
          runbook_url: docs/operations/runbooks.md#varveconfignotloaded
      - alert: VarveScrapeJobsDiffer
        expr: varve_ingester_scrape_job_sets > 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The gateways have {{ $value }} different sets of scrape jobs.
          description: Some targets may be scraped by too few gateways, or not at all.
          runbook_url: docs/operations/runbooks.md#varvescrapejobsdiffer
      - alert: VarveClockWrong
        expr: abs(varve_ingester_clock_ahead_seconds) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off."
          description: From 30 seconds on, the node leads no partition.
          runbook_url: docs/operations/runbooks.md#varveclockwrong

  - name: varve-storage
    rules:
      - alert: VarveDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(varve_ingester_log_sync_seconds_bucket[5m]))) > 0.25
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync."
          description: Every write waits for one.
          runbook_url: docs/operations/runbooks.md#varvediskslow
      - alert: VarveReplicaBehind
        expr: varve_ingester_stragglers > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas of partitions that {{ $labels.instance }} leads are behind."
          description: A partition with a replica that is behind can lose one node less.
          runbook_url: docs/operations/runbooks.md#varvereplicabehind
      - alert: VarveEntryNotApplied
        expr: varve_ingester_poisoned_entries_total > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not apply {{ $value }} entries of its log."
          description: This is a bug in Varve. The samples of these entries are missing.
          runbook_url: docs/operations/runbooks.md#varveentrynotapplied
      - alert: VarveClusterStateStopped
        expr: varve_ingester_meta_group_stopped == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not see changes of the cluster."
          description: It works with what it last knew.
          runbook_url: docs/operations/runbooks.md#varveclusterstatestopped
      - alert: VarveArchiveBehind
        expr: max(varve_archive_behind_seconds) > 6 * 3600
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The archive is {{ $value | humanizeDuration }} behind.
          description: Samples stay on the nodes, whose disks fill up.
          runbook_url: docs/operations/runbooks.md#varvearchivebehind
      - alert: VarveArchiveDown
        expr: varve_archive_up == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not use the archive: {{ $labels.reason }}"
          description: Queries of archived days may fail, and samples stay on the nodes.
          runbook_url: docs/operations/runbooks.md#varvearchivedown
      - alert: VarveArchiveDaySetAside
        expr: varve_compactor_set_aside > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} days of tenants could not be merged into the archive."
          description: Queries of these days fail. No sample is lost.
          runbook_url: docs/operations/runbooks.md#varvearchivedaysetaside
      - alert: VarveRetentionShortened
        expr: max(varve_archive_retention_pending_timestamp_seconds) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A shorter retention takes effect at {{ $value | humanizeTimestamp }}.
          description: It will delete data from the archive.
          runbook_url: docs/operations/runbooks.md#varveretentionshortened

  - name: varve-samples
    rules:
      - alert: VarveSamplesDiscarded
        expr: sum by (reason) (rate(varve_gateway_discarded_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} samples a second are not stored: {{ $labels.reason }}"
          description: Their senders do not send them again.
          runbook_url: docs/operations/runbooks.md#varvesamplesdiscarded
      - alert: VarveScrapedPagesDropped
        expr: sum by (instance) (rate(varve_scrape_dropped_pages_total[5m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} loses what it scrapes."
          description: The ingesters have not taken it in time.
          runbook_url: docs/operations/runbooks.md#varvescrapedpagesdropped
      - alert: VarveForwardingLosesSamples
        expr: |
          sum by (remote_name) (rate(prometheus_remote_storage_samples_failed_total{job="varve"}[15m])) > 0
            or sum by (remote_name) (rate(varve_remote_storage_skipped_entries_total[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The remote storage {{ $labels.remote_name }} misses samples.
          description: It refuses them, or was away for too long. Varve itself has them.
          runbook_url: docs/operations/runbooks.md#varveforwardinglosessamples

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
          summary: "{{ $value | humanizePercentage }} of the evaluations of {{ $labels.rule_group }} fail."
          description: Alerts of a rule that fails stay as they are, and its series have gaps.
          runbook_url: docs/operations/runbooks.md#varverulesfail
      - alert: VarveRulesSkipped
        expr: |
          sum by (rule_group) (increase(varve_rule_group_iterations_missed_total[1h]))
            / sum by (rule_group) (increase(varve_rule_group_iterations_total[1h])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the evaluations of {{ $labels.rule_group }} are skipped."
          description: The group takes longer than its interval.
          runbook_url: docs/operations/runbooks.md#varverulesskipped
      - alert: VarveRuleFileDiffers
        expr: varve_rules_file_differs == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} is not what holds in the cluster."
          description: The file has no effect.
          runbook_url: docs/operations/runbooks.md#varverulefilediffers
      - alert: VarveNotificationsFail
        expr: sum by (integration, reason) (increase(varve_notifications_failed_total[30m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "People are not notified by {{ $labels.integration }}: {{ $labels.reason }}"
          description: Varve tries again with each interval of a group.
          runbook_url: docs/operations/runbooks.md#varvenotificationsfail
      - alert: VarveAlertsNotSent
        expr: |
          sum by (alertmanager) (rate(varve_notifications_errors_total[5m])) > 0
            or sum by (alertmanager) (rate(varve_notifications_dropped_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.alertmanager }} does not get all alerts."
          description: It is one of those that `alerting` names.
          runbook_url: docs/operations/runbooks.md#varvealertsnotsent
