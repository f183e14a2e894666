//! Recording and alerting rules over the live series, their webhook, and a silence.
//!
//! No rule has a result before the live series begin, so a day that is backfilled before then has the newest samples.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::calendar::rfc3339;
use serde_json::{Value, json};
use testkit::clock::now_ms;
use testkit::query::{QueryClient, milliseconds};
use testkit::webhooks::WebhookSink;

use super::DAY_MS;

/// A node's rules have moved, and were evaluated again, within this time.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The recorded series that are checked, with the intervals of their groups.
const RECORDED: [(&str, i64); 2] = [("live:pressure:count", 10_000), ("live:latency:p99", 30_000)];

const RULES: &str = r#"
groups:
- name: standing
  interval: 10s
  rules:
  - {record: 'live:pressure:count', expr: 'count(node_pressure_ratio{run="live"})'}
  - {alert: Standing, expr: 'live:pressure:count > 0', for: 10s}
  - {alert: Silenced, expr: 'live:pressure:count > 0'}
- name: hosts
  interval: 30s
  rules:
  - {record: 'instance:cpu:rate5m', expr: 'sum by (instance, mode) (rate(node_cpu_seconds_total[5m]))'}
  - {alert: HighPressure, expr: 'avg by (instance) (node_pressure_ratio) > 60', for: 30s}
- name: requests
  interval: 30s
  rules:
  - {record: 'handler:latency:rate5m', expr: 'sum by (handler, le) (rate(http_request_duration_seconds_bucket[5m]))'}
  - {record: 'live:latency:p99', expr: 'histogram_quantile(0.99, sum by (le) (handler:latency:rate5m))'}
"#;

/// Writes the configuration files, and returns the flags that name them.
pub(super) fn configure(folder: &Path, webhook: &WebhookSink) -> anyhow::Result<[String; 2]> {
    let routes = format!(
        "route: {{receiver: webhook, group_by: [alertname], group_wait: 0s, group_interval: 1s}}\n\
         receivers: [{{name: webhook, webhook_configs: [{{url: '{}'}}]}}]\n",
        webhook.url
    );
    fs::write(folder.join("rules.yml"), RULES)?;
    fs::write(folder.join("prometheus.yml"), "rule_files: [rules.yml]\n")?;
    fs::write(folder.join("alertmanager.yml"), routes)?;
    let folder = folder.display();
    Ok([
        format!("--config.file={folder}/prometheus.yml"),
        format!("--alertmanager.config-file={folder}/alertmanager.yml"),
    ])
}

pub(super) fn create_silence(url: &str) -> anyhow::Result<()> {
    let silence = json!({
        "matchers": [{ "name": "alertname", "value": "Silenced", "isRegex": false }],
        "startsAt": rfc3339(now_ms()),
        "endsAt": rfc3339(now_ms() + DAY_MS),
        "createdBy": "loadtest",
        "comment": "must last for the whole run",
    });
    let (status, text) = QueryClient::new(url).post_json("/api/v2/silences", &silence)?;
    ensure!(status == 200, "cannot create a silence: {status} {text}");
    Ok(())
}

/// Checks that a node lists all rules as healthy, the standing alert as firing, and the silence as active.
pub(super) fn check_apis(url: &str) -> anyhow::Result<()> {
    let client = QueryClient::new(url);
    let listed: Value = client.data("/api/v1/rules", &[])?;
    let groups = items(&listed["groups"])
        .filter(|group| group["file"].as_str().is_some_and(|file| file.ends_with("rules.yml")));
    let healthy =
        groups.flat_map(|group| items(&group["rules"])).filter(|rule| rule["health"] == "ok");
    ensure!(healthy.count() == RULES.matches("expr:").count(), "{url} has the rules {listed}");
    let alerts: Value = client.data("/api/v1/alerts", &[])?;
    let standing = items(&alerts["alerts"])
        .filter(|alert| alert["labels"]["alertname"] == "Standing" && alert["state"] == "firing");
    ensure!(standing.count() == 1, "{url} has the alerts {alerts}");
    let silences: Value = serde_json::from_str(&client.get("/api/v2/silences", &[])?.1)?;
    ensure!(silences[0]["status"]["state"] == "active", "{url} has the silences {silences}");
    Ok(())
}

/// Checks the recorded series for gaps. A group may miss one evaluation when it moves to another node, but not two in a row.
pub(super) fn check_recorded(url: &str, start_ms: i64, end_ms: i64) -> anyhow::Result<String> {
    let mut summary = Vec::new();
    for (name, interval_ms) in RECORDED {
        let found =
            QueryClient::new(url).matrix(&format!("{name}[{}ms]", end_ms - start_ms), end_ms)?;
        let series = found.first().with_context(|| format!("{name} has no samples"))?;
        let mut times_ms: Vec<i64> =
            series.values.iter().map(|(at, _)| milliseconds(*at)).collect();
        // The first result needs samples of the live series.
        times_ms.extend([start_ms + interval_ms, end_ms]);
        times_ms.sort_unstable();
        let gaps = times_ms.windows(2).map(|pair| (pair[1] - pair[0], pair[0]));
        let missed = gaps.clone().filter(|(gap_ms, _)| *gap_ms == 2 * interval_ms).count();
        let (gap_ms, after_ms) = gaps.max().unwrap_or_default();
        ensure!(gap_ms <= 2 * interval_ms, "{name} has a gap of {gap_ms} ms after {after_ms}");
        summary.push(format!("{name} has {} samples and lacks {missed}", series.values.len()));
    }
    Ok(summary.join("; "))
}

/// Checks that the standing alert was sent and never resolved, and that the silenced one was never sent.
pub(super) fn check_notifications(webhook: &WebhookSink) -> anyhow::Result<String> {
    let received = webhook.received();
    let about = |name| received.iter().filter(move |it| it.is_about("alertname", name));
    let resolved = about("Standing").find(|it| it.alerts("resolved").next().is_some());
    ensure!(resolved.is_none(), "the standing alert was resolved: {resolved:?}");
    ensure!(about("Silenced").count() == 0, "the silenced alert was sent");
    let keys: BTreeSet<_> = about("Standing").map(|it| &it.key).collect();
    ensure!(keys.len() == 1, "the standing alert has {} notifications instead of one", keys.len());
    let names: BTreeSet<_> =
        received.iter().filter_map(|it| it.body["groupLabels"]["alertname"].as_str()).collect();
    Ok(format!("{} notifications, about {names:?}", received.len()))
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
