//! The samples of a Kubernetes cluster, and how they are sent.
//!
//! As in Prometheus' remote write, series are spread over shards, and each shard sends them in the order of their scrapes.
//! A request is encoded once for each rollout, and then only its samples are overwritten.

use std::io::Write;
use std::{fmt, thread};

use anyhow::bail;
use model::sample::STALE_NAN_BITS;
use serde::{Deserialize, Serialize};

use super::catalog::{self, Metric, hash};
use super::topology::{DAY_TICKS, Entity, ROLLOUT_TICKS, Topology};
use super::values::Values;
use crate::backfill::Backfill;
use crate::blast::join;
use crate::identity::mix;
use crate::runner;
use crate::runner::contender::Entrant;
use crate::snappy::{self, Block};
use crate::template::{SAMPLE_BYTES, put_field, put_float, six_byte_varint};

pub(super) const INTERVAL_S: u32 = 30;
const SHARDS: usize = 4;
/// Shards wait for each other after at least so many scrapes.
const DRIFT_TICKS: u32 = 4;
/// A process restarts after so many scrapes.
const UPTIME_TICKS: u32 = 20 * DAY_TICKS;

/// Everything that determines the samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Dataset {
    pub(super) content: Content,
    pub(super) hours: u32,
    /// All samples are before it.
    pub(super) end_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Content {
    Cluster { pods: u32 },
    Histograms { series: u32 },
}

/// The contents of a request. `Steady` and `Bulk` send the same samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Batching {
    /// One sample of 2,000 series, which is Prometheus' default.
    Steady,
    /// Ten minutes of 500 series, which all servers accept several times as fast.
    Bulk,
    /// Every `spacing`th scrape of 1,000 series, for 15 minutes or a single one. No series gets a staleness marker.
    Sparse { spacing: u32 },
}

/// A metric of an entity in its current generation.
#[derive(Debug)]
struct Series<'a> {
    metric: &'a Metric,
    entity: Entity,
    generation: u32,
    /// Encoded as fields of a `TimeSeries`.
    labels: Vec<u8>,
    target: Target,
    /// The scrape at which its process restarts, modulo [`UPTIME_TICKS`].
    restart_tick: u32,
    values: Values,
}

/// Series with the same timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Target {
    seed: u64,
    /// False for a group of rules, whose timestamps are exact.
    is_scraped: bool,
}

#[derive(Debug)]
struct Request<'a> {
    series: Vec<Series<'a>>,
    /// Samples of each.
    ticks: u32,
    /// Scrapes from one sample to the next.
    spacing: u32,
    block: Option<Block>,
}

impl Dataset {
    pub(super) fn start_ms(&self) -> i64 {
        self.end_ms - i64::from(self.hours) * 3_600_000
    }

    pub(super) const fn ticks(&self) -> u32 {
        self.hours * 3_600 / INTERVAL_S
    }

    pub(super) fn active_series(&self) -> anyhow::Result<usize> {
        Ok(match self.content {
            Content::Histograms { series } => series as usize,
            Content::Cluster { pods } => {
                let count = |metric: &Metric| Topology { pods }.entities(metric.scope).len();
                catalog::metrics()?.iter().map(count).sum()
            }
        })
    }

    /// Sends all samples in the order of time. The shards are spread over `urls`.
    pub(super) fn send(&self, urls: &[String], batching: Batching) -> anyhow::Result<()> {
        let pods = match self.content {
            Content::Histograms { series } => {
                return super::histograms::send(self, series, &urls[0]);
            }
            Content::Cluster { pods } => pods,
        };
        let metrics = catalog::metrics()?;
        let topology = Topology { pods };
        self.write(urls, topology, requests(&metrics, topology, batching), batching, 0)
    }

    /// Sends every `spacing`th scrape of `metrics`. Varve imports the old days, since archiving sparse writes takes hours.
    pub(super) fn send_sparse(
        &self,
        entrant: Entrant<'_>,
        urls: &[String],
        metrics: &[Metric],
        spacing: u32,
    ) -> anyhow::Result<()> {
        let Content::Cluster { pods } = self.content else { bail!("only a cluster can be sparse") };
        let topology = Topology { pods };
        let batching = Batching::Sparse { spacing };
        let mut shards = requests(metrics, topology, batching);
        let old_ms = runner::imported_until_ms(self.end_ms) - self.start_ms();
        let old_hours = if entrant.product.is_peer() { 0 } else { old_ms.max(0) / 3_600_000 };
        let imported = u32::try_from(old_hours)? * 3_600 / INTERVAL_S;
        if imported > 0 {
            let ticks: Vec<u32> = (0..imported).step_by(spacing as usize).collect();
            let mut all = shards.iter_mut().flatten().flat_map(|request| &mut request.series);
            entrant.import(&urls[0], |input| {
                all.try_for_each(|series| series.export(self, topology, &ticks, input))
            })?;
        }
        self.write(urls, topology, shards, batching, imported)
    }

    /// Sends the scrapes from `first_tick` on.
    fn write(
        &self,
        urls: &[String],
        topology: Topology,
        requests: [Vec<Request<'_>>; SHARDS],
        batching: Batching,
        first_tick: u32,
    ) -> anyhow::Result<()> {
        let mut shards = Vec::new();
        for (requests, url) in requests.into_iter().zip(urls.iter().cycle()) {
            shards.push((Backfill::open(url)?, requests));
        }
        let ticks = batching.request_size().1 * batching.spacing();
        let stride = ticks.max(DRIFT_TICKS);
        let send = |(connection, requests): &mut (Backfill, Vec<Request<'_>>), first: u32| {
            (first..first + stride).step_by(ticks as usize).try_for_each(|tick| {
                let mut requests = requests.iter_mut();
                requests
                    .try_for_each(|request| connection.deliver(request.at(self, topology, tick)))
            })
        };
        (first_tick..self.ticks()).step_by(stride as usize).try_for_each(|first| {
            thread::scope(|scope| {
                let threads: Vec<_> = shards
                    .iter_mut()
                    .map(|shard| scope.spawn(move || send(shard, first)))
                    .collect();
                threads.into_iter().try_for_each(join)
            })
        })
    }
}

impl Batching {
    /// Series of a request, and samples of each.
    const fn request_size(self) -> (usize, u32) {
        match self {
            Self::Steady => (2_000, 1),
            Self::Bulk => (500, 20),
            // A request must not span a rollout.
            Self::Sparse { spacing } => (1_000, (900 / INTERVAL_S).div_ceil(spacing)),
        }
    }

    const fn spacing(self) -> u32 {
        if let Self::Sparse { spacing } = self { spacing } else { 1 }
    }
}

/// The requests of each shard.
fn requests(
    metrics: &[Metric],
    topology: Topology,
    batching: Batching,
) -> [Vec<Request<'_>>; SHARDS] {
    let mut all = Vec::new();
    for metric in metrics {
        let entities = topology.entities(metric.scope).into_iter();
        all.extend(entities.map(|entity| Series::new(metric, topology, entity, 0)));
    }
    all.sort_by_key(|series| (series.target.offset_ms(), series.target.seed));
    let (series_max, ticks) = batching.request_size();
    let spacing = batching.spacing();
    let mut shards: [Vec<Request<'_>>; SHARDS] = Default::default();
    for (index, series) in (0..).zip(all) {
        let shard = &mut shards[(mix(index) >> 32) as usize % SHARDS];
        match shard.last_mut().filter(|request| request.series.len() < series_max) {
            Some(request) => request.series.push(series),
            None => shard.push(Request { series: vec![series], ticks, spacing, block: None }),
        }
    }
    shards
}

/// Appends a label to a `TimeSeries`.
pub(crate) fn put_label(series: &mut Vec<u8>, name: &str, value: &str) {
    let mut label = Vec::new();
    put_field(&mut label, 1, name.as_bytes());
    put_field(&mut label, 2, value.as_bytes());
    put_field(series, 1, &label);
}

impl<'a> Series<'a> {
    fn new(metric: &'a Metric, topology: Topology, entity: Entity, generation: u32) -> Self {
        let (variables, mut labels) = (topology.variables(entity, generation), Vec::new());
        for (name, value) in &metric.labels {
            put_label(&mut labels, name, &variables.substitute(value));
        }
        let target = Target::new(&variables.substitute(metric.target));
        let restart_tick = (mix(entity.seed() ^ target.seed) >> 32) as u32 % UPTIME_TICKS;
        let age = if generation == 0 { UPTIME_TICKS - restart_tick } else { 0 };
        let seed = mix(metric.seed ^ entity.seed() ^ u64::from(generation));
        let values = Values::new(metric.kind, seed, age);
        Self { metric, entity, generation, labels, target, restart_tick, values }
    }

    /// Replaces the series with its generation at `tick`. Returns whether that is a new one.
    fn roll_out(&mut self, topology: Topology, tick: u32) -> bool {
        let generation = self.entity.generation(tick);
        let is_new = generation != self.generation;
        if is_new {
            *self = Self::new(self.metric, topology, self.entity, generation);
        }
        is_new
    }

    /// Writes these scrapes as JSON lines, one for each generation.
    fn export(
        &mut self,
        dataset: &Dataset,
        topology: Topology,
        ticks: &[u32],
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let entity = self.entity;
        for ticks in ticks.chunk_by(|a, b| entity.generation(*a) == entity.generation(*b)) {
            self.roll_out(topology, ticks[0]);
            let variables = topology.variables(entity, self.generation);
            let labels = variables.substitute(&serde_json::to_string(&self.metric.labels)?);
            let times: Vec<i64> =
                ticks.iter().map(|tick| self.target.timestamp_ms(dataset, *tick)).collect();
            let bits = ticks.iter().map(|tick| self.advance(*tick, dataset.ticks()));
            let values: Vec<f64> = bits.map(f64::from_bits).collect();
            writeln!(out, r#"{{"metric":{labels},"values":{values:?},"timestamps":{times:?}}}"#)?;
        }
        Ok(())
    }

    /// The bits of its value. The last scrape before a rollout has a staleness marker.
    fn advance(&mut self, tick: u32, ticks: u32) -> u64 {
        let next = tick + 1;
        let is_rollout = next.is_multiple_of(ROLLOUT_TICKS) && next < ticks;
        if is_rollout && self.entity.generation(next) != self.generation {
            return STALE_NAN_BITS;
        }
        if tick % UPTIME_TICKS == self.restart_tick {
            self.values.restart();
        }
        self.values.advance(tick).to_bits()
    }
}

impl Target {
    pub(super) fn new(name: &str) -> Self {
        Self { seed: hash(name), is_scraped: !name.starts_with("rules-") }
    }

    const fn offset_ms(self) -> u32 {
        1 + (self.seed >> 32) as u32 % (INTERVAL_S * 1_000 - 50)
    }

    pub(super) fn timestamp_ms(self, dataset: &Dataset, tick: u32) -> i64 {
        // Prometheus records a scrape at its scheduled time unless it is more than 2 ms late. Here, one in ten is.
        let draw = (mix(self.seed ^ u64::from(tick)) >> 32) as u32 % 200;
        let delay_ms = if self.is_scraped && draw < 20 { 3 + draw } else { 0 };
        let scheduled_ms = dataset.start_ms() + i64::from(tick * INTERVAL_S) * 1_000;
        scheduled_ms + i64::from(self.offset_ms() + delay_ms)
    }
}

impl Request<'_> {
    /// The compressed request that begins with scrape `first`. Scrapes must be in order.
    fn at(&mut self, dataset: &Dataset, topology: Topology, first: u32) -> &[u8] {
        if first.is_multiple_of(ROLLOUT_TICKS) {
            for series in &mut self.series {
                if series.roll_out(topology, first) {
                    self.block = None;
                }
            }
        }
        let block = self.block.get_or_insert_with(|| encode(&self.series, self.ticks as usize));
        let ticks = (first..first + self.ticks * self.spacing).step_by(self.spacing as usize);
        let end = dataset.ticks();
        let (mut target, mut timestamps, mut index) = (None, Vec::new(), 0);
        for series in &mut self.series {
            if target.replace(series.target) != Some(series.target) {
                let times = ticks.clone().map(|tick| series.target.timestamp_ms(dataset, tick));
                timestamps = times.map(|at_ms| six_byte_varint(at_ms.unsigned_abs())).collect();
            }
            for (tick, timestamp) in ticks.clone().zip(&timestamps) {
                let sample = &mut block.bytes[block.places[index]..][..SAMPLE_BYTES];
                sample[..8].copy_from_slice(&series.advance(tick, end).to_le_bytes());
                sample[9..].copy_from_slice(timestamp);
                index += 1;
            }
        }
        &block.bytes
    }
}

/// A request with room for `ticks` samples of each series.
fn encode(series: &[Series<'_>], ticks: usize) -> Block {
    let (mut message, mut places, mut sample) = (Vec::new(), Vec::new(), Vec::new());
    put_float(&mut sample);
    let samples = sample.repeat(ticks);
    for series in series {
        put_field(&mut message, 1, &[&series.labels[..], &samples].concat());
        let ends = (0..ticks).rev().map(|behind| message.len() - behind * sample.len());
        places.extend(ends.map(|end| end - SAMPLE_BYTES..end));
    }
    snappy::compress(&message, &places)
}

impl fmt::Display for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let series = self.active_series().map_err(|_| fmt::Error)?;
        match self.content {
            Content::Cluster { pods } => write!(f, "{series} active series of {pods} pods")?,
            Content::Histograms { .. } => write!(f, "{series} native histograms")?,
        }
        write!(
            f,
            " at {INTERVAL_S} s for {} h, until Unix time {}",
            self.hours,
            self.end_ms / 1_000
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    const fn cluster(pods: u32) -> Dataset {
        Dataset { content: Content::Cluster { pods }, hours: 1, end_ms: 1_700_000_000_000 }
    }

    /// The encoded samples of the pods' series, by their labels.
    fn samples(batching: Batching) -> BTreeMap<Vec<u8>, Vec<Vec<u8>>> {
        let (mut metrics, topology) = (catalog::metrics().unwrap(), Topology { pods: 42 });
        metrics.retain(|metric| metric.scope == "pod");
        let (mut samples, dataset) = (BTreeMap::<_, Vec<_>>::new(), cluster(topology.pods));
        for mut request in requests(&metrics, topology, batching).into_iter().flatten() {
            for first in (0..dataset.ticks()).step_by(request.ticks as usize) {
                let body = request.at(&dataset, topology, first).to_vec();
                snap::raw::Decoder::new().decompress_vec(&body).unwrap();
                let places = request.block.as_ref().unwrap().places.chunks(request.ticks as usize);
                for (series, places) in request.series.iter().zip(places) {
                    let own = places.iter().map(|at| body[*at..][..SAMPLE_BYTES].to_vec());
                    samples.entry(series.labels.clone()).or_default().extend(own);
                }
            }
        }
        samples
    }

    #[test]
    fn the_default_cluster_has_about_60_000_active_series() {
        let series = cluster(900).active_series().unwrap();
        assert!((59_000..62_000).contains(&series), "{series}");
    }

    #[test]
    fn all_series_are_distinct_and_have_no_unknown_variable() {
        let (metrics, topology) = (catalog::metrics().unwrap(), Topology { pods: 60 });
        let mut seen = BTreeSet::new();
        for metric in &metrics {
            let entities = topology.entities(metric.scope);
            assert!(!entities.is_empty(), "{}", metric.scope);
            for entity in entities {
                let variables = topology.variables(entity, 0);
                let labels = variables.substitute(&format!("{:?}", metric.labels));
                assert!(
                    !labels.contains('<') && !variables.substitute(metric.target).contains('<')
                );
                assert!(seen.insert(labels.clone()), "{labels}");
            }
        }
    }

    #[test]
    fn samples_do_not_depend_on_batching_and_a_replaced_pod_ends_with_staleness_markers() {
        let samples = samples(Batching::Steady);
        assert!(samples == self::samples(Batching::Bulk));
        let is_stale = |sample: &Vec<u8>| sample[..8] == STALE_NAN_BITS.to_le_bytes();
        let ended = samples.values().filter(|own| own.last().is_some_and(is_stale)).count();
        let halves = samples.values().filter(|own| own.len() == ROLLOUT_TICKS as usize).count();
        assert!(ended > 0);
        assert_eq!(halves, 2 * ended, "each has a successor");
    }

    #[test]
    fn one_scrape_in_ten_is_late_and_rules_are_not() {
        let late = |name| {
            let (target, dataset) = (Target::new(name), cluster(1));
            let time = |tick| (target.timestamp_ms(&dataset, tick) - dataset.start_ms()) % 30_000;
            (0..1_000).filter(|tick| time(*tick) != i64::from(target.offset_ms())).count()
        };
        assert!((70..130).contains(&late("kubelet-a")));
        assert_eq!(late("rules-pods"), 0);
    }
}
