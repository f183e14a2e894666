//! The samples that the deltas of one series produce.
//!
//! | delta at `t` | samples |
//! |---|---|
//! | the first, or incompatible with the total | 0 one millisecond after its start, and the delta at `t` |
//! | newer than all samples | total + delta at `t` |
//! | older, and `t` is free | the previous value at `t`, and total + delta one millisecond after the newest sample |
//! | the total rose by the delta at `t` | none: it is a retry |
//! | `t` has another sample | none: it is rejected |
//!
//! A late delta leaves no record of its value at `t`, so its retry is rejected too: it could be a different delta, which must not
//! be lost silently.
//!
//! The 0 is not at the start itself: the sender's previous delta ends there, and may still arrive. A staleness marker is
//! stored if it is the newest sample, and does not change the total.
//!
//! After a restore, the samples up to its reach are only in the archive, so a delta of that time may be a retry. No 0 is written
//! there, since the restored total after it would count again. The first later delta begins a new total, without such deltas.

use model::append::RejectReason;
use model::deletes::DeletedRanges;
use model::storage::StorageError;
use model::{SeriesRef, TimestampMs};

use super::{Delta, Totals};
use crate::applied_frame::SampleOutcome;
use crate::lookup::StoredValue;
use crate::state::{State, StoreView};

/// How long before a first delta its 0 may be. A process that has been idle for days sends a start that no query window reaches.
const ZERO_AGE_MS_MAX: i64 = 60_000;

const INVALID: SampleOutcome = SampleOutcome::Rejected(RejectReason::InvalidDelta);

/// One series as it is stored.
#[derive(Debug)]
pub(super) struct SeriesSum<'a> {
    pub(super) state: &'a State,
    pub(super) store: StoreView<'a>,
    /// As [`Delta::series`].
    pub(super) series: u32,
    pub(super) deleted: DeletedRanges,
    pub(super) window_ms: i64,
}

/// The series after the deltas so far.
#[derive(Debug)]
struct RunningTotal {
    newest_ms: TimestampMs,
    value: Option<StoredValue>,
    /// Late deltas are in `value`, but in no sample yet.
    has_late_deltas: bool,
}

impl SeriesSum<'_> {
    /// Adds `deltas`, which are ordered by time.
    pub(super) fn add_all(&self, deltas: &[Delta], out: &mut Totals) {
        let (stored_ms, value) = match self.state.running_total(self.series, &self.store) {
            Ok(Some(stored)) => stored,
            Ok(None) if self.series >= SeriesRef::LIMIT => (TimestampMs::MIN, None),
            Ok(None) => {
                return out.count(deltas, SampleOutcome::Rejected(RejectReason::UnknownRef));
            }
            Err(error) => return out.count(deltas, self.unsure(&error)),
        };
        let mut total = RunningTotal { newest_ms: stored_ms, value, has_late_deltas: false };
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
            let outcome = match self.combine(group) {
                Ok(value) => self.add_late(group[0].t, &value, stored_ms, &mut total, out),
                Err(reason) => Ok(SampleOutcome::Rejected(reason)),
            };
            out.count(group, outcome.unwrap_or_else(|error| self.unsure(&error)));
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
        &Delta { t, start_ms, .. }: &Delta,
        delta: &StoredValue,
        total: &mut RunningTotal,
        out: &mut Totals,
    ) -> SampleOutcome {
        let restored_ms = self.restored_ms();
        if total.newest_ms <= restored_ms && restored_ms < t {
            total.value = None;
        }
        if delta.is_stale() {
            out.push(self.series, t, delta);
        } else if let Some(sum) = total.value.as_ref().and_then(|value| value.plus(delta)) {
            out.push(self.series, t, total.value.insert(sum));
        } else {
            let zero = delta.zero();
            let Some(sum) = zero.plus(delta) else { return INVALID };
            let has_start = start_ms != 0 && start_ms < t;
            let start_ms = if has_start { start_ms } else { t.saturating_sub(2) };
            let after_ms = start_ms.max(t.saturating_sub(ZERO_AGE_MS_MAX)).max(total.newest_ms);
            let zero_ms = self.writable_after(after_ms.max(restored_ms));
            if zero_ms < t {
                out.push(self.series, zero_ms, &zero);
            }
            out.push(self.series, t, total.value.insert(sum));
        }
        total.newest_ms = t;
        SampleOutcome::Accepted
    }

    /// Adds a delta that is not after `stored_ms`, the newest stored sample, unless it is a retry.
    #[cold]
    fn add_late(
        &self,
        t: TimestampMs,
        delta: &StoredValue,
        stored_ms: TimestampMs,
        total: &mut RunningTotal,
        out: &mut Totals,
    ) -> Result<SampleOutcome, StorageError> {
        if delta.is_stale() {
            return Ok(SampleOutcome::Duplicate);
        }
        let Self { state, store, series, .. } = self;
        if let Some(stored) = state.stored(t, *series, store)? {
            return Ok(match self.is_retry(t, delta, &stored)? {
                true => SampleOutcome::Duplicate,
                false => SampleOutcome::Rejected(RejectReason::DuplicateTimestamp),
            });
        }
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
        // Any other value than a neighbor's would be an increase or a reset.
        let neighbor = match state.value_before(t, *series, store)? {
            None => state.value_after(t, *series, store)?,
            before => before,
        };
        out.push(*series, t, &neighbor.unwrap_or(zero).without_hint());
        (total.value, total.has_late_deltas, out.has_late_samples) = (Some(sum), true, true);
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
