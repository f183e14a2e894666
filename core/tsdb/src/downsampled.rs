//! Turns Thanos' aggregate chunks into rollups.
//!
//! Thanos keeps the count, sum, minimum and maximum of each window, and a counter without resets. The first four are taken as
//! they are. The first and last sample are known only for a chunk, and are estimated for its other windows. Whatever the
//! estimates are, `corrections` makes the increase from one window's last sample to another's equal that of Thanos' counter.

use model::codec::FieldReader;
use model::rollup::RolledSeries;
use model::{Rollup, TimestampMs};

use crate::{ChunkSamples, FormatProblem};

const ENCODING: u8 = 0xff;
const INVALID: FormatProblem = FormatProblem::Invalid("aggregate chunk");

/// Ten years of 5 minutes. Thanos' blocks have two weeks.
const WINDOWS_MAX: usize = 1 << 20;

/// The relative rounding error of Thanos' counter, which adds up each sample's increase.
const TOLERANCE: f64 = 1e-12;

/// The rollups of one series of a downsampled block.
#[derive(Debug, Default)]
pub struct DownsampledSeries {
    /// The windows of floats.
    pub rolled: RolledSeries,
    /// The windows of native histograms, which are skipped.
    pub histograms: u64,
    /// Count, sum, minimum, maximum and counter of the current chunk.
    aggregates: [ChunkSamples; 5],
    /// The newest timestamp so far. Where chunks overlap, the earlier one counts, as in Thanos.
    newest_ms: Option<TimestampMs>,
}

/// The end of the window that Thanos puts `t` in. It is the first instant of the next one.
pub(crate) const fn window_end(t: TimestampMs, width_ms: i64) -> TimestampMs {
    t.saturating_add(width_ms - t.rem_euclid(width_ms))
}

impl DownsampledSeries {
    /// Starts another series.
    pub fn clear(&mut self) {
        self.rolled.clear();
        (self.histograms, self.newest_ms) = (0, None);
    }

    /// Appends the windows of a chunk. Chunks have to be ordered by their start.
    ///
    /// # Errors
    /// When the chunk is invalid, or its encoding is not supported.
    pub fn decode(
        &mut self,
        width_ms: i64,
        encoding: u8,
        chunk: &[u8],
    ) -> Result<(), FormatProblem> {
        if self.rolled.rollups.len() > WINDOWS_MAX {
            return Err(FormatProblem::Invalid("series: it has more than a million windows"));
        }
        self.aggregates.iter_mut().for_each(ChunkSamples::clear);
        if encoding != ENCODING {
            return self.decode_raw(width_ms, encoding, chunk);
        }
        let mut reader = FieldReader(chunk);
        for aggregate in &mut self.aggregates {
            let length = reader.length(chunk.len()).map_err(|_| INVALID)?;
            if length > 0 {
                let nested = reader.bytes(1 + length).map_err(|_| INVALID)?;
                aggregate.decode(nested[0], &nested[1..])?;
            }
        }
        let [count, sum, min, max, _] = &self.aggregates;
        if !sum.histograms.is_empty() {
            self.histograms += sum.len() as u64;
            return Ok(());
        }
        let is_valid = [sum, min, max].iter().all(|it| it.timestamps_ms == count.timestamps_ms)
            && count.timestamps_ms.iter().all(|t| t.unsigned_abs() < 1 << 62)
            && count.values.iter().all(|count| (0.0..=f64::from(i32::MAX)).contains(count));
        is_valid.then(|| self.push_windows(width_ms)).ok_or(INVALID)
    }

    /// Some versions of Thanos leave raw chunks in downsampled blocks.
    fn decode_raw(
        &mut self,
        width_ms: i64,
        encoding: u8,
        chunk: &[u8],
    ) -> Result<(), FormatProblem> {
        let samples = &mut self.aggregates[0];
        samples.decode(encoding, chunk)?;
        self.histograms += samples.histograms.len() as u64;
        for (t, value) in samples.timestamps_ms.iter().zip(&samples.values) {
            if Some(*t) > self.newest_ms {
                self.newest_ms = Some(*t);
                let end_ms = window_end(*t, width_ms);
                let inside_ms = end_ms.saturating_sub(width_ms - 1).max(*t);
                self.rolled.push(end_ms, &Rollup::of(inside_ms, *value));
            }
        }
        Ok(())
    }

    fn push_windows(&mut self, width_ms: i64) {
        let [count, sum, min, max, counter] = &self.aggregates;
        let times = &count.timestamps_ms;
        // The counter is enclosed by the first and the last raw sample. Early versions of Thanos omit the first.
        let lead = usize::from(counter.values.len() == times.len() + 2);
        let is_aligned = counter.timestamps_ms[lead..].starts_with(times);
        let totals = if is_aligned { &counter.values[lead..] } else { &[] };
        for (i, t) in times.iter().copied().enumerate() {
            if Some(t) <= self.newest_ms || count.values[i] < 1.0 {
                continue;
            }
            let end_ms = window_end(t, width_ms);
            let is_last = i + 1 == times.len();
            let first =
                (i == 0 && lead == 1).then(|| (counter.timestamps_ms[0], counter.values[0]));
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "the range was checked"
            )]
            let count = count.values[i] as u64;
            let (sum, min, max) = (sum.values[i], min.values[i], max.values[i]);
            let mut rollup = Rollup { count, sum, min, max, ..Rollup::EMPTY };
            let start_ms = self.newest_ms.unwrap_or(i64::MIN).max(end_ms - width_ms) + 1;
            estimate_times(&mut rollup, (start_ms, t.max(start_ms)), first.map(|it| it.0), is_last);
            let (previous, base) = match (self.rolled.rollups.last(), totals.get(..i)) {
                (Some(previous), Some([.., total])) => (*previous, *total),
                _ => {
                    let value = first.map_or(min, |it| it.1);
                    (Rollup::of(t, value), value)
                }
            };
            let growth = totals.get(i).map(|total| Growth {
                previous: previous.last,
                previous_min: previous.min,
                increase: total - base,
                error: total.abs() * TOLERANCE,
            });
            let last = totals.get(i + 1).copied().filter(|_| is_last);
            estimate_values(&mut rollup, growth, first.map(|it| it.1), last);
            self.rolled.push(end_ms, &rollup);
            self.newest_ms = Some(t);
        }
    }
}

/// What Thanos' counter says about a window.
#[derive(Clone, Copy)]
struct Growth {
    /// The value before the window, which may be an estimate.
    previous: f64,
    /// The least that it can really be.
    previous_min: f64,
    /// From there to the window's last sample.
    increase: f64,
    error: f64,
}

/// What PromQL counts as the increase between consecutive samples.
fn step(from: f64, to: f64) -> f64 {
    if to < from { to } else { to - from }
}

impl Growth {
    /// The first and the last value, if the window looks like that of a counter.
    fn edges(self, min: f64, max: f64) -> Option<(f64, f64)> {
        let Self { previous, previous_min, increase, error } = self;
        if (step(previous, min) + (max - min) - increase).abs() <= error {
            return Some((min, max));
        }
        let after_reset = increase - (max - previous);
        if previous <= max && (min - error..=max + error).contains(&after_reset) {
            return Some((previous.max(min), after_reset.max(min).min(max)));
        }
        (min >= previous_min && increase <= max - previous_min + error).then_some((min, max))
    }
}

fn estimate_values(
    rollup: &mut Rollup,
    growth: Option<Growth>,
    first: Option<f64>,
    last: Option<f64>,
) {
    let Rollup { min, max, count, .. } = *rollup;
    let mean = rollup.mean().max(min).min(max);
    let edges = growth.and_then(|growth| growth.edges(min, max)).unwrap_or((mean, mean));
    (rollup.first, rollup.last) = (first.unwrap_or(edges.0), last.unwrap_or(edges.1));
    if let Some(Growth { previous, increase, error, .. }) = growth {
        let missing = increase - step(previous, rollup.first) - (rollup.last - rollup.first);
        if missing.is_finite() && missing.abs() > error {
            rollup.corrections = missing;
        }
    }
    if min < max {
        rollup.changes = count - 1;
        rollup.resets = u64::from(count > 1 && (rollup.first, rollup.last) != (min, max));
    }
}

/// Spreads the samples evenly, with half an interval at each end that is not known.
fn estimate_times(
    rollup: &mut Rollup,
    (start_ms, end_ms): (TimestampMs, TimestampMs),
    first_ms: Option<TimestampMs>,
    is_end_known: bool,
) {
    let start_ms = first_ms.map_or(start_ms, |t| t.clamp(start_ms, end_ms));
    let (before, after) = (i64::from(first_ms.is_none()), i64::from(!is_end_known));
    let halves = 2 * (rollup.count.cast_signed() - 1) + before + after;
    let half_ms = (end_ms - start_ms) / halves.max(1);
    rollup.first_ms = start_ms + before * half_ms;
    rollup.last_ms = if rollup.count == 1 { rollup.first_ms } else { end_ms - after * half_ms };
}
