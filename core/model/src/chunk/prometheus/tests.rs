//! Bytes worked out by hand, and the law that an independent decoder gives the samples back.

mod decoder;

use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::histogram::{BucketSpan, CUSTOM_SCHEMA, Side};
use crate::sample::stale_nan;

fn parse(text: &str) -> Histogram {
    text.parse().unwrap()
}

/// Floats, and histograms with their encoding's name.
fn decode(chunks: &[EncodedChunk]) -> (Vec<(i64, u64)>, Vec<Timed>) {
    let (mut floats, mut histograms) = (vec![], vec![]);
    for chunk in chunks {
        let (first, last) = match chunk.encoding {
            Encoding::Xor => {
                let (mut t, mut v) = (vec![], vec![]);
                crate::chunk::xor::decode(&chunk.bytes, &mut t, &mut v).unwrap();
                floats.extend(t.iter().copied().zip(v.into_iter().map(f64::to_bits)));
                (t[0], t[t.len() - 1])
            }
            encoding => {
                let samples = decoder::decode(&chunk.bytes, encoding == Encoding::Histogram);
                let (mut t, mut values) = (vec![], vec![]);
                decode_histograms(encoding, &chunk.bytes, &mut t, &mut values).unwrap();
                assert_eq!(t, samples.iter().map(|(t, _)| *t).collect::<Vec<_>>());
                for (got, (_, expected)) in values.iter().zip(&samples) {
                    assert!(got.same_bits(expected) && got.hint == expected.hint, "{got:?}");
                }
                let range = (samples[0].0, samples[samples.len() - 1].0);
                histograms.extend(samples);
                range
            }
        };
        assert_eq!((first, last), (chunk.first_ms, chunk.last_ms));
    }
    (floats, histograms)
}

#[test]
fn the_bytes_are_those_of_the_format() {
    let first = parse("{{schema:1 count:3 sum:2 z_bucket:1 z_bucket_w:0.5 buckets:[2]}}");
    let second = parse("{{schema:1 count:5 sum:2 z_bucket:1 z_bucket_w:0.5 buckets:[4]}}");
    let chunks = encode_series(&[], &[], &[(10, first), (25, second)]);
    let [chunk] = &chunks[..] else { panic!("one chunk, not {}", chunks.len()) };
    let bits = [
        "0000000000000010",      // two samples
        "00000000",              // nothing is known of a reset
        "11110011",              // threshold 2^-1
        "10001",                 // schema 1
        "10001 10001 0",         // one span of length 1 and offset 0
        "0",                     // no span below zero
        "110001010 10011 10001", // time 10, count 3, zero count 1
        &format!("{:064b}", 2_f64.to_bits()),
        "10010",     // bucket 2
        "110001111", // time + 15
        "10010 0 0", // count + 2, zero count and sum as before
        "10010",     // bucket + 2
        "00",
    ];
    let bits: String = bits.concat().replace(' ', "");
    let expected: Vec<u8> = (0..bits.len() / 8)
        .map(|i| u8::from_str_radix(&bits[i * 8..i * 8 + 8], 2).unwrap())
        .collect();
    assert_eq!((chunk.encoding, &chunk.bytes), (Encoding::Histogram, &expected));
}

#[test]
fn chunks_end_where_their_reader_would_be_wrong() {
    let stale = Histogram { sum: stale_nan(), ..Histogram::default() };
    let samples = [
        parse("{{count:3 sum:1 buckets:[1 2]}}"),
        parse("{{count:4 sum:1 buckets:[1 3]}}"),
        parse("{{count:3 sum:1 buckets:[0 3]}}"),   // reset
        parse("{{count:4 sum:1 buckets:[0 3 1]}}"), // another bucket
        parse("{{count:5.5 sum:1 buckets:[0 3 2.5]}}"),
        parse("{{count:4 sum:1 counter_reset_hint:gauge buckets:[0 3 1]}}"),
        parse("{{count:3 sum:1 counter_reset_hint:gauge buckets:[0 3 0]}}"),
        stale.clone(),
        stale,
        parse("{{schema:-53 count:2 sum:1 custom_values:[0.25 5 1e+10] buckets:[1 1]}}"),
        parse("{{schema:-53 count:2 sum:1 custom_values:[0.25 5 2e+10] buckets:[1 1]}}"),
    ];
    let samples: Vec<Timed> = (0..).zip(samples).collect();
    let chunks = encode_series(&[], &[], &samples);
    assert!(chunks.iter().all(|chunk| chunk.encoding == Encoding::FloatHistogram), "one is");
    let told: Vec<_> = chunks.iter().map(|chunk| (chunk.first_ms, chunk.bytes[2] >> 6)).collect();
    let (unknown, not_reset, reset, gauge) = (0, 1, 2, 3);
    let expected = [
        (0, unknown),
        (2, reset),
        (3, not_reset),
        (5, gauge),
        (7, unknown),
        (8, unknown),
        (9, unknown),
        (10, unknown),
    ];
    assert_eq!(told, expected);
    for ((_, expected), (_, got)) in samples.iter().zip(decode(&chunks).1) {
        assert!(expected.same_bits(&got), "{expected:?} {got:?}");
    }
}

#[test]
fn floats_and_histograms_take_turns() {
    let histogram = |t| (t, parse("{{count:1 sum:1 buckets:[1]}}"));
    let t: Vec<i64> = (0..300).filter(|t| t % 200 != 7).collect();
    let v: Vec<f64> = t.iter().map(|t| *t as f64).collect();
    let chunks = encode_series(&t, &v, &[histogram(7), histogram(207), histogram(300)]);
    let ranges: Vec<_> = chunks.iter().map(|chunk| (chunk.first_ms, chunk.last_ms)).collect();
    let expected = [(0, 6), (7, 7), (8, 127), (128, 206), (207, 207), (208, 299), (300, 300)];
    assert_eq!(ranges, expected);
    let (floats, histograms) = decode(&chunks);
    assert_eq!(floats, t.into_iter().zip(v.into_iter().map(f64::to_bits)).collect::<Vec<_>>());
    assert_eq!(histograms.len(), 3);
    assert_eq!(encode_series(&[], &[], &[]), []);
}

/// Counts, and whether they stay whole.
fn side() -> impl Strategy<Value = Side> {
    let spans = prop::collection::vec((0_i32..100_000, 1_u32..4), 0..3);
    spans.prop_flat_map(|spans| {
        let spans: Vec<BucketSpan> =
            spans.into_iter().map(|(offset, length)| BucketSpan { offset, length }).collect();
        let buckets = spans.iter().map(|span| span.length as usize).sum::<usize>();
        let counts = prop::collection::vec(0_u32.., buckets);
        counts.prop_map(move |counts| Side {
            spans: spans.clone(),
            counts: counts.into_iter().map(f64::from).collect(),
        })
    })
}

fn histogram() -> impl Strategy<Value = Histogram> {
    let threshold = prop::sample::select(vec![0.0, 1e-3, 2_f64.powi(-128), 1024.0, 2048.0]);
    let bounds = prop::collection::vec(any::<f64>(), 0..4);
    let parts = (side(), side(), threshold, -4_i32..=8, any::<f64>(), bounds, any::<bool>());
    parts.prop_map(|(positive, negative, zero_threshold, schema, sum, bounds, is_custom)| {
        let count = positive.counts.iter().chain(&negative.counts).fold(0.0, |a, b| a + b);
        let histogram = Histogram { count, sum, schema, positive, ..Histogram::default() };
        if is_custom {
            return Histogram { schema: CUSTOM_SCHEMA, custom_bounds: bounds.into(), ..histogram };
        }
        Histogram { zero_threshold, negative, ..histogram }
    })
}

proptest! {
    /// Each histogram comes a few times and grows, by a part of an observation if `is_float`.
    #[test]
    fn an_independent_decoder_gives_the_samples_back(
        histograms in prop::collection::vec((histogram(), 1_u8..4, any::<bool>()), 0..6),
        step in any::<i32>(),
    ) {
        let mut samples: Vec<Timed> = vec![];
        for (mut histogram, times, is_float) in histograms {
            for _ in 0..times {
                let t = samples.len() as i64 * i64::from(step.max(1));
                samples.push((t, histogram.clone()));
                let grown = if is_float { 0.3 } else { 7.0 };
                if let Some(count) = histogram.positive.counts.first_mut() {
                    *count += grown;
                    histogram.count += grown;
                }
            }
        }
        let (floats, decoded) = decode(&encode_series(&[], &[], &samples));
        prop_assert!(floats.is_empty());
        prop_assert_eq!(decoded.len(), samples.len());
        for ((t, expected), (got_t, got)) in samples.iter().zip(&decoded) {
            prop_assert_eq!(t, got_t);
            prop_assert!(expected.same_bits(got), "{:?} {:?}", expected, got);
            prop_assert_eq!(&expected.positive.spans, &got.positive.spans);
        }
    }
}
