//! Chunks in, columns out.

use std::collections::BTreeMap;

use model::chunk::prometheus::encode_series;
use model::histogram::Side;
use model::{Histogram, Tier};
use promql::account::Account;
use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::SampleRequest;
use crate::test_server::{RANGE, decoded};

fn builder() -> FetchedSeriesBuilder {
    let account = &Account::nobody();
    let mut builder = FetchedSeriesBuilder::new(SampleRequest {
        matchers: &[],
        range: RANGE,
        reads_samples: true,
        resolution: Tier::Raw,
        account,
    });
    builder.begin(Labels::from_pairs([("a", "b")])).unwrap();
    builder
}

fn histogram(count: f64) -> Histogram {
    Histogram { count, positive: Side::consecutive(0, vec![count]), ..Histogram::default() }
}

#[test]
fn no_timestamp_has_both_a_float_and_a_histogram() {
    let mut builder = builder();
    let histograms = [(999, histogram(1.0)), (2000, histogram(2.0))];
    builder.push_samples(&[1000, 2000, 3000], &[1.0, 2.0, 3.0], &histograms).unwrap();
    let block = decoded(&builder.finish().unwrap());
    assert_eq!((block.timestamps_ms, block.values), (vec![1000, 3000], vec![1.0, 3.0]));
    assert_eq!(block.histograms.timestamps_ms, [2000]);
    assert_eq!(*block.histograms.values[0], histogram(2.0));
}

/// The builder for all samples of one series, which are charged to `account`.
fn unbounded_builder(account: &Account) -> FetchedSeriesBuilder {
    let (range, resolution) = (TimeRange::ALL, Tier::Raw);
    let request = SampleRequest { matchers: &[], range, reads_samples: true, resolution, account };
    let mut builder = FetchedSeriesBuilder::new(request);
    builder.begin(Labels::from_pairs([("a", "b")])).unwrap();
    builder
}

#[test]
fn a_day_of_a_counter_takes_less_than_half_of_its_chunks() {
    let times: Vec<_> = (0..5760).map(|i| i * 15_000).collect();
    let values: Vec<_> = (0..5760).map(|i| f64::from(i * 100 + i * i % 97) / 100.0).collect();
    let mut builder = unbounded_builder(&Account::nobody());
    builder.push_samples(&times, &values, &[]).unwrap();
    let fetched = builder.finish().unwrap();
    let sent: usize = encode_series(&times, &values, &[]).iter().map(|it| it.bytes.len()).sum();
    let kept: usize = fetched.pages.iter().map(Vec::len).sum();
    assert!(2 * kept < sent, "{kept} of {sent} bytes");
    let block = decoded(&fetched);
    assert_eq!((block.timestamps_ms, block.values), (times, values));
}

proptest! {
    #[test]
    fn floats_keep_their_bits_across_blocks_and_beside_a_histogram(
        samples in prop::collection::btree_map(1..1_i64 << 42, any::<u64>(), 1..2500),
        has_histogram in any::<bool>(),
    ) {
        let times: Vec<_> = samples.keys().copied().collect();
        let values: Vec<_> = samples.values().copied().map(f64::from_bits).collect();
        let histograms = Vec::from_iter(has_histogram.then(|| (0, histogram(1.0))));
        let mut builder = unbounded_builder(&Account::nobody());
        builder.push_samples(&times, &values, &histograms).unwrap();
        let block = decoded(&builder.finish().unwrap());
        prop_assert_eq!(block.timestamps_ms, times);
        prop_assert!(block.values.iter().map(|it| it.to_bits()).eq(samples.into_values()));
        prop_assert_eq!(block.histograms.values.len(), histograms.len());
    }

    #[test]
    fn parts_in_any_order_give_the_first_sample_of_each_timestamp_in_range(
        parts in prop::collection::vec(("[a-c]", prop::collection::btree_set(0..700_i64, 0..200)), 0..5),
    ) {
        let (mut builder, mut expected) = (builder(), BTreeMap::new());
        for (value, (name, times)) in (0_u8..).map(f64::from).zip(&parts) {
            let times: Vec<_> = times.iter().map(|t| t * 10).collect();
            builder.begin(Labels::from_pairs([("__name__", name)])).unwrap();
            builder.push_samples(&times, &vec![value; times.len()], &[]).unwrap();
            for t in times.into_iter().filter(|t| RANGE.contains(*t)) {
                expected.entry((name.as_str(), t)).or_insert(value);
            }
        }
        let fetched = builder.finish().unwrap();
        let (block, mut actual) = (decoded(&fetched), vec![]);
        for (i, labels) in fetched.labels().iter().enumerate() {
            let (times, values) = block.samples(i);
            prop_assert!(!times.is_empty() && times.len() * 16 <= fetched.decoded_bytes(i));
            actual.extend(times.iter().zip(values).map(|(t, v)| ((labels.metric_name(), *t), *v)));
        }
        prop_assert_eq!(actual, expected.into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_changed_chunk_is_rejected_or_decodes_in_order(at in any::<usize>(), byte in any::<u8>()) {
        let histograms = [(4000, histogram(1.0)), (4500, histogram(2.0)), (5010, histogram(7.0))];
        for mut chunk in encode_series(&[1000, 2000, 3001], &[1.0, 2.5, 3.0], &histograms) {
            let (mut builder, len) = (builder(), chunk.bytes.len());
            chunk.bytes[at % len] = byte;
            let is_valid = builder.push_chunk(chunk.encoding as u8, &chunk.bytes).is_ok();
            let block = decoded(&builder.finish().unwrap());
            prop_assert!(is_valid || block.is_empty());
            prop_assert!(block.timestamps_ms.is_sorted_by(|a, b| a < b));
            prop_assert!(block.histograms.values.iter().all(|it| it.validate().is_ok()));
        }
    }
}
