//! The sender, and the model: which samples were acknowledged, and which of them a procedure was allowed to lose.
//!
//! A *tick* has one sample of each series. Ticks are 10 minutes apart and sent five times a second, so that days reach the
//! archive during the procedures.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use promql_oracle::{LabelSet, Point, SampleValue, Series};
use testkit::clock::{now_ms, pause};
use testkit::query::{MatrixSeries, Protocol, QueryClient, milliseconds};
use testkit::wait::await_some;

use crate::identity::Cadence;
use crate::write_request;

/// Enough for every partition to have some.
const SERIES: u32 = 24;
/// Enough for splits by key.
const METRICS: u32 = 12;
const TICK_MS: i64 = 10 * 60_000;
const TICKS_PER_DAY: u32 = 144;
/// The first tick is this old, and the last one is now.
const DAYS: u32 = 300;
const TICK_PAUSE: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest wait for the sender to get some ticks through.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

/// What was sent.
#[derive(Debug)]
pub(super) struct SentHistory {
    cadence: Cadence,
    /// All earlier ticks are acknowledged.
    next: AtomicU32,
}

impl SentHistory {
    pub(super) fn new() -> Self {
        let start_ms = (now_ms() / TICK_MS - i64::from(DAYS * TICKS_PER_DAY)) * TICK_MS;
        Self { cadence: Cadence { start_ms, step_ms: TICK_MS }, next: AtomicU32::new(0) }
    }

    /// The number of acknowledged ticks.
    pub(super) fn acknowledged(&self) -> u32 {
        self.next.load(Ordering::Relaxed)
    }

    /// Waits until `ticks` more are acknowledged.
    pub(super) fn await_more(&self, ticks: u32) -> anyhow::Result<()> {
        let wanted = self.acknowledged() + ticks;
        await_some(PROGRESS_TIMEOUT, || anyhow::Ok((self.acknowledged() >= wanted).then_some(())))?
            .with_context(|| format!("no node has accepted writes for {PROGRESS_TIMEOUT:?}"))
    }

    /// Sends ticks to each node in turn until `is_over`. Like Prometheus, it retries everything but a client error.
    pub(super) fn send(&self, urls: &[String], is_over: &AtomicBool) -> anyhow::Result<()> {
        let clients = urls.iter().map(|url| QueryClient::with_timeout(url, REQUEST_TIMEOUT));
        for client in clients.collect::<Vec<_>>().iter().cycle() {
            if is_over.load(Ordering::Relaxed) {
                break;
            }
            // The first request has three days, so that the archive has some from the start.
            let first = self.acknowledged();
            let ticks = first..(first + 1).max(3 * TICKS_PER_DAY);
            ensure!(ticks.end <= DAYS * TICKS_PER_DAY, "the sender has reached the present");
            match client.write(Protocol::V1, &self.request(&ticks)) {
                Ok((200..300, _)) => {
                    self.next.store(ticks.end, Ordering::Relaxed);
                    pause(TICK_PAUSE);
                }
                Ok((status @ 400..500, text)) if status != 429 => {
                    bail!("a sender would have dropped the ticks {ticks:?}: {status} {text}")
                }
                Ok(_) | Err(_) => pause(TICK_PAUSE / 4),
            }
        }
        Ok(())
    }

    fn request(&self, ticks: &Range<u32>) -> Vec<u8> {
        let series = |number: u32| {
            let point = |tick| Point {
                timestamp_ms: self.cadence.at(tick),
                value: SampleValue::Float(value(number, tick)),
                start_ms: 0,
            };
            let labels = [("__name__", metric(number)), ("number", number.to_string())];
            Series {
                labels: LabelSet::from_pairs(labels),
                points: ticks.clone().map(point).collect(),
            }
        };
        write_request::v1(&(0..SERIES).map(series).collect::<Vec<_>>())
    }

    /// Compares the raw samples that a node returns with the model, and returns their number. The `lost` ticks may be missing.
    pub(super) fn check(&self, url: &str, lost: &BTreeSet<u32>) -> anyhow::Result<usize> {
        let acknowledged = self.acknowledged();
        let (client, mut found) = (QueryClient::new(url), Vec::<MatrixSeries>::new());
        for name in (0..METRICS).map(metric) {
            let query = format!("{name}[{}ms]", i64::from(acknowledged + 1) * TICK_MS);
            found.extend(client.matrix(&query, self.cadence.at(acknowledged))?);
        }
        for number in 0..SERIES {
            let is_it = |series: &&MatrixSeries| {
                series.metric.get("number").is_some_and(|text| *text == number.to_string())
            };
            let mut missing: BTreeSet<u32> = &(0..acknowledged).collect() - lost;
            for (seconds, text) in found.iter().filter(is_it).flat_map(|series| &series.values) {
                let tick = self.cadence.q_of(milliseconds(*seconds));
                let tick = tick.filter(|tick| text.parse() == Ok(value(number, *tick)));
                let tick = tick.with_context(|| {
                    format!("series {number} has {text} at {seconds}, which was never sent")
                })?;
                missing.remove(&tick);
            }
            if let Some((first, last)) = missing.first().zip(missing.last()) {
                let count = missing.len();
                bail!(
                    "series {number} lacks {count} of {acknowledged} ticks, from {first} to {last}"
                );
            }
        }
        Ok(found.iter().map(|series| series.values.len()).sum())
    }
}

fn metric(series: u32) -> String {
    format!("sent_{}", series % METRICS)
}

fn value(series: u32, tick: u32) -> f64 {
    f64::from(tick * SERIES + series)
}
