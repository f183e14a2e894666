//! Reads the rollups of days without raw samples, for clients that receive them as they are.

use std::ops::Range;

use ::archive::select::{ReadCost, Stretch};
use cluster::client::SeriesRequest;
use model::rollup::{RolledHistograms, RolledSeries};
use model::{Day, Failure, Labels, Rollup, Tier, TimeRange, TimestampMs};
use promql::op::OperatorRuntime;
use promql::row::histogram_rollup_bytes;

use super::{ArchiveClient, or_empty};
use crate::query::limiter::QueryLimiter;
use crate::storage::selection::StoredSelection;

/// Series that are decoded before their memory is charged.
const READ_SERIES_MAX: usize = 16;

type SeriesRollups = (Labels, RolledSeries, RolledHistograms);

/// The days of a selection that have only rollups.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DownsampledDays {
    /// Ascending, and widened to whole windows.
    pub(crate) stretches: Vec<Stretch>,
    /// The archive has no raw samples of the selection before this.
    pub(crate) raw_start_ms: TimestampMs,
}

impl ArchiveClient {
    /// Chooses a tier for each such day of one tenant's `selection`, preferring windows of up to `window_ms`.
    pub(crate) async fn downsampled_days(
        &self,
        selection: &StoredSelection,
        window_ms: i64,
    ) -> Result<DownsampledDays, Failure> {
        let StoredSelection { tenants, matchers, range } = selection;
        let mut days = DownsampledDays { stretches: vec![], raw_start_ms: range.start_ms };
        let end_ms = self.completeness.boundary().whole_days_since_ms().saturating_sub(1);
        let range = TimeRange::new(range.start_ms, range.end_ms.min(end_ms));
        if range.is_empty() {
            return Ok(days);
        }
        let (tiers, mut has_raw) = (self.tier_days(tenants.first(), matchers, range).await?, false);
        for day in tiers.days().filter(|day| day.range().overlaps(range)) {
            let Some(tier) = choose(|tier| tiers.has(tier, day), window_ms) else {
                has_raw = true;
                continue;
            };
            days.add(tier, day, range);
            if !has_raw {
                days.raw_start_ms = day.end_ms() + 1;
            }
        }
        Ok(days)
    }

    /// The series of which the partitions have samples until `end_ms`, sorted. No rollup has these samples yet.
    pub(crate) async fn late_series(
        &self,
        selection: &StoredSelection,
        end_ms: TimestampMs,
    ) -> Result<Vec<Labels>, Failure> {
        let request = SeriesRequest {
            tenant: selection.tenants.first().clone(),
            matcher_sets: vec![selection.matchers.clone()],
            range: TimeRange::new(selection.range.start_ms, end_ms),
            limit: 0,
        };
        let mut series = or_empty(self.ingesters.as_ref().map(|it| it.series(request))).await?;
        series.sort_unstable();
        Ok(series)
    }

    /// The rollups in `stretches` of the `wanted` series, which are sorted. They stay charged to `limiter`.
    pub(crate) async fn rollups(
        &self,
        selection: &StoredSelection,
        stretches: &[Stretch],
        wanted: &[Labels],
        limiter: &QueryLimiter,
    ) -> Result<Vec<SeriesRollups>, Failure> {
        let tenant = selection.tenants.first();
        let archive = self.decide(tenant, selection.range, None, None).await?.archive;
        let selected = archive.select_rolled(tenant, &selection.matchers, stretches).await?;
        let (runs, mut all) = find(selected.series(), wanted);
        let (mut reader, mut cost, mut done) = (selected.reader(runs), ReadCost::default(), 0);
        loop {
            limiter.check()?;
            let mut page = reader.next(READ_SERIES_MAX, &mut cost).await?;
            let count = page.series_left();
            if count == 0 {
                return Ok(all);
            }
            for (_, floats, histograms) in all.iter_mut().skip(done).take(count) {
                page.take(floats, histograms);
                let bytes: usize = histograms.rollups.iter().map(histogram_rollup_bytes).sum();
                limiter.reserve(bytes + floats.rollups.len() * size_of::<(i64, Rollup)>())?;
            }
            done += count;
        }
    }
}

impl DownsampledDays {
    /// Adds the windows of `day` that overlap `range`.
    fn add(&mut self, tier: Tier, day: Day, range: TimeRange) {
        let (part, width_ms) = (day.range().intersection(range), tier.resolution_ms().unwrap_or(1));
        let start_ms = part.start_ms - (part.start_ms - 1).rem_euclid(width_ms);
        let end_ms = part.end_ms + (-part.end_ms).rem_euclid(width_ms);
        match self.stretches.last_mut().filter(|last| last.tier == tier) {
            Some(last) if last.range.end_ms + 1 == start_ms => last.range.end_ms = end_ms,
            _ => self.stretches.push(Stretch { tier, range: TimeRange::new(start_ms, end_ms) }),
        }
    }
}

/// The tier of a day without raw samples: the finest one, or 1h if `window_ms` allows it. Thanos looks back at most an hour, so
/// 1d is the last resort.
fn choose(has: impl Fn(Tier) -> bool, window_ms: i64) -> Option<Tier> {
    let finest = Tier::ALL.into_iter().find(|tier| has(*tier)).filter(|tier| *tier != Tier::Raw)?;
    let is_allowed = Tier::OneHour.resolution_ms() <= Some(window_ms) && has(Tier::OneHour);
    Some(if is_allowed { Tier::OneHour } else { finest })
}

/// The positions of the `wanted` among `series`, and an empty entry for each.
fn find(series: &[Labels], wanted: &[Labels]) -> (Vec<Range<usize>>, Vec<SeriesRollups>) {
    let (mut runs, mut entries): (Vec<Range<usize>>, _) = (vec![], vec![]);
    for (place, labels) in series.iter().enumerate() {
        if wanted.binary_search(labels).is_err() {
            continue;
        }
        entries.push((labels.clone(), RolledSeries::default(), RolledHistograms::default()));
        match runs.last_mut() {
            Some(run) if run.end == place => run.end += 1,
            _ => runs.push(place..place + 1),
        }
    }
    (runs, entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    #[test]
    fn a_day_has_raw_samples_or_the_coarsest_allowed_tier_or_the_finest_one() {
        let chosen = |finest: Tier| {
            [0, 300_000, HOUR_MS, 48 * HOUR_MS].map(|ms| choose(|tier| tier >= finest, ms))
        };
        let [_, minutes, hour, day] = Tier::ALL.map(Some);
        assert_eq!(chosen(Tier::Raw), [None; 4]);
        assert_eq!(chosen(Tier::FiveMinutes), [minutes, minutes, hour, hour]);
        assert_eq!(chosen(Tier::OneHour), [hour; 4]);
        assert_eq!(chosen(Tier::OneDay), [day; 4]);
    }

    #[test]
    fn stretches_have_whole_windows_and_join_adjacent_days() {
        let range = TimeRange::new(HOUR_MS + 5, 30 * HOUR_MS + 5);
        let mut days = DownsampledDays { stretches: vec![], raw_start_ms: 0 };
        for t in [range.start_ms, range.end_ms] {
            days.add(Tier::OneHour, Day::of(t), range);
        }
        let range = TimeRange::new(HOUR_MS + 1, 31 * HOUR_MS);
        assert_eq!(days.stretches, [Stretch { tier: Tier::OneHour, range }]);
    }
}
