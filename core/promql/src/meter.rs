//! Long loops over labels and values: what they allocate is charged to the query as it grows, and they
//! stop soon after nobody waits for the query any more.

use std::cmp::Ordering;

use crate::op::{OpError, OperatorRuntime};

/// Work between two questions whether the query goes on, in units of about a nanosecond or ten.
const PACE: usize = 1 << 16;

/// What looking at the labels of a series costs in these units.
const SERIES_COST: usize = 32;

/// Bytes that are gathered before they are charged.
const CHARGE_BYTES: usize = 1 << 16;

/// Elements that are sorted without a question.
const SORTED_AT_ONCE: usize = 1 << 12;

/// Meters the work of one query in one place.
#[derive(Debug)]
pub struct Meter<'a> {
    rt: &'a dyn OperatorRuntime,
    /// Work until the next question.
    left: usize,
    charged_bytes: usize,
    pending_bytes: usize,
}

impl<'a> Meter<'a> {
    /// A meter for the query of `rt`.
    #[must_use]
    pub fn new(rt: &'a dyn OperatorRuntime) -> Self {
        Self { rt, left: PACE, charged_bytes: 0, pending_bytes: 0 }
    }

    /// The query that it meters.
    pub(crate) const fn runtime(&self) -> &'a dyn OperatorRuntime {
        self.rt
    }

    /// Counts a look at so many values.
    ///
    /// # Errors
    /// When the query was cancelled or its deadline passed.
    #[inline]
    pub fn values(&mut self, values: usize) -> Result<(), OpError> {
        match self.left.checked_sub(values) {
            Some(left) => self.left = left,
            None => {
                self.left = PACE;
                self.rt.check()?;
            }
        }
        Ok(())
    }

    /// Counts a series whose labels were looked at or written, which took `bytes` more.
    ///
    /// # Errors
    /// As [`Meter::values`] and [`Meter::charge`].
    #[inline]
    pub fn series(&mut self, bytes: usize) -> Result<(), OpError> {
        self.many_series(1, bytes)
    }

    /// As [`Meter::series`], for several series that took `bytes` together.
    ///
    /// # Errors
    /// As [`Meter::series`].
    #[inline]
    pub fn many_series(&mut self, series: usize, bytes: usize) -> Result<(), OpError> {
        self.values(series.saturating_mul(SERIES_COST))?;
        self.charge(bytes)
    }

    /// Charges `bytes` more.
    ///
    /// # Errors
    /// When the query's memory limit would be exceeded.
    #[inline]
    pub fn charge(&mut self, bytes: usize) -> Result<(), OpError> {
        self.pending_bytes = self.pending_bytes.saturating_add(bytes);
        if self.pending_bytes < CHARGE_BYTES { Ok(()) } else { self.settle() }
    }

    fn settle(&mut self) -> Result<(), OpError> {
        let bytes = std::mem::take(&mut self.pending_bytes);
        if bytes > 0 {
            self.rt.reserve(bytes)?;
        }
        self.charged_bytes += bytes;
        Ok(())
    }

    /// Gives back a part of what was charged.
    pub fn refund(&mut self, bytes: usize) {
        let charged = bytes.saturating_sub(self.pending_bytes).min(self.charged_bytes);
        self.pending_bytes = self.pending_bytes.saturating_sub(bytes);
        self.charged_bytes -= charged;
        self.rt.release(charged);
    }

    /// Ends the work. Returns what was charged, which whoever owns the results has to release.
    ///
    /// # Errors
    /// As [`Meter::charge`].
    pub fn finish(mut self) -> Result<usize, OpError> {
        self.settle()?;
        Ok(self.charged_bytes)
    }

    /// Ends the work whose results are of no more use.
    pub fn release(self) {
        self.rt.release(self.charged_bytes);
    }

    /// Sorts `items` as [`slice::sort_by`] does: equal ones stay in their order.
    ///
    /// # Errors
    /// As [`Meter::values`] and [`Meter::charge`]; some items are gone then.
    pub fn sort_by<T: Copy>(
        &mut self,
        items: &mut Vec<T>,
        mut compare: impl FnMut(&T, &T) -> Ordering,
    ) -> Result<(), OpError> {
        for run in items.chunks_mut(SORTED_AT_ONCE) {
            run.sort_by(&mut compare);
            self.values(run.len() * SERIES_COST)?;
        }
        if items.len() <= SORTED_AT_ONCE {
            return Ok(());
        }
        let copy_bytes = size_of_val(items.as_slice());
        self.charge(copy_bytes)?;
        let mut merged = Vec::with_capacity(items.len());
        let mut width = SORTED_AT_ONCE;
        while width < items.len() {
            merged.clear();
            for pair in items.chunks(2 * width) {
                let (left, right) = pair.split_at(width.min(pair.len()));
                self.merge(left, right, &mut merged, &mut compare)?;
            }
            std::mem::swap(items, &mut merged);
            width *= 2;
        }
        self.refund(copy_bytes);
        Ok(())
    }

    fn merge<T: Copy>(
        &mut self,
        mut left: &[T],
        mut right: &[T],
        merged: &mut Vec<T>,
        compare: &mut impl FnMut(&T, &T) -> Ordering,
    ) -> Result<(), OpError> {
        while let (Some((a, after_a)), Some((b, after_b))) =
            (left.split_first(), right.split_first())
        {
            self.values(SERIES_COST)?;
            if compare(a, b).is_le() {
                merged.push(*a);
                left = after_a;
            } else {
                merged.push(*b);
                right = after_b;
            }
        }
        merged.extend_from_slice(left);
        merged.extend_from_slice(right);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    #[test]
    fn what_is_charged_is_known_at_the_end() {
        let ledger = Ledger::default();
        let mut meter = Meter::new(&ledger);
        (0..1_000).for_each(|_| meter.series(100).unwrap());
        meter.refund(40_000);
        let charged = meter.finish().unwrap();
        assert_eq!((charged, ledger.bytes.into_inner()), (60_000, 60_000));

        let poor = Ledger { bytes_max: Some(70_000), ..Ledger::default() };
        let mut meter = Meter::new(&poor);
        let charged = (0..2_000).try_for_each(|_| meter.series(100));
        assert_eq!(charged.unwrap_err().failure.id, "err-varve-test-memory");
    }

    #[test]
    fn long_work_asks_whether_it_goes_on() {
        let stopped = Ledger { is_stopped: true, ..Ledger::default() };
        let mut meter = Meter::new(&stopped);
        assert!(meter.values(1).is_ok(), "short work is done before the answer is there");
        assert!((0..PACE).try_for_each(|_| meter.values(1)).is_err());
        let mut items: Vec<usize> = (0..PACE).rev().collect();
        assert!(meter.sort_by(&mut items, Ord::cmp).is_err());
    }

    #[test]
    fn sorting_is_stable_at_every_length() {
        let ledger = Ledger::default();
        for length in [0, 1, SORTED_AT_ONCE, SORTED_AT_ONCE + 1, 5 * SORTED_AT_ONCE - 3] {
            let mut items: Vec<(usize, usize)> =
                (0..length).map(|i| (i * 7_919 % 101, i)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| *key);
            let mut meter = Meter::new(&ledger);
            meter.sort_by(&mut items, |a, b| a.0.cmp(&b.0)).unwrap();
            assert_eq!(items, expected);
            meter.release();
        }
    }
}
