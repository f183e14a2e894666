//! Applies open deletes to rollups.
//!
//! ```text
//!  delete            ├───────────────────────┤
//!  rollups   │ kept │ edge │ dropped │ dropped │ edge │ kept │
//! ```
//!
//! A window in which a delete begins or ends is an *edge*. Its rollup is computed again from finer data, which is read only
//! for the series that the delete matches. So a delete changes neither the tiers nor the cost of other series.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::deletes::{Delete, DeletedRanges};
use model::rollup::{HistogramRollup, RolledValues, SampleRollup};
use model::{Day, Failure, Matcher, TenantId, Tier, TimeRange, TimestampMs};

use super::super::deleted::{remove_floats, remove_histograms};
use super::super::row_groups::{RowGroup, Wanted};
use super::super::samples::PartSamples;
use super::super::selection::Selection;
use super::super::series_index::SeriesIndex;
use super::super::series_range::SeriesRange;
use super::super::snapshot::ArchiveSnapshot;
use super::super::tier_days::TierDays;
use super::{Cover, Stretch, by_tier, sort, tables_of};
use crate::raw::{DayBuffer, places_in};

/// Rolls samples up with as much detail as the rollup that the result replaces.
pub(super) type RollUp<R, V> = fn(&R, &[TimestampMs], &[V]) -> R;

/// The edges of a selection.
#[derive(Debug, Default)]
pub(super) struct DeleteEdges {
    /// By their ends.
    windows: BTreeMap<TimestampMs, Stretch>,
    /// What is read to compute them.
    pub(super) cover: Cover,
    /// The position of the first row group that is read for this purpose.
    pub(super) first_group: usize,
}

/// The selection whose edges are searched.
#[derive(Debug, Clone, Copy)]
pub(super) struct EdgeSearch<'a> {
    pub(super) tenant: &'a TenantId,
    pub(super) matchers: &'a [Matcher],
    pub(super) cover: &'a [Stretch],
    pub(super) series: &'a SeriesRange,
}

/// What finer tiers have of the edges of one series.
#[derive(Default)]
pub(super) struct FinerSeries<R: SampleRollup<Sample = f64>> {
    pub(super) numbers: FinerValues<R>,
    pub(super) histograms: FinerValues<HistogramRollup>,
}

/// The same of one kind.
pub(super) struct FinerValues<R: SampleRollup> {
    samples: DayBuffer<R::Sample>,
    pub(super) rollups: BTreeMap<Tier, RolledValues<R>>,
}

impl Stretch {
    /// The window of one rollup that contains both `t` and the next millisecond.
    pub(in crate::select) fn window_across(self, t: TimestampMs) -> Option<Self> {
        if t < self.range.start_ms || t >= self.range.end_ms {
            return None;
        }
        let Some(width_ms) = self.tier.resolution_ms() else { return Some(self) };
        let before_ms = t.checked_sub(t.rem_euclid(width_ms)).filter(|before_ms| *before_ms < t)?;
        Some(Self {
            range: TimeRange::new(before_ms + 1, before_ms.checked_add(width_ms)?),
            ..self
        })
    }
}

impl ArchiveSnapshot {
    /// Adds the rows at the edges of deletes to the selection `found`, and their row groups to `groups`.
    pub(super) async fn select_edges(
        &self,
        search: EdgeSearch<'_>,
        found: Selection,
        groups: &mut Vec<RowGroup>,
    ) -> Result<(Selection, DeleteEdges), Failure> {
        let EdgeSearch { tenant, matchers, cover, series } = search;
        let days = self.tier_days(tenant, matchers).await?;
        let (mut windows, mut finer) = (BTreeMap::new(), BTreeMap::new());
        for delete in found.matching_deletes() {
            let own = edges_of(&delete, cover);
            let sets: Vec<Vec<Matcher>> = delete
                .selectors
                .iter()
                .map(|selector| [matchers, selector.as_slice()].concat())
                .collect();
            let matcher_sets = &sets.iter().map(Vec::as_slice).collect::<Vec<_>>();
            let tables = &tables_of(&finer_cover(&own, &days));
            let wanted = Wanted { tenant, matcher_sets, tables };
            let of_delete = self.shared.row_groups(&self.archived, wanted).await?;
            for group in of_delete.into_iter().filter(|group| series.may_overlap(group)) {
                let key = (group.days.start_ms, Arc::clone(group.file.name()), group.number);
                finer.entry(key).or_insert_with(|| (group, Vec::new())).1.extend_from_slice(&sets);
            }
            windows.extend(own);
        }
        let (finer, sets): (Vec<RowGroup>, Vec<Vec<Vec<Matcher>>>) = finer.into_values().unzip();
        let (first_group, sets) = (groups.len(), Arc::new(sets));
        let add = move |found: &mut Selection, group: usize, index: &SeriesIndex| {
            found.add_to_known(first_group + group, index, index.find_any(&sets[group]))
        };
        let found = self.shared.look_at_series(&finer, series, &[matchers], found, add).await?;
        groups.extend(finer);
        Ok((found, DeleteEdges { cover: finer_cover(&windows, &days), windows, first_group }))
    }
}

fn edges_of(delete: &Delete, cover: &[Stretch]) -> BTreeMap<TimestampMs, Stretch> {
    let edge = |t: TimestampMs| {
        let stretch = cover.get(cover.partition_point(|stretch| stretch.range.end_ms < t))?;
        stretch.window_across(t).map(|window| (window.range.end_ms, window))
    };
    let TimeRange { start_ms, end_ms } = delete.range;
    start_ms.checked_sub(1).into_iter().chain([end_ms]).filter_map(edge).collect()
}

/// For each window, the finer tiers up to the first one that has all series. Those before it may have some.
fn finer_cover(windows: &BTreeMap<TimestampMs, Stretch>, days: &TierDays) -> Cover {
    let mut stretches = Vec::new();
    for window in windows.values() {
        for tier in Tier::ALL.into_iter().filter(|tier| *tier == Tier::Raw || *tier < window.tier) {
            stretches.push(Stretch { tier, range: window.range });
            if days.has(tier, Day::of(window.range.end_ms)) {
                break;
            }
        }
    }
    by_tier(&stretches)
}

impl DeleteEdges {
    /// What is not deleted of the windows in which a series loses something, ascending.
    pub(super) fn remaining(&self, deleted: &DeletedRanges) -> Arc<[TimeRange]> {
        let windows = self.windows.values().filter(|window| deleted.overlaps(window.range));
        windows.flat_map(|window| deleted.remaining(window.range)).collect()
    }

    /// Filters the rollups of the series that begins at `start`.
    pub(super) fn filter<R: SampleRollup>(
        &self,
        all: &mut RolledValues<R>,
        start: usize,
        deleted: &DeletedRanges,
        finer: &FinerValues<R>,
        roll_up: RollUp<R, R::Sample>,
    ) {
        let mut edges = Vec::new();
        for (end_ms, Stretch { range, .. }) in &self.windows {
            if deleted.overlaps(*range)
                && let Ok(position) = all.ends_ms[start..].binary_search(end_ms)
            {
                all.ends_ms.remove(start + position);
                let whole = all.rollups.remove(start + position);
                edges.extend(
                    finer.remainder(whole, *range, deleted, roll_up).map(|it| (*end_ms, it)),
                );
            }
        }
        for range in deleted.as_slice() {
            let first = start + all.ends_ms[start..].partition_point(|t| *t < range.start_ms);
            let end = first + all.ends_ms[first..].partition_point(|t| *t <= range.end_ms);
            all.ends_ms.drain(first..end);
            all.rollups.drain(first..end);
        }
        for (end_ms, rollup) in edges {
            let position = start + all.ends_ms[start..].partition_point(|t| *t < end_ms);
            all.ends_ms.insert(position, end_ms);
            all.rollups.insert(position, rollup);
        }
    }
}

impl<R: SampleRollup<Sample = f64>> FinerSeries<R> {
    /// Adds the samples that the series at `position` has in the edges.
    pub(super) fn add_samples(&mut self, part: &PartSamples, position: usize, edges: &DeleteEdges) {
        match part {
            PartSamples::Histograms(all) => {
                self.histograms.samples.append(DayBuffer::from(&all[position]).samples());
            }
            PartSamples::Numbers(all) => {
                for row in all[position].packed() {
                    let windows = edges.windows.values();
                    windows.for_each(|it| row.append_to(it.range, &mut self.numbers.samples));
                }
            }
        }
    }

    /// Sorts what was added, and removes the deleted samples.
    pub(super) fn finish(&mut self, deleted: &DeletedRanges) {
        let Self { numbers, histograms } = self;
        numbers.samples.sort();
        histograms.samples.sort();
        remove_floats(&mut numbers.samples, 0, deleted);
        remove_histograms(&mut histograms.samples, deleted);
        numbers.rollups.values_mut().for_each(|rollups| sort(rollups, 0));
        histograms.rollups.values_mut().for_each(|rollups| sort(rollups, 0));
    }
}

impl<R: SampleRollup> Default for FinerValues<R> {
    fn default() -> Self {
        Self { samples: DayBuffer::default(), rollups: BTreeMap::new() }
    }
}

impl<R: SampleRollup> FinerValues<R> {
    /// What remains of the `whole` rollup of `window`, according to the finest of the tiers that retain the most samples. A
    /// finer tier may have only the samples that arrived after its day had expired.
    fn remainder(
        &self,
        whole: R,
        window: TimeRange,
        deleted: &DeletedRanges,
        roll_up: RollUp<R, R::Sample>,
    ) -> Option<R> {
        let DayBuffer { timestamps_ms, values, .. } = &self.samples;
        let at = places_in(timestamps_ms, window);
        let of_samples =
            (!at.is_empty()).then(|| roll_up(&whole, &timestamps_ms[at.clone()], &values[at]));
        let of_tiers = self.rollups.values().filter_map(|RolledValues { ends_ms, rollups }| {
            let kept = places_in(ends_ms, window)
                .filter(|at| !is_hit(&rollups[*at], ends_ms[*at], deleted));
            kept.map(|at| rollups[at].clone()).reduce(|all, next| all.then(&next))
        });
        let intact = Some(whole).filter(|it| it.count() > 0 && !is_hit(it, window.end_ms, deleted));
        let candidates = of_samples.into_iter().chain(of_tiers).chain(intact);
        candidates.reduce(|best, next| if next.count() > best.count() { next } else { best })
    }
}

/// Whether a rollup may include a deleted sample. One without samples is a staleness marker at its end.
fn is_hit<R: SampleRollup>(rollup: &R, end_ms: TimestampMs, deleted: &DeletedRanges) -> bool {
    let (first_ms, last_ms) =
        if rollup.count() == 0 { (end_ms, end_ms) } else { rollup.times_ms() };
    deleted.overlaps(TimeRange::new(first_ms, last_ms))
}
