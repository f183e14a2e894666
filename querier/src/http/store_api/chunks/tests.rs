//! Chunks are read by the rules of Thanos Query, and compared with the raw samples.

use model::chunk::prometheus::decode_histograms;
use model::rollup::SampleRollup;
use proptest::collection::vec;
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::*;

const WINDOW_MS: i64 = 300_000;

fn end_of(t: TimestampMs) -> TimestampMs {
    t + (-t).rem_euclid(WINDOW_MS)
}

/// A series whose samples up to `rolled_ms` have only rollups.
fn stored(samples: &[(TimestampMs, f64)], rolled_ms: TimestampMs) -> StoredSeries {
    let (old, raw) = samples.split_at(samples.partition_point(|(t, _)| *t <= rolled_ms));
    let windows = old.chunk_by(|a, b| end_of(a.0) == end_of(b.0)).map(|samples| {
        let (times, values): (Vec<TimestampMs>, Vec<f64>) = samples.iter().copied().unzip();
        let rollup = WindowRollup::Floats(Rollup::of_samples(&times, &values));
        StoredWindow { tier: Tier::FiveMinutes, end_ms: end_of(times[0]), rollup }
    });
    StoredSeries { floats: raw.to_vec(), histograms: vec![], windows: windows.collect() }
}

fn encoded(series: StoredSeries, aggregates: &[Aggregate]) -> Vec<pb::TimedChunk> {
    let numbers: Vec<i32> = aggregates.iter().map(|it| i32::from(*it)).collect();
    let chunks: Vec<_> = ChunkLayout::of(&numbers).chunks(series).collect();
    assert!(chunks.windows(2).all(|pair| pair[0].max_time < pair[1].min_time));
    chunks
}

/// The samples of an aggregate, or the raw ones of chunks without it.
fn read(
    chunks: &[pb::TimedChunk],
    aggregate: fn(&pb::TimedChunk) -> &Option<pb::Chunk>,
) -> Vec<(TimestampMs, f64)> {
    let (mut times, mut values) = (vec![], vec![]);
    for chunk in chunks {
        let chunk = aggregate(chunk).as_ref().or(chunk.raw.as_ref()).unwrap();
        model::chunk::xor::decode(&chunk.data, &mut times, &mut values).unwrap();
    }
    times.into_iter().zip(values).collect()
}

/// A repeated timestamp only replaces the value that the next one is compared with.
fn increase(samples: &[(TimestampMs, f64)]) -> f64 {
    let steps = samples.windows(2).filter(|pair| pair[0].0 < pair[1].0);
    steps.map(|it| if it[1].1 < it[0].1 { it[1].1 } else { it[1].1 - it[0].1 }).sum()
}

proptest! {
    #[test]
    fn aggregates_have_the_extremes_count_sum_and_increase_of_the_samples(
        steps in vec((1..40_i64, 0..1_000_u32), 1..600),
        unit_ms in proptest::sample::select(vec![1_000_i64, 15_000]),
        rolled_windows in 0..700_i64,
    ) {
        let mut t = 0;
        let samples: Vec<(TimestampMs, f64)> = steps.iter().map(|(step, value)| {
            t += step * unit_ms;
            (t, f64::from(*value))
        }).collect();
        let chunks = |aggregates: &[Aggregate]| encoded(stored(&samples, rolled_windows * WINDOW_MS), aggregates);
        let fold = |samples: &[(TimestampMs, f64)], join: fn(f64, f64) -> f64| {
            samples.iter().map(|(_, value)| *value).reduce(join)
        };
        let all = chunks(&[]);
        prop_assert_eq!(fold(&read(&all, |it| &it.min), f64::min), fold(&samples, f64::min));
        prop_assert_eq!(fold(&read(&all, |it| &it.max), f64::max), fold(&samples, f64::max));
        prop_assert_eq!(fold(&read(&all, |it| &it.sum), |a, b| a + b), fold(&samples, |a, b| a + b));

        let windows = |samples: &[(TimestampMs, f64)]| samples.iter().map(|(t, _)| end_of(*t)).collect::<Vec<_>>();
        prop_assert_eq!(windows(&read(&chunks(&[Aggregate::Count]), |it| &it.count)), windows(&samples));

        let counter = read(&chunks(&[Aggregate::Counter]), |it| &it.counter);
        prop_assert!((increase(&counter) - increase(&samples)).abs() < 1e-6);
        prop_assert_eq!((counter.first(), counter.last()), (samples.first(), samples.last()));
    }
}

#[test]
fn counts_are_encoded_on_demand() {
    let mut series = stored(&[(1, 1.0)], WINDOW_MS);
    let rollup = Rollup { count: 1 << 40, ..Rollup::of_samples(&[1, 1 << 40], &[1.0, 1.0]) };
    series.windows[0].rollup = WindowRollup::Floats(rollup);
    let first = ChunkLayout::of(&[Aggregate::Count.into()]).chunks(series).next().unwrap();
    assert_eq!((first.min_time, first.max_time), (1, 120));
}

#[test]
fn a_counter_has_the_layout_of_thanos_blocks() {
    let samples = [(10, 5.0), (20, 9.0), (30, 2.0), (400_000, 1.0), (600_000, 4.0)];
    let chunks = encoded(stored(&samples, 600_000), &[]);
    let expected = [(10, 5.0), (299_999, 11.0), (599_999, 15.0), (599_999, 4.0)];
    assert_eq!(read(&chunks, |it| &it.counter), expected);
    assert_eq!(read(&chunks, |it| &it.count), [(299_999, 3.0), (599_999, 2.0)]);
}

#[test]
fn histograms_keep_their_count_and_their_increase_across_resets() {
    let counts = [5.0, 6.0, 1.0, 50.0, 2.0, 60.0, 61.0, 70.0];
    let series = || {
        let windows = (0..).zip([&counts[..4], &counts[4..6], &counts[6..]]).map(|(i, counts)| {
            let of = |count: &f64| Histogram {
                count: *count,
                zero_count: *count,
                ..Histogram::default()
            };
            let values: Vec<_> = counts.iter().map(of).map(Arc::new).collect();
            let times: Vec<i64> =
                (1..).map(|at| i * WINDOW_MS + at * 100).take(values.len()).collect();
            let rollup = WindowRollup::Histograms(HistogramRollup::of_samples(&times, &values));
            StoredWindow { tier: Tier::FiveMinutes, end_ms: (i + 1) * WINDOW_MS, rollup }
        });
        StoredSeries { windows: windows.collect(), ..StoredSeries::default() }
    };
    assert_eq!(read(&encoded(series(), &[Aggregate::Count]), |it| &it.count).len(), counts.len());
    let all = read(&encoded(series(), &[]), |it| &it.count);
    assert_eq!(all.iter().map(|(_, count)| *count).collect::<Vec<_>>(), [3.0, 1.0, 2.0, 2.0]);

    let (mut times, mut values) = (vec![], vec![]);
    for chunk in encoded(series(), &[Aggregate::Counter]) {
        let data = chunk.counter.unwrap().data;
        decode_histograms(Encoding::FloatHistogram, &data, &mut times, &mut values).unwrap();
    }
    let counter: Vec<_> = times.into_iter().zip(values.iter().map(|it| it.count)).collect();
    assert_eq!(increase(&counter), 1.0 + 50.0 + 70.0);
    assert!(encoded(series(), &[Aggregate::Max]).iter().all(|chunk| chunk.raw.is_some()));
}
