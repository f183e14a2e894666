//! The plan: which units each day is made of, in which tier it is stored, and whether that has happened already.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;

use archive::imports::{ImportTarget, PieceId};
use model::size::format_size;
use model::{Day, Tier, TimeRange, TimestampMs};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128;

use super::continuity::SeriesContinuity;
use super::error::ImportFailure;
use super::{Importer, THINNED_LOSS, schedule};
use crate::source::{SourceListing, SourceUnit};

/// 2000-01-01. Earlier timestamps are almost always in the wrong unit.
pub(super) const FIRST_DAY: Day = Day(10_957);

/// A day is spilled with this much of its neighbors, so that midnight does not look like a gap that a replica has to fill.
pub(super) const MARGIN_MS: i64 = 5 * 60_000;

/// How far the source's clock may be ahead of the cluster's.
const CLOCK_SKEW_MS: i64 = 60_000;

/// What an import would do.
#[derive(Debug)]
pub struct ImportPlan {
    /// What the source has.
    pub summary: String,
    /// What the user should know first.
    pub warnings: Vec<String>,
    /// `None` if the source or Varve has no series to compare.
    pub continuity: Option<SeriesContinuity>,
    pub(super) units: Vec<SourceUnit>,
    /// Newest first.
    pub(super) days: Vec<PlannedDay>,
    pub(super) target: ImportTarget,
}

/// What happens to a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DayAction {
    /// It is read and uploaded.
    Import,
    /// It has been uploaded already.
    Done,
    /// No tier keeps it.
    Expired,
}

/// Consecutive days that are treated alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedDays {
    /// The oldest one.
    pub first: Day,
    /// The newest one.
    pub last: Day,
    /// The coarsest resolution that is read.
    pub source: Tier,
    /// The finest tier that gets them.
    pub stored: Tier,
    /// What happens to them.
    pub action: DayAction,
}

#[derive(Debug, Clone)]
pub(super) struct PlannedDay {
    pub(super) day: Day,
    pub(super) id: PieceId,
    pub(super) source: Tier,
    pub(super) stored: Tier,
    pub(super) action: DayAction,
    /// Whether the plan, the progress and the report count it.
    pub(super) is_shown: bool,
    /// As [`crate::source::ImportSource::thinned_days`].
    pub(super) is_thinned: bool,
    /// The units with a time range that it needs, including those of its margins.
    pub(super) units: Vec<usize>,
}

impl ImportPlan {
    /// The days, newest first.
    #[must_use]
    pub fn rows(&self) -> Vec<PlannedDays> {
        let kind = |day: &PlannedDay| (day.source, day.stored, day.action);
        let shown: Vec<&PlannedDay> = self.days.iter().filter(|day| day.is_shown).collect();
        let rows = shown.chunk_by(|a, b| kind(a) == kind(b) && a.day.previous() == b.day);
        rows.map(|days| {
            let (source, stored, action) = kind(days[0]);
            PlannedDays {
                first: days[days.len() - 1].day,
                last: days[0].day,
                source,
                stored,
                action,
            }
        })
        .collect()
    }
}

impl PlannedDay {
    /// The day without damaged units, if it needs only their edge. It then has another id, so that it is imported again after
    /// a repair.
    pub(super) fn without(
        &self,
        damaged: &BTreeSet<usize>,
        units: &[SourceUnit],
    ) -> Result<Self, String> {
        let (mut rest, day) = (self.clone(), self.day);
        // A block that starts at midnight has the last millisecond of the previous day.
        let inside = before_midnight(day);
        for unit in self.units.iter().filter(|it| damaged.contains(it)).map(|it| &units[*it]) {
            if unit.range.is_some_and(|range| range.overlaps(inside)) {
                return Err(format!("{day} was not imported: {} is damaged", unit.name));
            }
            rest.id = PieceId(!self.id.0);
        }
        Ok(rest)
    }
}

impl Importer<'_> {
    /// The plan without the comparison of series.
    pub(super) fn plan_days(&self) -> Result<ImportPlan, ImportFailure> {
        let SourceListing { summary, mut warnings, damaged, units } = self.source.list()?;
        damaged.into_iter().try_for_each(|error| self.skip_damaged(error))?;
        let hashes = self.preread(&units)?;
        let range = self.options.range.intersection(valid_range(self.now_ms));
        let mut by_day = units_by_day(&units, range);
        for day in hashes.keys() {
            by_day.entry(*day).or_default();
        }
        let target = self.api.target(by_day.keys().next_back().copied().unwrap_or(FIRST_DAY))?;
        let fingerprint = self.options.fingerprint();
        let days = by_day.into_iter().rev().map(|(day, numbers)| {
            let range = range.intersection(day.range());
            let chosen = || numbers.iter().map(|number| &units[*number]);
            let id = piece_id(&format!("{fingerprint} {:?}", hashes.get(&day)), chosen(), range);
            let source = chosen().map(|unit| unit.tier).max().unwrap_or(Tier::Raw);
            let stored = target.tier(day).unwrap_or(Tier::OneDay).max(source);
            let action = self.action(&target, day, id);
            PlannedDay {
                day,
                id,
                source,
                stored,
                action,
                is_shown: true,
                is_thinned: false,
                units: numbers,
            }
        });
        let mut days: Vec<PlannedDay> = days.collect();
        self.hide_midnights(&mut days, &units, range);
        warnings.extend(self.mark_thinned(&mut days)?);
        if !self.source.is_backup() {
            warnings.extend(tier_warnings(&days, &target));
            warnings.extend(self.check_deletes(&days, &target)?);
        }
        warnings.extend(self.time_warnings(&units));
        if !target.has_tenants && self.api.varve.headers.contains_key("x-scope-orgid") {
            warnings.push("--tenant has no effect, because tenancy is disabled on the node".into());
        }
        warnings.extend(self.report.lock().errors.iter().cloned());
        warnings.extend(target.bytes_max.map(|bytes| {
            let size = format_size(bytes);
            format!("--storage.retention.size limits the archive to {size}; beyond that, the oldest data is deleted")
        }));
        Ok(ImportPlan { summary, warnings, continuity: None, units, days, target })
    }

    /// In the archive, midnight ends a day. To users it starts the next one, so a day with nothing else is shown as part of
    /// that one, unless it is imported or skipped alone.
    fn hide_midnights(&self, days: &mut [PlannedDay], units: &[SourceUnit], range: TimeRange) {
        let (preread, mut next) = (self.preread.lock(), None);
        for planned in days {
            let (day, action) = (planned.day, planned.action);
            let earlier = range.intersection(before_midnight(day));
            let has_more = planned.units.iter().any(|it| part_of(&units[*it], earlier).is_some())
                || preread.values().any(|unit| unit.before_midnight.contains(&day));
            let joins_next = next.is_some_and(|(next, next_action): (Day, DayAction)| {
                next.previous() == day && [next_action, DayAction::Done].contains(&action)
            });
            planned.is_shown = has_more || !joins_next;
            next = has_more.then_some((day, action));
        }
    }

    fn action(&self, target: &ImportTarget, day: Day, id: PieceId) -> DayAction {
        let is_there = target.is_imported(day, id) || target.is_waiting(day, id);
        let is_own = self.uploaded.lock().contains(&(day, id));
        // What an earlier run has brought back from a backup may have been deleted again.
        let repeats = self.options.repeats || (self.source.is_backup() && target.has_delete(day));
        if target.tier(day).is_none() {
            DayAction::Expired
        } else if is_there && (is_own || !repeats) {
            DayAction::Done
        } else {
            DayAction::Import
        }
    }

    /// Returns a warning if the source thins any day.
    fn mark_thinned(&self, days: &mut [PlannedDay]) -> Result<Option<String>, ImportFailure> {
        let kept = days.iter().filter(|it| it.action != DayAction::Expired);
        let kept: Vec<Day> = kept.map(|it| it.day).collect();
        let thinned = self.source.thinned_days(&kept, &self.options.selectors)?;
        for planned in days {
            planned.is_thinned = thinned.contains(&planned.day);
        }
        Ok(thinned.first().zip(thinned.last()).map(|(first, last)| {
            format!(
                "the source has downsampled the days from {first} to {last}, and returns only a few samples for each \
                 rollup, so {THINNED_LOSS}. To keep everything, use varve backup and varve import backup"
            )
        }))
    }

    /// Fails if a rejected day would be repeated over a delete. Another day with a delete only gets a warning, because it
    /// cannot be distinguished from a correction.
    fn check_deletes(
        &self,
        days: &[PlannedDay],
        target: &ImportTarget,
    ) -> Result<Option<String>, ImportFailure> {
        let new = || days.iter().filter(|it| it.action == DayAction::Import);
        if !self.options.repeats
            && let Some(PlannedDay { day, .. }) = new().find(|it| target.is_rejected(it.day, it.id))
        {
            return Err(ImportFailure::Cluster(format!(
                "an earlier import of {day} from this source was rejected, and repeating it may restore deleted \
                 samples; exclude the series in varve delete ls with --match, or add --again to import them"
            )));
        }
        Ok(new().find(|it| target.has_delete(it.day)).map(|PlannedDay { day, .. }| {
            format!("samples were deleted from days such as {day}; if the source still has them, exclude their series with --match")
        }))
    }

    /// Spills the units without a time range. Returns the hash of each of their days.
    fn preread(&self, units: &[SourceUnit]) -> Result<BTreeMap<Day, u64>, ImportFailure> {
        let is_new =
            |it: &SourceUnit| it.range.is_none() && !self.preread.lock().contains_key(&it.id);
        let numbers: Vec<usize> = (0..units.len()).filter(|it| is_new(&units[*it])).collect();
        let read = |number: usize, stop: &AtomicBool| {
            let spilled = self.read_unit(&units[number], number, None, stop)?;
            self.preread.lock().insert(units[number].id.clone(), spilled.unwrap_or_default());
            Ok(())
        };
        schedule::run(&self.api.varve.runtime, &[&numbers], read, |_, _| Ok(()))?;
        let mut hashes = BTreeMap::<Day, u64>::new();
        for (day, hash) in self.preread.lock().values().flat_map(|unit| &unit.hashes) {
            let sum = hashes.entry(*day).or_default();
            *sum = sum.wrapping_add(*hash);
        }
        Ok(hashes)
    }

    /// Days at invalid times are not read, so their samples would not be counted.
    fn time_warnings(&self, units: &[SourceUnit]) -> impl Iterator<Item = String> {
        let before = TimeRange::new(i64::MIN, FIRST_DAY.previous().end_ms());
        let after = TimeRange::new(Day::of(self.now_ms).end_ms() + MARGIN_MS, i64::MAX);
        [(before, "before 2000"), (after, "in the future")].into_iter().filter_map(
            |(range, when)| {
                let range = range.intersection(self.options.range);
                let name = &units.iter().find(|unit| part_of(unit, range).is_some())?.name;
                Some(format!(
                    "{name} has times {when}, which are skipped; check the unit of its timestamps"
                ))
            },
        )
    }
}

/// Where the tiers of the plan may not hold.
fn tier_warnings(days: &[PlannedDay], target: &ImportTarget) -> impl Iterator<Item = String> {
    let new = || days.iter().filter(|it| it.action == DayAction::Import);
    let coarser = new().find(|it| target.stored_tier(it.day).is_some_and(|tier| tier < it.stored));
    let coarser = coarser.map(|PlannedDay { day, .. }| {
        format!("days such as {day} may be rejected, because Varve has them at a finer resolution than the source")
    });
    let is_old = |it: &&PlannedDay| it.day < Day::of(target.now_ms).previous();
    let old = new()
        .next()
        .filter(is_old)
        .filter(|_| target.stored.is_empty() && target.archived == Day::NONE);
    let old = old.map(|PlannedDay { day, .. }| {
        format!("retention is measured from {day} only until a newer day is archived; these days then expire by their age")
    });
    coarser.into_iter().chain(old)
}

/// The units to read for each day in `range`.
pub(super) fn units_by_day(units: &[SourceUnit], range: TimeRange) -> BTreeMap<Day, Vec<usize>> {
    let mut by_day = BTreeMap::<Day, Vec<usize>>::new();
    for (number, unit) in units.iter().enumerate() {
        let Some(part) = part_of(unit, range).map(with_margin) else { continue };
        for day in Day::of(part.start_ms).0..=Day::of(part.end_ms).0 {
            by_day.entry(Day(day)).or_default().push(number);
        }
    }
    by_day.retain(|day, numbers| {
        let range = range.intersection(day.range());
        let all: Vec<&SourceUnit> = numbers.iter().map(|number| &units[*number]).collect();
        numbers.retain(|number| is_needed(&units[*number], &all, range));
        numbers.iter().any(|number| part_of(&units[*number], range).is_some())
    });
    by_day
}

/// Raw samples are always read. Rollups are read if the finer units with the same external labels leave a whole window of
/// their part of `range` uncovered.
fn is_needed(unit: &SourceUnit, all: &[&SourceUnit], range: TimeRange) -> bool {
    let Some(width_ms) = unit.tier.resolution_ms() else { return true };
    let Some(own) = part_of(unit, range) else { return false };
    let finer = all.iter().filter(|other| other.tier < unit.tier && other.labels == unit.labels);
    let mut covered: Vec<TimeRange> = finer.filter_map(|other| part_of(other, own)).collect();
    covered.sort_by_key(|part| part.start_ms);
    let mut end_ms = own.start_ms - 1;
    for part in &covered {
        if part.start_ms - end_ms > width_ms {
            return true;
        }
        end_ms = end_ms.max(part.end_ms);
    }
    covered.is_empty() || own.end_ms - end_ms > width_ms
}

/// Depends only on what is imported into the day, so that a run with another time range resumes too.
pub(super) fn piece_id<'a>(
    fingerprint: &str,
    units: impl Iterator<Item = &'a SourceUnit>,
    range: TimeRange,
) -> PieceId {
    let parts: BTreeSet<String> = units
        .filter_map(|unit| {
            let TimeRange { start_ms, end_ms } = part_of(unit, range)?;
            Some(format!("{} {} {start_ms} {end_ms}", unit.id, unit.labels))
        })
        .collect();
    PieceId(xxh3_128(format!("{fingerprint} {parts:?}").as_bytes()))
}

/// The times of `unit` that are in `range`, if there are any.
pub(super) fn part_of(unit: &SourceUnit, range: TimeRange) -> Option<TimeRange> {
    Some(unit.range?.intersection(range)).filter(|part| !part.is_empty())
}

const fn before_midnight(day: Day) -> TimeRange {
    TimeRange::new(day.range().start_ms, day.end_ms() - 1)
}

pub(super) const fn with_margin(range: TimeRange) -> TimeRange {
    TimeRange::new(range.start_ms - MARGIN_MS, range.end_ms + MARGIN_MS)
}

/// The timestamps that can be imported.
pub(super) const fn valid_range(now_ms: TimestampMs) -> TimeRange {
    TimeRange::new(FIRST_DAY.range().start_ms, now_ms + CLOCK_SKEW_MS)
}
