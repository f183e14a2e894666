//! Encodes a series as Thanos' chunks: raw samples as they are, and rollups as aggregates.
//!
//! Thanos Query requests the one or two aggregates that a function needs, and passes their samples to PromQL as if they were raw.
//! With one sample for each window, `count_over_time` would count windows, and `increase` would extrapolate over a whole one.
//! So a request for only the count, or only the counter, gets finer windows with the same totals. All others get the layout of
//! Thanos' blocks (`docs/internals/formats/store_api.md`).
//!
//! Invariant: chunks ascend and do not overlap, or Thanos would take them for replicas.

mod histograms;

use std::sync::Arc;

use model::chunk::prometheus::{EncodedChunk, Encoding, encode_series};
use model::chunk::xor::{SAMPLES_MAX, XorChunk};
use model::rollup::HistogramRollup;
use model::{Histogram, Rollup, Tier, TimestampMs};
use proto::thanos::{self as pb, Aggregate};

use crate::engine::read::with_rollups::{StoredSeries, StoredWindow, WindowRollup};

/// The counter's samples in one window. PromQL extrapolates to the edge of a range only if that is within 1.1 average intervals,
/// which holds at any alignment from 12 samples on.
const COUNTER_SAMPLES_MAX: u64 = 13;

/// So many such windows fit into a chunk.
const FINER_WINDOWS_MAX: usize = 9;

/// Which aggregates were requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ChunkLayout(u8);

/// A part of a series that is encoded by itself.
enum Piece {
    Raw(EncodedChunk),
    /// Windows of one tier, each with its end.
    Floats(Tier, Vec<(TimestampMs, Rollup)>),
    /// A window with its end, and the last sample of the previous one.
    Histograms(TimestampMs, HistogramRollup, Option<Arc<Histogram>>),
}

impl ChunkLayout {
    pub(super) const ALL: Self = Self(0b11_1110);

    /// A request without any aggregate gets all.
    pub(super) fn of(aggregates: &[i32]) -> Self {
        let known = aggregates.iter().filter(|number| (1..=5).contains(*number));
        let bits = known.fold(0_u8, |bits, number| bits | (1_u8 << *number));
        if bits == 0 { Self::ALL } else { Self(bits) }
    }

    fn has(self, aggregate: Aggregate) -> bool {
        self.0 & Self::of(&[aggregate.into()]).0 != 0
    }

    fn is_only(self, aggregate: Aggregate) -> bool {
        self == Self::of(&[aggregate.into()])
    }

    pub(super) fn chunks(self, series: StoredSeries) -> impl Iterator<Item = pb::TimedChunk> {
        let has_finer_windows = self.is_only(Aggregate::Count) || self.is_only(Aggregate::Counter);
        let windows_max = if has_finer_windows { FINER_WINDOWS_MAX } else { SAMPLES_MAX - 2 };
        pieces(series, windows_max).into_iter().flat_map(move |piece| self.encode(piece))
    }

    fn encode(self, piece: Piece) -> Box<dyn Iterator<Item = pb::TimedChunk> + Send> {
        let (is_count, is_counter) =
            (self.is_only(Aggregate::Count), self.is_only(Aggregate::Counter));
        let chunks = match piece {
            Piece::Raw(chunk) => vec![raw(chunk)],
            Piece::Floats(_, windows) if is_count => {
                let windows = windows.into_iter();
                let times = windows.flat_map(|(_, it)| spread(it.first_ms, it.last_ms, it.count));
                return Box::new(unit_counts(times));
            }
            Piece::Histograms(_, it, _) if is_count => {
                return Box::new(unit_counts(spread(it.first_ms, it.last_ms, it.count)));
            }
            Piece::Floats(_, windows) if is_counter => vec![interpolated_counter(&windows)],
            Piece::Histograms(_, rollup, previous) if is_counter => {
                histograms::counter(&rollup, previous.as_deref())
            }
            Piece::Floats(_, windows) => vec![self.aggregates(&windows)],
            Piece::Histograms(end_ms, rollup, _) => histograms::aggregates(self, end_ms, &rollup),
        };
        Box::new(chunks.into_iter())
    }

    /// One sample for each of `windows`, which is not empty. The counter also has the first and the last raw value, from which
    /// Thanos detects resets between chunks.
    fn aggregates(self, windows: &[(TimestampMs, Rollup)]) -> pb::TimedChunk {
        let ((_, first), (end_ms, last)) = (&windows[0], &windows[windows.len() - 1]);
        let max_time = inside(last.last_ms, *end_ms);
        let times: Vec<_> = windows.iter().map(|(end_ms, _)| max_time.min(end_ms - 1)).collect();
        let min_time = first.first_ms.min(times[0]);
        let column = |aggregate: Aggregate, value: fn(&Rollup) -> f64| {
            let samples = times.iter().zip(windows).map(|(t, (_, rollup))| (*t, value(rollup)));
            self.has(aggregate).then(|| xor(samples))
        };
        let totals = times.iter().zip(without_resets(windows)).map(|(t, (_, total))| (*t, total));
        let counter =
            without_resets(windows).take(1).map(|(first, _)| (min_time, first)).chain(totals);
        pb::TimedChunk {
            min_time,
            max_time,
            raw: None,
            count: column(Aggregate::Count, |it| it.count as f64),
            sum: column(Aggregate::Sum, |it| it.sum),
            min: column(Aggregate::Min, |it| it.min),
            max: column(Aggregate::Max, |it| it.max),
            counter: self
                .has(Aggregate::Counter)
                .then(|| xor(counter.chain([(max_time, last.last)]))),
        }
    }
}

/// Divides a series in the order of time.
fn pieces(series: StoredSeries, windows_max: usize) -> Vec<Piece> {
    let (times, values): (Vec<TimestampMs>, Vec<f64>) = series.floats.into_iter().unzip();
    let (mut pieces, mut floats_done, mut histograms_done) = (vec![], 0, 0);
    let mut add_raw_before = |pieces: &mut Vec<Piece>, end_ms: TimestampMs| {
        let floats = floats_done..times.partition_point(|t| *t < end_ms);
        let others = histograms_done..series.histograms.partition_point(|(t, _)| *t < end_ms);
        (floats_done, histograms_done) = (floats.end, others.end);
        let chunks =
            encode_series(&times[floats.clone()], &values[floats], &series.histograms[others]);
        pieces.extend(chunks.into_iter().map(Piece::Raw));
    };
    for window in series.windows {
        add_raw_before(&mut pieces, window.times_ms().0);
        let StoredWindow { tier, end_ms, rollup } = window;
        let piece = match (rollup, pieces.last_mut()) {
            (WindowRollup::Floats(rollup), Some(Piece::Floats(own, windows)))
                if *own == tier && windows.len() < windows_max =>
            {
                windows.push((end_ms, rollup));
                continue;
            }
            (WindowRollup::Floats(rollup), _) => Piece::Floats(tier, vec![(end_ms, rollup)]),
            (WindowRollup::Histograms(rollup), Some(Piece::Histograms(_, previous, _))) => {
                Piece::Histograms(end_ms, rollup, Some(Arc::clone(&previous.last)))
            }
            (WindowRollup::Histograms(rollup), _) => Piece::Histograms(end_ms, rollup, None),
        };
        pieces.push(piece);
    }
    add_raw_before(&mut pieces, TimestampMs::MAX);
    pieces
}

/// The time of a chunk's last aggregates. Varve's windows include their end, and Thanos' do not.
fn inside(last_ms: TimestampMs, end_ms: TimestampMs) -> TimestampMs {
    last_ms.min(end_ms - 1)
}

/// The first and the last value of each window, plus all that the counter has lost by resets since the first window began. The
/// values never decrease, not even by rounding or by the estimates of an import: Thanos would take that for a reset.
fn without_resets(windows: &[(TimestampMs, Rollup)]) -> impl Iterator<Item = (f64, f64)> {
    let (mut lost, mut previous, mut total) = (0.0, f64::NAN, f64::NAN);
    windows.iter().map(move |(_, rollup)| {
        if rollup.first < previous {
            lost += previous;
        }
        let first = f64::max(total, rollup.first + lost);
        (lost, previous) = (lost + rollup.corrections, rollup.last);
        total = f64::max(total, rollup.last + lost);
        (first.min(total), total)
    })
}

/// `count` ascending times that end at `last_ms`, and begin at `first_ms` unless there is only one. Their intervals are equal,
/// except for the last one, because that compresses best.
fn spread(
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    count: u64,
) -> impl Iterator<Item = TimestampMs> {
    let span_ms = (last_ms - first_ms).max(0);
    let intervals = i64::try_from(count.saturating_sub(1)).unwrap_or(i64::MAX).min(span_ms);
    let step_ms = span_ms / intervals.max(1);
    (0..intervals).map(move |i| first_ms + i * step_ms).chain([last_ms])
}

/// A count of 1 at each of `times`. The chunks are encoded on demand, because one window can stand for millions of samples.
fn unit_counts(
    mut times: impl Iterator<Item = TimestampMs>,
) -> impl Iterator<Item = pb::TimedChunk> {
    std::iter::from_fn(move || {
        let part: Vec<TimestampMs> = times.by_ref().take(SAMPLES_MAX).collect();
        let (min_time, max_time) = (*part.first()?, *part.last()?);
        let count = Some(xor(part.iter().map(|t| (*t, 1.0))));
        Some(pb::TimedChunk { min_time, max_time, count, ..pb::TimedChunk::default() })
    })
}

/// The counter at the first and the last sample of each of `windows`, which is not empty, and on a line between them.
fn interpolated_counter(windows: &[(TimestampMs, Rollup)]) -> pb::TimedChunk {
    let mut samples = vec![];
    for ((_, rollup), (first, last)) in windows.iter().zip(without_resets(windows)) {
        let Rollup { first_ms, last_ms, count, .. } = *rollup;
        let slope = (last - first) / (last_ms - first_ms) as f64;
        samples.extend(spread(first_ms, last_ms, count.min(COUNTER_SAMPLES_MAX)).map(|t| {
            (t, if t == last_ms { last } else { (first + slope * (t - first_ms) as f64).min(last) })
        }));
    }
    let last = &windows[windows.len() - 1].1;
    let (min_time, max_time) = (samples[0].0, last.last_ms);
    let counter = Some(xor(samples.into_iter().chain([(max_time, last.last)])));
    pb::TimedChunk { min_time, max_time, counter, ..pb::TimedChunk::default() }
}

/// A chunk of at most [`SAMPLES_MAX`] samples.
fn xor(samples: impl IntoIterator<Item = (TimestampMs, f64)>) -> pb::Chunk {
    let (mut chunk, mut bytes) = (XorChunk::default(), vec![]);
    samples.into_iter().for_each(|(t, value)| chunk.append(t, value));
    chunk.write_to(&mut bytes);
    pb::Chunk { r#type: pb::chunk::Encoding::Xor.into(), data: bytes.into() }
}

fn message(chunk: EncodedChunk) -> pb::Chunk {
    let encoding = match chunk.encoding {
        Encoding::Xor => pb::chunk::Encoding::Xor,
        Encoding::Histogram => pb::chunk::Encoding::Histogram,
        Encoding::FloatHistogram => pb::chunk::Encoding::FloatHistogram,
    };
    pb::Chunk { r#type: encoding.into(), data: chunk.bytes.into() }
}

fn raw(chunk: EncodedChunk) -> pb::TimedChunk {
    let (min_time, max_time) = (chunk.first_ms, chunk.last_ms);
    pb::TimedChunk { min_time, max_time, raw: Some(message(chunk)), ..pb::TimedChunk::default() }
}

#[cfg(test)]
mod tests;
