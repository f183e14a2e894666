//! Compares the raw samples of one series of the source with Varve's.

use archive::imports::Overlap;
use model::calendar::rfc3339;
use model::sample::is_stale;
use model::{Histogram, TimestampMs};
use tsdb::ChunkSamples;

/// An import fills no shorter gap.
pub(super) const GAP_MS: i64 = 5 * 60_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Equal,
    /// Varve has no gap where samples of the source are missing.
    Overlapping,
    Different(String),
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

pub(super) fn value_at(samples: &ChunkSamples, t: TimestampMs) -> Option<Value<'_>> {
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

pub(super) fn timestamps(samples: &ChunkSamples) -> Vec<TimestampMs> {
    let mut all = [&samples.timestamps_ms[..], &samples.histogram_timestamps_ms[..]].concat();
    all.sort_unstable();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
