//! Turns Thanos' aggregate chunks into rollups.
//!
//! Thanos keeps the count, sum, minimum and maximum of each window, and a counter without resets. The first four are taken as
//! they are. The times and values of a window's first and last sample are estimated. Whatever the estimates are,
//! `corrections` makes the increase from one window's last sample to another's equal that of Thanos' counter.

mod floats;
mod histograms;
mod times;

use std::sync::Arc;

use model::codec::FieldReader;
use model::rollup::{HistogramRollup, RolledHistograms, RolledSeries};
use model::{Rollup, TimestampMs};

use self::times::ChunkTimes;
use crate::{ChunkSamples, FormatProblem};

const ENCODING: u8 = 0xff;
const INVALID: FormatProblem = FormatProblem::Invalid("aggregate chunk");

/// Ten years of 5 minutes. Thanos' blocks have two weeks.
const WINDOWS_MAX: usize = 1 << 20;

/// The rollups of one downsampled series of one replica.
#[derive(Debug, Default)]
pub struct DownsampledSeries {
    /// The windows of floats.
    pub rolled: RolledSeries,
    /// The windows of native histograms.
    pub histograms: RolledHistograms,
    /// The windows of native histograms that are left out, because they are incomplete or invalid.
    pub skipped: u64,
    /// Count, sum, minimum, maximum and counter of the current chunk.
    aggregates: [ChunkSamples; 5],
    /// The newest timestamp so far. Where chunks overlap, the earlier one counts, as in Thanos.
    newest_ms: Option<TimestampMs>,
}

/// The end of the window that Thanos puts `t` in. It is the first instant of the next one.
pub(crate) const fn window_end(t: TimestampMs, width_ms: i64) -> TimestampMs {
    t.saturating_add(width_ms - t.rem_euclid(width_ms))
}

/// The nearest count.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn whole(value: f64) -> u64 {
    value.round() as u64
}

impl DownsampledSeries {
    /// Starts another series.
    pub fn clear(&mut self) {
        self.rolled.clear();
        self.histograms.clear();
        (self.skipped, self.newest_ms) = (0, None);
    }

    /// Appends the windows of a block's chunk, or of a raw chunk. Chunks have to be ordered by their start.
    ///
    /// # Errors
    /// When the chunk is invalid, or its encoding is not supported.
    pub fn decode(
        &mut self,
        width_ms: i64,
        encoding: u8,
        chunk: &[u8],
    ) -> Result<(), FormatProblem> {
        if encoding != ENCODING {
            return self.decode_raw(width_ms, encoding, chunk);
        }
        let (mut reader, mut aggregates) = (FieldReader(chunk), [None; 5]);
        for aggregate in &mut aggregates {
            let length = reader.length(chunk.len()).map_err(|_| INVALID)?;
            if length > 0 {
                let nested = reader.bytes(1 + length).map_err(|_| INVALID)?;
                *aggregate = Some((nested[0], &nested[1..]));
            }
        }
        self.decode_aggregates(width_ms, aggregates)
    }

    /// The same for the encodings and chunks of count, sum, minimum, maximum and counter, as the StoreAPI sends them. An
    /// aggregate may consist of several chunks.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_aggregates<'a>(
        &mut self,
        width_ms: i64,
        aggregates: [impl IntoIterator<Item = (u8, &'a [u8])>; 5],
    ) -> Result<(), FormatProblem> {
        self.begin_chunk()?;
        for (samples, aggregate) in self.aggregates.iter_mut().zip(aggregates) {
            for (encoding, chunk) in aggregate {
                samples.decode(encoding, chunk)?;
            }
        }
        let [count, sum, min, max, counter] = &self.aggregates;
        let has_histograms = !sum.histograms.is_empty();
        let is_aligned = |it: &&ChunkSamples| it.timestamps_ms == count.timestamps_ms;
        let is_valid = (has_histograms || [sum, min, max].iter().all(is_aligned))
            && count.timestamps_ms.iter().all(|t| t.unsigned_abs() < 1 << 62)
            && count.values.iter().all(|count| (0.0..=f64::from(i32::MAX)).contains(count));
        if !is_valid {
            return Err(INVALID);
        }
        // The counter of floats is enclosed by the first and the last raw sample. Early versions of Thanos omit the first.
        let has_first = counter.values.len() == count.values.len() + 2;
        let first = has_first.then(|| (counter.timestamps_ms[0], counter.values[0]));
        let times = ChunkTimes::new(width_ms, count, first.map(|it| it.0));
        let windows = times.windows(count, &mut self.newest_ms);
        if has_histograms {
            self.skipped += histograms::push(&windows, sum, counter, &mut self.histograms);
        } else {
            floats::push(&windows, &self.aggregates, first.map(|it| it.1), &mut self.rolled);
        }
        Ok(())
    }

    fn begin_chunk(&mut self) -> Result<(), FormatProblem> {
        if self.rolled.rollups.len() + self.histograms.rollups.len() > WINDOWS_MAX {
            return Err(FormatProblem::Invalid("series: it has more than a million windows"));
        }
        self.aggregates.iter_mut().for_each(ChunkSamples::clear);
        Ok(())
    }

    /// Some versions of Thanos leave raw chunks in downsampled blocks.
    fn decode_raw(
        &mut self,
        width_ms: i64,
        encoding: u8,
        chunk: &[u8],
    ) -> Result<(), FormatProblem> {
        self.begin_chunk()?;
        let Self { rolled, histograms, skipped, aggregates: [samples, ..], newest_ms } = self;
        samples.decode(encoding, chunk)?;
        let mut place = |t: TimestampMs| {
            (Some(t) > *newest_ms).then(|| {
                *newest_ms = Some(t);
                let end_ms = window_end(t, width_ms);
                (end_ms, end_ms.saturating_sub(width_ms - 1).max(t))
            })
        };
        for (t, value) in samples.timestamps_ms.iter().zip(&samples.values) {
            if let Some((end_ms, inside_ms)) = place(*t) {
                rolled.push(end_ms, &Rollup::of(inside_ms, *value));
            }
        }
        for (t, value) in samples.histogram_timestamps_ms.iter().zip(samples.histograms.drain(..)) {
            if !value.is_stale() && value.validate().is_err() {
                *skipped += 1;
            } else if let Some((end_ms, inside_ms)) = place(*t) {
                histograms.push(end_ms, &HistogramRollup::of(inside_ms, &Arc::new(value)));
            }
        }
        Ok(())
    }
}
