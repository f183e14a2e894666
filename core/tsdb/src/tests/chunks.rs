//! Chunks that our writer never produces, spelled out bit by bit, and mutations of them.

use model::chunk::prometheus::{ChunkDecodeError, encode_series};
use model::histogram::ResetHint;
use model::sample::{STALE_NAN_BITS, stale_nan};
use proptest::prelude::{ProptestConfig, any, prop, proptest};

use crate::{ChunkSamples, DownsampledSeries};

fn packed(fields: &[&str]) -> Vec<u8> {
    let bits = fields.concat().replace(' ', "");
    let byte = |bits: &[u8]| bits.iter().enumerate().map(|(i, bit)| (bit - b'0') << (7 - i)).sum();
    bits.as_bytes().chunks(8).map(byte).collect()
}

pub(super) fn xor2() -> Vec<u8> {
    packed(&[
        "00000000 00001001 1 0000111", // 9 samples; the start is known, and changes at index 7
        &format!("00010100 {:064b} 00000110", 2_f64.to_bits()), // at 10, started 3 before
        "00001010 110 01100 000001 1", // + 10; 3 in a new window
        "11111",                       // stale
        "0",                           // 3 again
        "100 1",                       // 2
        "110 1111111111111 10 1",      // + 9; 3
        "1110 00000000000000000010 111", // + 11; stale
        "101 01101 000001 1 10 111",   // 3.5; started 1 after the previous sample
        &format!("11110 {:064b} 0 110 001011", 8), // + 19; the same start
    ])
}

/// A histogram with one bucket, and two staleness markers, which have none.
pub(super) fn stale_histograms() -> Vec<u8> {
    packed(&[
        "00000000 00000011 00000000",
        "00000000 0 10001 10001 0 0",
        &format!("10001 10010 0 {:064b} 10010", 0),
        &format!("10010 0 0 11 00000 000000 {STALE_NAN_BITS:064b}"),
        "10001 0 0 0",
    ])
}

pub(super) fn histograms(counts: &[(i64, f64)]) -> Vec<u8> {
    let parse =
        |count: f64| format!("{{{{count:{count} sum:1 buckets:[0 {count}]}}}}").parse().unwrap();
    let samples: Vec<_> = counts.iter().map(|(t, count)| (*t, parse(*count))).collect();
    encode_series(&[], &[], &samples).remove(0).bytes
}

#[test]
fn xor2_has_start_timestamps_also_between_xor_chunks() {
    let xor = |t| encode_series(&[t], &[0.0], &[]).remove(0).bytes;
    let mut samples = ChunkSamples::default();
    for (encoding, chunk) in [(1, xor(200)), (4, xor2()), (1, xor(1)), (1, xor(20))] {
        samples.decode(encoding, &chunk).unwrap();
    }
    samples.sort();
    assert_eq!(samples.timestamps_ms, [1, 10, 20, 30, 40, 50, 59, 70, 81, 100, 200]);
    assert_eq!(samples.starts_ms, [0, 7, 7, 7, 7, 7, 7, 7, 71, 71, 0]);
    let expected = [0.0, 2.0, 3.0, stale_nan(), 3.0, 2.0, 3.0, stale_nan(), 3.5, 3.5, 0.0];
    assert!(samples.values.into_iter().map(f64::to_bits).eq(expected.map(f64::to_bits)));
}

#[test]
fn staleness_markers_in_a_histogram_chunk_have_no_buckets() {
    let mut samples = ChunkSamples::default();
    samples.decode(2, &stale_histograms()).unwrap();
    assert_eq!(samples.histogram_timestamps_ms, [1, 3, 6]);
    let found: Vec<_> = samples.histograms.iter().map(|it| (it.is_stale(), it.count)).collect();
    assert_eq!(found, [(false, 2.0), (true, 0.0), (true, 0.0)]);
}

#[test]
fn a_delete_does_not_hide_a_counter_reset() {
    let mut samples = ChunkSamples::default();
    samples.decode(2, &histograms(&[(1, 9.0)])).unwrap();
    samples.decode(2, &histograms(&[(2, 1.0), (3, 2.0), (4, 3.0)])).unwrap();
    samples.retain(|t| t != 2);
    let hints: Vec<_> = samples.histograms.iter().map(|it| it.hint).collect();
    assert_eq!(hints, [ResetHint::Unknown, ResetHint::Unknown, ResetHint::NotReset]);
}

#[test]
fn huge_layouts_are_rejected_before_they_are_allocated() {
    let huge = format!("11111110 {:056b}", u32::MAX);
    for (spans, expected) in [
        (format!("10001 {huge}"), ChunkDecodeError::Truncated),
        (huge, ChunkDecodeError::Layout),
        ("1110 111111111".to_owned(), ChunkDecodeError::TooLarge),
    ] {
        let chunk = packed(&["11111111 11111111 00000000 00000000 0", &spans, &"0".repeat(2000)]);
        assert_eq!(ChunkSamples::default().decode(2, &chunk), Err(expected.into()));
    }
}

#[test]
fn truncated_chunks_add_nothing() {
    for (encoding, chunk) in
        [(4, xor2()), (2, stale_histograms()), (3, histograms(&[(1, 0.5), (2, 1.5)]))]
    {
        for length in 0..chunk.len() {
            let mut samples = ChunkSamples::default();
            assert!(samples.decode(encoding, &chunk[..length]).is_err(), "{encoding} {length}");
            assert_eq!(samples, ChunkSamples::default());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn mutated_chunks_yield_no_more_than_their_bits_can_hold(
        (encoding, mut chunk) in prop::sample::select(vec![
            (2, stale_histograms()),
            (2, histograms(&[(1, 5.0), (2, 900.0), (9, 1e9)])),
            (3, histograms(&[(1, 0.5), (2, 1.5), (9, 7.1)])),
            (4, xor2()),
            (0xff, super::downsampled::aggregated(&[(5, 1.0), (9, 3.0), (400_000, 2.0), (700_000, 4.0)])),
        ]),
        changes in prop::collection::vec(any::<(usize, u8)>(), 1..5),
    ) {
        let length = chunk.len();
        changes.into_iter().for_each(|(at, byte)| chunk[at % length] = byte);
        let (mut samples, mut series) = (ChunkSamples::default(), DownsampledSeries::default());
        assert!(samples.decode(encoding, &chunk).is_ok() || samples.is_empty());
        let buckets = samples.histograms.iter().map(|it| it.positive.counts.len() + it.negative.counts.len());
        assert!(samples.len() + buckets.sum::<usize>() <= 8 * length);
        assert!(series.decode(300_000, encoding, &chunk).is_ok() || series.rolled.rollups.is_empty());
        assert!(series.rolled.ends_ms.is_sorted_by(|a, b| a < b));
    }
}
