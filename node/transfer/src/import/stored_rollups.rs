//! Rollups that Varve has stored, on their way through an import: how they are spilled, and joined with samples.
//!
//! They are exact, unlike those of other systems, so they take precedence over the samples that they contain.

use std::sync::Arc;

use archive::imports::Overlap;
use archive::raw::{DayBuffer, DaySamples};
use model::block::BlockEncoder;
use model::rollup::{DetailedRollup, Distribution, HistogramRollup, SampleRollup, SketchBucket};
use model::{Histogram, Rollup, Tier};

use super::join::roll_up;
use super::record::{SpillValue, put_part, take_part};

impl SpillValue for DetailedRollup {
    fn encode(samples: DaySamples<'_, Self>, encoder: &mut BlockEncoder, out: &mut Vec<u8>) {
        let values: Vec<Rollup> = samples.values.iter().map(|it| it.rollup).collect();
        put_part(out, |out| Rollup::encode(with_values(samples, &values), encoder, out));
        if samples.values.iter().all(|it| it.distribution.is_none()) {
            return;
        }
        for value in samples.values {
            put_part(out, |out| {
                let Some(distribution) = &value.distribution else { return };
                out.extend(distribution.variance.to_le_bytes());
                for bucket in &distribution.buckets {
                    out.extend(bucket.number.to_le_bytes());
                    out.extend(bucket.count.to_le_bytes());
                }
            });
        }
    }

    fn decode(mut bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()> {
        let mut plain = DayBuffer::default();
        Rollup::decode(take_part(&mut bytes)?, &mut plain)?;
        for rollup in plain.values {
            let distribution = take_part(&mut bytes).and_then(|part| {
                let (variance, rest) = part.split_first_chunk()?;
                let pairs = rest.as_chunks::<4>().0.as_chunks::<2>().0;
                let bucket = |[number, count]: &[[u8; 4]; 2]| SketchBucket {
                    number: i32::from_le_bytes(*number),
                    count: u32::from_le_bytes(*count),
                };
                let buckets = pairs.iter().map(bucket).collect();
                Some(Arc::new(Distribution { variance: f64::from_le_bytes(*variance), buckets }))
            });
            out.values.push(Self { rollup, distribution });
        }
        out.timestamps_ms = plain.timestamps_ms;
        Some(())
    }
}

/// Its numbers are spilled as those of a float rollup, followed by a column for each of its four histograms.
impl SpillValue for HistogramRollup {
    fn encode(samples: DaySamples<'_, Self>, encoder: &mut BlockEncoder, out: &mut Vec<u8>) {
        let numbers = |it: &Self| {
            let Self { count, first_ms, last_ms, resets, changes, is_stale, .. } = *it;
            Rollup { count, first_ms, last_ms, resets, changes, is_stale, ..Rollup::default() }
        };
        let values: Vec<Rollup> = samples.values.iter().map(numbers).collect();
        put_part(out, |out| Rollup::encode(with_values(samples, &values), encoder, out));
        for column in 0..4 {
            let mut histograms = DayBuffer::default();
            for (end_ms, it) in samples.timestamps_ms.iter().zip(samples.values) {
                let all =
                    [Some(&it.first), Some(&it.last), it.sum.as_ref(), it.corrections.as_ref()];
                if let Some(histogram) = all[column].filter(|_| it.count > 0) {
                    histograms.timestamps_ms.push(*end_ms);
                    histograms.values.push(Arc::clone(histogram));
                }
            }
            put_part(out, |out| SpillValue::encode(histograms.samples(), encoder, out));
        }
    }

    fn decode(mut bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()> {
        let mut numbers = DayBuffer::default();
        Rollup::decode(take_part(&mut bytes)?, &mut numbers)?;
        let mut columns: [DayBuffer<Arc<Histogram>>; 4] = Default::default();
        for column in &mut columns {
            SpillValue::decode(take_part(&mut bytes)?, column)?;
        }
        for (end_ms, it) in numbers.timestamps_ms.iter().zip(numbers.values) {
            let [first, last, sum, corrections] = columns.each_ref().map(|column| {
                let at = column.timestamps_ms.binary_search(end_ms).ok()?;
                Some(Arc::clone(&column.values[at]))
            });
            let Rollup { count, first_ms, last_ms, resets, changes, is_stale, .. } = it;
            out.values.push(Self {
                count,
                first_ms,
                last_ms,
                first: first.unwrap_or_default(),
                last: last.unwrap_or_default(),
                sum,
                corrections,
                resets,
                changes,
                is_stale,
            });
        }
        out.timestamps_ms = numbers.timestamps_ms;
        Some(())
    }
}

const fn with_values<'a, V, W>(samples: DaySamples<'a, V>, values: &'a [W]) -> DaySamples<'a, W> {
    DaySamples { timestamps_ms: samples.timestamps_ms, values, starts_ms: &[] }
}

/// Adds the samples that lie before or after those of their window's rollup. The others are in it already.
pub(super) fn add_samples<R: SampleRollup<Sample: Clone>>(
    rollups: &mut DayBuffer<R>,
    samples: DaySamples<'_, R::Sample>,
    tier: Tier,
) {
    let width_ms = tier.resolution_ms().unwrap_or(1);
    let (mut before, mut after) = (DayBuffer::default(), DayBuffer::default());
    for (at, t) in samples.timestamps_ms.iter().enumerate() {
        let window = rollups.timestamps_ms.binary_search(&(t + (-t).rem_euclid(width_ms)));
        let rollup = window.ok().map(|at| &rollups.values[at]).filter(|it| it.count() > 0);
        match rollup.map(R::times_ms) {
            Some((first_ms, _)) if *t < first_ms => before.append(samples.slice(at, at + 1)),
            Some((_, last_ms)) if *t <= last_ms => {}
            _ => after.append(samples.slice(at, at + 1)),
        }
    }
    for part in [before, after] {
        Overlap::Union.add_rollups(rollups, roll_up::<R>(part.samples(), tier).samples());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn samples<V: Clone>(times_ms: &[i64], value: impl Fn(f64) -> V) -> DayBuffer<V> {
        let values = times_ms.iter().map(|t| value((t % 7) as f64)).collect();
        DayBuffer { timestamps_ms: times_ms.to_vec(), values, starts_ms: Vec::new() }
    }

    fn spilled<V: SpillValue>(values: &DayBuffer<V>) -> DayBuffer<V> {
        let (mut bytes, mut found) = (Vec::new(), DayBuffer::default());
        V::encode(values.samples(), &mut BlockEncoder::default(), &mut bytes);
        V::decode(&bytes, &mut found).unwrap();
        found
    }

    #[test]
    fn distributions_and_histograms_survive_the_spill() {
        let times_ms = [1, 5, 9, HOUR_MS + 1, 3 * HOUR_MS];
        let mut floats: DayBuffer<DetailedRollup> =
            roll_up(samples(&times_ms, |value| value).samples(), Tier::OneHour);
        floats.values[1].distribution = None;
        assert_eq!(spilled(&floats), floats);
        let histogram =
            |count| Arc::new(Histogram { count, zero_count: count, ..Histogram::default() });
        let mut histograms: DayBuffer<HistogramRollup> =
            roll_up(samples(&times_ms, histogram).samples(), Tier::OneHour);
        histograms.values[1] = HistogramRollup { is_stale: true, ..HistogramRollup::default() };
        assert!(histograms.values[0].corrections.is_some());
        assert_eq!(spilled(&histograms), histograms);
    }

    #[test]
    fn a_sample_counts_once_whether_or_not_its_rollup_has_it() {
        let of = |times_ms: &[i64]| samples(times_ms, |value| value);
        let mut rollups: DayBuffer<Rollup> = roll_up(of(&[10, 20, 30]).samples(), Tier::OneHour);
        add_samples(&mut rollups, of(&[1, 2, 20, 30, 40, HOUR_MS + 1]).samples(), Tier::OneHour);
        let all = of(&[1, 2, 10, 20, 30, 40, HOUR_MS + 1]);
        assert_eq!(rollups, roll_up(all.samples(), Tier::OneHour));
    }
}
