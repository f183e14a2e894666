//! Waits for the work that a server does after its last write, so that it is neither left out of costs nor disturbs queries.

use std::time::Duration;

use anyhow::ensure;
use model::Day;
use testkit::clock::{Stopwatch, pause};
use testkit::query::QueryClient;

use crate::counters::Counters;
use crate::overview::Overview;
use crate::year::load::HOUR_MS;

/// Varve writes a checkpoint within a minute of the last sample. Block compaction and log truncation follow it.
pub(crate) const CHECKPOINT_WAIT: Duration = Duration::from_secs(65);
/// A day has left the node so long after its end: `--archive.late`, one window, and the merge of the next day. Beside a local
/// archive it can leave sooner, but not in 0.3.0, which `--before` may run. The wait for idle servers covers that.
const ARCHIVE_DELAY_MS: i64 = 38 * HOUR_MS;
/// Gauges of either product that are 0 or absent without background work.
const PENDING: [&str; 4] = [
    "varve_ingester_block_compaction_pending_windows",
    "varve_archive_behind_seconds",
    "vm_active_merges",
    "vm_pending_rows",
];
/// Counters that increase during background work.
const PROGRESS: [&str; 3] =
    ["varve_archive_shipments_total", "varve_compactor_samples_total", "vm_merges_total"];
/// Longer than the pauses between steps of background work, which are 5 s in both products.
const IDLE_TIME: Duration = Duration::from_secs(6);
/// Share of a core above which a server is busy with work that has no metric, such as RocksDB's compactions.
const IDLE_CPU_MAX: f64 = 0.05;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Makes buffered samples visible to queries, which otherwise takes seconds.
pub(crate) fn flush_victoria_metrics(url: &str) -> anyhow::Result<()> {
    let (status, body) = QueryClient::new(url).get("/internal/force_flush", &[])?;
    ensure!(status == 200, "VictoriaMetrics does not flush: {status} {body}");
    Ok(())
}

/// Waits until the old days of samples from `start_ms` to `end_ms` have left the partitions.
pub(crate) fn await_archived(url: &str, start_ms: i64, end_ms: i64) -> anyhow::Result<()> {
    let archived_ms = Day::of(end_ms - ARCHIVE_DELAY_MS).previous().end_ms();
    if archived_ms > start_ms {
        Overview::await_left(url, archived_ms)?;
    }
    Ok(())
}

/// Waits until neither the metrics of the servers at `urls` nor their total CPU time show any work.
pub(crate) fn await_idle(
    urls: &[String],
    cpu_seconds: impl Fn() -> anyhow::Result<f64>,
) -> anyhow::Result<()> {
    let (watch, mut idle, mut before) =
        (Stopwatch::start(), Stopwatch::start(), Counters::read(urls)?);
    while idle.elapsed() < IDLE_TIME {
        let before_s = cpu_seconds()?;
        pause(Duration::from_secs(2));
        let cpu = (cpu_seconds()? - before_s) / 2.0 / urls.len() as f64;
        let now = Counters::read(urls)?;
        let pending = PENDING.into_iter().find(|name| now.sum(name) > 0.0);
        let progress = PROGRESS.into_iter().find(|name| now.sum(name) > before.sum(name));
        if let Some(sign) = pending.or(progress).or((cpu > IDLE_CPU_MAX).then_some("CPU usage")) {
            ensure!(
                watch.elapsed() < SETTLE_TIMEOUT,
                "still busy after {SETTLE_TIMEOUT:?}, according to {sign}"
            );
            idle = Stopwatch::start();
        }
        before = now;
    }
    Ok(())
}
