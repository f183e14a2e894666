//! Compares one series of the source with Varve's.

use archive::imports::Overlap;
use model::calendar::rfc3339;
use model::rollup::HistogramRollup;
use model::sample::is_stale;
use model::{Day, Histogram, Rollup, TimestampMs};
use tsdb::ChunkSamples;

/// An import fills no shorter gap.
pub(super) const GAP_MS: i64 = 5 * 60_000;

/// Sums are added in different orders. This is relative to the magnitude of the terms.
const SUM_TOLERANCE: f64 = 1e-9;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Equal,
    /// Varve has no gap where samples of the source are missing.
    Overlapping,
    Different(String),
}

/// A series of a downsampled day.
#[derive(Debug)]
pub(super) struct Totals {
    pub(super) count: u64,
    /// `None` if PromQL cannot add the samples.
    sum: Option<f64>,
    magnitude: f64,
    /// The first and last timestamp of each rollup.
    pub(super) windows: Vec<[TimestampMs; 2]>,
}

pub(super) fn compare_samples(
    source: &ChunkSamples,
    stored: &ChunkSamples,
    fills_gaps: bool,
) -> Outcome {
    let bits = |value: &f64| value.to_bits();
    let has_same_floats = source.timestamps_ms.first().is_none_or(|first| {
        let start = stored.timestamps_ms.partition_point(|t| t < first);
        stored.timestamps_ms[start..].starts_with(&source.timestamps_ms)
            && source.values.iter().zip(&stored.values[start..]).all(|(a, b)| bits(a) == bits(b))
    });
    if has_same_floats && source.histograms.is_empty() {
        return Outcome::Equal;
    }
    let (source_ms, mut missing) = (timestamps(source), Vec::new());
    for (index, t) in source_ms.iter().enumerate() {
        match (value_at(source, *t), value_at(stored, *t)) {
            (Some(ours), Some(theirs)) if !ours.is_same(theirs) => {
                return Outcome::Different(format!(
                    "at {}, Varve has {theirs} and the source {ours}",
                    rfc3339(*t)
                ));
            }
            (_, None) => missing.push(index),
            _ => {}
        }
    }
    if missing.is_empty() {
        return Outcome::Equal;
    }
    if fills_gaps {
        missing.clear();
        Overlap::Fill.select(&timestamps(stored), &source_ms, &mut missing);
    }
    missing.first().map_or(Outcome::Overlapping, |first| {
        let (count, all, first) = (missing.len(), source_ms.len(), rfc3339(source_ms[*first]));
        Outcome::Different(format!("{count} of {all} samples are missing, the first at {first}"))
    })
}

/// The value of a sample.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    /// Of either kind.
    Stale,
    Float(f64),
    Histogram(&'a Histogram),
}

fn value_at(samples: &ChunkSamples, t: TimestampMs) -> Option<Value<'_>> {
    if let Ok(index) = samples.timestamps_ms.binary_search(&t) {
        return Some(Value::float(samples.values[index]));
    }
    let histogram = &samples.histograms[samples.histogram_timestamps_ms.binary_search(&t).ok()?];
    Some(Value::histogram(histogram))
}

impl<'a> Value<'a> {
    pub(crate) const fn float(value: f64) -> Self {
        if is_stale(value) { Self::Stale } else { Self::Float(value) }
    }

    pub(crate) const fn histogram(histogram: &'a Histogram) -> Self {
        if histogram.is_stale() { Self::Stale } else { Self::Histogram(histogram) }
    }

    pub(crate) fn is_same(self, other: Self) -> bool {
        // Chunks add empty buckets, and change reset hints.
        let numbers = |it: &Histogram| -> Vec<u64> {
            let buckets = it.buckets().filter(|bucket| bucket.count != 0.0);
            let buckets = buckets.flat_map(|bucket| [bucket.lower, bucket.upper, bucket.count]);
            buckets.chain([it.count, it.sum]).map(f64::to_bits).collect()
        };
        match (self, other) {
            (Self::Stale, Self::Stale) => true,
            (Self::Float(a), Self::Float(b)) => a.to_bits() == b.to_bits(),
            (Self::Histogram(a), Self::Histogram(b)) => numbers(a) == numbers(b),
            _ => false,
        }
    }
}

impl std::fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Stale => f.write_str("a stale marker"),
            Self::Float(value) => write!(f, "{value}"),
            Self::Histogram(histogram) => f.write_str(&histogram.to_literal()),
        }
    }
}

fn timestamps(samples: &ChunkSamples) -> Vec<TimestampMs> {
    let mut all = [&samples.timestamps_ms[..], &samples.histogram_timestamps_ms[..]].concat();
    all.sort_unstable();
    all
}

impl Totals {
    pub(super) fn new(floats: &[Rollup], histograms: &[HistogramRollup]) -> Self {
        let mut totals = Self { count: 0, sum: Some(0.0), magnitude: 0.0, windows: Vec::new() };
        for it in floats.iter().filter(|it| it.count > 0) {
            totals.add(it.count, Some(it.sum), [it.first_ms, it.last_ms]);
            totals.magnitude += it.min.abs().max(it.max.abs());
        }
        let (has_floats, mut is_custom) = (totals.count > 0, None);
        for it in histograms.iter().filter(|it| it.count > 0) {
            let is_mixed = has_floats
                || *is_custom.get_or_insert(it.first.is_custom()) != it.first.is_custom();
            let sum = it.sum.as_ref().filter(|_| !is_mixed).map(|sum| sum.sum);
            totals.add(it.count, sum, [it.first_ms, it.last_ms]);
        }
        totals
    }

    fn add(&mut self, count: u64, sum: Option<f64>, window: [TimestampMs; 2]) {
        self.count += count;
        self.sum = self.sum.zip(sum).map(|(a, b)| a + b);
        self.magnitude += sum.unwrap_or(0.0).abs();
        self.windows.push(window);
    }

    /// How Varve's count and sum differ from these.
    pub(super) fn difference(&self, count: f64, sum: Option<f64>) -> Option<String> {
        if self.count == 0 {
            return None;
        }
        if count != self.count as f64 {
            return Some(format!("Varve has {count} samples and the source {}", self.count));
        }
        let (ours, theirs) = (self.sum?, sum.unwrap_or(f64::NAN));
        let is_same = match ours.is_finite() {
            true => (ours - theirs).abs() <= SUM_TOLERANCE * self.magnitude,
            false => ours == theirs || ours.is_nan() && theirs.is_nan(),
        };
        (!is_same).then(|| format!("the sum is {theirs} in Varve and {ours} in the source"))
    }

    /// Whether Varve has samples that are not the source's, and has some for each of the source's rollups. `stored` has the first
    /// and last sample of each of Varve's rollups.
    pub(super) fn is_covered_by_others(
        &self,
        stored: &ChunkSamples,
        day: Day,
        resolution_ms: i64,
    ) -> bool {
        let (mut stored_ms, mut own_ms) = (timestamps(stored), self.windows.concat());
        stored_ms.retain(|t| !matches!(value_at(stored, *t), Some(Value::Stale)));
        own_ms.sort_unstable();
        let is_covered = |[first_ms, last_ms]: &[TimestampMs; 2]| {
            let start_ms = (first_ms - 1).div_euclid(resolution_ms) * resolution_ms;
            let (from_ms, to_ms) =
                (start_ms.min(last_ms - GAP_MS), (start_ms + resolution_ms).max(first_ms + GAP_MS));
            stored_ms.get(stored_ms.partition_point(|t| *t <= from_ms)).is_some_and(|t| *t <= to_ms)
        };
        stored_ms.iter().any(|t| Day::of(*t) == day && own_ms.binary_search(t).is_err())
            && self.windows.iter().all(is_covered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn at(timestamps_ms: impl IntoIterator<Item = i64>) -> ChunkSamples {
        let timestamps_ms: Vec<i64> = timestamps_ms.into_iter().collect();
        ChunkSamples {
            values: vec![1.0; timestamps_ms.len()],
            timestamps_ms,
            ..ChunkSamples::default()
        }
    }

    fn minutes(minutes: impl Iterator<Item = i64>, offset_ms: i64) -> ChunkSamples {
        at(minutes.map(|minute| minute * 60_000 + offset_ms))
    }

    #[test]
    fn gaps_and_changed_values_are_differences_but_another_replica_is_not() {
        let source = minutes(1..31, 0);
        let different = |text: &str| Outcome::Different(text.into());
        let mut changed = source.clone();
        changed.values[1] = 2.0;
        for (stored, fills_gaps, expected) in [
            (minutes(0..40, 0), false, Outcome::Equal),
            (minutes(0..40, 7_000), true, Outcome::Overlapping),
            (
                minutes(0..40, 7_000),
                false,
                different("30 of 30 samples are missing, the first at 1970-01-01T00:01:00.000Z"),
            ),
            (
                minutes((0..10).chain(20..40), 0),
                true,
                different("10 of 30 samples are missing, the first at 1970-01-01T00:10:00.000Z"),
            ),
            (changed, true, different("at 1970-01-01T00:02:00.000Z, Varve has 2 and the source 1")),
        ] {
            assert_eq!(compare_samples(&source, &stored, fills_gaps), expected);
        }
    }

    #[test]
    fn only_samples_of_another_origin_explain_different_totals() {
        let mut totals = Totals::new(&[], &[]);
        totals.add(60, Some(6.0), [10, HOUR_MS - 10]);
        totals.add(60, Some(4.0), [HOUR_MS + 10, 2 * HOUR_MS - 10]);
        assert_eq!(totals.difference(120.0, Some(10.0 + 1e-12)), None);
        assert_eq!(
            totals.difference(240.0, Some(10.0)).unwrap(),
            "Varve has 240 samples and the source 120"
        );
        assert_eq!(
            totals.difference(120.0, Some(11.0)).unwrap(),
            "the sum is 11 in Varve and 10 in the source"
        );
        let is_explained =
            |stored_ms: Vec<i64>| totals.is_covered_by_others(&at(stored_ms), Day(0), HOUR_MS);
        assert!(is_explained(vec![20, HOUR_MS + 20]));
        assert!(!is_explained(vec![20, HOUR_MS - 20]), "an hour is missing");
        assert!(!is_explained(totals.windows.concat()), "these are the source's samples");
    }
}
