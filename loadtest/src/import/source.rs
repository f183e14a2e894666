//! The history that is imported: days of a fleet with scrape offsets, jitter and counter resets, as blocks or text.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Labels;
use model::chunk::prometheus::encode_series;
use serde_json::Value;
use testkit::clock::now_ms;
use testkit::query::{QueryClient, seconds};
use testkit::wait::await_some;
use tsdb::{TsdbWriter, Ulid};

use crate::fleet::{Fleet, Shape};
use crate::identity::{Lane, mix, value_bits};

const DAY_MS: i64 = 86_400_000;
const INTERVAL_MS: u32 = 15_000;
const TICKS_PER_DAY: u32 = 86_400_000 / INTERVAL_MS;
/// Each target restarts after so many scrapes.
const UPTIME_TICKS: u32 = 5 * TICKS_PER_DAY;
const SERIES_PER_HOST_MAX: u32 = 500;

#[derive(Debug)]
pub(crate) struct History {
    fleet: Fleet,
    start_ms: i64,
    days: u32,
}

impl History {
    /// Whole days that ended `age_days` before today began.
    pub(crate) fn new(series: u32, days: u32, age_days: u32) -> Self {
        let hosts = series.div_ceil(SERIES_PER_HOST_MAX).max(1);
        let (series_per_host, run) = ((series / hosts).max(1), "history".to_owned());
        let fleet = Fleet { hosts, series_per_host, run, shape: Shape::Typical };
        Self { fleet, start_ms: (now_ms() / DAY_MS - i64::from(days + age_days)) * DAY_MS, days }
    }

    pub(crate) const fn with_shape(mut self, shape: Shape) -> Self {
        self.fleet.shape = shape;
        self
    }

    pub(crate) fn samples(&self) -> u64 {
        u64::from(self.fleet.n_series()) * u64::from(self.days * TICKS_PER_DAY)
    }

    /// The samples of series `s` on a day.
    fn day(&self, s: u32, day: u32) -> impl Iterator<Item = (i64, f64)> {
        let (host, lane) = (u64::from(self.fleet.host_of(s)), self.fleet.lane(s));
        let random =
            move |key: u32, bound: u32| (mix(!(host << 32 | u64::from(key))) >> 32) as u32 % bound;
        let (offset_ms, uptime) =
            (1 + random(u32::MAX, INTERVAL_MS - 50), random(u32::MAX - 1, UPTIME_TICKS));
        (day * TICKS_PER_DAY..(day + 1) * TICKS_PER_DAY).map(move |tick| {
            let delay_ms =
                Some(random(tick, 200)).filter(|draw| *draw < 20).map_or(0, |draw| 3 + draw);
            let since_ms =
                i64::from(tick) * i64::from(INTERVAL_MS) + i64::from(offset_ms + delay_ms);
            let is_counter = matches!(lane, Lane::Centiseconds | Lane::Bucket { .. });
            let q = if is_counter { (tick + uptime) % UPTIME_TICKS } else { tick };
            // Peers drop NaN, and staleness markers are not counted.
            let value = Some(f64::from_bits(value_bits(lane, s, q))).filter(|it| it.is_finite());
            (self.start_ms + since_ms, value.unwrap_or_default())
        })
    }

    /// Writes a block for each day into a new directory below `parent`.
    pub(crate) fn write_blocks(&self, parent: &Path) -> anyhow::Result<PathBuf> {
        let directory = parent.join(format!("blocks-{}", self.start_ms));
        fs::create_dir_all(&directory)?;
        let series =
            (0..self.fleet.n_series()).map(|s| (Labels::from_pairs(self.fleet.labels(s)), s));
        let mut series: Vec<_> = series.collect();
        // Prometheus writes chunks in the order of the index.
        series.sort_by(|one, other| one.0.iter().cmp(other.0.iter()));
        for day in 0..self.days {
            let mut block = TsdbWriter::create(&directory, Ulid::new(self.start_ms, day.into()))?;
            for (labels, s) in &series {
                let (timestamps_ms, values): (Vec<_>, Vec<_>) = self.day(*s, day).unzip();
                block.add(labels, &encode_series(&timestamps_ms, &values, &[]))?;
            }
            block.finish()?;
        }
        Ok(directory)
    }

    /// Writes a file below `parent`, one series after the other.
    pub(super) fn write_openmetrics(&self, parent: &Path) -> anyhow::Result<PathBuf> {
        let path = parent.join("history.om");
        let mut out = BufWriter::new(File::create(&path)?);
        let mut series: Vec<_> =
            (0..self.fleet.n_series()).map(|s| (self.fleet.labels(s), s)).collect();
        series.sort();
        for (labels, s) in series {
            let ((_, name), labels) = labels.split_first().context("a series has a name")?;
            let labels: Vec<_> =
                labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
            let labels = labels.join(",");
            for (t, value) in (0..self.days).flat_map(|day| self.day(s, day)) {
                writeln!(out, "{name}{{{labels}}} {value} {}.{:03}", t / 1_000, t % 1_000)?;
            }
        }
        writeln!(out, "# EOF")?;
        // Otherwise the disk would be busy with it during the measurement.
        out.into_inner()?.sync_all()?;
        Ok(path)
    }

    /// Checks that the server at `url` has each sample once.
    pub(crate) fn check(&self, url: &str) -> anyhow::Result<()> {
        let end_ms = self.start_ms + i64::from(self.days) * DAY_MS;
        let found = count(url, &self.fleet, &format!("{}d", self.days), end_ms)?;
        ensure!(found == self.samples(), "found {found} of {} samples", self.samples());
        Ok(())
    }

    /// The same by the counter of `VictoriaMetrics`, whose queries lag behind its writes.
    pub(super) fn check_victoria_metrics(&self, url: &str) -> anyhow::Result<()> {
        // The server still inserts rows after its last response.
        let inserted = await_some(Duration::from_secs(10), || {
            own_metric(url, "vm_rows_inserted_total{type=\"vmimport\"}")
                .map(|found| (found >= self.samples() as f64).then_some(()))
        });
        inserted?.with_context(|| format!("vmctl sent fewer than {} samples", self.samples()))
    }
}

/// How many samples of `fleet` are in a range. One query for each metric, since the function drops the name.
pub(super) fn count(url: &str, fleet: &Fleet, range: &str, end_ms: i64) -> anyhow::Result<u64> {
    let mut names: Vec<_> =
        (0..fleet.series_per_host).map(|s| fleet.labels(s).swap_remove(0).1).collect();
    names.sort_unstable();
    names.dedup();
    let (client, time, mut total) = (QueryClient::new(url), seconds(end_ms), 0);
    for name in names {
        let query = format!("sum(count_over_time({name}[{range}]))");
        let data: Value = client.data("/api/v1/query", &[("query", &query), ("time", &time)])?;
        total += data["result"][0]["value"][1].as_str().unwrap_or("0").parse::<u64>()?;
    }
    Ok(total)
}

/// The value of a series on the server's `/metrics`.
pub(super) fn own_metric(url: &str, series: &str) -> anyhow::Result<f64> {
    let (_, page) = QueryClient::new(url).get("/metrics", &[])?;
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("{url}/metrics has no {series}"))?.parse()?)
}
