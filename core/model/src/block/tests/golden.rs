//! Golden bytes. If the encoder's choices change, add a new file and keep decoding this one.

use expect_test::expect_file;

use super::examples::{self, BASE_MS, TIMESTAMPS, VALUES};
use super::{check_timestamps, check_values, encode_timestamps, encode_values};
use crate::sample::stale_nan;

/// A full group and a partial one.
const SAMPLES: usize = 141;

fn timestamps() -> Vec<(&'static str, Vec<i64>)> {
    let mut all = vec![
        ("480 regular timestamps", (0..480).map(|i| BASE_MS + 7 + i * 15_000).collect()),
        ("extreme timestamps", vec![i64::MIN, -1, 0, i64::MAX]),
    ];
    all.extend(TIMESTAMPS.map(|(kind, of)| (kind, examples::timestamps(of, 2, 2 * SAMPLES))));
    all
}

fn values() -> Vec<(&'static str, Vec<f64>)> {
    let mut all = vec![
        ("480 times 42", vec![42.0; 480]),
        ("four decimals", vec![1.5, 2.0, 3.5, 4.0]),
        ("special values", vec![stale_nan(), -0.0, 0.1 + 0.2, f64::INFINITY, 5e-324, stale_nan()]),
    ];
    all.extend(VALUES.map(|(kind, of)| (kind, examples::values(of, 1, SAMPLES))));
    all
}

#[test]
fn the_encoder_writes_the_golden_bytes() {
    let timestamps = timestamps().into_iter().map(|(name, it)| (name, encode_timestamps(&it)));
    let values = values().into_iter().map(|(name, it)| (name, encode_values(&it)));
    let lines = timestamps.chain(values).map(|(name, bytes)| {
        format!("{name}:{}\n", bytes.iter().map(|byte| format!(" {byte:02x}")).collect::<String>())
    });
    expect_file!["../golden/version_1.txt"].assert_eq(&lines.collect::<String>());
}

#[test]
fn version_1_is_decoded() {
    let bytes = |name: &str| -> Vec<u8> {
        let mut lines = include_str!("../golden/version_1.txt").lines();
        let hex = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap();
        hex.split(' ').map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect()
    };
    timestamps().iter().for_each(|(name, expected)| check_timestamps(&bytes(name), expected));
    values().iter().for_each(|(name, expected)| check_values(&bytes(name), expected));
}
