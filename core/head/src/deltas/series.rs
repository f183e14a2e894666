//! The samples that the deltas of one series produce.
//!
//! | delta at `t` | samples |
//! |---|---|
//! | the first, or incompatible with the total | a baseline of 0, and the delta at `t` |
//! | newer than all samples | after a pause, a baseline of the total; then total + delta at `t` |
//! | older, and `t` is free | the previous value at `t`, and total + delta one millisecond after the newest sample |
//! | `t` has a sample, and the leader has counted this delta | none: it is a retry |
//! | `t` has a sample, and the leader knows that it has not | total + delta one millisecond after the newest sample |
//! | the leader does not know, and the total rose by the delta at `t` | none: it is a retry |
//! | the leader does not know, and `t` has another sample | none: it is rejected |
//!
//! In the last case it may be the retry of a late delta, but also a different delta, which must not be lost silently.
//!
//! A *baseline* is the total before a delta, repeated in consecutive milliseconds of the second before it, so that every window
//! with the delta has an earlier sample. PromQL extrapolates `n` intervals between samples by `1 / (2n)` on each side, however
//! short they are, so a single sample would add 50% or 100%. A baseline begins after the start of its delta: the sender's previous
//! delta ends there, and may still arrive.
//!
//! A staleness marker is stored if it is the newest sample, and does not change the total.
//!
//! After a restore, the samples up to its reach are only in the archive, so a delta of that time may be a retry. No 0 is written
//! there, since the restored total after it would count again. The first later delta begins a new total, without such deltas.

use model::append::RejectReason;
use model::deletes::DeletedRanges;
use model::storage::StorageError;
use model::{SeriesRef, TimestampMs};

use super::{Delta, DeltaIdentities, Totals};
use crate::applied_frame::SampleOutcome;
use crate::lookup::StoredValue;
use crate::state::{State, StoreView};

/// How long before its delta a baseline may begin. A window must be longer to have both.
const BASELINE_AGE_MS_MAX: i64 = 1_000;
/// The longest baseline. `increase` then overestimates by less than 1% on each side.
const BASELINE_SAMPLES_MAX: i64 = 64;
/// A baseline has one sample for each such part of the pause, so it costs no more than a scraped counter.
const PAUSE_MS_PER_SAMPLE: i64 = 15_000;
/// A longer gap is always a pause, because some senders extend an interval over the time in which they were idle. The SDKs export
/// every minute by default.
const EXPORT_INTERVAL_MS_MAX: i64 = 65_000;

const INVALID: SampleOutcome = SampleOutcome::Rejected(RejectReason::InvalidDelta);

/// One series as it is stored.
#[derive(Debug)]
pub(super) struct SeriesSum<'a> {
    pub(super) state: &'a State,
    pub(super) store: StoreView<'a>,
    pub(super) identities: &'a DeltaIdentities,
    /// As [`Delta::series`].
    pub(super) series: u32,
    pub(super) deleted: DeletedRanges,
    pub(super) window_ms: i64,
}

/// The series after the deltas so far.
#[derive(Debug)]
pub(super) struct RunningTotal {
    pub(super) newest_ms: TimestampMs,
    pub(super) value: Option<StoredValue>,
    /// The newest sample is a staleness marker, which range functions do not see.
    pub(super) is_stale: bool,
    /// Late deltas are in `value`, but in no sample yet.
    pub(super) has_late_deltas: bool,
}

impl RunningTotal {
    /// Of a series without samples.
    pub(super) const EMPTY: Self =
        Self { newest_ms: TimestampMs::MIN, value: None, is_stale: false, has_late_deltas: false };

    /// Whether the sender has been silent between the newest sample and `delta`.
    #[inline]
    fn has_paused_before(&self, delta: &Delta) -> bool {
        let expected_ms = match i64::from(delta.start().interval_ms) {
            0 => EXPORT_INTERVAL_MS_MAX,
            ms => (ms + ms / 2).clamp(BASELINE_AGE_MS_MAX, EXPORT_INTERVAL_MS_MAX),
        };
        self.is_stale || delta.t.saturating_sub(self.newest_ms) > expected_ms
    }
}

impl SeriesSum<'_> {
    /// Adds `deltas`, which are ordered by time.
    pub(super) fn add_all(&self, deltas: &[Delta], out: &mut Totals) {
        let mut total = match self.state.running_total(self.series, &self.store) {
            Ok(Some(stored)) => stored,
            Ok(None) if self.series >= SeriesRef::LIMIT => RunningTotal::EMPTY,
            Ok(None) => {
                return out.count(deltas, SampleOutcome::Rejected(RejectReason::UnknownRef));
            }
            Err(error) => return out.count(deltas, self.unsure(&error)),
        };
        let stored_ms = total.newest_ms;
        out.counted.series.push((self.series, stored_ms));
        // Late ones come last, so that their sample cannot take the timestamp of another delta of the frame.
        let (late, newer) = deltas.split_at(deltas.partition_point(|delta| delta.t <= stored_ms));
        for group in newer.chunk_by(|a, b| a.t == b.t) {
            let outcome = match self.combine(group) {
                Ok(value) => self.add_newest(&group[0], &value, &mut total, out),
                Err(reason) => SampleOutcome::Rejected(reason),
            };
            out.count(group, outcome);
        }
        for group in late.chunk_by(|a, b| a.t == b.t) {
            if let Err(error) = self.add_late_group(group, stored_ms, &mut total, out) {
                out.count(group, self.unsure(&error));
            }
        }
        if let Some(value) = total.value.filter(|_| total.has_late_deltas) {
            out.push(self.series, self.writable_after(total.newest_ms), &value);
        }
    }

    /// The sum of deltas with one timestamp; a staleness marker if there is nothing else.
    #[inline]
    fn combine(&self, group: &[Delta]) -> Result<StoredValue, RejectReason> {
        if group[0].t < self.state.counters.dropped_before_ms {
            return Err(RejectReason::TooOld);
        }
        if self.deleted.contains(group[0].t) {
            return Err(RejectReason::Deleted);
        }
        let mut values = group.iter().map(|delta| &delta.value).filter(|value| !value.is_stale());
        let Some(first) = values.next() else { return Ok(group[0].value.clone()) };
        values
            .try_fold(first.clone(), |sum, value| sum.plus(value))
            .ok_or(RejectReason::InvalidDelta)
    }

    #[inline]
    fn add_newest(
        &self,
        first: &Delta,
        delta: &StoredValue,
        total: &mut RunningTotal,
        out: &mut Totals,
    ) -> SampleOutcome {
        let (t, restored_ms) = (first.t, self.restored_ms());
        if total.newest_ms <= restored_ms && restored_ms < t {
            total.value = None;
        }
        if delta.is_stale() {
            out.push(self.series, t, delta);
        } else if let Some(sum) = total.value.as_ref().and_then(|value| value.plus(delta)) {
            if total.has_paused_before(first)
                && let Some(before) = total.value.take()
            {
                self.add_baseline(first, total.newest_ms, &before.without_hint(), out);
            }
            out.push(self.series, t, total.value.insert(sum));
        } else {
            let zero = delta.zero();
            let Some(sum) = zero.plus(delta) else { return INVALID };
            self.add_baseline(first, total.newest_ms, &zero, out);
            out.push(self.series, t, total.value.insert(sum));
        }
        (total.newest_ms, total.is_stale) = (t, delta.is_stale());
        SampleOutcome::Accepted
    }

    /// Repeats `value` before `delta`, and after the sample at `newest_ms`.
    #[cold]
    fn add_baseline(
        &self,
        delta: &Delta,
        newest_ms: TimestampMs,
        value: &StoredValue,
        out: &mut Totals,
    ) {
        let t = delta.t;
        // The millisecond before `t` stays free if possible; see `is_retry`.
        let age_ms = match i64::from(delta.start().interval_ms) {
            0 => BASELINE_AGE_MS_MAX,
            ms => ms.clamp(BASELINE_SAMPLES_MAX + 2, BASELINE_AGE_MS_MAX),
        };
        let mut last_ms = t.saturating_sub(age_ms).max(newest_ms).max(self.restored_ms());
        let samples = (t.saturating_sub(newest_ms) / PAUSE_MS_PER_SAMPLE)
            .min(BASELINE_SAMPLES_MAX)
            .min(t.saturating_sub(last_ms).saturating_sub(2));
        for _ in 0..usize::try_from(samples).unwrap_or(0).min(out.baseline_samples_max).max(1) {
            last_ms = self.writable_after(last_ms);
            if last_ms >= t {
                return;
            }
            out.push(self.series, last_ms, value);
        }
    }

    /// Adds and counts deltas with one timestamp that is not after `stored_ms`, the newest stored sample.
    ///
    /// # Errors
    /// When a chunk cannot be read. Nothing is counted then.
    #[cold]
    fn add_late_group(
        &self,
        group: &[Delta],
        stored_ms: TimestampMs,
        total: &mut RunningTotal,
        out: &mut Totals,
    ) -> Result<(), StorageError> {
        let t = group[0].t;
        let stored = self.state.stored(t, self.series, &self.store)?;
        // Without its sample, a delta has been purged, and may count again.
        let has_sample = stored.is_some() && !self.deleted.contains(t);
        let (retries, new): (Vec<Delta>, Vec<Delta>) =
            group.iter().cloned().partition(|delta| has_sample && self.identities.contains(delta));
        if !new.is_empty() {
            let is_distinct = new.iter().all(|delta| self.identities.covers(delta));
            let outcome = match (self.combine(&new), stored) {
                (Err(reason), _) => SampleOutcome::Rejected(reason),
                (Ok(delta), _) if delta.is_stale() => SampleOutcome::Duplicate,
                (Ok(delta), Some(stored)) if !is_distinct => {
                    match self.is_retry(t, &delta, &stored)? {
                        true => SampleOutcome::Duplicate,
                        false => SampleOutcome::Rejected(RejectReason::DuplicateTimestamp),
                    }
                }
                (Ok(delta), _) => self.add_late(t, &delta, stored_ms, total, out)?,
            };
            out.count(&new, outcome);
        }
        out.count(&retries, SampleOutcome::Duplicate);
        Ok(())
    }

    /// Adds a delta that has not been counted, and is not after `stored_ms`.
    fn add_late(
        &self,
        t: TimestampMs,
        delta: &StoredValue,
        stored_ms: TimestampMs,
        total: &mut RunningTotal,
        out: &mut Totals,
    ) -> Result<SampleOutcome, StorageError> {
        let Self { state, store, series, .. } = self;
        // In a day that has left for the archive, in restored time, or in a purged range that later totals include, a missing sample proves nothing.
        if stored_ms.saturating_sub(t) > self.window_ms
            || t < state.left_before_ms()
            || t <= self.restored_ms()
            || state.is_in_purged_gap(*series, t, stored_ms)
        {
            return Ok(SampleOutcome::Rejected(RejectReason::TooOld));
        }
        let zero = delta.zero();
        let Some(sum) = total.value.as_ref().unwrap_or(&zero).plus(delta) else {
            return Ok(INVALID);
        };
        if state.stored(t, *series, store)?.is_none() {
            // Any other value than a neighbor's would be an increase or a reset.
            let neighbor = match state.value_before(t, *series, store)? {
                None => state.value_after(t, *series, store)?,
                before => before,
            };
            out.push(*series, t, &neighbor.unwrap_or(zero).without_hint());
            out.has_late_samples = true;
        }
        (total.value, total.has_late_deltas) = (Some(sum), true);
        Ok(SampleOutcome::Accepted)
    }

    /// Whether an equal delta at `t` has produced the sample `stored` there.
    fn is_retry(
        &self,
        t: TimestampMs,
        delta: &StoredValue,
        stored: &StoredValue,
    ) -> Result<bool, StorageError> {
        let Self { state, store, series, .. } = self;
        let before = state.value_before(t, *series, store)?;
        let sum = before.and_then(|it| it.plus(delta)).or_else(|| delta.zero().plus(delta));
        if !sum.is_some_and(|sum| stored.is_same(&sum)) {
            return Ok(false);
        }
        // An increase directly after another sample may be that of late deltas, which have left a sample before both.
        let previous_ms = t.saturating_sub(1);
        let is_adjacent = self.deleted.contains(previous_ms)
            || state.stored(previous_ms, *series, store)?.is_some();
        Ok(!is_adjacent || state.value_before(previous_ms, *series, store)?.is_none())
    }

    /// The newest timestamp at which the archive may have a total of the series' former cluster.
    #[inline]
    const fn restored_ms(&self) -> TimestampMs {
        // Each restore raises the upper half of the generation.
        let closed = &self.state.closed;
        if closed.generation() >> u32::BITS > 0 { closed.reach_ms() } else { TimestampMs::MIN }
    }

    /// The first timestamp after `t` at which the series accepts a sample.
    fn writable_after(&self, t: TimestampMs) -> TimestampMs {
        let t = t.saturating_add(1).max(self.state.counters.dropped_before_ms);
        let mut ranges = self.deleted.as_slice().iter();
        let deleted = ranges.find(|range| (range.start_ms..=range.end_ms).contains(&t));
        deleted.map_or(t, |range| range.end_ms.saturating_add(1))
    }

    #[cold]
    fn unsure(&self, error: &StorageError) -> SampleOutcome {
        tracing::error!(series = self.series, %error, "failed to read the samples that a delta is added to");
        self.store.note(error);
        SampleOutcome::Unsure
    }
}
