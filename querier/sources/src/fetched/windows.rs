//! The aggregate chunks of a response. They stay compressed until their series is merged.

use std::ops::Range;

use model::chunk::prometheus::{EncodedChunk, encode_series};
use model::{Rollup, Tier, TimestampMs};
use promql::row::histogram_rollup_bytes;
use tsdb::{ChunkSamples, DownsampledSeries, FormatProblem};

use super::FetchedSeries;
use crate::SourceError;

/// The count, sum, minimum, maximum and counter of consecutive windows, each as chunks with Prometheus' encoding numbers.
pub(crate) type Aggregates<'a> = [&'a [(u8, &'a [u8])]; 5];

/// Consecutive windows of one series.
#[derive(Debug)]
pub(super) struct WindowRun {
    tier: Tier,
    /// Tells apart the replicas that a response has under the same labels. The lowest wins a tie.
    pub(super) replica: usize,
    start_ms: TimestampMs,
    /// The positions in `aggregate_chunks` of each aggregate.
    aggregates: [Range<usize>; 5],
    decoded_bytes: usize,
}

impl FetchedSeries {
    /// About how much memory the windows of a series take when they are decoded; 0 if it has none.
    #[must_use]
    pub fn window_bytes(&self, series: usize) -> usize {
        self.runs_of(series).map(|run| run.decoded_bytes).sum()
    }

    /// Replaces the contents of `windows` with those that a series has in `tier`. They may exceed the requested range.
    /// Of replicas, the fuller window counts.
    ///
    /// # Errors
    /// When there are too many.
    pub fn decode_windows(
        &self,
        series: usize,
        tier: Tier,
        windows: &mut DownsampledSeries,
    ) -> Result<(), SourceError> {
        let mut runs: Vec<_> = self.runs_of(series).filter(|run| run.tier == tier).collect();
        runs.sort_by_key(|run| (run.replica, run.start_ms));
        let decode = |runs: &[&WindowRun], windows: &mut DownsampledSeries| {
            windows.clear();
            let decoded = runs.iter().try_for_each(|run| self.decode_run(run, windows));
            decoded.map_err(SourceError::invalid)
        };
        let mut replicas = runs.chunk_by(|a, b| a.replica == b.replica);
        decode(replicas.next().unwrap_or_default(), windows)?;
        for runs in replicas {
            let mut other = DownsampledSeries::default();
            decode(runs, &mut other)?;
            windows.rolled.add_replica(&other.rolled);
            windows.histograms.add_replica(&other.histograms);
        }
        Ok(())
    }

    fn runs_of(&self, series: usize) -> impl Iterator<Item = &WindowRun> {
        let parts = self.parts[self.series[series].clone()].iter();
        parts.flat_map(|part| &self.window_runs[part.windows.clone()])
    }

    fn decode_run(
        &self,
        run: &WindowRun,
        windows: &mut DownsampledSeries,
    ) -> Result<(), FormatProblem> {
        let chunks = |positions: Range<usize>| {
            self.aggregate_chunks[positions].iter().map(|position| self.chunk(position))
        };
        let width_ms = run.tier.resolution_ms().unwrap_or(1);
        windows.decode_aggregates(width_ms, run.aggregates.clone().map(chunks))
    }

    /// Stores a run, and decodes it into `windows` to validate it. The inner error is that of an invalid run.
    pub(super) fn store_run(
        &mut self,
        tier: Tier,
        aggregates: Aggregates<'_>,
        windows: &mut DownsampledSeries,
    ) -> Result<Result<(), FormatProblem>, SourceError> {
        let mut run = WindowRun {
            tier,
            replica: 0,
            start_ms: 0,
            aggregates: Default::default(),
            decoded_bytes: 0,
        };
        for (positions, chunks) in run.aggregates.iter_mut().zip(aggregates) {
            let start = self.aggregate_chunks.len();
            for (encoding, chunk) in chunks {
                let position = self.store(*encoding, chunk)?;
                self.aggregate_chunks.push(position);
            }
            *positions = start..self.aggregate_chunks.len();
        }
        windows.clear();
        if let Err(problem) = self.decode_run(&run, windows) {
            return Ok(Err(problem));
        }
        let (floats, histograms) = (&windows.rolled.rollups, &windows.histograms.rollups);
        let first_ms = floats.first().map(|it| it.first_ms);
        run.start_ms = first_ms.or(histograms.first().map(|it| it.first_ms)).unwrap_or(0);
        run.decoded_bytes = floats.len() * size_of::<(TimestampMs, Rollup)>()
            + histograms.iter().map(histogram_rollup_bytes).sum::<usize>();
        self.samples += (floats.len() + histograms.len()) as u64;
        self.charge.grow(2 * size_of::<WindowRun>())?;
        self.window_runs.push(run);
        Ok(Ok(()))
    }
}

/// Compresses an aggregate.
pub(super) fn encode(column: &ChunkSamples) -> Vec<EncodedChunk> {
    let times = column.histogram_timestamps_ms.iter().copied();
    let histograms: Vec<_> = times.zip(column.histograms.iter().cloned()).collect();
    encode_series(&column.timestamps_ms, &column.values, &histograms)
}
