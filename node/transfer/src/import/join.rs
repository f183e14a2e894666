//! Joins the records of one series and day.
//!
//! The records of one replica are a union by timestamp. Further replicas are added by [`Overlap`], in the order of their
//! labels. What remains after the same rule against Varve's own samples is imported. Of rollups that overlap, the fuller one
//! is kept.

use std::io;
use std::sync::Arc;

use archive::imports::{self, Overlap};
use archive::raw::{DayBuffer, DaySamples};
use model::histogram::ResetHint;
use model::rollup::{DetailedRollup, HistogramRollup, ReplicaRollup, SampleRollup, add_replica};
use model::sample::is_stale;
use model::{Day, Histogram, Labels, Rollup, Tier, TimeRange, TimestampMs};

use super::conflicts::Conflicts;
use super::record::{LIVE, RecordKind, SpillRecord, SpillValue};
use super::sink::within;
use super::spill::{RunMerge, SpilledDay};
use super::stored_rollups::add_samples;
use crate::verify::Value;

/// Reads a spilled day, series by series.
#[derive(Debug)]
pub(super) struct DayJoin {
    merge: RunMerge,
    range: TimeRange,
    overlap: Overlap,
    joined: MixedSamples,
    other: MixedSamples,
    rollups: DayBuffer<Rollup>,
    stored_floats: DayBuffer<DetailedRollup>,
    stored_histograms: DayBuffer<HistogramRollup>,
    has_estimated_histograms: bool,
    /// Samples that were dropped because Varve has that time.
    pub(super) existing: u64,
    pub(super) conflicts: Conflicts,
}

/// What is imported of a series.
#[derive(Debug)]
pub(super) struct JoinedSeries<'a> {
    pub(super) labels: Labels,
    pub(super) floats: DaySamples<'a, f64>,
    pub(super) histograms: DaySamples<'a, Arc<Histogram>>,
    /// If the source has rollups of the series: these and its floats, of which there are none then.
    pub(super) rollups: DaySamples<'a, Rollup>,
    /// The same for exact rollups.
    pub(super) stored_floats: DaySamples<'a, DetailedRollup>,
    /// The same for histograms, exact or not.
    pub(super) stored_histograms: DaySamples<'a, HistogramRollup>,
    pub(super) has_estimated_histograms: bool,
}

/// Ascending samples of both kinds, each timestamp once.
#[derive(Debug, Default)]
struct MixedSamples {
    floats: DayBuffer<f64>,
    histograms: DayBuffer<Arc<Histogram>>,
}

impl DayJoin {
    pub(super) fn new(day: Day, spilled: SpilledDay, overlap: Overlap) -> io::Result<Self> {
        let (joined, other, rollups, stored_floats, stored_histograms) = Default::default();
        let (merge, range) = (spilled.merge()?, day.range());
        Ok(Self {
            merge,
            range,
            overlap,
            joined,
            other,
            rollups,
            stored_floats,
            stored_histograms,
            has_estimated_histograms: false,
            existing: 0,
            conflicts: Conflicts::new(range),
        })
    }

    /// The next series that has anything to import.
    pub(super) fn next_series(&mut self) -> io::Result<Option<JoinedSeries<'_>>> {
        loop {
            let records = self.merge.next_series()?;
            let Some(first) = records.first() else { return Ok(None) };
            let labels = first.series.labels.clone();
            let (live, mut source): (Vec<_>, Vec<_>) =
                records.into_iter().partition(|record| record.origin == LIVE);
            if source.is_empty() {
                continue;
            }
            source
                .sort_by(|a, b| (&a.series.replica, a.origin).cmp(&(&b.series.replica, b.origin)));
            self.conflicts.series = labels.clone();
            self.join(&source, &live)?;
            let it = self.current(labels.clone());
            let samples = it.floats.values.len() + it.histograms.values.len();
            let stored = it.stored_floats.values.len() + it.stored_histograms.values.len();
            if samples + stored + it.rollups.values.len() > 0 {
                return Ok(Some(self.current(labels)));
            }
        }
    }

    fn current(&self, labels: Labels) -> JoinedSeries<'_> {
        JoinedSeries {
            labels,
            floats: within(self.joined.floats.samples(), self.range),
            histograms: within(self.joined.histograms.samples(), self.range),
            rollups: within(self.rollups.samples(), self.range),
            stored_floats: within(self.stored_floats.samples(), self.range),
            stored_histograms: within(self.stored_histograms.samples(), self.range),
            has_estimated_histograms: self.has_estimated_histograms,
        }
    }

    fn join(&mut self, source: &[SpillRecord], live: &[SpillRecord]) -> io::Result<()> {
        let mut replicas = source.chunk_by(|a, b| a.series.replica == b.series.replica);
        self.joined.read(replicas.next().unwrap_or_default(), &mut self.conflicts)?;
        for replica in replicas {
            self.other.read(replica, &mut self.conflicts)?;
            self.other.yield_to(&self.joined.times_ms(), self.overlap);
            self.joined.add(&self.other);
        }
        let live_ms = self.live_times_ms(live)?;
        if !live_ms.is_empty() {
            for (t, own) in self.joined.values() {
                if let Some(kept) = self.other.value_at(t) {
                    self.conflicts.with_varve(t, kept, own);
                }
            }
            let before = self.joined.count(self.range);
            self.joined.yield_to(&live_ms, self.overlap);
            self.existing += before - self.joined.count(self.range);
        }
        self.rollups =
            join_estimated(source, RecordKind::Floats, &mut self.joined.floats, &live_ms)?;
        let floats = source.iter().filter_map(|record| match record.kind {
            RecordKind::StoredFloats(tier) => Some((record, tier)),
            _ => None,
        });
        self.stored_floats = join_stored(floats, &mut self.joined.floats, &live_ms)?;
        let histograms = source.iter().filter_map(|record| match record.kind {
            RecordKind::StoredHistograms(tier) => Some((record, tier)),
            _ => None,
        });
        self.stored_histograms = join_stored(histograms, &mut self.joined.histograms, &live_ms)?;
        let (kind, samples) = (RecordKind::EstimatedHistograms, &mut self.joined.histograms);
        let estimated = join_estimated::<HistogramRollup>(source, kind, samples, &live_ms)?;
        self.has_estimated_histograms = !within(estimated.samples(), self.range).values.is_empty();
        Overlap::Union.add_rollups(&mut self.stored_histograms, estimated.samples());
        Ok(())
    }

    /// Reads Varve's samples into `other`. Those in the margins may come from this very import, and must not displace their
    /// own neighbors.
    fn live_times_ms(&mut self, live: &[SpillRecord]) -> io::Result<Vec<TimestampMs>> {
        self.other.read(live, &mut Conflicts::new(self.range))?;
        let mut live_ms = self.other.times_ms();
        if live_ms.is_empty() {
            return Ok(live_ms);
        }
        let own_ms = self.joined.times_ms();
        live_ms.retain(|t| self.range.contains(*t) || own_ms.binary_search(t).is_err());
        Ok(live_ms)
    }
}

/// The rollups of the `kind` of each tier in `source`, with the fuller window where they overlap. If there are any, `samples`
/// move into them.
fn join_estimated<R: ReplicaRollup<Sample: Clone> + SpillValue>(
    source: &[SpillRecord],
    kind: fn(Tier) -> RecordKind,
    samples: &mut DayBuffer<R::Sample>,
    live_ms: &[TimestampMs],
) -> io::Result<DayBuffer<R>> {
    let mut rollups = DayBuffer::<R>::default();
    for &tier in &Tier::ALL[1..] {
        for record in source.iter().filter(|it| it.kind == kind(tier)) {
            rollups = match samples.values.is_empty() {
                true => coarsen(rollups.samples(), tier),
                false => roll_up(samples.samples(), tier),
            };
            samples.clear();
            let mut more = DayBuffer::<R>::default();
            record.decode(&mut more)?;
            sort_and_deduplicate(&mut more);
            drop_live_windows(&mut more, tier, live_ms);
            let more = (&more.timestamps_ms[..], &more.values[..]);
            add_replica(&mut rollups.timestamps_ms, &mut rollups.values, more);
        }
    }
    Ok(rollups)
}

/// The exact rollups of `records`. If there are any, `samples` move into them.
fn join_stored<'a, R: SampleRollup<Sample: Clone> + SpillValue>(
    records: impl Iterator<Item = (&'a SpillRecord, Tier)>,
    samples: &mut DayBuffer<R::Sample>,
    live_ms: &[TimestampMs],
) -> io::Result<DayBuffer<R>> {
    let (mut rollups, mut found) = (DayBuffer::default(), None);
    for (record, tier) in records {
        let mut more = DayBuffer::<R>::default();
        record.decode(&mut more)?;
        Overlap::Union.add_rollups(&mut rollups, more.samples());
        found = Some(tier);
    }
    if let Some(tier) = found {
        add_samples(&mut rollups, samples.samples(), tier);
        samples.clear();
        drop_live_windows(&mut rollups, tier, live_ms);
    }
    Ok(rollups)
}

/// Queries would add Varve's samples to a rollup that contains them already.
fn drop_live_windows<R>(rollups: &mut DayBuffer<R>, tier: Tier, live_ms: &[TimestampMs]) {
    let is_free = |at: &usize| {
        let end_ms = rollups.timestamps_ms[*at];
        let next = live_ms.partition_point(|t| *t <= end_ms - tier.resolution_ms().unwrap_or(1));
        live_ms.get(next).is_none_or(|t| *t > end_ms)
    };
    let free: Vec<usize> = (0..rollups.values.len()).filter(is_free).collect();
    keep(rollups, &free);
}

impl MixedSamples {
    /// Replaces the samples with the union of those in `records`, and counts what that drops.
    fn read(&mut self, records: &[SpillRecord], conflicts: &mut Conflicts) -> io::Result<()> {
        self.floats.clear();
        self.histograms.clear();
        for record in records {
            match record.kind {
                RecordKind::Floats(Tier::Raw) => record.decode(&mut self.floats)?,
                RecordKind::Histograms => record.decode(&mut self.histograms)?,
                _ => {}
            }
        }
        conflicts.among_rollups(records)?;
        if !self.floats.timestamps_ms.is_sorted_by(|a, b| a < b) {
            self.floats.sort();
            conflicts.among(self.floats.samples(), |value| Value::float(*value));
            sort_and_deduplicate(&mut self.floats);
        }
        if !self.histograms.timestamps_ms.is_sorted_by(|a, b| a < b) {
            self.histograms.sort();
            conflicts.among(self.histograms.samples(), |value| Value::histogram(value));
            sort_and_deduplicate(&mut self.histograms);
            self.forget_hints();
        }
        for (t, histogram) in self.histograms.timestamps_ms.iter().zip(&self.histograms.values) {
            if let Some(kept) = self.float_at(*t) {
                conflicts.in_source(*t, kept, Value::histogram(histogram));
            }
        }
        select(&mut self.histograms, &self.floats.timestamps_ms, Overlap::Union);
        Ok(())
    }

    /// The floats, and then the histograms.
    fn values(&self) -> impl Iterator<Item = (TimestampMs, Value<'_>)> {
        let floats = self.floats.values.iter().map(|value| Value::float(*value));
        let histograms = self.histograms.values.iter().map(|value| Value::histogram(value));
        let times_ms = self.floats.timestamps_ms.iter().chain(&self.histograms.timestamps_ms);
        times_ms.copied().zip(floats.chain(histograms))
    }

    fn float_at(&self, t: TimestampMs) -> Option<Value<'_>> {
        Some(Value::float(self.floats.values[self.floats.timestamps_ms.binary_search(&t).ok()?]))
    }

    fn value_at(&self, t: TimestampMs) -> Option<Value<'_>> {
        self.float_at(t).or_else(|| {
            let at = self.histograms.timestamps_ms.binary_search(&t).ok()?;
            Some(Value::histogram(&self.histograms.values[at]))
        })
    }

    fn times_ms(&self) -> Vec<TimestampMs> {
        let mut times_ms = [&*self.floats.timestamps_ms, &*self.histograms.timestamps_ms].concat();
        times_ms.sort_unstable();
        times_ms
    }

    fn yield_to(&mut self, preferred_ms: &[TimestampMs], overlap: Overlap) {
        select(&mut self.floats, preferred_ms, overlap);
        let count = self.histograms.values.len();
        select(&mut self.histograms, preferred_ms, overlap);
        if self.histograms.values.len() < count {
            self.forget_hints();
        }
    }

    /// A counter's hint refers to the previous sample, which has changed. Queries then detect resets by the values.
    fn forget_hints(&mut self) {
        for value in &mut self.histograms.values {
            if matches!(value.hint, ResetHint::Reset | ResetHint::NotReset) {
                Arc::make_mut(value).hint = ResetHint::Unknown;
            }
        }
    }

    fn add(&mut self, other: &Self) {
        self.floats.append(other.floats.samples());
        self.floats.sort();
        if !other.histograms.values.is_empty() {
            self.histograms.append(other.histograms.samples());
            self.histograms.sort();
            self.forget_hints();
        }
    }

    /// The samples in `range`, without staleness markers.
    fn count(&self, range: TimeRange) -> u64 {
        let floats = within(self.floats.samples(), range).values.iter();
        let histograms = within(self.histograms.samples(), range).values.iter();
        let floats = floats.filter(|value| !is_stale(**value)).count();
        (floats + histograms.filter(|value| !value.is_stale()).count()) as u64
    }
}

fn select<V>(samples: &mut DayBuffer<V>, preferred_ms: &[TimestampMs], overlap: Overlap) {
    if !samples.values.is_empty() {
        let mut taken = Vec::new();
        overlap.select(preferred_ms, &samples.timestamps_ms, &mut taken);
        keep(samples, &taken);
    }
}

/// Of equal timestamps, the first one stays.
fn sort_and_deduplicate<V: Clone>(samples: &mut DayBuffer<V>) {
    if samples.timestamps_ms.is_sorted_by(|a, b| a < b) {
        return;
    }
    samples.sort();
    let mut positions: Vec<usize> = (0..samples.values.len()).collect();
    positions.dedup_by_key(|at| samples.timestamps_ms[*at]);
    keep(samples, &positions);
}

/// Keeps the samples at ascending `positions`.
fn keep<V>(samples: &mut DayBuffer<V>, positions: &[usize]) {
    fn of_column<T>(column: &mut Vec<T>, positions: &[usize]) {
        if column.len() > positions.len() {
            positions.iter().enumerate().for_each(|(to, from)| column.swap(to, *from));
            column.truncate(positions.len());
        }
    }
    of_column(&mut samples.timestamps_ms, positions);
    of_column(&mut samples.values, positions);
    of_column(&mut samples.starts_ms, positions);
}

/// The rollups of samples in the windows of `tier`.
pub(super) fn roll_up<R: SampleRollup>(
    samples: DaySamples<'_, R::Sample>,
    tier: Tier,
) -> DayBuffer<R> {
    let mut rolled = DayBuffer::default();
    imports::roll_up(samples, R::of_samples, tier, &mut rolled);
    rolled
}

/// Joins rollups that are in the same window of `tier`.
pub(crate) fn coarsen<R: SampleRollup>(rollups: DaySamples<'_, R>, tier: Tier) -> DayBuffer<R> {
    let mut rolled = DayBuffer::default();
    imports::coarsen(rollups, tier, &mut rolled);
    rolled
}
