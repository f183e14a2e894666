//! Examples, and a model of replicas with outages, slow scrapes and skewed clocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;
use model::sample::stale_nan;
use proptest::collection::{btree_map, vec};
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;

const INTERVAL_MS: i64 = 15_000;
const JITTER_MS: i64 = 20;
const SCRAPES: i64 = 120;

/// By timestamp: the bits of a float or of a histogram's sum, and whether it is a histogram.
type Samples = BTreeMap<TimestampMs, (u64, bool)>;

fn block(samples: &Samples) -> SampleBlock {
    let mut block = SampleBlock::default();
    for (t, (bits, is_histogram)) in samples {
        let sum = f64::from_bits(*bits);
        if *is_histogram {
            let histogram = Histogram { sum, hint: ResetHint::NotReset, ..Histogram::default() };
            block.histograms.timestamps_ms.push(*t);
            block.histograms.values.push(Arc::new(histogram));
        } else {
            block.timestamps_ms.push(*t);
            block.values.push(sum);
            block.starts_ms.push(t - 1);
        }
    }
    block.close_series(0);
    block
}

/// With `until_ms`, the other samples are those of an older system.
fn merged_block(preferred: &Samples, other: &Samples, until_ms: Option<i64>) -> SampleBlock {
    let (preferred, other, mut out) = (block(preferred), block(other), SampleBlock::default());
    let (samples, may_be_cut) = (other.series_samples(0), until_ms.is_some());
    let other = Fallback { samples, until_ms: until_ms.unwrap_or(i64::MAX), may_be_cut };
    Deduplicator::default().append(preferred.series_samples(0), other, &mut out);
    out
}

fn merged(preferred: &Samples, other: &Samples, until_ms: Option<i64>) -> Samples {
    let out = merged_block(preferred, other, until_ms);
    assert!(out.timestamps_ms.is_sorted() && out.histograms.timestamps_ms.is_sorted());
    assert!(out.timestamps_ms.iter().map(|t| t - 1).eq(out.starts_ms.iter().copied()));
    let times = out.timestamps_ms.iter().chain(&out.histograms.timestamps_ms).copied();
    let floats = out.values.iter().map(|value| (value.to_bits(), false));
    let histograms = out.histograms.values.iter().map(|value| (value.sum.to_bits(), true));
    let samples: Samples = times.zip(floats.chain(histograms)).collect();
    assert_eq!(samples.len(), out.len(), "a timestamp is repeated");
    samples
}

/// Each character is a second: `x` is a staleness marker, and any other letter a value.
fn drawn(line: &str, is_histogram: bool) -> Samples {
    let value = |letter| if letter == b'x' { stale_nan() } else { f64::from(letter) };
    let letters = (0..).zip(line.bytes()).filter(|(_, letter)| *letter != b' ');
    letters.map(|(at, letter)| (at * 1000, (value(letter).to_bits(), is_histogram))).collect()
}

/// What is shown, the preferred replica, the other one, and the result.
const EXAMPLES: &str = "\
an outage is filled
a   a   a                   a   a
  b   b   b   b   b   b   b   b   b
a   a   a     b   b   b     a   a
one missed scrape is not filled
a   a   a       a   a   a
 b   b   b   b   b   b   b
a   a   a       a   a   a
unless the other replica scraped at exactly that time
a   a   a       a   a   a
b   b   b   b   b   b   b
a   a   a   b   a   a   a
two missed scrapes get one sample
a   a   a           a   a
 b   b   b   b   b   b   b
a   a   a    b      a   a
a new series is not doubled
a
  b
a
a change of the interval doubles nothing
a       a       a       a       a       a       a       a a a a a a a a a a a a a a a a
    b       b       b       b       b       b       b    b b b b b b b b b b b b b b b
a       a       a       a       a       a       a       a a a a a a a a a a a a a a a a
a replica that scrapes more often adds nothing
a     a     a     a     a     a     a     a     a
 b b b x b b b b b b b b b b b b b b b b b b b b
a     a     a     a     a     a     a     a     a
a failed scrape of one replica does not end the series
a   a   x   a   a   a   a
  b   b   b   b   x   b
a   a       a   a   a   a
nor does it before the other replica's next scrape
a   a   x
  b   b
a   a
a series ends when both say so
a   a   a   x
  b   b   x
a   a   a   x
the only replica that is up ends it
a   a
  b   b   b   b   x
a   a     b   b   x
a target that is down for both stays stale
a   a   x           a   a
  b   x           b   b
a   a   x           a   a
a copy fills even short gaps
a   c       e   f
a   c  d    e   f
a   c  d    e   f";

#[test]
fn the_examples_hold_for_floats_and_histograms() {
    let lines: Vec<&str> = EXAMPLES.lines().collect();
    for example in lines.chunks(4) {
        for is_histogram in [false, true] {
            let [a, b, expected] = [1, 2, 3].map(|line| drawn(example[line], is_histogram));
            assert_eq!(merged(&a, &b, None), expected, "{}", example[0]);
        }
    }
}

#[test]
fn an_older_system_that_also_scraped_keeps_its_distance_and_ends_at_until() {
    let lines = ["         a   a", "b   b   b   b   b   b   b", "b   b    a   a"];
    let [new, old, expected] = lines.map(|line| drawn(line, false));
    assert_eq!(merged(&new, &old, Some(9_000)), expected);
}

#[test]
fn samples_after_until_do_not_keep_a_series_alive() {
    let [new, old] = ["a   a   x", "  b   b   b   x"].map(|line| drawn(line, false));
    assert_eq!(merged(&new, &old, Some(9_000)), new);
}

#[test]
fn reset_hints_are_unknown_after_each_seam() {
    let [a, b] = ["a a       a a", " b b b b b b"].map(|line| drawn(line, true));
    let out = merged_block(&a, &b, None);
    let unknown = out.histograms.values.iter().map(|value| value.hint == ResetHint::Unknown);
    assert_eq!(unknown.collect::<Vec<_>>(), [false, false, true, false, true, false]);
}

/// Scrapes a counter whose value is the true time. A scrape takes up to 10 s, and the clock is up to 4.9 s ahead.
fn replica() -> impl Strategy<Value = Samples> {
    let scrapes = vec((0..JITTER_MS, 0..10_000_i64), usize::try_from(SCRAPES).unwrap());
    let outages = vec((0..SCRAPES, 1..25_i64, any::<bool>()), 0..4);
    (0..INTERVAL_MS, 0..4_900_i64, scrapes, outages).prop_map(
        |(offset_ms, skew_ms, scrapes, outages)| {
            let sample = |(i, (jitter_ms, took_ms)): (i64, (i64, i64))| {
                let t = i * INTERVAL_MS + offset_ms + jitter_ms;
                let value = match outages
                    .iter()
                    .find(|(from, length, _)| (*from..from + length).contains(&i))
                {
                    None => (t - skew_ms + took_ms) as f64,
                    Some((from, _, true)) if *from == i => stale_nan(),
                    Some(_) => return None,
                };
                Some((t, (value.to_bits(), false)))
            };
            (0..).zip(scrapes).filter_map(sample).collect()
        },
    )
}

fn values(samples: &Samples) -> Vec<(TimestampMs, f64)> {
    let all = samples.iter().map(|(t, (bits, _))| (*t, f64::from_bits(*bits)));
    all.filter(|(_, value)| !is_stale(*value)).collect()
}

/// Any values, staleness markers and histograms, at any distances.
fn irregular() -> impl Strategy<Value = Samples> {
    let bits = prop_oneof![4 => any::<u64>(), 1 => Just(stale_nan().to_bits())];
    btree_map(0..1_000_i64, (bits, any::<bool>()), 0..60)
}

fn part(samples: &Samples, range: impl std::ops::RangeBounds<i64>) -> Samples {
    samples.range(range).map(|(t, sample)| (*t, *sample)).collect()
}

proptest! {
    #[test]
    fn replicas_give_no_false_reset_no_double_and_no_gap(replicas in vec(replica(), 2..4)) {
        let all = replicas.iter().fold(Samples::new(), |all, replica| merged(&all, replica, None));
        let found = values(&all);
        for pair in found.windows(2) {
            prop_assert!(pair[0].1 <= pair[1].1, "a false reset: {:?}", pair);
            prop_assert!(pair[1].0 - pair[0].0 > INTERVAL_MS - JITTER_MS, "a double: {:?}", pair);
        }
        prop_assert!(values(&replicas[0]).iter().all(|sample| found.contains(sample)));
        for (t, sample) in &all {
            prop_assert!(replicas.iter().any(|replica| replica.get(t) == Some(sample)));
        }
        for (t, _) in replicas.iter().flat_map(values) {
            let is_near = |(taken, _): &(i64, f64)| (taken - t).abs() < INTERVAL_MS + JITTER_MS;
            prop_assert!(found.iter().any(is_near), "a gap at {}", t);
        }
    }

    #[test]
    fn a_series_is_never_stale_while_one_replica_scrapes_it(failing in replica(), offset_ms in 0..INTERVAL_MS) {
        let steady: Samples = (0..SCRAPES).map(|i| (i * INTERVAL_MS + offset_ms, (1, false))).collect();
        for all in [merged(&failing, &steady, None), merged(&steady, &failing, None)] {
            prop_assert_eq!(values(&all).len(), all.len());
        }
    }

    #[test]
    fn one_input_and_its_copies_are_unchanged(all in irregular()) {
        let none = Samples::new();
        for (a, b) in [(&all, &none), (&none, &all), (&all, &all)] {
            prop_assert_eq!(&merged(a, b, None), &all);
        }
    }

    #[test]
    fn inputs_that_are_cut_in_time_are_unchanged(all in irregular(), cut_ms in 0..1_000_i64, overlap_ms in 0..100_i64) {
        let (old, new) = (part(&all, ..cut_ms), part(&all, cut_ms..));
        prop_assert_eq!(&merged(&new, &old, Some(cut_ms)), &all);
        prop_assert_eq!(&merged(&old, &new, Some(i64::MAX)), &all);
        let overlapping = part(&all, ..cut_ms + overlap_ms);
        for until_ms in [cut_ms, i64::MAX] {
            prop_assert_eq!(&merged(&new, &overlapping, Some(until_ms)), &all);
        }
    }

    #[test]
    fn any_inputs_give_ordered_samples_and_keep_the_preferred_values(a in irregular(), b in irregular()) {
        let all = merged(&a, &b, None);
        prop_assert!(values(&a).iter().all(|(t, _)| all.get(t) == a.get(t)));
    }
}
