//! Counts the samples that a day loses because a series can have only one value for a timestamp.

use std::collections::BTreeMap;
use std::io;

use archive::raw::{DayBuffer, DaySamples};
use model::calendar::rfc3339;
use model::rollup::{DetailedRollup, HistogramRollup, SampleRollup};
use model::{Labels, Rollup, Tier, TimeRange, TimestampMs};

use super::record::{RecordKind, SpillRecord, SpillValue};
use super::report::SkippedSamples;
use crate::verify::Value;

/// The source has another value for the same timestamp.
pub(super) const CONFLICTING: &str = "conflicting values";
/// The source has the same value for the same timestamp.
pub(super) const REPEATED: &str = "repeated samples";
/// Varve has another value for the same timestamp.
pub(super) const DIFFERING: &str = "values that differ from Varve's";

const ONE_VALUE: &str = "a series keeps only its first value of a millisecond";
const REMEDY: &str = "give them different labels or timestamps, or aggregate them first";

/// What one day has dropped so far.
#[derive(Debug)]
pub(super) struct Conflicts {
    /// Samples in the margins are counted with their own day.
    day: TimeRange,
    /// The series that is being read.
    pub(super) series: Labels,
    pub(super) skipped: BTreeMap<&'static str, SkippedSamples>,
}

impl Conflicts {
    pub(super) fn new(day: TimeRange) -> Self {
        Self { day, series: Labels::empty(), skipped: BTreeMap::new() }
    }

    /// Counts all but the first of each timestamp among sorted `samples`.
    pub(super) fn among<V>(&mut self, samples: DaySamples<'_, V>, value: fn(&V) -> Value<'_>) {
        for (t, kept, dropped) in repeats(samples) {
            self.in_source(t, value(kept), value(dropped));
        }
    }

    /// Counts a sample that is dropped for another one of the source.
    pub(super) fn in_source(&mut self, t: TimestampMs, kept: Value<'_>, dropped: Value<'_>) {
        if matches!(dropped, Value::Stale) {
            return;
        }
        if kept.is_same(dropped) {
            self.add(REPEATED, t, 1, || {
                format!("{dropped} again; {ONE_VALUE}; if these are separate events, {REMEDY}")
            });
        } else {
            self.add(CONFLICTING, t, 1, || {
                format!("{dropped} after {kept}; {ONE_VALUE}; {REMEDY}")
            });
        }
    }

    /// Counts a sample that is dropped for one of Varve, if they differ.
    pub(super) fn with_varve(&mut self, t: TimestampMs, kept: Value<'_>, dropped: Value<'_>) {
        if !matches!(dropped, Value::Stale) && !kept.is_same(dropped) {
            self.add(DIFFERING, t, 1, || {
                format!("{dropped} instead of {kept}; an import never overwrites; to keep both, add a --label")
            });
        }
    }

    /// Counts the samples of rollups that have the same times as another one in the `records` of a replica, but not its values.
    pub(super) fn among_rollups(&mut self, records: &[SpillRecord]) -> io::Result<()> {
        for &tier in &Tier::ALL[1..] {
            self.of_kind(records, RecordKind::Floats(tier), |it: &Rollup| it.sum)?;
            self.of_kind(records, RecordKind::StoredFloats(tier), |it: &DetailedRollup| {
                it.rollup.sum
            })?;
            let sum = |it: &HistogramRollup| it.sum.as_ref().map_or(0.0, |sum| sum.sum);
            self.of_kind(records, RecordKind::StoredHistograms(tier), sum)?;
            self.of_kind(records, RecordKind::EstimatedHistograms(tier), sum)?;
        }
        Ok(())
    }

    fn of_kind<R: SampleRollup + SpillValue>(
        &mut self,
        records: &[SpillRecord],
        kind: RecordKind,
        sum: fn(&R) -> f64,
    ) -> io::Result<()> {
        let records = records.iter().filter(|record| record.kind == kind);
        if records.clone().count() < 2 {
            return Ok(());
        }
        let mut rollups = DayBuffer::<R>::default();
        for record in records {
            record.decode(&mut rollups)?;
        }
        rollups.sort();
        for (t, kept, dropped) in repeats(rollups.samples()) {
            let is_aligned =
                kept.count() == dropped.count() && kept.times_ms() == dropped.times_ms();
            let (count, kept, dropped) = (dropped.count(), sum(kept), sum(dropped));
            if is_aligned && kept.to_bits() != dropped.to_bits() {
                self.add(CONFLICTING, t, count, || {
                    format!("a rollup with the sum {dropped} after one with {kept}; give them different labels")
                });
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        what: &'static str,
        t: TimestampMs,
        count: u64,
        why: impl FnOnce() -> String,
    ) {
        if self.day.contains(t) {
            let series = &self.series;
            let first = || SkippedSamples {
                count: 0,
                example: format!("{series} at {}: {}", rfc3339(t), why()),
            };
            self.skipped.entry(what).or_insert_with(first).count += count;
        }
    }
}

/// Each of sorted `samples` that is not the first with its timestamp: the timestamp, the first value, and its own.
fn repeats<V>(samples: DaySamples<'_, V>) -> impl Iterator<Item = (TimestampMs, &V, &V)> {
    let (timestamps_ms, values, mut first) = (samples.timestamps_ms, samples.values, 0);
    (1..values.len()).filter_map(move |at| {
        if timestamps_ms[at] != timestamps_ms[first] {
            first = at;
        }
        (at > first).then_some((timestamps_ms[at], &values[first], &values[at]))
    })
}
