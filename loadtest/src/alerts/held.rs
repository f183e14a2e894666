//! Alerts that last: what they take in memory, and how long it takes to judge them by a thousand silences.

use std::path::Path;

use anyhow::ensure;
use model::calendar::rfc3339;
use serde_json::{Value, json};
use testkit::clock::{Stopwatch, now_ms};
use testkit::query::QueryClient;

use super::site::AlertingSite;
use crate::counters::Counters;
use crate::report::Report;

const ALERTS: u32 = 100_000;
/// So many of them are judged.
const JUDGED: u32 = 10_000;
const SILENCES: u32 = 1_000;
/// Alerts have so many names, and each silence is about one of them.
const NAMES: u32 = 1_000;
const ALERTS_PER_REQUEST: u32 = 1_000;
const REPETITIONS: usize = 9;
const ALLOCATED: &str = "varve_memory_allocated_bytes";

/// Posts alerts and silences to a new node.
pub(super) fn measure(varve: &Path, report: &mut Report) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let site = AlertingSite::start(varve, folder.path(), &[], false)?;
    let client = QueryClient::new(&site.urls[0]);
    let before = Counters::read(&site.urls)?.sum(ALLOCATED);
    report.tell(&format!("matching {SILENCES} silences against {JUDGED} alerts"))?;
    post_alerts(&client, 0, JUDGED)?;
    for number in 0..SILENCES {
        post(&client, "/api/v2/silences", &silence(number))?;
    }
    // Nothing is shown, so that the time is that of judging.
    let (silent, took_ms) = (ask(&client, "true")?, judge(&client)?);
    ensure!(
        silent.0 == SILENCES as usize,
        "{SILENCES} alerts should be silenced, and {} are",
        silent.0
    );
    report.add("1,000 silences and 10,000 alerts matched", "< 50 ms", format!("{took_ms:.1} ms"));

    report.tell(&format!("{ALERTS} alerts are held"))?;
    post_alerts(&client, JUDGED, ALERTS)?;
    let bytes = Counters::read(&site.urls)?.sum(ALLOCATED) - before;
    report.add("100,000 alerts held, memory", "≤ 200 MB", format!("{:.0} MB", bytes / 1e6));
    Ok(())
}

/// The median of some attempts, in milliseconds.
fn judge(client: &QueryClient) -> anyhow::Result<f64> {
    let times = (0..REPETITIONS).map(|_| Ok(ask(client, "false")?.1));
    let mut times = times.collect::<anyhow::Result<Vec<f64>>>()?;
    times.sort_by(f64::total_cmp);
    Ok(times[REPETITIONS / 2])
}

/// Asks for those alerts that are not active, with or without silent ones: how many there are, and how long that takes.
fn ask(client: &QueryClient, silenced: &str) -> anyhow::Result<(usize, f64)> {
    let watch = Stopwatch::start();
    let (status, text) =
        client.get("/api/v2/alerts", &[("active", "false"), ("silenced", silenced)])?;
    let took_ms = watch.seconds() * 1e3;
    ensure!(status == 200, "{status}: {text}");
    let alerts: Vec<Value> = serde_json::from_str(&text)?;
    Ok((alerts.len(), took_ms))
}

fn post_alerts(client: &QueryClient, from: u32, to: u32) -> anyhow::Result<()> {
    for first in (from..to).step_by(ALERTS_PER_REQUEST as usize) {
        let alerts: Vec<Value> = (first..to.min(first + ALERTS_PER_REQUEST)).map(alert).collect();
        post(client, "/api/v2/alerts", &Value::from(alerts))?;
    }
    Ok(())
}

fn post(client: &QueryClient, path: &str, body: &Value) -> anyhow::Result<()> {
    let (status, text) = client.post_json(path, body)?;
    ensure!(status == 200, "{path} answers {status}: {text}");
    Ok(())
}

/// An alert as usual fleets have them.
fn alert(number: u32) -> Value {
    json!({
        "labels": {
            "alertname": format!("Alert{}", number % NAMES),
            "cluster": "prod-eu-1",
            "environment": "production",
            "instance": format!("host-{:05}.example.net:9100", number / NAMES),
            "job": "node",
            "severity": "warning",
        },
        "annotations": {
            "summary": format!("something is wrong on host {}", number / NAMES),
            "runbook_url": "https://runbooks.example.net/something-is-wrong",
        },
        "generatorURL": "http://prometheus.example.net/graph?g0.expr=something&g0.tab=1",
    })
}

/// One that is about a single alert.
fn silence(number: u32) -> Value {
    let date = |after_ms: i64| rfc3339(now_ms() + after_ms);
    let name = format!("Alert{}", number % NAMES);
    json!({
        "matchers": [
            { "name": "alertname", "value": name, "isRegex": false, "isEqual": true },
            { "name": "instance", "value": "host-00000\\..+", "isRegex": true, "isEqual": true },
        ],
        "startsAt": date(0),
        "endsAt": date(3_600_000),
        "createdBy": "loadtest",
        "comment": "it is known",
    })
}
