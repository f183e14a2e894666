//! The samples of a trial. They are a function of the [`Workload`], so they can be verified without a copy.
//!
//! Scrape 0 creates the series, and the timed scrapes follow. Timestamps lie in the last two-hour window that has ended, so
//! that no trial waits for the clock, and none includes block compaction.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use model::sample::STALE_NAN_BITS;

use crate::fleet::{Fleet, Shape};
use crate::identity::{Lane, mix, value_bits};
use crate::template::{Compression, RequestTemplate};
use crate::year::load::HOUR_MS;

pub(super) const HOST_SERIES: u32 = 1_000;
pub(super) const REQUEST_HOSTS: u32 = 2;
/// Prometheus' default size of a request.
pub(super) const REQUEST_SERIES: u32 = REQUEST_HOSTS * HOST_SERIES;
pub(super) const SCRAPES_PER_MINUTE: u32 = 4;
/// The untimed scrapes that may follow the timed ones. They fill every chunk once more.
pub(super) const FURTHER_SCRAPES_MAX: u32 = 120;
/// A host is replaced after 100 minutes, which is 1 % of the hosts each minute.
const LIFETIME_SCRAPES: u32 = 100 * SCRAPES_PER_MINUTE;
/// Neighbors are replaced this many scrapes apart. It has no common factor with the lifetime, so every scrape gets its share.
const REPLACEMENT_STRIDE: u32 = 153;
/// Hosts have been up for at most ten days.
const UPTIME_SCRAPES_MAX: u32 = 10 * 24 * 60 * SCRAPES_PER_MINUTE;
const WINDOW_MS: i64 = 2 * HOUR_MS;
/// Leaves room in the window for the results of rules that run after the last scrape.
const WINDOW_MARGIN_MS: i64 = 10 * 60_000;

/// The settings that trials must share to be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Profile {
    /// Whether scrapes are sent in real time.
    pub(super) is_paced: bool,
    /// The number of timed scrapes.
    pub(super) scrapes: u32,
    pub(super) interval_ms: u32,
}

/// Everything that determines the samples.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) profile: Profile,
    /// The hosts that are active at one time. Each has a position, which its replacement takes over.
    pub(super) fleet: Fleet,
    start_ms: i64,
}

/// One scrape of one host.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scrape {
    pub(super) host: u32,
    pub(super) timestamp_ms: i64,
    /// The scrapes since the host has booted.
    uptime: u32,
    /// Whether the host is gone, and its series get staleness markers.
    pub(super) is_stale: bool,
}

impl Profile {
    /// The profile for which there are targets.
    pub(super) const STANDARD: Self = Self { is_paced: true, scrapes: 140, interval_ms: 15_000 };

    pub(super) fn interval(self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }

    /// The interval of rules and checkpoints, which is a minute unless the scrape interval is shortened.
    pub(super) fn minute(self) -> Duration {
        self.interval() * SCRAPES_PER_MINUTE
    }

    /// The name of the directory with its figures.
    pub(super) fn name(self) -> String {
        let mode = if self.is_paced { "paced" } else { "short" };
        format!("{mode}-{}x{}ms", self.scrapes, self.interval_ms)
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pace = if self.is_paced { "in real time" } else { "sent at the maximum rate" };
        write!(f, "{} scrapes at {:?}, {pace}", self.scrapes, self.interval())
    }
}

impl Workload {
    pub(super) fn new(profile: Profile, series: u32, now_ms: i64) -> Self {
        let fleet = Fleet {
            hosts: series / HOST_SERIES,
            series_per_host: HOST_SERIES,
            run: "a".to_owned(),
            shape: Shape::MoreCpus,
        };
        let end_ms = now_ms - now_ms % WINDOW_MS - WINDOW_MARGIN_MS;
        let scrapes = 1 + profile.scrapes + FURTHER_SCRAPES_MAX;
        Self { profile, fleet, start_ms: end_ms - i64::from(scrapes * profile.interval_ms) }
    }

    pub(super) const fn series(&self) -> u32 {
        self.fleet.n_series()
    }

    /// The number of requests in a scrape of all hosts.
    pub(super) const fn requests(&self) -> u32 {
        self.fleet.hosts / REQUEST_HOSTS
    }

    /// The start of the interval with scrape `number`.
    pub(super) fn interval_start_ms(&self, number: u32) -> i64 {
        self.start_ms + i64::from(number * self.profile.interval_ms)
    }

    /// The range of all timestamps, including those of rules.
    pub(super) fn range_ms(&self) -> Range<i64> {
        self.start_ms..self.start_ms - self.start_ms % WINDOW_MS + WINDOW_MS
    }

    /// Scrape `number` of the host at `position`.
    pub(super) fn scrape(&self, position: u32, number: u32) -> Scrape {
        // The hosts of a request are replaced together. The first ones go early, so that small trials have churn too.
        let replaced_at =
            2 + (position / REQUEST_HOSTS * REPLACEMENT_STRIDE + 4) % LIFETIME_SCRAPES;
        let host = if number < replaced_at { position } else { position + self.fleet.hosts };
        let random = |key: u32| (mix(!(u64::from(host) << 32 | u64::from(key))) >> 32) as u32;
        let offset_ms =
            i64::from(self.profile.interval_ms) * i64::from(position) / i64::from(self.fleet.hosts);
        // One scrape in ten is 3 to 22 ms late.
        let draw = random(number) % 200;
        let delay_ms = if draw < 20 { 3 + draw } else { 0 };
        Scrape {
            host,
            timestamp_ms: self.interval_start_ms(number) + offset_ms + i64::from(delay_ms),
            uptime: random(u32::MAX) % UPTIME_SCRAPES_MAX + number,
            is_stale: number + 1 == replaced_at,
        }
    }

    /// The body of request `index` in scrape `number`. `template` is encoded again only if the hosts have changed.
    pub(super) fn request<'a>(
        &self,
        index: u32,
        number: u32,
        template: &'a mut Option<RequestTemplate>,
    ) -> anyhow::Result<&'a [u8]> {
        let positions = index * REQUEST_HOSTS..(index + 1) * REQUEST_HOSTS;
        let scrapes: Vec<Scrape> = positions.map(|it| self.scrape(it, number)).collect();
        let first = scrapes[0].host * HOST_SERIES;
        template.take_if(|template| template.series.start != first);
        let template = template.get_or_insert_with(|| {
            RequestTemplate::new(&self.fleet, first..first + REQUEST_SERIES, Compression::Patched)
        });
        template.with_floats(|series, lane, _| {
            let scrape = scrapes[((series - first) / HOST_SERIES) as usize];
            (scrape.timestamp_ms, scrape.value_bits(series, lane))
        })
    }
}

impl Scrape {
    pub(super) fn value_bits(self, series: u32, lane: Lane) -> u64 {
        if self.is_stale { STALE_NAN_BITS } else { value_bits(lane, series, self.uptime) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVEN_HOUR_MS: i64 = 250_000 * WINDOW_MS;

    fn standard(series: u32) -> Workload {
        Workload::new(Profile::STANDARD, series, EVEN_HOUR_MS)
    }

    #[test]
    fn the_longest_trial_stays_in_the_last_window_that_has_ended() {
        let profile = Profile { scrapes: 240, ..Profile::STANDARD };
        for now_ms in [EVEN_HOUR_MS, EVEN_HOUR_MS + WINDOW_MS - 1] {
            let workload = Workload::new(profile, 10_000_000, now_ms);
            let first = workload.scrape(0, 0);
            let last = workload.scrape(9_999, profile.scrapes + FURTHER_SCRAPES_MAX);
            assert!(first.timestamp_ms > EVEN_HOUR_MS - WINDOW_MS);
            assert!(last.timestamp_ms < EVEN_HOUR_MS);
            assert_eq!(workload.range_ms().end, EVEN_HOUR_MS);
        }
    }

    #[test]
    fn a_hundredth_of_the_hosts_is_replaced_each_minute() {
        let workload = standard(4_000_000);
        let replaced = |minute: u32| {
            let host = |position: u32, minute: u32| workload.scrape(position, 1 + minute * 4).host;
            (0..4_000).filter(|it| host(*it, minute) != host(*it, minute + 1)).count()
        };
        assert_eq!((0..35).map(replaced).collect::<Vec<_>>(), [40; 35]);
    }

    #[test]
    fn a_replaced_host_ends_with_staleness_markers() {
        let workload = standard(10_000);
        let scrapes = [4, 5, 6].map(|number| workload.scrape(1, number));
        assert_eq!(scrapes.map(|it| (it.host, it.is_stale)), [(1, false), (1, true), (11, false)]);
    }

    #[test]
    fn scrapes_are_spread_over_the_interval() {
        let workload = standard(1_000_000);
        let mut per_second = [0; 15];
        for position in 0..1_000 {
            let since_ms =
                workload.scrape(position, 7).timestamp_ms - workload.interval_start_ms(7);
            per_second[usize::try_from(since_ms / 1_000 % 15).unwrap()] += 1;
        }
        assert!(per_second.iter().all(|hosts| (64..=69).contains(hosts)), "{per_second:?}");
    }
}
