//! Detects times at which a store has only downsampled data.
//!
//! A store gateway whose raw blocks have expired still advertises their times, and returns no samples and no warning for
//! them. So a second request reads the sample counts of the coarsest blocks. Each of their windows must overlap a raw chunk
//! of the same series.

use std::hash::{BuildHasher, RandomState};

use model::chunk::xor;
use model::{Day, Labels, TimeRange, TimestampMs};
use promql::account::Account;
use proto::thanos as pb;

use super::call::Call;
use super::{clamp, labels, next_series};
use crate::charge::Charge;
use crate::{FetchedSeriesBuilder, SourceError};

/// Thanos' coarsest resolution.
pub(super) const WINDOW_MS: i64 = 3_600_000;

/// Thanos downsamples only blocks of 40 hours or more, so raw blocks have to be kept for longer than this.
const ALWAYS_RAW_MS: i64 = 24 * WINDOW_MS;

/// The times of the raw chunks of a response.
pub(super) struct RawCoverage {
    range: TimeRange,
    /// The part of `range` that is old enough to be checked.
    old: TimeRange,
    hasher: RandomState,
    spans: Vec<Span>,
    charge: Charge,
}

/// A window of this series that ends within these times overlaps a raw chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    series: u64,
    start_ms: TimestampMs,
    end_ms: TimestampMs,
}

impl RawCoverage {
    /// `None` if all of `range` is recent.
    pub(super) fn new(range: TimeRange, now_ms: TimestampMs, account: &Account) -> Option<Self> {
        let range = clamp(range);
        let old = TimeRange::new(range.start_ms, range.end_ms.min(now_ms - ALWAYS_RAW_MS));
        let (hasher, charge) = (RandomState::new(), Charge::new(account));
        (!old.is_empty()).then(|| Self { range, old, hasher, spans: vec![], charge })
    }

    /// The raw chunks to request: the samples of a window at the edge may all be outside the range.
    pub(super) fn raw_range(&self) -> TimeRange {
        TimeRange::new(
            self.range.start_ms - WINDOW_MS,
            self.range.end_ms.max(self.window_ends().end_ms),
        )
    }

    const fn window_ends(&self) -> TimeRange {
        TimeRange::new(self.old.start_ms, self.old.end_ms + WINDOW_MS)
    }

    pub(super) fn add(
        &mut self,
        labels: &Labels,
        chunks: &[pb::TimedChunk],
    ) -> Result<(), SourceError> {
        let series = self.hasher.hash_one(labels.encoded());
        for chunk in chunks {
            let end_ms = chunk.max_time.saturating_add(WINDOW_MS);
            let span = Span { series, start_ms: chunk.min_time, end_ms };
            if !self.spans.last_mut().is_some_and(|last| last.extend(span)) {
                self.spans.push(span);
            }
        }
        self.charge.grow_to(self.spans.capacity() * size_of::<Span>())
    }

    /// The request for the downsampled counterpart of `raw`.
    pub(super) fn request(&self, raw: pb::SeriesRequest) -> pb::SeriesRequest {
        pb::SeriesRequest {
            min_time: self.window_ends().start_ms,
            max_time: self.window_ends().end_ms,
            max_resolution_window: WINDOW_MS,
            aggregates: vec![pb::Aggregate::Count.into()],
            ..raw
        }
    }

    /// Reads the response to that request, and fails if it has a window without raw samples.
    pub(super) async fn check(
        mut self,
        call: &mut Call<'_>,
        builder: &mut FetchedSeriesBuilder,
    ) -> Result<(), SourceError> {
        self.spans.sort_unstable();
        self.spans.dedup_by(|next, last| last.extend(*next));
        let mut buffer = vec![];
        while let Some(batch) = next_series(call, builder).await? {
            for series in batch {
                self.check_series(&labels(&series.labels, &mut buffer)?, &series.chunks)?;
            }
        }
        Ok(())
    }

    fn check_series(&self, labels: &Labels, chunks: &[pb::TimedChunk]) -> Result<(), SourceError> {
        let series = self.hasher.hash_one(labels.encoded());
        let is_missing = |t: &TimestampMs| {
            let after = self.spans.partition_point(|it| (it.series, it.start_ms) <= (series, *t));
            let span = self.spans[..after].last().filter(|it| it.series == series);
            self.window_ends().contains(*t) && span.is_none_or(|it| it.end_ms < *t)
        };
        let (mut ends_ms, mut counts, mut newest_ms) = (vec![], vec![], None);
        for count in chunks.iter().filter_map(|chunk| chunk.count.as_ref()) {
            counts.clear();
            xor::decode(&count.data, &mut ends_ms, &mut counts)
                .map_err(|_| SourceError::invalid("a downsampled chunk is truncated"))?;
            newest_ms = newest_ms.max(ends_ms.drain(..).rfind(is_missing));
        }
        let Some(day) = newest_ms.map(Day::of) else { return Ok(()) };
        Err(SourceError::Rejected(format!(
            "the store has only downsampled data of {labels} on {day}, which thanos_store does not read; \
             query later times, or load the blocks with varve import"
        )))
    }
}

impl Span {
    /// Merges `next` into this span if it starts within it.
    fn extend(&mut self, next: Self) -> bool {
        let is_joined =
            self.series == next.series && (self.start_ms..=self.end_ms).contains(&next.start_ms);
        if is_joined {
            self.end_ms = self.end_ms.max(next.end_ms);
        }
        is_joined
    }
}
