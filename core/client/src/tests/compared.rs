//! Prometheus and this client request the same unusual servers with the same settings.

mod certificates;
mod generated;
mod openssl;
mod responses;

use std::collections::BTreeMap;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::*;

/// What every server sends.
const PAGE: &str = "metric 123\n";

struct Target {
    name: String,
    scheme: &'static str,
    address: String,
    settings: Value,
    verdict: Verdict,
}

/// The texts are part of our error.
#[derive(Debug, Clone, Copy)]
enum Verdict {
    Up,
    Down(&'static str),
    /// Down here, but up in at least some versions of Prometheus.
    Unsupported(&'static str),
}

async fn compare(targets: &[Target]) {
    let mut differences = Vec::new();
    for Target { name, scheme, address, settings, verdict } in targets {
        let url = format!("{scheme}://{address}/metrics");
        match (verdict, ask(&client(&settings.to_string()), url).await) {
            (Verdict::Up, Ok(page)) if page == PAGE => {}
            (Verdict::Down(text) | Verdict::Unsupported(text), Err(error))
                if error.contains(text) => {}
            (_, result) => {
                differences.push(format!("{name}: expected {verdict:?}, got {result:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    for (Target { name, verdict, .. }, error) in
        targets.iter().zip(prometheus_verdicts(targets).await)
    {
        if matches!((verdict, error.is_empty()), (Verdict::Up, false) | (Verdict::Down(_), true)) {
            differences.push(format!("{name}: expected {verdict:?}, Prometheus has {error:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// As [`prometheus_errors`]. A timeout on a busy machine is not a verdict, so those targets get another round.
async fn prometheus_verdicts(targets: &[Target]) -> Vec<String> {
    let mut errors = vec![DEADLINE_EXCEEDED.to_owned(); targets.len()];
    let mut undecided: Vec<_> = (0..targets.len()).collect();
    while !undecided.is_empty() {
        let round: Vec<_> = undecided.iter().map(|index| &targets[*index]).collect();
        for (index, error) in prometheus_errors(&round).await {
            errors[undecided[index]] = error;
        }
        undecided.retain(|index| errors[*index].contains(DEADLINE_EXCEEDED));
        assert!(undecided.len() < round.len(), "Prometheus times out: {}", round[0].name);
    }
    errors
}

/// The scrape error of each target; empty if it is up.
async fn prometheus_errors(targets: &[&Target]) -> BTreeMap<usize, String> {
    let jobs = targets.iter().enumerate().map(|(index, target)| {
        let mut job = target.settings.clone();
        job["job_name"] = index.to_string().into();
        job["scheme"] = target.scheme.into();
        job["static_configs"] = json!([{"targets": [target.address]}]);
        job
    });
    let config =
        json!({"global": {"scrape_interval": "5s"}, "scrape_configs": jobs.collect::<Value>()});
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("prometheus.yml"), config.to_string()).unwrap();
    let mut prometheus = Command::new("prometheus")
        .args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=tsdb",
            "--web.listen-address=127.0.0.1:0",
        ])
        .current_dir(&directory)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(prometheus.stderr.take().unwrap()).lines();
    let url = loop {
        let line = log.next_line().await.unwrap().expect("Prometheus has exited");
        if let Some((_, address)) = line.split_once("\"Listening on\" address=") {
            break format!("http://{address}/api/v1/targets");
        }
    };
    let (client, mut errors) = (client("{}"), BTreeMap::new());
    let mut polls = tokio::time::interval(Duration::from_secs(1));
    polls.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while errors.len() < targets.len() {
        tokio::select! {
            line = log.next_line() => {
                let line = line.unwrap().expect("Prometheus has exited");
                assert!(!line.contains("level=error"), "{line}");
                continue;
            }
            _ = polls.tick() => {}
        }
        let response: Value =
            serde_json::from_str(&ask(&client, &url).await.unwrap()).unwrap_or_default();
        for target in response["data"]["activeTargets"].as_array().into_iter().flatten() {
            let text = |key: &str| target[key].as_str().unwrap();
            if text("health") != "unknown" {
                errors
                    .entry(text("scrapePool").parse().unwrap())
                    .or_insert_with(|| text("lastError").to_owned());
            }
        }
    }
    errors
}
