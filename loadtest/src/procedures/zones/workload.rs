//! The samples of a seed, and the record of those that were acknowledged.
//!
//! Each metric has two series. One has two days of *history*, which fills the archive or the size limit. The other is *live*: it
//! gets a sample per *tick*, with the current time, so that its samples can be compared with the times of a reported loss.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use model::shard::position_of;
use model::{Position, TenantId};
use promql_oracle::{LabelSet, Point, SampleValue, Series};
use serde_json::Value;
use testkit::clock::{Stopwatch, now_ms, pause, this_second_ms};
use testkit::query::{Protocol, QueryClient, milliseconds};
use testkit::wait::await_true;

use crate::identity::mix;
use crate::server::{Product, ServerProcess};
use crate::write_request;

/// Keeps the stored size of the history equal to the measured one.
pub(super) const FIXED_SIZES_FLAG: &str = "--ingester.disable-block-compaction";

const METRICS: u32 = 24;
/// Retention deletes whole windows.
const WINDOW_MS: i64 = 2 * 3_600_000;
const WINDOWS: u32 = 24;
const WINDOW_SAMPLES: u32 = 30;
/// The room that the size limit leaves beside the history. A partition that is counted twice exceeds it.
const HEADROOM_PERCENT: u64 = 6;
/// An upper bound, since live samples have constant values and whole seconds.
const LIVE_SAMPLE_BYTES: u64 = 4;
const TICK_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// After a machine that is down.
const SKIP_PAUSE: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for a cluster with all its quorums to accept writes.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

/// The two kinds of series, which differ in the label `job`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    History,
    Live,
}

/// A value of `--storage.retention.size` just above the size of the history.
#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimit {
    pub(super) history_bytes: u64,
}

/// The sender of one seed.
#[derive(Debug)]
pub(super) struct Workload {
    history_ms: Vec<i64>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The timestamps of the acknowledged ticks.
    ticks_ms: Vec<i64>,
    /// The error of each machine whose last write has failed.
    refusals: BTreeMap<usize, String>,
}

impl Job {
    const fn name(self) -> &'static str {
        match self {
            Self::History => "history",
            Self::Live => "live",
        }
    }

    /// The history is incompressible, so that all its windows have about the same size.
    fn value(self, metric: u32, time_ms: i64) -> f64 {
        match self {
            Self::History => (mix(time_ms.cast_unsigned() + u64::from(metric)) >> 11) as f64,
            Self::Live => f64::from(metric),
        }
    }

    fn request(self, times_ms: &[i64]) -> Vec<u8> {
        let series = |metric: u32| {
            let point = |time_ms: &i64| Point {
                timestamp_ms: *time_ms,
                value: SampleValue::Float(self.value(metric, *time_ms)),
                start_ms: 0,
            };
            let name = metric_name(metric);
            let labels = LabelSet::from_pairs([("__name__", name.as_str()), ("job", self.name())]);
            Series { labels, points: times_ms.iter().map(point).collect() }
        };
        write_request::v1(&(0..METRICS).map(series).collect::<Vec<_>>())
    }

    /// Fails unless a server returns the right values, at all of `times_ms` whose loss is not excused. Returns the number of
    /// excused samples that are missing.
    pub(super) fn compare(
        self,
        client: &QueryClient,
        times_ms: &[i64],
        is_excused: impl Fn(Position, i64) -> bool,
    ) -> anyhow::Result<usize> {
        let selector = format!("{{job='{}'}}", self.name());
        let found = client.matrix(&format!("{selector}[3d]"), now_ms())?;
        let mut excused = 0;
        for metric in 0..METRICS {
            let name = metric_name(metric);
            let own = found.iter().filter(|series| series.metric.get("__name__") == Some(&name));
            let mut stored = BTreeSet::new();
            for (seconds, text) in own.flat_map(|series| &series.values) {
                let time_ms = milliseconds(*seconds);
                let is_right = text.parse::<f64>() == Ok(self.value(metric, time_ms));
                ensure!(is_right, "{name}{selector} has the wrong value {text} at {time_ms}");
                ensure!(stored.insert(time_ms), "{name}{selector} has two samples at {time_ms}");
            }
            let labels = [("__name__", name.as_str()), ("job", self.name())];
            let position = position_of(&TenantId::anonymous(), labels);
            let mut missing = times_ms.to_vec();
            missing.retain(|time_ms| !stored.contains(time_ms));
            excused += missing.len();
            missing.retain(|time_ms| !is_excused(position, *time_ms));
            if let Some((first, last)) = missing.first().zip(missing.last()) {
                let count = missing.len();
                bail!("{name}{selector} lacks {count} samples, from {first} to {last}");
            }
        }
        Ok(excused)
    }
}

impl SizeLimit {
    pub(super) const fn bytes(self) -> u64 {
        self.history_bytes * (100 + HEADROOM_PERCENT) / 100
    }

    /// The number of windows that a node with all partitions may have deleted to make room for `ticks`.
    fn expired_windows(self, ticks: usize) -> u64 {
        let live_bytes = ticks as u64 * u64::from(METRICS) * LIVE_SAMPLE_BYTES;
        let excess = (self.history_bytes + live_bytes).saturating_sub(self.bytes());
        (excess * u64::from(WINDOWS)).div_ceil(self.history_bytes)
    }
}

impl Workload {
    pub(super) fn new() -> Self {
        let end_ms = this_second_ms();
        let start_ms = (end_ms / WINDOW_MS - i64::from(WINDOWS)) * WINDOW_MS;
        let step_ms = WINDOW_MS / i64::from(WINDOW_SAMPLES);
        let times = (0..WINDOWS * WINDOW_SAMPLES).map(|at| start_ms + i64::from(at) * step_ms);
        // A current sample seals the last window, and keeps the series active.
        Self { history_ms: times.chain([end_ms]).collect(), progress: Mutex::default() }
    }

    /// Writes a window at a time, so that a retry is within the out-of-order window.
    pub(super) fn write_history(&self, client: &QueryClient) -> anyhow::Result<()> {
        for window in self.history_ms.chunks(WINDOW_SAMPLES as usize) {
            let request = Job::History.request(window);
            let watch = Stopwatch::start();
            while let Some(refusal) = attempt(client, &request)? {
                ensure!(watch.elapsed() < PROGRESS_TIMEOUT, "the history is refused: {refusal}");
            }
        }
        Ok(())
    }

    /// Sends ticks to each machine in turn until `is_over`, also to those that were removed.
    pub(super) fn send(&self, urls: &[String], is_over: &AtomicBool) -> anyhow::Result<()> {
        let clients: Vec<QueryClient> =
            urls.iter().map(|url| QueryClient::with_timeout(url, REQUEST_TIMEOUT)).collect();
        let mut time_ms = this_second_ms();
        for (machine, client) in clients.iter().enumerate().cycle() {
            if is_over.load(Ordering::Relaxed) {
                break;
            }
            let outcome = attempt(client, &Job::Live.request(&[time_ms]));
            if let Some(refusal) = outcome.with_context(|| format!("node-{machine}"))? {
                self.progress().refusals.insert(machine, refusal);
                continue;
            }
            self.progress().refusals.remove(&machine);
            self.progress().ticks_ms.push(time_ms);
            pause(TICK_PAUSE);
            time_ms = this_second_ms();
        }
        Ok(())
    }

    /// The timestamps of the acknowledged ticks.
    pub(super) fn ticks_ms(&self) -> Vec<i64> {
        self.progress().ticks_ms.clone()
    }

    /// The timestamps of the history that is within the size limit.
    pub(super) fn retained_history_ms(&self, limit: Option<SizeLimit>) -> &[i64] {
        let windows = limit.map_or(0, |limit| limit.expired_windows(self.ticks_ms().len()));
        let samples = usize::try_from(windows * u64::from(WINDOW_SAMPLES)).unwrap_or(usize::MAX);
        self.history_ms.get(samples..).unwrap_or_default()
    }

    /// The error of the last write to a machine, if that has failed.
    pub(super) fn refusal(&self, machine: usize) -> Option<String> {
        self.progress().refusals.get(&machine).cloned()
    }

    /// Waits until `ticks` more are acknowledged.
    pub(super) fn await_more(&self, ticks: usize) -> anyhow::Result<()> {
        let wanted = self.ticks_ms().len() + ticks;
        let has_more = await_true(PROGRESS_TIMEOUT, || self.ticks_ms().len() >= wanted);
        ensure!(has_more, "writes fail for {PROGRESS_TIMEOUT:?}: {:#?}", self.progress().refusals);
        Ok(())
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures the size of the history on a node of its own. A cluster needs its limit from the start, because a lower one would
/// take effect only after a day.
pub(super) fn measure_history(varve: &Path) -> anyhow::Result<u64> {
    let folder = tempfile::tempdir()?;
    let node = ServerProcess::new(Product::Varve, varve.to_owned(), folder.path().to_owned())?;
    let mut node = node.with_arguments(&["--archive.url=none", FIXED_SIZES_FLAG]);
    node.start()?;
    let client = QueryClient::new(&node.url);
    let workload = Workload::new();
    workload.write_history(&client)?;
    // A query waits until the writes are applied.
    Job::History.compare(&client, &workload.history_ms, |_, _| false)?;
    let status: Value = serde_json::from_str(&client.get("/api/v1/status/ingester", &[])?.1)?;
    let partitions = status["partitions"].as_array().into_iter().flatten();
    let bytes: u64 = partitions.filter_map(|partition| partition["sealed_bytes"].as_u64()).sum();
    ensure!(bytes > 0, "the node reports no sealed chunks: {status}");
    Ok(bytes)
}

/// Sends a request once. If Prometheus would retry it, pauses and returns the reason. Fails if Prometheus would drop it.
fn attempt(client: &QueryClient, request: &[u8]) -> anyhow::Result<Option<String>> {
    match client.write(Protocol::V1, request) {
        Ok((200..300, _)) => Ok(None),
        Ok((status @ (429 | 500..), text)) => {
            pause(RETRY_PAUSE);
            Ok(Some(format!("{status} {text}")))
        }
        Ok((status, text)) => bail!("a sender would have dropped samples: {status} {text}"),
        Err(error) => {
            pause(SKIP_PAUSE);
            Ok(Some(format!("{error:#}")))
        }
    }
}

fn metric_name(metric: u32) -> String {
    format!("sent_{metric}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_may_expire_only_once_live_samples_have_filled_the_headroom() {
        let limit = SizeLimit { history_bytes: 144_000 };
        assert_eq!(
            [0, 90, 91, 152, 153].map(|ticks| limit.expired_windows(ticks)),
            [0, 0, 1, 1, 2]
        );
    }
}
