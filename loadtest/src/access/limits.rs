//! How long it takes to reload the limits of 10,000 tenants, and whether requests notice.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::ensure;
use testkit::clock::Stopwatch;
use testkit::query::QueryClient;

use super::start_node;
use crate::blast::join;
use crate::report::Report;

const TENANTS: u32 = 10_000;
const RELOADS: u32 = 21;

pub(super) fn measure(varve: &Path, folder: &Path, report: &mut Report) -> anyhow::Result<()> {
    report.tell("the limits of 10,000 tenants are reloaded")?;
    let path = folder.join("limits.yml");
    let versions: Vec<String> = (0..=RELOADS).map(limits_file).collect();
    fs::write(&path, &versions[0])?;
    let flags = [&*format!("--limits.file={}", path.display()), "--web.enable-lifecycle"];
    let node = start_node(varve, folder.join("limits"), &flags)?;
    let has_ended = AtomicBool::new(false);
    let (reloads_ms, waits_ms) = thread::scope(|scope| {
        let asker = scope.spawn(|| ask_until(&node.url, &has_ended));
        let reloads = versions[1..].iter().map(|text| reload(&node.url, &path, text));
        let reloads_ms = reloads.collect::<anyhow::Result<Vec<f64>>>();
        has_ended.store(true, Ordering::Relaxed);
        (reloads_ms, join(asker))
    });
    let shown = |mut times_ms: Vec<f64>, percent: usize| {
        times_ms.sort_by(f64::total_cmp);
        format!("{:.1} ms", times_ms[(times_ms.len() - 1) * percent / 100])
    };
    let waits_ms = waits_ms?;
    report.add("10,000 tenants with 3 limits each: a reload", "< 100 ms", shown(reloads_ms?, 50));
    report.add("… a request for limits meanwhile, p99", "", shown(waits_ms.clone(), 99));
    report.add("… the longest", "less than a reload", shown(waits_ms, 100));
    Ok(())
}

/// Each `version` changes the limits of every tenant.
fn limits_file(version: u32) -> String {
    let limits = |tenant: u32| {
        let (rate, series) = (10_000 + tenant + version, 100_000 + tenant);
        format!(
            "  team-{tenant}:\n    ingestion_rate: {rate}\n    max_global_series_per_user: {series}\n    \
             max_concurrent_queries: 5\n"
        )
    };
    format!("overrides:\n{}", (0..TENANTS).map(limits).collect::<String>())
}

/// Has the node take up this file; returns how long that took, in milliseconds.
fn reload(url: &str, path: &Path, text: &str) -> anyhow::Result<f64> {
    fs::write(path, text)?;
    let watch = Stopwatch::start();
    let (status, answer) = QueryClient::new(url).post("/-/reload")?;
    ensure!(status == 200, "a reload gets {status}: {answer}");
    Ok(watch.seconds() * 1e3)
}

/// Asks for limits again and again; returns how long each answer took, in milliseconds.
fn ask_until(url: &str, has_ended: &AtomicBool) -> anyhow::Result<Vec<f64>> {
    let (client, mut waits_ms) = (QueryClient::new(url), Vec::new());
    while waits_ms.is_empty() || !has_ended.load(Ordering::Relaxed) {
        let watch = Stopwatch::start();
        let (status, answer) = client.get("/api/v1/user_limits", &[])?;
        ensure!(status == 200, "a request for limits gets {status}: {answer}");
        waits_ms.push(watch.seconds() * 1e3);
    }
    Ok(waits_ms)
}
