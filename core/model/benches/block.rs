//! Prints bytes and nanoseconds per sample for blocks and XOR chunks of each kind of series, and the memory bandwidth.
//!
//! Each time is that of the fastest of several passes over many series, which excludes interruptions by other processes.
#![expect(clippy::print_stdout, reason = "the tables are the result")]
#![expect(clippy::disallowed_types, reason = "a benchmark measures real time")]

#[path = "../src/block/tests/examples.rs"]
mod examples;

use std::hint::black_box;
use std::time::Instant;

use examples::{BASE_MS, TIMESTAMPS, VALUES};
use model::Rollup;
use model::block::{BlockEncoder, BlockTimestamps, BlockValues, DamagedBlock};
use model::chunk::xor::{self, XorChunk};
use model::rollup::{CutGrid, RolledSeries};

const SERIES: u64 = 200;
const SAMPLES: usize = 480;
const PASSES: usize = 15;

/// Nanoseconds per item.
fn time<T, R>(items: &[T], mut work: impl FnMut(&T) -> R) -> f64 {
    let pass = |_| {
        let start = Instant::now();
        for item in items {
            black_box(&work(black_box(item)));
        }
        start.elapsed().as_secs_f64() * 1e9 / items.len() as f64
    };
    (0..PASSES).map(pass).fold(f64::INFINITY, f64::min)
}

fn cleared<T>(buffer: &mut Vec<T>) -> &mut Vec<T> {
    black_box(&mut *buffer).clear();
    buffer
}

/// The encoded series, and the bytes and nanoseconds per series.
fn encode<T>(series: &[T], mut put: impl FnMut(&T, &mut Vec<u8>)) -> (Vec<Vec<u8>>, f64, f64) {
    let (mut blocks, mut buffer) = (vec![Vec::new(); series.len()], Vec::new());
    series.iter().zip(&mut blocks).for_each(|(series, out)| put(series, out));
    let bytes = blocks.concat().len() as f64 / series.len() as f64;
    (blocks, bytes, time(series, |series| put(series, cleared(&mut buffer))))
}

/// Bytes, and nanoseconds to decode, per series.
fn measure_xor<'a>(series: impl Iterator<Item = (&'a Vec<i64>, &'a Vec<f64>)>) -> (f64, f64) {
    let mut chunks = Vec::new();
    for (t, v) in
        series.flat_map(|(t, v)| t.chunks(xor::SAMPLES_MAX).zip(v.chunks(xor::SAMPLES_MAX)))
    {
        let (mut chunk, mut bytes) = (XorChunk::default(), Vec::new());
        for (t, v) in t.iter().zip(v) {
            chunk.append(*t, *v);
        }
        chunk.write_to(&mut bytes);
        chunks.push(bytes);
    }
    let (mut t, mut v) = (Vec::new(), Vec::new());
    let ns = time(&chunks, |chunk| xor::decode(chunk, cleared(&mut t), cleared(&mut v)));
    let per_series = (SAMPLES / xor::SAMPLES_MAX) as f64;
    (chunks.concat().len() as f64 / chunks.len() as f64 * per_series, ns * per_series)
}

fn print_header(kind: &str, columns: &[&str]) {
    print!("\n{kind:20}");
    let common = ["bytes", "XOR bytes", "encode", "decode", "XOR decode"];
    common.iter().chain(columns).for_each(|column| print!("{column:>11}"));
    println!();
}

fn print_per_sample(kind: &str, per_series: &[f64]) {
    print!("{kind:20}");
    per_series.iter().for_each(|figure| print!("{:11.3}", figure / SAMPLES as f64));
}

fn measure_values(kind: &str, series: &[Vec<f64>]) -> Result<(), DamagedBlock> {
    let (mut encoder, mut time_bytes, mut out) = (BlockEncoder::default(), Vec::new(), Vec::new());
    let t = examples::timestamps(TIMESTAMPS[0].1, 0, SAMPLES);
    encoder.put_timestamps(BASE_MS, &t, &mut time_bytes);
    let timestamps = BlockTimestamps::parse(BASE_MS, &time_bytes)?;
    let (blocks, bytes, encode) = encode(series, |values, out| encoder.put_values(values, out));
    let (xor_bytes, xor) = measure_xor(series.iter().map(|values| (&t, values)));
    let decode =
        time(&blocks, |it| BlockValues::parse(it, SAMPLES)?.decode(0..SAMPLES, cleared(&mut out)));
    let positions: Vec<u32> = (0..).take(SAMPLES).step_by(16).collect();
    let sparse = time(&blocks, |it| {
        BlockValues::parse(it, SAMPLES)?.decode_at(&positions, cleared(&mut out))
    });
    let whole = time(series, |values| Rollup::of_samples(&t, values));
    let cuts = CutGrid { first_ms: BASE_MS, step_ms: 300_000, steps: 30, width_ms: 600_000 };
    let mut rolled = RolledSeries::default();
    let cut = time(series, |values| {
        rolled.clear();
        black_box(&mut rolled).roll_up(&t, values, black_box(&cuts));
    });
    print_per_sample(kind, &[bytes, xor_bytes, encode, decode, xor, sparse, whole, cut]);
    println!("{:11.1}", time(&blocks, |it| BlockValues::parse(it, SAMPLES)?.rollup(&timestamps)));
    Ok(())
}

fn measure_timestamps(kind: &str, series: &[Vec<i64>]) {
    let (mut encoder, mut out, zeros) = (BlockEncoder::default(), Vec::new(), vec![0.0; SAMPLES]);
    let (blocks, bytes, encode) = encode(series, |t, out| encoder.put_timestamps(BASE_MS, t, out));
    let (xor_bytes, xor) = measure_xor(series.iter().map(|t| (t, &zeros)));
    let decode = time(&blocks, |it| {
        BlockTimestamps::parse(BASE_MS, it)?.decode(0..SAMPLES, cleared(&mut out))
    });
    print_per_sample(kind, &[bytes, xor_bytes, encode, decode, xor]);
    println!();
}

fn measure_memory() {
    // 512 MiB, more than a processor's caches.
    let words = vec![1_u64; 1 << 26];
    let ns = time(&[&words], |it| it.iter().fold(0, |all, word| all ^ word)) / words.len() as f64;
    println!("\nOne core reads {:.1} GB/s from memory: {ns:.2} ns per double.", 8.0 / ns);
}

fn main() -> Result<(), DamagedBlock> {
    println!("Bytes and ns per sample, in blocks of {SAMPLES}; summary: ns per block.");
    println!("XOR chunks include regular timestamps, or constant values.");
    print_header("values", &["every 16th", "rollup 2h", "rollup 5m", "summary"]);
    for (kind, generator) in VALUES {
        let series = (0..SERIES).map(|seed| examples::values(generator, seed, SAMPLES));
        measure_values(kind, &series.collect::<Vec<_>>())?;
    }
    print_header("timestamps", &[]);
    for (kind, generator) in TIMESTAMPS {
        let series = (0..SERIES).map(|seed| examples::timestamps(generator, seed, SAMPLES));
        measure_timestamps(kind, &series.collect::<Vec<_>>());
    }
    measure_memory();
    Ok(())
}
