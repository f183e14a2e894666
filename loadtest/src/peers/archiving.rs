//! Brings the samples of a Varve to an archive in a bucket, and measures what each step of that takes.
//!
//! ```text
//!  a node without a compactor ─► ships everything ─► one with a compactor ─► merges ─► the samples leave
//! ```

use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Day;
use serde::{Deserialize, Serialize};
use testkit::clock::{Stopwatch, pause};
use testkit::process;
use testkit::wait::await_some;

use super::old_samples::{SERIES, STEP_MS};
use crate::archive::object_store::ObjectStore;
use crate::archive::verdict;
use crate::overview::Overview;
use crate::server::ServerProcess;

const WINDOW_MS: i64 = 2 * 3_600_000;
/// The default of `--archive.late`.
const LATE_MS: i64 = 12 * 3_600_000;
/// How long a node is watched that has nothing to do.
const IDLE: Duration = Duration::from_secs(10);
/// Longest wait for samples to be shipped.
const TIMEOUT: Duration = Duration::from_secs(300);

/// What it has taken.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct ArchiveFigure {
    /// Bytes a sample in the archive's files.
    pub bytes_per_sample: f64,
    /// How many of these a day has.
    pub files_per_day: f64,
    /// CPU of the ingester, nanoseconds a sample.
    pub shipment_cpu_ns: f64,
    /// Samples that a core merges in a second.
    pub merged_per_second: f64,
    /// The most memory that the merging node had, bytes.
    pub peak_bytes: u64,
}

/// A part of what `varve archive ls` says.
#[derive(Debug, Deserialize)]
struct Listed {
    inbox: Vec<WaitingDay>,
    days: Vec<ArchivedDay>,
}

#[derive(Debug, Deserialize)]
struct WaitingDay {
    shipments: i64,
}

#[derive(Debug, Deserialize)]
struct ArchivedDay {
    bytes: u64,
    files: u64,
    samples: u64,
}

/// Restarts `server`, which has samples of `times`, with an archive in `store`, and waits until all have left that can.
/// Returns it as it runs then.
pub(super) fn run(
    mut server: ServerProcess,
    store: &ObjectStore,
    varve: &Path,
    times: RangeInclusive<i64>,
) -> anyhow::Result<(ServerProcess, ArchiveFigure)> {
    // What is older than that is closed by now.
    let (start_ms, closed_ms) = (*times.start(), (*times.end() - LATE_MS) / WINDOW_MS * WINDOW_MS);
    let flags = store.flags();
    let [url, credentials] = flags.each_ref().map(String::as_str);
    server.kill()?;
    server = server.with_arguments(&[url, credentials, "--target=gateway,ingester,querier"]);
    server.start()?;
    let shipment_cpu_s = ship(&server, start_ms..closed_ms, || list(varve, &flags))?;
    let shipped = i64::from(SERIES) * ((closed_ms - start_ms) / STEP_MS);

    server.kill()?;
    server = server.with_arguments(&[url, credentials]);
    server.start()?;
    let pid = server.pid()?;
    let left_ms = Day::of(closed_ms).previous().previous().end_ms();
    Overview::await_that(&server.url, |now| {
        let mut partitions = now.partitions.iter();
        partitions.all(|one| one.left_ms.is_some_and(|left| left >= left_ms)).then_some(())
    })?;
    let Listed { days, .. } = list(varve, &flags)?;
    let total = |of: fn(&ArchivedDay) -> u64| days.iter().map(of).sum::<u64>() as f64;
    let samples = total(|day| day.samples);
    let figure = ArchiveFigure {
        bytes_per_sample: total(|day| day.bytes) / samples,
        files_per_day: total(|day| day.files) / days.len() as f64,
        shipment_cpu_ns: shipment_cpu_s * 1e9 / shipped as f64,
        merged_per_second: samples / process::thread_cpu_seconds(pid, "compactor")?,
        peak_bytes: process::peak_memory_bytes(pid)?,
    };
    Ok((server, figure))
}

/// Waits until a node that merges nothing has shipped what is closed. Returns the CPU seconds that it took.
fn ship(
    server: &ServerProcess,
    closed_ms: Range<i64>,
    list: impl Fn() -> anyhow::Result<Listed>,
) -> anyhow::Result<f64> {
    // It tries first whether the store lets one of several writers win.
    let answer = verdict(&server.url)?;
    ensure!(answer["state"] == "used", "the archive should be used: {answer}");
    let (watch, pid) = (Stopwatch::start(), server.pid()?);
    let before_s = process::cpu_seconds(pid)?;
    let partitions = Overview::await_that(&server.url, |now| {
        let partitions = i64::try_from(now.partitions.len()).ok()?;
        (partitions > 0).then_some(partitions)
    })?;
    // One of each partition and day.
    let last = Day::of(closed_ms.end - STEP_MS);
    let expected = partitions * (last.0 - Day::of(closed_ms.start).0 + 1);
    let shipped = await_some(TIMEOUT, || {
        let shipments: i64 = list()?.inbox.iter().map(|day| day.shipments).sum();
        anyhow::Ok((shipments >= expected).then_some(()))
    })?;
    shipped.with_context(|| format!("{expected} shipments should be there after {TIMEOUT:?}"))?;
    let (took_s, cpu_s) = (watch.seconds(), process::cpu_seconds(pid)? - before_s);
    // Less what the node does anyway.
    let (watch, before_s) = (Stopwatch::start(), process::cpu_seconds(pid)?);
    pause(IDLE);
    let idle = (process::cpu_seconds(pid)? - before_s) / watch.seconds();
    Ok(cpu_s - idle * took_s)
}

fn list(varve: &Path, flags: &[String]) -> anyhow::Result<Listed> {
    let listed = Command::new(varve).args(["archive", "ls", "-o", "json"]).args(flags).output()?;
    let said = || String::from_utf8_lossy(&listed.stderr).into_owned();
    serde_json::from_slice(&listed.stdout).with_context(said)
}
