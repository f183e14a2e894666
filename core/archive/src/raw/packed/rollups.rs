//! Rolls up the stretches of a [`PackedRow`], and decodes as little as the function allows.
//!
//! Selectors and `rate` need the samples at both ends of a stretch, and the segments in which a counter falls. Other
//! functions take the middle of a stretch from the row's summaries. A result does not depend on what was cached.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use model::block::scale::Scale;
use model::{Rollup, TimeRange, TimestampMs};

use super::super::places_in;
use super::super::rollups::RollupNumber;
use super::deltas::DeltaCursor;
use super::{PackedRow, PackedTimes, PackedValues};

/// The samples of a summary.
pub(super) const SUMMARY_SAMPLES: usize = 256;

/// Rolls up the same stretches of one row after the other.
#[derive(Debug)]
pub(crate) struct RowRollups {
    stretches: Arc<[TimeRange]>,
    detail: Detail,
    /// The timestamps for which `spans` were computed.
    times: Option<Arc<PackedTimes>>,
    spans: Vec<Span>,
    values: Vec<f64>,
}

/// What is needed in addition to the count and the samples at both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Detail {
    Nothing,
    Resets,
    All,
}

/// The samples in a stretch; there may be none.
#[derive(Debug)]
struct Span {
    stretch: TimeRange,
    positions: Range<usize>,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
}

enum ValueCursor<'a, 'b> {
    Integers(Scale, &'b mut DeltaCursor<'a>),
    Floats(&'a [f64]),
}

impl RowRollups {
    /// For ascending `stretches` that do not overlap. Numbers that are not `needed` may be 0.
    pub(crate) fn new(stretches: Arc<[TimeRange]>, needed: &[RollupNumber]) -> Self {
        let detail = match needed {
            [] => Detail::Nothing,
            [RollupNumber::Corrections | RollupNumber::Resets] => Detail::Resets,
            _ => Detail::All,
        };
        Self { stretches, detail, times: None, spans: vec![], values: vec![] }
    }

    /// The stretches that overlap `range`.
    pub(crate) fn stretches_in(&self, range: TimeRange) -> &[TimeRange] {
        let later =
            &self.stretches[self.stretches.partition_point(|it| it.end_ms < range.start_ms)..];
        &later[..later.partition_point(|it| it.start_ms <= range.end_ms)]
    }

    /// Passes the end and the rollup of each stretch with samples or stale markers to `take`.
    #[inline]
    pub(crate) fn roll_up(&mut self, row: &PackedRow, mut take: impl FnMut(TimestampMs, Rollup)) {
        self.locate(row);
        let mut integers;
        let mut cursor = match &row.values {
            PackedValues::Integers(scale, list) => {
                integers = list.cursor();
                ValueCursor::Integers(*scale, &mut integers)
            }
            PackedValues::Floats(floats) => ValueCursor::Floats(floats),
        };
        for Span { stretch, positions, first_ms, last_ms } in &self.spans {
            let marker_ms = match row.stale_ms.as_slice() {
                [] => None,
                stale_ms => stale_ms[places_in(stale_ms, *stretch)].last(),
            };
            if positions.is_empty() {
                if marker_ms.is_some() {
                    take(stretch.end_ms, Rollup { is_stale: true, ..Rollup::EMPTY });
                }
                continue;
            }
            let rollup = if self.detail == Detail::All {
                cursor.summarize(row, positions.clone(), &mut self.values)
            } else {
                let first = cursor.get(positions.start);
                let (resets, corrections) = match self.detail {
                    Detail::Resets => cursor.resets(row, positions.clone(), &mut self.values),
                    Detail::Nothing | Detail::All => (0, 0.0),
                };
                let (count, last) = (positions.len() as u64, cursor.get(positions.end - 1));
                Rollup { count, first, last, resets, corrections, ..Rollup::EMPTY }
            };
            let is_stale = marker_ms.is_some_and(|marker_ms| marker_ms > last_ms);
            take(
                stretch.end_ms,
                Rollup { first_ms: *first_ms, last_ms: *last_ms, is_stale, ..rollup },
            );
        }
    }

    /// Computes the spans of `row`, unless they are those of the previous row.
    fn locate(&mut self, row: &PackedRow) {
        let TimeRange { start_ms, end_ms } = row.extent();
        let start_ms = row.stale_ms.first().map_or(start_ms, |t| start_ms.min(*t));
        let end_ms = row.stale_ms.last().map_or(end_ms, |t| end_ms.max(*t));
        let extent = TimeRange::new(start_ms, end_ms);
        let is_shared = self.times.as_ref().is_some_and(|times| Arc::ptr_eq(times, &row.times));
        if is_shared && extent == row.extent() {
            return;
        }
        let (mut spans, mut times) = (std::mem::take(&mut self.spans), row.times.cursor());
        spans.clear();
        for stretch in self.stretches_in(extent) {
            let start = match (spans.last(), stretch.start_ms.checked_sub(1)) {
                (Some(last), Some(before)) if last.stretch.end_ms == before => last.positions.end,
                (_, before) => before.map_or(0, |before| times.count_until(before)),
            };
            let first_ms = if start < row.times.count { times.get(start) } else { 0 };
            let end = times.count_until(stretch.end_ms);
            let last_ms = if start < end { times.get(end - 1) } else { 0 };
            spans.push(Span { stretch: *stretch, positions: start..end, first_ms, last_ms });
        }
        (self.spans, self.times) = (spans, Some(Arc::clone(&row.times)));
    }
}

impl<'a> ValueCursor<'a, '_> {
    #[inline(always)] // The call costs as much as the work.
    fn get(&mut self, position: usize) -> f64 {
        match self {
            Self::Integers(scale, integers) => scale.value(integers.get(position)),
            Self::Floats(floats) => floats[position],
        }
    }

    fn decode<'v>(&mut self, positions: Range<usize>, values: &'v mut Vec<f64>) -> &'v [f64]
    where
        'a: 'v,
    {
        match self {
            Self::Integers(scale, integers) => {
                values.clear();
                integers.visit(positions, |integers| scale.join(integers, values));
                values
            }
            Self::Floats(floats) => &floats[positions],
        }
    }

    /// [`Rollup::resets`] and [`Rollup::corrections`].
    #[inline]
    fn resets(
        &mut self,
        row: &PackedRow,
        positions: Range<usize>,
        values: &mut Vec<f64>,
    ) -> (u64, f64) {
        let (mut resets, mut corrections) = (0, 0.0);
        let mut search = |positions| {
            for pair in self.decode(positions, values).windows(2).filter(|pair| pair[1] < pair[0]) {
                resets += 1;
                corrections += pair[0];
            }
        };
        match &row.values {
            PackedValues::Integers(_, integers) => integers.falls(positions).for_each(search),
            PackedValues::Floats(_) => search(positions),
        }
        (resets, corrections)
    }

    /// The rollup of some values, without timestamps.
    fn summarize(
        &mut self,
        row: &PackedRow,
        positions: Range<usize>,
        values: &mut Vec<f64>,
    ) -> Rollup {
        let (mut start, mut all) = (positions.start, Rollup::EMPTY);
        while start < positions.end {
            let end = (start + 1).next_multiple_of(SUMMARY_SAMPLES).min(positions.end);
            let timestamps_ms = &[0; SUMMARY_SAMPLES][..end - start];
            let mut compute = || Rollup::of_samples(timestamps_ms, self.decode(start..end, values));
            all = if end - start == SUMMARY_SAMPLES {
                let empty = || vec![OnceLock::new(); row.times.count / SUMMARY_SAMPLES].into();
                all.then(
                    row.summaries.get_or_init(empty)[start / SUMMARY_SAMPLES].get_or_init(compute),
                )
            } else {
                all.then(&compute())
            };
            start = end;
        }
        all
    }
}
