//! The raw samples of a range, grouped as the remaining tiers group them. The groups do not use the product's rollups.

use model::sample::is_stale;

use super::shapes::HISTORY_DAYS;
use super::*;

/// The finest remaining tier of each archived day, oldest first.
#[derive(Debug, Clone)]
pub(super) struct FinestTiers(pub(super) Vec<Tier>);

/// The samples of one rollup, or one raw sample. A native histogram has the value of its count.
#[derive(Debug)]
pub(super) struct Group {
    /// 0 for a raw sample.
    pub(super) width_ms: i64,
    pub(super) samples: Vec<(TimestampMs, f64)>,
}

/// The samples that a range reads.
#[derive(Debug)]
pub(super) struct RangeSamples {
    /// The start of the range, which it excludes.
    pub(super) after_ms: TimestampMs,
    pub(super) until_ms: TimestampMs,
    /// All groups whose rollup overlaps the range, also with their samples outside it.
    pub(super) groups: Vec<Group>,
    /// Whether neither end of the range is inside a rollup.
    pub(super) is_whole: bool,
    /// Whether the range overlaps only days with raw samples.
    pub(super) is_raw: bool,
    /// The greatest width of the rollups at its ends.
    pub(super) edge_width_ms: i64,
}

impl FinestTiers {
    pub(super) fn days(&self) -> impl Iterator<Item = (Day, Tier)> {
        let first = Day::of(MIDNIGHT * 1000).0 - HISTORY_DAYS + 1;
        (first..).map(Day).zip(self.0.iter().copied())
    }

    /// The end of the last day without raw samples.
    pub(super) fn last_rollup_ms(&self) -> TimestampMs {
        let expired = self.days().filter(|(_, tier)| *tier != Tier::Raw);
        expired.map(|(day, _)| day.end_ms()).max().unwrap_or(0)
    }

    fn at(&self, t: TimestampMs) -> Tier {
        let position = Day::of(t).0 - Day::of(MIDNIGHT * 1000).0 + HISTORY_DAYS - 1;
        let tier = usize::try_from(position).ok().and_then(|position| self.0.get(position));
        tier.copied().unwrap_or(Tier::Raw)
    }

    fn width_ms(&self, t: TimestampMs) -> i64 {
        self.at(t).resolution_ms().unwrap_or(0)
    }

    /// The end of the rollup that contains `t`, or `t` itself on a day with raw samples.
    fn end_ms(&self, t: TimestampMs) -> TimestampMs {
        t + (-t).rem_euclid(self.width_ms(t).max(1))
    }
}

impl RangeSamples {
    /// For a range in seconds after [`MIDNIGHT`].
    pub(super) fn new(series: &MemorySeries, finest: &FinestTiers, after: i64, until: i64) -> Self {
        let after_ms = (MIDNIGHT + after) * 1000;
        let until_ms = (MIDNIGHT + until) * 1000;
        let start_ms = finest.end_ms(after_ms + 1) - finest.width_ms(after_ms + 1).max(1);
        let end_ms = finest.end_ms(until_ms);
        let counts = series.histograms.iter().map(|(t, histogram)| (*t, histogram.count));
        let all = series.numbers.iter().copied().chain(counts);
        let read = all.skip_while(|(t, _)| *t <= start_ms).take_while(|(t, _)| *t <= end_ms);
        let live: Vec<_> = read.filter(|(_, value)| !is_stale(*value)).collect();
        let groups = live.chunk_by(|a, b| finest.end_ms(a.0) == finest.end_ms(b.0));
        let group = |samples: &[(TimestampMs, f64)]| Group {
            width_ms: finest.width_ms(samples[0].0),
            samples: samples.to_vec(),
        };
        let mut days = (Day::of(after_ms + 1).0..=Day::of(until_ms).0).map(Day);
        Self {
            after_ms,
            until_ms,
            groups: groups.map(group).collect(),
            is_whole: start_ms == after_ms && end_ms == until_ms,
            is_raw: days.all(|day| finest.at(day.end_ms()) == Tier::Raw),
            edge_width_ms: finest.width_ms(after_ms + 1).max(finest.width_ms(until_ms)),
        }
    }

    pub(super) const fn length_ms(&self) -> i64 {
        self.until_ms - self.after_ms
    }

    /// The width of the widest rollup.
    pub(super) fn widest_ms(&self) -> i64 {
        self.groups.iter().map(|group| group.width_ms).max().unwrap_or(0)
    }

    /// The values of all groups.
    pub(super) fn values(&self) -> Vec<f64> {
        self.groups.iter().flat_map(Group::values).collect()
    }

    /// The values of the groups that lie inside the range.
    pub(super) fn inner_values(&self) -> Vec<f64> {
        self.groups.iter().filter(|group| self.contains(group)).flat_map(Group::values).collect()
    }

    pub(super) fn contains(&self, group: &Group) -> bool {
        group.samples[0].0 > self.after_ms
            && group.samples[group.samples.len() - 1].0 <= self.until_ms
    }

    /// The value of `of` for each group, repeated for each of its samples.
    pub(super) fn each_replaced_by(&self, of: fn(&Group) -> f64) -> Vec<f64> {
        self.groups.iter().flat_map(|group| vec![of(group); group.samples.len()]).collect()
    }
}

impl Group {
    pub(super) fn values(&self) -> impl Iterator<Item = f64> {
        self.samples.iter().map(|(_, value)| *value)
    }

    pub(super) fn min(&self) -> f64 {
        self.values().fold(f64::INFINITY, f64::min)
    }

    pub(super) fn max(&self) -> f64 {
        self.values().fold(f64::NEG_INFINITY, f64::max)
    }

    pub(super) fn mean(&self) -> f64 {
        self.values().sum::<f64>() / self.samples.len() as f64
    }

    /// Whether it has at least ten changes, all in one direction.
    pub(super) fn is_steady(&self) -> bool {
        let pairs = || self.samples.windows(2);
        let rises = pairs().filter(|pair| pair[1].1 > pair[0].1).count();
        let falls = pairs().filter(|pair| pair[1].1 < pair[0].1).count();
        rises + falls >= 10 && rises.min(falls) == 0
    }
}
