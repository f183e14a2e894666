//! A series as chunks in Prometheus' own encodings (`tsdb/chunkenc`), for those who read chunks from
//! us: [`encode_series`]. Imports read them with [`decode_histograms`] and [`decode_xor2`].
//!
//! Floats need no code of their own, because [`super::xor`] is Prometheus' encoding. Histograms do:
//! [`super::histogram`] is how Varve keeps them, and nobody else reads that. A histogram chunk says of
//! its first sample only whether the counter was reset before it, and its layout once; so it ends
//! where either changes. All histograms of a series have the same kind of counts: Prometheus can mix
//! the kinds, but 2.42 loses buckets over it.
//!
//! ```text
//!  samples u16 │ reset u8 │ layout │ sample │ sample …       bits, most significant first
//!
//!              time   count   zero count   sum   each bucket
//!  first       as they are
//!  integers    dod    dod     dod          xor   dod of its difference to the bucket before
//!  floats      dod    xor     xor          xor   xor
//! ```

mod bit_reader;
mod bits;
mod decode;
mod layout;
mod xor2;

pub use decode::{ChunkDecodeError, decode_histograms};
pub use xor2::decode_xor2;

use crate::histogram::{Histogram, IntegerHistogram, ResetHint};
use crate::time::TimestampMs;
use bits::{BitWriter, Changes, Differences};

use super::xor::{SAMPLES_MAX, XorChunk};

/// What a chunk holds, by its number in Prometheus (`chunkenc.Encoding`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// Floats.
    Xor = 1,
    /// Histograms with integer counts.
    Histogram = 2,
    /// Histograms with float counts.
    FloatHistogram = 3,
}

/// Consecutive samples of one series, encoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedChunk {
    /// What it holds.
    pub encoding: Encoding,
    /// Of its first sample, in milliseconds.
    pub first_ms: TimestampMs,
    /// Of its last sample, in milliseconds.
    pub last_ms: TimestampMs,
    /// The chunk as Prometheus has it, without its length, encoding and checksum.
    pub bytes: Vec<u8>,
}

/// A histogram and its time.
type Timed = (TimestampMs, Histogram);

/// All samples of a series, ascending, as chunks, ascending.
#[must_use]
pub fn encode_series(
    mut timestamps_ms: &[TimestampMs],
    mut values: &[f64],
    mut histograms: &[Timed],
) -> Vec<EncodedChunk> {
    let mut chunks = vec![];
    let encoding = match histograms.iter().all(|(_, histogram)| histogram.to_integer().is_some()) {
        true => Encoding::Histogram,
        false => Encoding::FloatHistogram,
    };
    // Chunks of a series do not overlap, so floats and histograms take turns.
    while !timestamps_ms.is_empty() || !histograms.is_empty() {
        let turn = match histograms.first() {
            Some((end_ms, _)) => timestamps_ms.partition_point(|t| t < end_ms),
            None => timestamps_ms.len(),
        };
        encode_floats(&timestamps_ms[..turn], &values[..turn], &mut chunks);
        (timestamps_ms, values) = (&timestamps_ms[turn..], &values[turn..]);
        let turn = match timestamps_ms.first() {
            Some(end_ms) => histograms.partition_point(|(t, _)| t <= end_ms),
            None => histograms.len(),
        };
        encode_histograms(&histograms[..turn], encoding, &mut chunks);
        histograms = &histograms[turn..];
    }
    chunks
}

/// A chunk of one histogram, with float counts even if they are whole numbers.
#[must_use]
pub fn encode_float_histogram(t: TimestampMs, histogram: Histogram) -> EncodedChunk {
    let hint = histogram.hint;
    encode_part(&[(t, histogram)], Encoding::FloatHistogram, hint)
}

fn encode_floats(timestamps_ms: &[TimestampMs], values: &[f64], out: &mut Vec<EncodedChunk>) {
    for (timestamps_ms, values) in timestamps_ms.chunks(SAMPLES_MAX).zip(values.chunks(SAMPLES_MAX))
    {
        let mut chunk = XorChunk::default();
        timestamps_ms.iter().zip(values).for_each(|(t, value)| chunk.append(*t, *value));
        let mut bytes = vec![];
        chunk.write_to(&mut bytes);
        out.push(EncodedChunk {
            encoding: Encoding::Xor,
            first_ms: timestamps_ms[0],
            last_ms: chunk.last_ms(),
            bytes,
        });
    }
}

fn encode_histograms(histograms: &[Timed], encoding: Encoding, out: &mut Vec<EncodedChunk>) {
    let mut before: Option<&Histogram> = None;
    for run in histograms.chunk_by(|(_, before), (_, next)| can_follow(before, next)) {
        for part in run.chunks(SAMPLES_MAX) {
            let first = &part[0].1;
            let hint = before.map_or(first.hint, |before| first.hint_after(before));
            out.push(encode_part(part, encoding, hint));
            before = part.last().map(|(_, last)| last);
        }
    }
}

/// Whether `next` may stand behind `before` in one chunk, whose reader takes it that the counter was not
/// reset between them.
fn can_follow(before: &Histogram, next: &Histogram) -> bool {
    let is_counted_on = match next.hint_after(before) {
        ResetHint::NotReset => true,
        ResetHint::Gauge => before.hint == ResetHint::Gauge,
        ResetHint::Unknown | ResetHint::Reset => false,
    };
    // Behind a stale marker there would be no buckets.
    is_counted_on && !before.is_stale() && !next.is_stale() && layout::is_same(before, next)
}

/// Encodes histograms that can follow each other; `hint` is what is known of a reset before them.
fn encode_part(part: &[Timed], encoding: Encoding, hint: ResetHint) -> EncodedChunk {
    let (first, last) = (&part[0], &part[part.len() - 1]);
    let mut out = BitWriter::default();
    out.put_bits(part.len() as u64, 16);
    out.put_bits(hint_bits(hint), 8);
    layout::put(&mut out, &first.1);
    if encoding == Encoding::Histogram {
        let integers = part.iter().filter_map(|(t, it)| Some((*t, it.to_integer()?)));
        put_integers(&mut out, &integers.collect::<Vec<_>>());
    } else {
        put_floats(&mut out, part);
    }
    EncodedChunk { encoding, first_ms: first.0, last_ms: last.0, bytes: out.finish() }
}

const fn hint_bits(hint: ResetHint) -> u64 {
    match hint {
        ResetHint::Unknown => 0,
        ResetHint::NotReset => 0b0100_0000,
        ResetHint::Reset => 0b1000_0000,
        ResetHint::Gauge => 0b1100_0000,
    }
}

fn put_integers(out: &mut BitWriter, samples: &[(TimestampMs, IntegerHistogram)]) {
    let Some(((first_ms, first), rest)) = samples.split_first() else { return };
    let buckets = |it: &IntegerHistogram| [&it.positive.deltas[..], &it.negative.deltas].concat();
    out.put_int(*first_ms);
    out.put_uint(first.count);
    out.put_uint(first.zero_count);
    out.put_bits(first.sum.to_bits(), 64);
    buckets(first).into_iter().for_each(|bucket| out.put_int(bucket));
    let mut time = Differences::of(*first_ms);
    let mut count = Differences::of(first.count.cast_signed());
    let mut zero_count = Differences::of(first.zero_count.cast_signed());
    let mut sum = Changes::of(first.sum);
    let mut counts: Vec<_> = buckets(first).into_iter().map(Differences::of).collect();
    for (t, histogram) in rest {
        time.put(out, *t);
        count.put(out, histogram.count.cast_signed());
        zero_count.put(out, histogram.zero_count.cast_signed());
        sum.put(out, histogram.sum);
        let buckets = buckets(histogram).into_iter().zip(&mut counts);
        buckets.for_each(|(bucket, counts)| counts.put(out, bucket));
    }
}

fn put_floats(out: &mut BitWriter, samples: &[Timed]) {
    let Some(((first_ms, first), rest)) = samples.split_first() else { return };
    let numbers = |it: &Histogram| {
        let head = [it.count, it.zero_count, it.sum];
        [&head[..], &it.positive.counts, &it.negative.counts].concat()
    };
    out.put_int(*first_ms);
    numbers(first).into_iter().for_each(|number| out.put_bits(number.to_bits(), 64));
    let mut time = Differences::of(*first_ms);
    let mut changes: Vec<_> = numbers(first).into_iter().map(Changes::of).collect();
    for (t, histogram) in rest {
        time.put(out, *t);
        let numbers = numbers(histogram).into_iter().zip(&mut changes);
        numbers.for_each(|(number, changes)| changes.put(out, number));
    }
}

#[cfg(test)]
mod tests;
