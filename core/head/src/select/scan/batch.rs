//! The series of a scan that are gathered together, and the choice between samples and rollups for each of them.

use std::ops::Range;

use model::TimestampMs;
use model::storage::ReadMode;
use promql::op::OpError;
use promql::source::{BufferPool, PooledBuffer, ReusableBuffer, SampleBlock};
use smallvec::SmallVec;

use super::{LateOfSeries, ScanSnapshot, SelectedSeries};
use crate::head::Head;
use crate::select::chunks::Chunks;
use crate::select::decode::Decoder;
use crate::select::pieces::Piece;
use crate::select::summaries::Summarizer;

/// About how long it takes to decode a sample of a chunk.
const CHUNK_SAMPLE_NS: usize = 4;
/// The same for a sample of a block.
const BLOCK_SAMPLE_NS: usize = 1;
/// A summary costs as much as one in so many of its samples. A fixed cost would not limit the work for a series whose
/// rollups turn out to be inaccurate.
const SUMMARY_SPEEDUP: usize = 4;

static BATCHES: BufferPool<Batch> = BufferPool::empty();

/// The buffers of a scan.
#[derive(Debug, Default)]
pub(super) struct Batch {
    chunks: Chunks,
    decoder: Decoder,
    summarizer: Summarizer,
}

/// An estimate of the work that gathered series still take.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct ScanCost {
    /// Samples that kernels run over.
    pub(crate) samples: usize,
    pub(crate) decoding_ns: usize,
}

impl Batch {
    pub(super) fn pooled() -> PooledBuffer<Self> {
        BATCHES.take()
    }

    /// As [`Chunks::gather`].
    pub(super) fn gather(
        &mut self,
        head: &Head,
        snapshot: &ScanSnapshot,
        series: &[SelectedSeries],
        mode: ReadMode,
    ) -> Result<bool, OpError> {
        self.decoder.follow(snapshot.plan);
        self.chunks.gather(head, snapshot, series, mode)
    }

    /// The cost of the gathered `series`; `None` if some have histograms, each of which may be large.
    pub(super) fn cost(
        &self,
        snapshot: &ScanSnapshot,
        series: &[SelectedSeries],
    ) -> Option<ScanCost> {
        // With many steps, a series that falls back to samples would cost far more than estimated.
        let rollups = snapshot.plan.rollups.filter(|plan| plan.cuts.steps == 1);
        let mut cost = ScanCost::default();
        for (place, found) in series.iter().enumerate() {
            let range = snapshot.range_of(found);
            for piece in self.chunks.pieces(place) {
                let floats = piece.floats()?;
                if rollups.is_some_and(|plan| plan.summary_end_ms(&piece, range).is_some()) {
                    cost.decoding_ns += floats * BLOCK_SAMPLE_NS / SUMMARY_SPEEDUP;
                    continue;
                }
                let is_block = matches!(piece, Piece::Block(_));
                cost.decoding_ns +=
                    floats * if is_block { BLOCK_SAMPLE_NS } else { CHUNK_SAMPLE_NS };
                cost.samples += floats;
            }
        }
        Some(cost)
    }

    /// Appends the samples in the snapshot of the series at `place`, ascending, or their rollups. Fails with the first
    /// timestamp of what cannot be decoded.
    pub(super) fn decode(
        &mut self,
        place: usize,
        found: &SelectedSeries,
        late: Option<&LateOfSeries>,
        snapshot: &ScanSnapshot,
        block: &mut SampleBlock,
    ) -> Result<(), TimestampMs> {
        let Self { chunks, decoder, summarizer } = self;
        let range = snapshot.range_of(found);
        decoder.omit(snapshot.deletes.ranges.get(&found.series));
        let is_in_range = |late: &LateOfSeries| {
            late.floats.iter().any(|sample| range.contains(sample.t))
                || late.histograms.iter().any(|sample| range.contains(sample.t))
        };
        if let Some(plan) = &snapshot.plan.rollups
            && chunks.has_only_ordered_floats(place)
            && !late.is_some_and(is_in_range)
        {
            let mut pieces = SmallVec::<_, 32>::new();
            chunks.pieces(place).for_each(|piece| pieces.push(piece));
            if plan.is_cheaper(&pieces, range)
                && let Some(rolled) = summarizer.roll_up(plan, &pieces, range, decoder)?
            {
                block.rollups.extend(rolled);
                block.is_summarized = true;
                return Ok(());
            }
        }
        decoder.begin(range.start_ms..=range.end_ms, block);
        // Only `for_each` iterates internally; `try_for_each` would call `next`.
        let mut outcome = Ok(());
        chunks.pieces(place).for_each(|piece| {
            outcome = outcome.and_then(|()| decoder.add_piece(&piece, block));
        });
        outcome?;
        if let Some(late) = late {
            decoder.add_late(late, block);
        }
        decoder.finish(block);
        Ok(())
    }
}

impl ReusableBuffer for Batch {
    fn recycle(&mut self) -> usize {
        self.chunks.recycle() + self.decoder.recycle() + self.summarizer.recycle()
    }
}

/// Shortens a full batch by up to two thirds, so that it ends at the roundest ref. Otherwise, a series that leaves the range of
/// a dashboard would move all later batches, and none of them would be found in the cache.
pub(super) fn aligned(places: Range<usize>, ref_at: impl Fn(usize) -> u32) -> Range<usize> {
    let ends = places.start + places.len() / 3 + 1..=places.end;
    let end = ends.max_by_key(|end| (ref_at(end - 1) ^ ref_at(*end)).checked_ilog2());
    places.start..end.unwrap_or(places.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_batches_stay_the_same_when_earlier_series_leave() {
        // Each host has 1,000 refs, of which some are selected.
        for selected in [1, 100, 1_000] {
            let ref_at =
                |place| u32::try_from(place / selected * 1_000 + place % selected).unwrap();
            let starts = |first: usize| {
                let next = |start: &usize| Some(aligned(*start..start + 512, ref_at).end);
                let all = std::iter::successors(Some(first), next);
                Vec::from_iter(all.skip_while(|start| *start < 2_500).take(10))
            };
            for departed in [1, 30, 100, 200, 300] {
                assert_eq!(starts(departed), starts(0), "{departed} of {selected} per host");
            }
        }
    }
}
