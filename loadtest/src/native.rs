//! Native histograms that say which sample they are.
//!
//! Sample `q` of series `s` is a float histogram whose count, sum and first bucket are `s·2^32 + q`, and
//! whose second bucket is `q`; the series decides schema and place of the buckets. All numbers are
//! doubles, so that every sample of a series takes the same bytes and can be patched where it stands.

use model::Histogram;
use model::histogram::Side;
use testkit::query::HistogramAnswer;

use crate::snappy::put_varint;

/// Bytes that differ from sample to sample: count (8), sum's tag and sum (9), tag and length of the
/// packed buckets (2), two buckets (16), the timestamp's tag (1), the timestamp (6).
pub const SAMPLE_BYTES: usize = 42;

/// The histogram that sample `q` of series `s` is.
#[must_use]
pub fn histogram(s: u32, q: u32) -> Histogram {
    let id = ((u64::from(s) << 32) | u64::from(q)) as f64;
    Histogram {
        schema: schema(s),
        count: id,
        sum: id,
        positive: Side::consecutive(offset(s), vec![id, f64::from(q)]),
        ..Histogram::default()
    }
}

fn schema(s: u32) -> i32 {
    i32::try_from(s % 13).unwrap_or_default() - 4
}

fn offset(s: u32) -> i32 {
    i32::try_from(s % 41).unwrap_or_default() - 20
}

/// The message of a histogram up to where [`SAMPLE_BYTES`] begin.
#[must_use]
pub fn head(s: u32) -> Vec<u8> {
    let zigzag = |value: i32| u64::from(((value << 1) ^ (value >> 31)).cast_unsigned());
    let mut span = vec![0x08];
    put_varint(&mut span, zigzag(offset(s)));
    span.extend([0x10, 2]);
    let mut head = vec![0x20];
    put_varint(&mut head, zigzag(schema(s)));
    head.push(0x5a);
    put_varint(&mut head, span.len() as u64);
    head.extend(span);
    // The count's tag: the count itself is the first thing to patch.
    head.push(0x11);
    head
}

/// Fills in sample `q` at the time whose varint is `timestamp`.
pub fn patch(sample: &mut [u8], s: u32, q: u32, timestamp: [u8; 6]) {
    let id = ((u64::from(s) << 32) | u64::from(q)) as f64;
    let parts: [&[u8]; 8] = [
        &id.to_le_bytes(),
        &[0x19],
        &id.to_le_bytes(),
        &[0x6a, 16],
        &id.to_le_bytes(),
        &f64::from(q).to_le_bytes(),
        &[0x78],
        &timestamp,
    ];
    let mut at = 0;
    for part in parts {
        sample[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
}

/// Whether an answer shows this histogram: JSON has no empty buckets and no resets.
#[must_use]
pub fn shows_as(histogram: &Histogram, shown: &HistogramAnswer) -> bool {
    let is = |text: &str, number: f64| {
        text.parse::<f64>().is_ok_and(|shown| shown.to_bits() == number.to_bits())
    };
    let buckets: Vec<_> = histogram.buckets().filter(|bucket| bucket.count != 0.0).collect();
    is(&shown.count, histogram.count)
        && is(&shown.sum, histogram.sum)
        && buckets.len() == shown.buckets.len()
        && buckets.iter().zip(&shown.buckets).all(|(bucket, (_, lower, upper, count))| {
            is(lower, bucket.lower) && is(upper, bucket.upper) && is(count, bucket.count)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_compared_bucket_by_bucket() {
        let shown = |histogram: &Histogram| HistogramAnswer {
            count: histogram.count.to_string(),
            sum: histogram.sum.to_string(),
            buckets: histogram
                .buckets()
                .filter(|bucket| bucket.count != 0.0)
                .map(|b| (0, b.lower.to_string(), b.upper.to_string(), b.count.to_string()))
                .collect(),
        };
        for (s, q) in [(0, 0), (1, 0), (7, 3), (12_345, 678)] {
            assert!(shows_as(&histogram(s, q), &shown(&histogram(s, q))), "{s} {q}");
            assert!(!shows_as(&histogram(s, q), &shown(&histogram(s + 1, q))), "{s} {q}");
            assert!(!shows_as(&histogram(s, q), &shown(&histogram(s, q + 1))), "{s} {q}");
        }
    }
}
