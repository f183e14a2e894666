//! The samples of a scenario, and how they are sent.
//!
//! They are a function of the [`Dataset`], so every server gets the same. As in production, each target has its own scrape
//! offset, some scrapes are late, and counters are reset.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, thread};

use anyhow::bail;
use model::sample::STALE_NAN_BITS;
use serde::{Deserialize, Serialize};
use testkit::clock::Stopwatch;

use crate::backfill::Backfill;
use crate::blast::join;
use crate::fleet::{Fleet, Shape};
use crate::identity::{Lane, mix, value_bits};
use crate::runner::contender::Entrant;
use crate::runner::{self, Samples};
use crate::template::{Compression, RequestTemplate};
use crate::year::load::DAY_MS;

const DAY_S: u32 = 86_400;
/// The time span of one request, except in `day` and `recent`. It is below 30 minutes, after which Varve considers a series idle.
const BATCH_S: u32 = 24 * 60;
/// A target restarts after so many days.
const UPTIME_DAYS: u32 = 10;
const CONNECTIONS: usize = 5;
/// Connections wait for each other after at least so many scrapes.
const DRIFT_TICKS: u32 = 8;
/// Varve compacts chunks into blocks by windows of this length.
const WINDOW_S: u32 = 7_200;
/// The scrapes that can be sent during queries without filling the last window.
const FURTHER_TICKS: u32 = 19;
/// A third of the scrape interval, so that more queries overlap with a write.
const FURTHER_INTERVAL: Duration = Duration::from_secs(5);

/// A data set and its queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub(super) enum Scenario {
    /// 20,000 series at 15 s for a day, written scrape by scrape.
    Day,
    /// 2,000 series at 15 s for eight days.
    Week,
    /// 100,000 active series for three days; each target is replaced once a day.
    Churn,
    /// 100,000 series at 15 s for two hours, written scrape by scrape, and queried before they are in blocks.
    Recent,
}

/// Everything that determines the samples.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Dataset {
    pub(super) scenario: Scenario,
    /// The targets that are active at one time.
    pub(super) fleet: Fleet,
    pub(super) interval_s: u32,
    /// 0 for `recent`, which lasts one window.
    days: u32,
    /// All samples are before it.
    pub(super) end_ms: i64,
}

/// One scrape of one target.
#[derive(Debug, Clone, Copy)]
struct Scrape {
    timestamp_ms: i64,
    /// Scrapes since the target's last restart.
    uptime: u32,
    /// The target is gone, and its series get staleness markers.
    is_stale: bool,
}

/// A connection, and the targets that it sends.
struct Sender {
    connection: Backfill,
    /// Positions in the fleet that share a request, and the request for their current hosts.
    groups: Vec<(Range<u32>, Option<RequestTemplate>)>,
}

impl Scenario {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Day => "day",
            Self::Week => "week",
            Self::Churn => "churn",
            Self::Recent => "recent",
        }
    }
}

impl Dataset {
    /// Ends at the last `end_minute` of a UTC day before `now_ms`.
    pub(super) fn new(scenario: Scenario, now_ms: i64, end_minute: u32) -> Self {
        let (hosts, series_per_host, interval_s, days) = match scenario {
            Scenario::Day => (20, 1_000, 15, 1),
            Scenario::Week => (20, 100, 15, 8),
            Scenario::Churn => (100, 1_000, 60, 3),
            Scenario::Recent => (100, 1_000, 15, 0),
        };
        let shape = if scenario == Scenario::Recent { Shape::MoreCpus } else { Shape::Typical };
        let fleet = Fleet { hosts, series_per_host, run: "a".to_owned(), shape };
        let end_ms = runner::end_ms(now_ms, end_minute);
        Self { scenario, fleet, interval_s, days, end_ms }
    }

    fn start_ms(&self) -> i64 {
        self.end_ms - i64::from(self.duration_s()) * 1_000
    }

    const fn duration_s(&self) -> u32 {
        if self.days == 0 { WINDOW_S } else { self.days * DAY_S }
    }

    /// The number of samples before the last window.
    pub(super) fn compactable_samples(&self) -> f64 {
        let last_window_s = (self.end_ms / 1_000 % i64::from(WINDOW_S)) as f64;
        (self.samples() * (1.0 - last_window_s / f64::from(self.duration_s()))).ceil()
    }

    /// Sends the scrapes after the end to all servers, until `is_done`.
    pub(super) fn keep_sending(&self, urls: &[String], is_done: &AtomicBool) -> anyhow::Result<()> {
        let connections = urls.iter().map(|url| Backfill::open(url));
        let mut connections = connections.collect::<anyhow::Result<Vec<_>>>()?;
        let mut templates: Vec<Option<RequestTemplate>> =
            (0..self.fleet.hosts).map(|_| None).collect();
        let watch = Stopwatch::start();
        for index in 0..FURTHER_TICKS * self.fleet.hosts {
            watch.wait_until(FURTHER_INTERVAL * index / self.fleet.hosts);
            if is_done.load(Ordering::Relaxed) {
                return Ok(());
            }
            let position = index % self.fleet.hosts;
            let tick = self.ticks() + index / self.fleet.hosts;
            let body =
                self.request(position..position + 1, tick, &mut templates[position as usize])?;
            connections.iter_mut().try_for_each(|connection| connection.deliver(body))?;
        }
        bail!("the writes ended before the queries; lower --rounds or --repetitions")
    }

    pub(super) fn samples(&self) -> f64 {
        f64::from(self.fleet.n_series()) * f64::from(self.ticks())
    }

    /// The `instance` label of a target that was active throughout the last day.
    pub(super) fn instance(&self) -> String {
        Fleet::instance(self.host(0, self.ticks() - 1))
    }

    const fn ticks(&self) -> u32 {
        self.duration_s() / self.interval_s
    }

    /// Targets and scrapes of a request. In `day`, it has Prometheus' default of 2,000 samples.
    const fn request_size(&self) -> (u32, u32) {
        match self.scenario {
            Scenario::Day | Scenario::Recent => (2, 1),
            Scenario::Week | Scenario::Churn => (1, BATCH_S / self.interval_s),
        }
    }

    /// The host at a position of the fleet. Replacements are spread over the day, between two requests.
    fn host(&self, position: u32, tick: u32) -> u32 {
        if self.scenario != Scenario::Churn {
            return position;
        }
        let age_s = position * (DAY_S / BATCH_S) / self.fleet.hosts * BATCH_S;
        position + (age_s + tick * self.interval_s) / DAY_S * self.fleet.hosts
    }

    fn scrape(&self, position: u32, tick: u32) -> Scrape {
        let host = self.host(position, tick);
        let random = |key: u32, bound: u32| {
            (mix(!(u64::from(host) << 32 | u64::from(key))) >> 32) as u32 % bound
        };
        let interval_ms = self.interval_s * 1_000;
        let offset_ms = 1 + random(u32::MAX, interval_ms - 50);
        // Prometheus records a scrape at its scheduled time unless it is more than 2 ms late. Here, one in ten is.
        let delay_ms = Some(random(tick, 200)).filter(|draw| *draw < 20).map_or(0, |draw| 3 + draw);
        let since_ms = i64::from(tick) * i64::from(interval_ms) + i64::from(offset_ms + delay_ms);
        let uptime_max = UPTIME_DAYS * DAY_S / self.interval_s;
        Scrape {
            timestamp_ms: self.start_ms() + since_ms,
            uptime: (tick + random(u32::MAX - 1, uptime_max)) % uptime_max,
            is_stale: tick + 1 < self.ticks() && self.host(position, tick + 1) != host,
        }
    }

    /// The request of the targets at `positions` that begins with scrape `first`.
    fn request<'a>(
        &self,
        positions: Range<u32>,
        first: u32,
        template: &'a mut Option<RequestTemplate>,
    ) -> anyhow::Result<&'a [u8]> {
        let ((_, ticks), per_host) = (self.request_size(), self.fleet.series_per_host);
        let start = self.host(positions.start, first) * per_host;
        let series = start..start + (positions.end - positions.start) * per_host;
        template.take_if(|template| template.series != series);
        let template = template.get_or_insert_with(|| {
            RequestTemplate::of_ticks(&self.fleet, series, ticks, Compression::Patched)
        });
        let scrapes: Vec<Scrape> = positions
            .flat_map(|position| (0..ticks).map(move |i| self.scrape(position, first + i)))
            .collect();
        template.with_floats(|s, lane, i| {
            let scrape = scrapes[((s - start) / per_host * ticks + i) as usize];
            let bits = match lane {
                _ if scrape.is_stale => STALE_NAN_BITS,
                Lane::Centiseconds | Lane::Bucket { .. } => value_bits(lane, s, scrape.uptime),
                _ => value_bits(lane, s, first + i),
            };
            (scrape.timestamp_ms, bits)
        })
    }
}

impl Samples for Dataset {
    fn range_ms(&self) -> Range<i64> {
        self.start_ms()..self.end_ms
    }

    fn send(&self, _: Entrant<'_>, urls: &[String]) -> anyhow::Result<()> {
        let (targets, at_once) = self.request_size();
        let hosts = self.fleet.hosts;
        let mut senders = Vec::new();
        for index in 0..CONNECTIONS {
            let firsts = (0..hosts).step_by(targets as usize).skip(index).step_by(CONNECTIONS);
            let groups = firsts.map(|first| (first..hosts.min(first + targets), None)).collect();
            senders.push(Sender { connection: Backfill::open(&urls[0])?, groups });
        }
        let stride = at_once.max(DRIFT_TICKS);
        (0..self.ticks()).step_by(stride as usize).try_for_each(|first| {
            thread::scope(|scope| {
                let threads: Vec<_> = senders
                    .iter_mut()
                    .map(|sender| scope.spawn(move || sender.send(self, first..first + stride)))
                    .collect();
                threads.into_iter().try_for_each(join)
            })
        })
    }
}

impl Sender {
    fn send(&mut self, dataset: &Dataset, ticks: Range<u32>) -> anyhow::Result<()> {
        for first in ticks.step_by(dataset.request_size().1 as usize) {
            for (positions, template) in &mut self.groups {
                self.connection.deliver(dataset.request(positions.clone(), first, template)?)?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scenario, fleet, interval_s, end_ms, .. } = self;
        let hours = self.duration_s() / 3_600;
        let count = |lane: fn(&Lane) -> bool| {
            (0..fleet.n_series()).map(|s| fleet.lane(s)).filter(lane).count()
        };
        let minute = end_ms % DAY_MS / 60_000;
        write!(
            f,
            "**{}**: {} active series of {} targets (`cpu` {}, `bucket` {}, `gauge` {}) at {interval_s} s for {hours} h, \
             until {:02}:{:02} UTC (Unix time {}), {} minutes into a two-hour window.",
            scenario.name(),
            fleet.n_series(),
            fleet.hosts,
            count(|lane| *lane == Lane::Centiseconds),
            count(|lane| matches!(lane, Lane::Bucket { .. })),
            count(|lane| *lane == Lane::Gauge),
            minute / 60,
            minute % 60,
            end_ms / 1_000,
            minute % 120,
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const MIDNIGHT_MS: i64 = 20_000 * DAY_MS;

    #[test]
    fn samples_end_at_the_same_time_of_day_and_never_in_the_future() {
        let end =
            |now_ms| Dataset::new(Scenario::Day, MIDNIGHT_MS + now_ms, 1).end_ms - MIDNIGHT_MS;
        assert_eq!([59_999, 60_000, DAY_MS].map(end), [60_000 - DAY_MS, 60_000, 60_000]);
    }

    #[test]
    fn targets_have_their_own_offsets_late_scrapes_and_restarts() {
        let day = Dataset::new(Scenario::Day, MIDNIGHT_MS, 187);
        let (mut offsets, mut restarts) = (BTreeSet::new(), 0);
        for position in 0..day.fleet.hosts {
            let scrapes: Vec<_> = (0..day.ticks()).map(|tick| day.scrape(position, tick)).collect();
            let times: Vec<_> = scrapes.iter().map(|scrape| scrape.timestamp_ms).collect();
            assert!(times.is_sorted() && times[0] > day.start_ms() && times[5_759] < day.end_ms);
            let offset = times.iter().map(|time| time % 15_000).min().unwrap();
            let late = times.iter().filter(|time| *time % 15_000 != offset).count();
            assert!((480..680).contains(&late), "{late}");
            offsets.insert(offset);
            restarts += scrapes.iter().filter(|scrape| scrape.uptime == 0).count();
        }
        assert_eq!(offsets.len(), 20);
        assert!(restarts > 0);
    }

    #[test]
    fn a_replaced_target_ends_a_request_with_staleness_markers() {
        let churn = Dataset::new(Scenario::Churn, MIDNIGHT_MS, 187);
        let ends = (0..churn.ticks()).filter(|tick| churn.scrape(25, *tick).is_stale);
        let next = ends.map(|tick| ((tick + 1) % churn.request_size().1, churn.host(25, tick + 1)));
        assert_eq!(next.collect::<Vec<_>>(), [(0, 125), (0, 225), (0, 325)]);
    }
}
