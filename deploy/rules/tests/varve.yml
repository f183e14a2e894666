# varve test rules deploy/rules/tests/*.yml

rule_files: [../varve.yml]

tests:
  - name: certificates expire, and short-lived ones are renewed in time
    interval: 1m
    input_series:
      - { series: 'varve_certificate_expiry_timestamp_seconds{certificate="cluster"}', values: 1123200x10 }
      - { series: 'varve_certificate_lifetime_seconds{certificate="cluster"}', values: 31536000x10 }
      - { series: 'varve_certificate_expiry_timestamp_seconds{certificate="cluster_ca"}', values: 1296000x10 }
      - { series: 'varve_certificate_lifetime_seconds{certificate="cluster_ca"}', values: 31536000x10 }
      - { series: 'varve_certificate_expiry_timestamp_seconds{certificate="web"}', values: 28800x10 }
      - { series: 'varve_certificate_lifetime_seconds{certificate="web"}', values: 86400x10 }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (certificate) (ALERTS{alertname="VarveCertificateExpiring", alertstate="firing"})
        exp_samples:
          - { labels: '{certificate="cluster"}', value: 1 }

  - name: lasting cache misses are reported, but not new series, a restart or a small load
    interval: 1m
    input_series:
      - { series: 'varve_gateway_series_cache_hits_total{instance="balanced"}', values: 0+420000x180 }
      - { series: 'varve_gateway_series_cache_misses_total{instance="balanced"}', values: 0+180000x180 }
      - { series: 'varve_gateway_series_cache_relearned_total{instance="balanced"}', values: 0+180000x180 }
      - { series: 'varve_gateway_series_cache_hits_total{instance="churning"}', values: 0+300000x180 }
      - { series: 'varve_gateway_series_cache_misses_total{instance="churning"}', values: 0+300000x180 }
      - { series: 'varve_gateway_series_cache_relearned_total{instance="churning"}', values: 0x180 }
      - { series: 'varve_gateway_series_cache_hits_total{instance="small"}', values: 0+600x180 }
      - { series: 'varve_gateway_series_cache_misses_total{instance="small"}', values: 0+6000x180 }
      - { series: 'varve_gateway_series_cache_relearned_total{instance="small"}', values: 0+6000x180 }
      - { series: 'varve_gateway_series_cache_hits_total{instance="restarted"}', values: 0+600000x59 0+200000x44 9400000+600000x75 }
      - { series: 'varve_gateway_series_cache_misses_total{instance="restarted"}', values: 0x59 0+400000x44 17600000x75 }
      - { series: 'varve_gateway_series_cache_relearned_total{instance="restarted"}', values: 0x59 0+400000x44 17600000x75 }
    promql_expr_test:
      - eval_time: 3h
        expr: count by (instance) (count_over_time(ALERTS{alertname="VarveSeriesCacheMisses", alertstate="firing"}[3h]))
        exp_samples:
          - { labels: '{instance="balanced"}', value: 1 }

  - name: all is well
    interval: 1m
    input_series:
      - { series: 'up{job="varve", instance="a"}', values: 1x120 }
      - { series: 'process_start_time_seconds{job="varve", instance="a"}', values: 1e9x60 2e9x60 }
      - { series: 'prometheus_config_last_reload_successful{job="varve", instance="a"}', values: 1x120 }
      - { series: 'varve_ingester_scrape_job_sets{instance="a"}', values: 1x120 }
      - { series: 'varve_ingester_clock_ahead_seconds{instance="a"}', values: 9x120 }
      - { series: 'varve_ingester_log_sync_seconds_bucket{instance="a", le="0.1"}', values: 0+60x120 }
      - { series: 'varve_ingester_log_sync_seconds_bucket{instance="a", le="+Inf"}', values: 0+60x120 }
      - { series: 'varve_ingester_stragglers{instance="a"}', values: 0x120 }
      - { series: 'varve_ingester_poisoned_entries_total{instance="a"}', values: 0x120 }
      - { series: 'varve_ingester_series_refs_left{instance="a"}', values: 1.8e9x120 }
      - { series: 'varve_ingester_meta_group_stopped{instance="a"}', values: 0x120 }
      - { series: 'varve_archive_behind_seconds{instance="a"}', values: 21600x120 }
      - { series: 'varve_archive_copy_age_seconds{instance="a"}', values: 360x120 }
      - { series: 'varve_ingester_delete_overdue_seconds{instance="a"}', values: 21600x120 }
      - { series: 'varve_archive_copy_interval_seconds{instance="a"}', values: 300x120 }
      - { series: 'varve_archive_up{instance="a"}', values: 1x120 }
      - { series: 'varve_compactor_set_aside{instance="a"}', values: 0x120 }
      - { series: 'varve_archive_retention_pending_timestamp_seconds{instance="a"}', values: 0x120 }
      - { series: 'varve_gateway_discarded_total{instance="a", reason="err-varve-invalid-labels"}', values: 7x120 }
      - { series: 'varve_scrape_dropped_pages_total{instance="a"}', values: 7x120 }
      - { series: 'prometheus_remote_storage_samples_failed_total{job="varve", remote_name="b"}', values: 7x120 }
      - { series: 'varve_remote_storage_skipped_entries_total{remote_name="b"}', values: 7x120 }
      - { series: 'varve_rule_evaluations_total{rule_group="f;g"}', values: 0+100x120 }
      - { series: 'varve_rule_evaluation_failures_total{rule_group="f;g"}', values: 0+9x120 }
      - { series: 'varve_rule_group_iterations_total{rule_group="f;g"}', values: 0+100x120 }
      - { series: 'varve_rule_group_iterations_missed_total{rule_group="f;g"}', values: 0+9x120 }
      - { series: 'varve_notifications_failed_total{integration="webhook", reason="other"}', values: 7x120 }
      - { series: 'varve_notifications_errors_total{alertmanager="c"}', values: 7x120 }
      - { series: 'varve_notifications_dropped_total{alertmanager="c"}', values: 7x120 }
    promql_expr_test:
      - eval_time: 2h
        expr: count by (alertname) (ALERTS)
        exp_samples:
          - { labels: '{alertname="Watchdog"}', value: 1 }

  - name: nothing is well
    external_url: http://varve.example
    interval: 1m
    input_series:
      - { series: 'up{job="varve", instance="a"}', values: 0x120 }
      - { series: 'up{job="varve", instance="b"}', values: 0x120 }
      - { series: 'process_start_time_seconds{job="varve", instance="a"}', values: 0+600x120 }
      - { series: 'prometheus_config_last_reload_successful{job="varve", instance="a"}', values: 0x120 }
      - { series: 'varve_ingester_scrape_job_sets{instance="a"}', values: 2x120 }
      - { series: 'varve_ingester_clock_ahead_seconds{instance="a"}', values: -90x120 }
      - { series: 'varve_ingester_log_sync_seconds_bucket{instance="a", le="0.1"}', values: 0x120 }
      - { series: 'varve_ingester_log_sync_seconds_bucket{instance="a", le="0.6"}', values: 0+60x120 }
      - { series: 'varve_ingester_log_sync_seconds_bucket{instance="a", le="+Inf"}', values: 0+60x120 }
      - { series: 'varve_ingester_stragglers{instance="a"}', values: 1x120 }
      - { series: 'varve_ingester_poisoned_entries_total{instance="a"}', values: 1x120 }
      - { series: 'varve_ingester_series_refs_left{instance="a"}', values: 4e8x120 }
      - { series: 'varve_ingester_meta_group_stopped{instance="a"}', values: 1x120 }
      - { series: 'varve_archive_behind_seconds{instance="a"}', values: 25200x120 }
      - { series: 'varve_archive_copy_age_seconds{instance="a"}', values: 361x120 }
      - { series: 'varve_ingester_delete_overdue_seconds{instance="a"}', values: 21601x120 }
      - { series: 'varve_archive_copy_interval_seconds{instance="a"}', values: 300x120 }
      - { series: 'varve_archive_up{instance="a", reason="err-varve-archive-away"}', values: 0x120 }
      - { series: 'varve_compactor_set_aside{instance="a"}', values: 1x120 }
      - { series: 'varve_archive_retention_pending_timestamp_seconds{instance="a"}', values: 86400x120 }
      - { series: 'varve_gateway_discarded_total{instance="a", reason="err-varve-invalid-labels"}', values: 0+60x120 }
      - { series: 'varve_scrape_dropped_pages_total{instance="a"}', values: 0+1x120 }
      - { series: 'prometheus_remote_storage_samples_failed_total{job="varve", remote_name="b"}', values: 0+1x120 }
      - { series: 'varve_remote_storage_skipped_entries_total{remote_name="c"}', values: 0+1x120 }
      - { series: 'varve_rule_evaluations_total{rule_group="f;g"}', values: 0+100x120 }
      - { series: 'varve_rule_evaluation_failures_total{rule_group="f;g"}', values: 0+50x120 }
      - { series: 'varve_rule_group_iterations_total{rule_group="f;g"}', values: 0+100x120 }
      - { series: 'varve_rule_group_iterations_missed_total{rule_group="f;g"}', values: 0+50x120 }
      - { series: 'varve_rules_file_differs{instance="a", file="f"}', values: 1x120 }
      - { series: 'varve_source_up{source="failing"}', values: 0x120 }
      - { series: 'varve_source_request_failures_total{source="failing"}', values: 0+1x120 }
      - { series: 'varve_source_up{source="undiscovered"}', values: 0x120 }
      - { series: 'varve_source_endpoints{source="undiscovered"}', values: 0x120 }
      - { series: 'varve_source_up{source="probed"}', values: 0x120 }
      - { series: 'varve_source_probe_failures_total{source="probed"}', values: 0+1x120 }
      - { series: 'varve_source_up{source="idle"}', values: 0x120 }
      - { series: 'varve_source_request_failures_total{source="idle"}', values: 1x120 }
      - { series: 'varve_notifications_failed_total{integration="webhook", reason="serverError"}', values: 0+1x120 }
      - { series: 'varve_notifications_errors_total{alertmanager="d"}', values: 0+1x120 }
      - { series: 'varve_notifications_dropped_total{alertmanager="e"}', values: 0+1x120 }
    promql_expr_test:
      - eval_time: 2h
        expr: count by (severity, alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="VarveAlertsNotSent", severity="warning"}', value: 2 }
          - { labels: '{alertname="VarveArchiveBehind", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveArchiveDaySetAside", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveArchiveDown", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveClockWrong", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveClusterStateStopped", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveConfigNotLoaded", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveDeleteStuck", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveDiskSlow", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveEntryNotApplied", severity="critical"}', value: 1 }
          - { labels: '{alertname="VarveForwardingLosesSamples", severity="warning"}', value: 2 }
          - { labels: '{alertname="VarveNodeDown", severity="warning"}', value: 2 }
          - { labels: '{alertname="VarveNodesDown", severity="critical"}', value: 1 }
          - { labels: '{alertname="VarveNotificationsFail", severity="critical"}', value: 1 }
          - { labels: '{alertname="VarveRecoveryCopyOld", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveReplicaBehind", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveRestarts", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveRetentionShortened", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveRuleFileDiffers", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveRulesFail", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveSourceFailing", severity="warning"}', value: 3 }
          - { labels: '{alertname="VarveRulesSkipped", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveSamplesDiscarded", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveScrapeJobsDiffer", severity="warning"}', value: 1 }
          - { labels: '{alertname="VarveScrapedPagesDropped", severity="critical"}', value: 1 }
          - { labels: '{alertname="VarveSeriesRefsLow", severity="warning"}', value: 1 }
          - { labels: '{alertname="Watchdog", severity="info"}', value: 1 }
    alert_rule_test:
      - eval_time: 2h
        alertname: VarveDiskSlow
        exp_alerts:
          - exp_labels: { instance: a, severity: warning }
            exp_annotations:
              summary: The 99th percentile of disk sync latency on a is 595ms.
              description: Every write waits for a disk sync.
              runbook_url: http://varve.example/docs/operations/runbooks.md#varvediskslow

  - name: pods that a rollout has replaced are not down
    interval: 15s
    input_series:
      - { series: 'up{job="varve", instance="a"}', values: 1x8 0 }
      - { series: 'up{job="varve", instance="b"}', values: 1x8 0 }
    alert_rule_test:
      - { eval_time: 5m, alertname: VarveNodesDown, exp_alerts: [] }
