# Alerts about Varve itself. They expect its scrape job to be named `varve`, as in deploy/prometheus.yml.
#
# `critical` is for paging, `warning` for working hours, and `info` for dashboards and inhibition rules.

groups:
  - name: varve-nodes
    rules:
      # Always fires, as a dead man's switch: if its notifications stop, alerting is down.
      - alert: Watchdog
        expr: vector(1)
        labels:
          severity: info
        annotations:
          summary: The alerting pipeline is working.
          description: This alert always fires. Route it to a service that pages you when its notifications stop.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#watchdog"
      - alert: VarveNodeDown
        expr: up{job="varve"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Varve node {{ $labels.instance }} is down."
          description: In a cluster, the other nodes take over its work.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenodedown"
      # One failed scrape is not enough. If a rollout replaces a pod and the gateway that scraped it, the pod's last sample
      # gets no staleness marker.
      - alert: VarveNodesDown
        expr: count(up{job="varve"} == 0 and count_over_time(up{job="varve"}[10m]) - sum_over_time(up{job="varve"}[10m]) > 1) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} Varve nodes are down."
          description: Partitions that have lost their quorum cannot serve writes or queries.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenodesdown"
      - alert: VarveRestarts
        expr: changes(process_start_time_seconds{job="varve"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          description: The process is crashing or being killed repeatedly.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverestarts"
      - alert: VarveConfigNotLoaded
        expr: prometheus_config_last_reload_successful{job="varve"} == 0 or varve_limits_last_reload_successful{job="varve"} == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} failed to load its configuration."
          description: The node keeps its previous configuration, or runs without the invalid part.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveconfignotloaded"
      - alert: VarveScrapeJobsDiffer
        expr: varve_ingester_scrape_job_sets > 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The gateways have {{ $value }} different sets of scrape jobs.
          description: Some targets may be scraped by too few gateways, or not at all.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvescrapejobsdiffer"
      - alert: VarveCertificateExpiring
        expr: varve_certificate_expiry_timestamp_seconds - time() < clamp_max(varve_certificate_lifetime_seconds / 5, 14 * 86400)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} is about to expire."
          description: New connections fail once it has expired.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvecertificateexpiring"
      - alert: VarveClockWrong
        expr: abs(varve_ingester_clock_ahead_seconds) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          description: At a clock skew of 30 seconds, the node gives up leadership of all partitions.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveclockwrong"

  - name: varve-storage
    rules:
      - alert: VarveDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(varve_ingester_log_sync_seconds_bucket[5m]))) > 0.25
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of disk sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: Every write waits for a disk sync.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvediskslow"
      - alert: VarveReplicaBehind
        expr: varve_ingester_stragglers > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas of partitions led by {{ $labels.instance }} are lagging."
          description: A partition with a lagging replica tolerates one fewer node failure.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvereplicabehind"
      - alert: VarveEntryNotApplied
        expr: varve_ingester_poisoned_entries_total > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} failed to apply {{ $value }} log entries."
          description: This is a bug in Varve. The samples in these entries are missing.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveentrynotapplied"
      - alert: VarveSeriesRefsLow
        expr: varve_ingester_series_refs_left < 5e8
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A partition on {{ $labels.instance }} has {{ $value | humanize }} series refs left."
          description: Refs are not being reused. Without any, the partition rejects new series.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveseriesrefslow"
      - alert: VarveClusterStateStopped
        expr: varve_ingester_meta_group_stopped == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not receiving cluster state updates."
          description: The node uses the last known cluster state.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveclusterstatestopped"
      - alert: VarveArchiveBehind
        expr: max(varve_archive_behind_seconds) > 6 * 3600
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Archiving is {{ $value | humanizeDuration }} behind.
          description: Samples accumulate on the nodes and may fill their disks.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivebehind"
      - alert: VarveArchiveDown
        expr: varve_archive_up == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use the archive: {{ $labels.reason }}"
          description: Queries of archived data may fail, and samples accumulate on the nodes.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivedown"
      - alert: VarveArchiveDaySetAside
        expr: varve_compactor_set_aside > 0
        labels:
          severity: warning
        annotations:
          summary: "Compaction failed for {{ $value }} days of tenant data."
          description: Queries of these days fail. No samples are lost.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvearchivedaysetaside"
      - alert: VarveRecoveryCopyOld
        expr: varve_archive_copy_age_seconds > varve_archive_copy_interval_seconds + 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The last recovery copy of {{ $labels.instance }} is {{ $value | humanizeDuration }} old.
          description: Newer samples, rules and silences cannot be restored from object storage.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverecoverycopyold"
      - alert: VarveDeleteStuck
        expr: max(varve_ingester_delete_overdue_seconds) > 6 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A delete has not advanced for {{ $value | humanizeDuration }}.
          description: Its samples are still stored, and its time range may still reject writes.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvedeletestuck"
      - alert: VarveRetentionShortened
        expr: max(varve_archive_retention_pending_timestamp_seconds > 0 or varve_problem{kind="retention_shortened"} > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A shorter retention was configured.
          description: Data older than the new retention will be deleted. See varve cluster status.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveretentionshortened"

  - name: varve-samples
    rules:
      - alert: VarveSamplesDiscarded
        expr: sum by (reason) (rate(varve_gateway_discarded_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} samples per second are being discarded: {{ $labels.reason }}"
          description: Senders do not retry these samples.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvesamplesdiscarded"
      # New series do not count, and a restarted gateway has filled its cache within the hour.
      - alert: VarveSeriesCacheMisses
        expr: |
          (rate(varve_gateway_series_cache_relearned_total[10m]) > 1000)
            / (rate(varve_gateway_series_cache_hits_total[10m]) + rate(varve_gateway_series_cache_misses_total[10m])) > 0.2
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the series that {{ $labels.instance }} receives are missing from its cache."
          description: A miss takes ten times the CPU time. Configure sender affinity in the load balancer, or raise --gateway.series-cache-entries-max.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveseriescachemisses"
      - alert: VarveScrapedPagesDropped
        expr: sum by (instance) (rate(varve_scrape_dropped_pages_total[5m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is dropping scraped samples."
          description: The ingesters did not accept the samples in time.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvescrapedpagesdropped"
      - alert: VarveForwardingLosesSamples
        expr: |
          sum by (remote_name) (rate(prometheus_remote_storage_samples_failed_total{job="varve"}[15m])) > 0
            or sum by (remote_name) (rate(varve_remote_storage_skipped_entries_total[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Remote write endpoint {{ $labels.remote_name }} is missing samples.
          description: The endpoint rejects them, or was unavailable for too long. The samples are still stored in Varve.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varveforwardinglosessamples"
      - alert: VarveSourceFailing
        expr: |
          varve_source_up == 0
            and (rate(varve_source_request_failures_total[10m]) > 0 or rate(varve_source_probe_failures_total[10m]) > 0 or varve_source_endpoints == 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot read the query source {{ $labels.source }}."
          description: Queries that need the source fail, or return partial results.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvesourcefailing"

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
          summary: "{{ $value | humanizePercentage }} of the evaluations in rule group {{ $labels.rule_group }} are failing."
          description: The alerts of a failing rule keep their current state, and its recorded series have gaps.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulesfail"
      - alert: VarveRulesSkipped
        expr: |
          sum by (rule_group) (increase(varve_rule_group_iterations_missed_total[1h]))
            / sum by (rule_group) (increase(varve_rule_group_iterations_total[1h])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the evaluations in rule group {{ $labels.rule_group }} are skipped."
          description: The group takes longer to evaluate than its interval.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulesskipped"
      - alert: VarveRuleFileDiffers
        expr: varve_rules_file_differs == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Rule file {{ $labels.file }} on {{ $labels.instance }} differs from the active version."
          description: This node's copy of the file has no effect.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varverulefilediffers"
      - alert: VarveNotificationsFail
        expr: sum by (integration, reason) (increase(varve_notifications_failed_total[30m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Notifications via {{ $labels.integration }} are failing: {{ $labels.reason }}"
          description: Varve retries at every group_interval.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvenotificationsfail"
      - alert: VarveAlertsNotSent
        expr: |
          sum by (alertmanager) (rate(varve_notifications_errors_total[5m])) > 0
            or sum by (alertmanager) (rate(varve_notifications_dropped_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Some alerts are not delivered to {{ $labels.alertmanager }}."
          description: This is an external Alertmanager from the `alerting` section of the configuration.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#varvealertsnotsent"
