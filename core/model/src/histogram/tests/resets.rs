//! Histograms with equal spans are compared without their bucket indexes, with the same results.

use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::exponential;
use crate::histogram::{BucketSpan, Histogram};

proptest! {
    #[test]
    fn an_empty_span_changes_no_comparison(
        counts in prop::collection::vec(prop::sample::select(vec![0.0, 1.0, 2.0, f64::NAN]), 6),
        change in (0..6_usize, prop::sample::select(vec![-0.0, 0.0, 1.0, 2.0, f64::NAN])),
        schemas in prop::sample::select(vec![(0, 0), (1, 1), (1, 0), (0, 1)]),
        thresholds in prop::sample::select(vec![(0.0, 0.0), (1.0, 1.0), (0.0, 1.0)]),
    ) {
        let histogram = |schema, threshold, counts: &[f64]| Histogram {
            count: 20.0,
            sum: 1.0,
            ..exponential(schema, (threshold, 1.0), (-1, &counts[..3]), (-1, &counts[3..]))
        };
        let before = histogram(schemas.0, thresholds.0, &counts);
        let mut counts = counts;
        counts[change.0] = change.1;
        let now = histogram(schemas.1, thresholds.1, &counts);
        let mut respanned = now.clone();
        respanned.positive.spans.push(BucketSpan::default());
        respanned.negative.spans.push(BucketSpan::default());
        let compared = |now: &Histogram| {
            (now.is_reset_after(&before), now.hint_after(&before), now.same_bits(&before))
        };
        prop_assert_eq!(compared(&now), compared(&respanned));
    }
}
