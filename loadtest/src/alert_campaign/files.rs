//! The configuration that Varve and the reference have in common.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Between scrapes, and between evaluations.
pub(super) const INTERVAL: Duration = Duration::from_secs(2);
pub(super) const LOOKBACK_DELTA: Duration = Duration::from_secs(20);

pub(super) const WATCHDOG: &str = "Watchdog";
/// Alerts that fire from the start, and through every outage.
pub(super) const STANDING_ALERTS: [&str; 3] = [WATCHDOG, "Standing", "StandingSum"];
/// Alerts that fire during an incident.
pub(super) const INCIDENT_ALERTS: [&str; 9] =
    ["Threshold", "Vanishing", "Sum", "Rate", "Lasting", "Unless", "Absent", "Recorded", "Down"];

/// `Spike` is only ever pending. The recording rule has its first result in an incident, so it needs a new series then.
const RULES: &str = r#"
groups:
- name: campaign
  rules:
  - {alert: Watchdog, expr: vector(1)}
  - {alert: Standing, expr: standing > 0}
  - {alert: StandingSum, expr: sum(standing) > 0, for: 2s}
  - {alert: Threshold, expr: failing > 0}
  - {alert: Vanishing, expr: batch_failed > 0}
  - {alert: Sum, expr: sum by (job) (failing) > 0}
  - {alert: Rate, expr: 'rate(errors_total[10s]) > 0'}
  - {alert: Lasting, expr: avg(failing) > 0, for: 6s}
  - {alert: Unless, expr: failing > 0 unless on () maintenance}
  - {alert: Absent, expr: absent(heartbeat)}
  - {record: 'job:failing:sum', expr: sum by (job) (failing > 0)}
  - {alert: Recorded, expr: 'job:failing:sum > 0'}
  - {alert: Down, expr: 'up{job="flaky"} == 0'}
  - {alert: NewTargetDown, expr: 'up{job="new"} == 0'}
  - {alert: Spike, expr: avg(spiking) > 0, for: 10s}
"#;

pub(super) fn flags() -> [String; 2] {
    let lookback = format!("--query.lookback-delta={}s", LOOKBACK_DELTA.as_secs());
    [lookback, "--web.enable-lifecycle".to_owned()]
}

/// Writes the directory `rules` and an `alertmanager.yml` that notifies `webhook`.
pub(super) fn write_rules_and_routes(folder: &Path, webhook: &str) -> anyhow::Result<()> {
    fs::create_dir_all(folder.join("rules"))?;
    fs::write(folder.join("rules/campaign.yml"), RULES)?;
    let routes = format!(
        "route:
  receiver: webhook
  group_by: [alertname]
  group_wait: 0s
  group_interval: 1s
  routes: [{{matchers: [alertname={WATCHDOG}], repeat_interval: 2s}}]
receivers: [{{name: webhook, webhook_configs: [{{url: '{webhook}'}}]}}]
"
    );
    Ok(fs::write(folder.join("alertmanager.yml"), routes)?)
}

/// Makes the rules in `folder` global, and returns the section of `prometheus.yml` with their source. Prometheus knows neither.
pub(super) fn write_global_rules(folder: &Path, source: SocketAddr) -> anyhow::Result<String> {
    let keys = "  sources: all\n  partial_response_strategy: warn\n";
    fs::write(folder.join("rules/campaign.yml"), format!("{RULES}{keys}"))?;
    let source = format!(
        "{{name: us, type: varve, urls: ['http://{source}'], labels: {{region: us}}, optional: true}}"
    );
    Ok(format!("query: {{labels: {{region: eu}}, sources: [{source}]}}\n"))
}

pub(super) fn prometheus_yml(jobs: &[String]) -> String {
    let seconds = INTERVAL.as_secs();
    let global = format!("{{scrape_interval: {seconds}s, evaluation_interval: {seconds}s}}");
    let text = format!("global: {global}\nrule_files: [rules/*.yml]\n");
    if jobs.is_empty() { text } else { format!("{text}scrape_configs: [{}]\n", jobs.join(", ")) }
}

/// A scrape job. With tenancy, its series belong to the tenant `team`.
pub(super) fn job(name: &str, target: SocketAddr) -> String {
    let group = format!("{{targets: ['{target}'], labels: {{__tenant_id__: team}}}}");
    format!("{{job_name: {name}, static_configs: [{group}]}}")
}
