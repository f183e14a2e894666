//! A decoder that shares nothing with the encoder: it reads a chunk as a text of zeros and ones, by
//! the description in Prometheus' `tsdb/chunkenc`.

use std::sync::Arc;

use crate::histogram::{BucketSpan, Histogram, ResetHint, Side};

/// Zeros and ones that are still to be read.
struct Text<'a>(&'a str);

impl Text<'_> {
    fn take(&mut self, len: usize) -> u64 {
        let (taken, rest) = self.0.split_at(len);
        self.0 = rest;
        taken.bytes().fold(0, |value, bit| value * 2 + u64::from(bit == b'1'))
    }

    /// The size of a varbit number; `None` for 0.
    fn size(&mut self) -> Option<usize> {
        let ones = (0..8).take_while(|_| self.take(1) == 1).count();
        [None, Some(3), Some(6), Some(9), Some(12), Some(18), Some(25), Some(56), Some(64)][ones]
    }

    fn uint(&mut self) -> u64 {
        self.size().map_or(0, |size| self.take(size))
    }

    fn int(&mut self) -> i64 {
        let Some(size) = self.size() else { return 0 };
        let value = i128::from(self.take(size));
        let middle = 1_i128 << (size - 1);
        // With 64 bits it is two's complement, where the middle is negative.
        let is_negative = if size == 64 { value >= middle } else { value > middle };
        i64::try_from(if is_negative { value - 2 * middle } else { value }).unwrap()
    }

    fn float(&mut self) -> f64 {
        f64::from_bits(self.take(64))
    }

    fn spans(&mut self) -> Vec<BucketSpan> {
        let count = self.uint();
        let mut span = || {
            let length = u32::try_from(self.uint()).unwrap();
            BucketSpan { offset: i32::try_from(self.int()).unwrap(), length }
        };
        (0..count).map(|_| span()).collect()
    }

    fn threshold(&mut self) -> f64 {
        match self.take(8) {
            0 => 0.0,
            255 => self.float(),
            byte => 0.5 * 2_f64.powi(i32::try_from(byte).unwrap() - 243),
        }
    }

    fn bound(&mut self) -> f64 {
        match self.uint() {
            0 => self.float(),
            thousandths => (thousandths - 1) as f64 / 1000.0,
        }
    }

    /// The changed bits of a float behind `last`; `window` are leading zeros and significant bits.
    fn changed(&mut self, last: f64, window: &mut (usize, usize)) -> f64 {
        if self.take(1) == 0 {
            return last;
        }
        if self.take(1) == 1 {
            let [leading, significant] = [5, 6].map(|len| usize::try_from(self.take(len)).unwrap());
            *window = (leading, if significant == 0 { 64 } else { significant });
        }
        let (leading, significant) = *window;
        let changed = self.take(significant) << (64 - leading - significant);
        f64::from_bits(last.to_bits() ^ changed)
    }
}

/// The samples of a chunk, with the hints that Prometheus gives them.
pub(super) fn decode(bytes: &[u8], is_integer: bool) -> Vec<(i64, Histogram)> {
    let bits: String = bytes.iter().map(|byte| format!("{byte:08b}")).collect();
    let mut text = Text(&bits);
    let samples = text.take(16);
    let is_gauge = text.take(8) == 0b1100_0000;
    let zero_threshold = text.threshold();
    let schema = i32::try_from(text.int()).unwrap();
    let (positive, negative) = (text.spans(), text.spans());
    let bounds = if schema == -53 { text.uint() } else { 0 };
    let custom_bounds: Arc<[f64]> = (0..bounds).map(|_| text.bound()).collect();
    let buckets =
        |spans: &[BucketSpan]| spans.iter().map(|span| span.length as usize).sum::<usize>();
    let (above, below) = (buckets(&positive), buckets(&negative));
    let numbers = if is_integer { integers } else { floats }(&mut text, samples, above + below);
    assert!(text.0.len() < 8 && !text.0.contains('1'), "nothing is behind the samples");
    let hint = |i| match (is_gauge, i) {
        (true, _) => ResetHint::Gauge,
        (false, 0) => ResetHint::Unknown,
        (false, _) => ResetHint::NotReset,
    };
    let side = |spans: &Vec<BucketSpan>, buckets: &[f64]| {
        let mut count = 0.0;
        let counts = buckets.iter().map(|bucket| {
            count = if is_integer { count + bucket } else { *bucket };
            count
        });
        Side { counts: counts.collect(), spans: spans.clone() }
    };
    let sample = |(i, (t, numbers)): (usize, (i64, Vec<f64>))| {
        let histogram = Histogram {
            hint: hint(i),
            schema,
            zero_threshold,
            count: numbers[0],
            zero_count: numbers[1],
            sum: numbers[2],
            positive: side(&positive, &numbers[3..3 + above]),
            negative: side(&negative, &numbers[3 + above..]),
            custom_bounds: Arc::clone(&custom_bounds),
        };
        (t, histogram)
    };
    numbers.into_iter().enumerate().map(sample).collect()
}

/// Time, count, zero count, sum and buckets of each sample.
type Numbers = Vec<(i64, Vec<f64>)>;

fn floats(text: &mut Text<'_>, samples: u64, buckets: usize) -> Numbers {
    let mut t = text.int();
    let mut numbers: Vec<f64> = (0..3 + buckets).map(|_| text.float()).collect();
    let (mut delta, mut windows) = (0, vec![(0, 0); numbers.len()]);
    let mut all = vec![(t, numbers.clone())];
    for _ in 1..samples {
        delta += text.int();
        t += delta;
        for (number, window) in numbers.iter_mut().zip(&mut windows) {
            *number = text.changed(*number, window);
        }
        all.push((t, numbers.clone()));
    }
    all
}

fn integers(text: &mut Text<'_>, samples: u64, buckets: usize) -> Numbers {
    // The sum stands in the middle and is a float.
    let mut numbers = vec![text.int(), text.uint() as i64, text.uint() as i64];
    let (mut sum, mut window) = (text.float(), (0, 0));
    numbers.extend((0..buckets).map(|_| text.int()));
    let mut deltas = vec![0; numbers.len()];
    let mut all = vec![];
    loop {
        let rest = numbers[3..].iter().map(|bucket| *bucket as f64);
        let head = [numbers[1] as f64, numbers[2] as f64, sum];
        all.push((numbers[0], head.into_iter().chain(rest).collect()));
        if all.len() as u64 == samples {
            return all;
        }
        let mut step = |places: std::ops::Range<usize>, text: &mut Text<'_>| {
            for (number, delta) in numbers[places.clone()].iter_mut().zip(&mut deltas[places]) {
                *delta += text.int();
                *number += *delta;
            }
        };
        step(0..3, text);
        sum = text.changed(sum, &mut window);
        step(3..3 + buckets, text);
    }
}
