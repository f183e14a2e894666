//! The samples of hosts that run `node_exporter`, and how they are sent.
//!
//! A host is scraped in the last minute of each interval, and of the data set. Aligned steps and instant queries thus find
//! a sample within the default lookback, even at one sample a day.
//!
//! Varve imports the archived days of all data sets but the month. Sparse writes would make a chunk of every one or two samples,
//! and those of a year would fill tiers that have expired. Archiving them takes hours.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::{fmt, thread};

use serde::{Deserialize, Serialize};

use crate::backfill::Backfill;
use crate::blast::join;
use crate::identity::mix;
use crate::kubernetes::catalog::{self, Metric};
use crate::kubernetes::put_label;
use crate::kubernetes::values::{Kind, Values};
use crate::runner::contender::Entrant;
use crate::runner::{self, Samples};
use crate::write_request::{put_bytes, put_double, put_integer};
use crate::year::load::DAY_MS;

const DAY_S: u32 = 86_400;
const CONNECTIONS: u32 = 4;
/// A host reboots after so many days. With churn, it is replaced instead.
const UPTIME_DAYS: u32 = 30;
/// At 60 s, a request spans less than the 30 minutes after which Varve considers a series idle.
const REQUEST_TICKS_MAX: u32 = 24;
/// Half of `--archive.late`, so that one host's request does not make the samples of the others late.
const REQUEST_S_MAX: u32 = 6 * 3_600;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub(super) enum Scenario {
    /// 10 hosts for 32 days at 60 s.
    Month,
    /// One host for a year at 60 s.
    Year,
    /// 200 hosts with churn for 32 days at an hour.
    Churn,
    /// 2,000 hosts for 32 days with one sample a day.
    Wide,
    /// Two hosts for four days at an hour, to check the benchmark itself.
    Smoke,
}

/// Everything that determines the samples.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Dataset {
    pub(super) scenario: Scenario,
    pub(super) hosts: u32,
    pub(super) days: u32,
    pub(super) interval_s: u32,
    /// All samples are before it.
    pub(super) end_ms: i64,
}

/// The host at one position of the fleet, between two reboots or replacements.
#[derive(Debug)]
struct Host {
    name: String,
    position: u32,
    generation: u32,
    series: Vec<Series>,
}

#[derive(Debug)]
struct Series {
    /// Encoded as fields of a `TimeSeries`.
    labels: Vec<u8>,
    values: Values,
}

/// Host 0 is never replaced.
pub(super) fn host_name(number: u32) -> String {
    format!("host-{number:06}")
}

fn metrics() -> anyhow::Result<Vec<Metric>> {
    catalog::parse(include_str!("metrics.txt"))
}

impl Dataset {
    pub(super) fn new(scenario: Scenario, now_ms: i64) -> Self {
        let end_ms = runner::end_ms(now_ms, runner::END_MINUTE);
        let month = Self { scenario, hosts: 10, days: 32, interval_s: 60, end_ms };
        match scenario {
            Scenario::Month => month,
            Scenario::Year => Self { hosts: 1, days: 367, ..month },
            Scenario::Churn => Self { hosts: 200, interval_s: 3_600, ..month },
            Scenario::Wide => Self { hosts: 2_000, interval_s: DAY_S, ..month },
            Scenario::Smoke => Self { hosts: 2, days: 4, interval_s: 3_600, ..month },
        }
    }

    /// Also names its directory, so that a load of another size is not reused.
    pub(super) fn name(&self) -> String {
        format!("{:?}-{}-hosts-{}d", self.scenario, self.hosts, self.days).to_lowercase()
    }

    const fn ticks(&self) -> u32 {
        self.days * DAY_S / self.interval_s + 1
    }

    /// Reboots and replacements are spread evenly over time.
    const fn generation(&self, position: u32, tick: u32) -> u32 {
        let uptime_s = UPTIME_DAYS * DAY_S;
        (uptime_s / self.hosts * position + tick * self.interval_s) / uptime_s
    }

    fn timestamp_ms(&self, position: u32, tick: u32) -> i64 {
        let random =
            |key: u32| i64::from((mix((u64::from(position) << 32) | u64::from(key)) >> 32) as u32);
        let interval_ms = i64::from(self.interval_s) * 1_000;
        let first = (self.range_ms().start - 1) / interval_ms + 1;
        let interval_end_ms = self.end_ms.min((first + i64::from(tick)) * interval_ms);
        // One scrape in 20 is late. Daily ones are not, because Varve takes a gap of over a day for a wrong clock.
        let draw = random(tick) % 340;
        let delay_ms = if draw < 17 && self.interval_s < DAY_S { 3 + draw } else { 0 };
        interval_end_ms - 50 - random(u32::MAX) % 59_000 + delay_ms
    }

    fn host(&self, metrics: &[Metric], position: u32, generation: u32) -> Host {
        let is_replaced = self.scenario == Scenario::Churn && position > 0;
        let number = if is_replaced { position + generation * self.hosts } else { position };
        let name = host_name(number);
        let minutes = f64::from(self.interval_s) / 60.0;
        let series = metrics.iter().map(|metric| {
            let mut labels = Vec::new();
            for (label, value) in &metric.labels {
                put_label(&mut labels, label, &value.replace("<host>", &name));
            }
            let mut kind = metric.kind;
            if let Kind::Counter { rate, .. } = &mut kind {
                *rate *= minutes;
            }
            Series { labels, values: Values::new(kind, mix(metric.seed ^ u64::from(number)), 0) }
        });
        Host { series: series.collect(), name, position, generation }
    }

    /// The number of scrapes in a request.
    fn stride(&self) -> u32 {
        (REQUEST_S_MAX / self.interval_s).clamp(1, REQUEST_TICKS_MAX)
    }

    /// The number of scrapes that Varve imports. It is a whole number of requests.
    fn imported_ticks(&self) -> u32 {
        let until_ms = runner::imported_until_ms(self.end_ms);
        let is_imported = self.scenario != Scenario::Month;
        let is_written = |tick: &u32| !is_imported || self.timestamp_ms(0, *tick) > until_ms;
        (0..self.ticks()).find(is_written).unwrap_or(0) / self.stride() * self.stride()
    }

    /// Writes the imported scrapes of a host as JSON lines, one for each series and generation.
    fn export(
        &self,
        metrics: &[Metric],
        host: &mut Host,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let position = host.position;
        // As with writes, a generation begins with a request.
        let generation = |tick: &u32| self.generation(position, tick - tick % self.stride());
        let ticks: Vec<u32> = (0..self.imported_ticks()).collect();
        for ticks in ticks.chunk_by(|tick, next| generation(tick) == generation(next)) {
            *host = self.host(metrics, position, generation(&ticks[0]));
            let times_ms: Vec<_> =
                ticks.iter().map(|it| self.timestamp_ms(position, *it)).collect();
            let times = serde_json::to_string(&times_ms)?;
            for (metric, series) in metrics.iter().zip(&mut host.series) {
                let labels = metric.labels.iter();
                let labels =
                    labels.map(|(name, value)| (name, value.replace("<host>", &host.name)));
                let labels = serde_json::to_string(&labels.collect::<BTreeMap<_, _>>())?;
                let values: Vec<f64> = ticks.iter().map(|it| series.values.advance(*it)).collect();
                writeln!(out, r#"{{"metric":{labels},"values":{values:?},"timestamps":{times}}}"#)?;
            }
        }
        Ok(())
    }

    /// The uncompressed request with these scrapes of a host. Scrapes must be in order.
    fn request(&self, metrics: &[Metric], host: &mut Host, ticks: Range<u32>) -> Vec<u8> {
        let generation = self.generation(host.position, ticks.start);
        if generation != host.generation {
            *host = self.host(metrics, host.position, generation);
        }
        let times_ms: Vec<_> =
            ticks.clone().map(|tick| self.timestamp_ms(host.position, tick)).collect();
        let mut request = Vec::new();
        let mut message: Vec<u8> = Vec::new();
        let mut sample = Vec::new();
        for series in &mut host.series {
            message.clone_from(&series.labels);
            for (tick, time_ms) in ticks.clone().zip(&times_ms) {
                sample.clear();
                put_double(&mut sample, 1, series.values.advance(tick));
                put_integer(&mut sample, 2, *time_ms);
                put_bytes(&mut message, 2, &sample);
            }
            put_bytes(&mut request, 1, &message);
        }
        request
    }
}

impl Samples for Dataset {
    fn range_ms(&self) -> Range<i64> {
        self.end_ms - i64::from(self.days) * DAY_MS..self.end_ms
    }

    fn send(&self, entrant: Entrant<'_>, urls: &[String]) -> anyhow::Result<()> {
        let metrics = metrics()?;
        let mut hosts: Vec<_> = (0..self.hosts).map(|at| self.host(&metrics, at, 0)).collect();
        let imported = if entrant.product.is_peer() { 0 } else { self.imported_ticks() };
        if imported > 0 {
            entrant.import(&urls[0], |input| {
                hosts.iter_mut().try_for_each(|host| self.export(&metrics, host, input))
            })?;
        }
        let connections = (0..CONNECTIONS).map(|_| Backfill::open(&urls[0]));
        let mut connections = connections.collect::<anyhow::Result<Vec<_>>>()?;
        let stride = self.stride();
        let send = &|shard: &mut [Host], connection: &mut Backfill, first: u32| {
            for host in shard {
                let request = self.request(&metrics, host, first..self.ticks().min(first + stride));
                connection.deliver(&snap::raw::Encoder::new().compress_vec(&request)?)?;
            }
            anyhow::Ok(())
        };
        for first in (imported..self.ticks()).step_by(stride as usize) {
            let shards = hosts.chunks_mut(self.hosts.div_ceil(CONNECTIONS) as usize);
            let shards = shards.zip(&mut connections);
            thread::scope(|scope| {
                let threads: Vec<_> =
                    shards.map(|(shard, to)| scope.spawn(move || send(shard, to, first))).collect();
                threads.into_iter().try_for_each(join)
            })?;
        }
        Ok(())
    }

    fn is_smoke_test(&self) -> bool {
        self.scenario == Scenario::Smoke
    }
}

impl fmt::Display for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "**{}**: {} series per host at {} s, until Unix time {}.",
            self.name(),
            metrics().map_err(|_| fmt::Error)?.len(),
            self.interval_s,
            self.end_ms / 1_000
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const NOW_MS: i64 = 20_000 * DAY_MS;

    #[test]
    fn a_host_has_523_distinct_series() {
        let metrics = metrics().unwrap();
        let distinct: BTreeSet<_> = metrics.iter().map(|metric| &metric.labels).collect();
        assert_eq!([metrics.len(), distinct.len()], [523, 523]);
    }

    #[test]
    fn scrapes_are_in_the_last_minute_of_each_interval_and_of_the_data_set() {
        for scenario in [Scenario::Month, Scenario::Churn, Scenario::Wide] {
            let dataset = Dataset::new(scenario, NOW_MS);
            assert_eq!((dataset.end_ms + 300_000) % 7_200_000, 0);
            let mut times: Vec<_> =
                (0..dataset.ticks()).map(|tick| dataset.timestamp_ms(3, tick)).collect();
            assert!(times.is_sorted_by(|a, b| a < b));
            assert!((1..60_000).contains(&(dataset.end_ms - times.pop().unwrap())));
            let interval_ms = i64::from(dataset.interval_s) * 1_000;
            assert!(times.iter().all(|time| interval_ms - time % interval_ms < 60_000));
        }
    }

    #[test]
    fn writes_continue_an_import_as_they_continue_earlier_writes() {
        let metrics = &metrics().unwrap()[..40];
        let dataset = Dataset::new(Scenario::Churn, NOW_MS);
        let request = |host: &mut Host, first| {
            dataset.request(metrics, host, first..first + dataset.stride())
        };
        let next = dataset.imported_ticks();
        let [mut imported, mut written] = [(); 2].map(|()| dataset.host(metrics, 77, 0));
        let mut lines = Vec::new();
        dataset.export(metrics, &mut imported, &mut lines).unwrap();
        for first in (0..next).step_by(dataset.stride() as usize) {
            request(&mut written, first);
        }
        assert_eq!(String::from_utf8(lines).unwrap().lines().count(), 2 * metrics.len());
        assert_eq!(request(&mut imported, next), request(&mut written, next));
    }

    #[test]
    fn churn_replaces_every_host_but_the_first() {
        let metrics = metrics().unwrap();
        let dataset = Dataset::new(Scenario::Churn, NOW_MS);
        let labels = |position: u32, tick: u32| {
            let generation = dataset.generation(position, tick);
            dataset.host(&metrics[..1], position, generation).series.remove(0).labels
        };
        let stays = |position: u32| labels(position, 0) == labels(position, dataset.ticks() - 1);
        assert_eq!([0, 1, 199].map(stays), [true, false, false]);
    }
}
