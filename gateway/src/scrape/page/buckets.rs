//! Limits the buckets of native histograms, as `native_histogram_bucket_limit` and `native_histogram_min_bucket_factor` say.

use config::scrape_job::PageLimits;
use model::Histogram;
use model::histogram::{SCHEMA_MAX, SCHEMA_MIN};

/// Halves the resolution until the limits hold; `false` if they cannot.
pub(super) fn limit_buckets(histogram: &mut Histogram, limits: &PageLimits) -> bool {
    let finest = finest_schema(limits.min_bucket_factor);
    if !histogram.is_custom() && histogram.schema > finest {
        // Fails only for resolutions that nobody knows; those are refused when they are stored.
        let _ = histogram.reduce_resolution(finest);
    }
    let buckets = |histogram: &Histogram| {
        (histogram.positive.counts.len() + histogram.negative.counts.len()) as u64
    };
    while limits.buckets > 0 && buckets(histogram) > limits.buckets {
        let schema = histogram.schema - 1;
        if histogram.reduce_resolution(schema).is_err() {
            return false;
        }
    }
    true
}

/// The finest schema whose buckets grow by `factor` at least.
fn finest_schema(factor: f64) -> i32 {
    // Without a factor, or with one that no schema reaches, the finest.
    let fits = |schema: &i32| (-f64::from(*schema)).exp2().exp2() >= factor;
    (SCHEMA_MIN..=SCHEMA_MAX).rev().find(fits).unwrap_or(SCHEMA_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_follows_from_the_factor_as_in_prometheus() {
        let cases = [
            (65_536.0, -4),
            (256.0, -3),
            (16.0, -2),
            (4.0, -1),
            (2.0, 0),
            (1.4, 1),
            (1.1, 2),
            (1.09, 3),
            (1.04, 4),
            (1.02, 5),
            (1.01, 6),
            (1.005, 7),
            (1.002, 8),
            (0.0, 8),
            (1e9, -4),
        ];
        for (factor, schema) in cases {
            assert_eq!(finest_schema(factor), schema, "{factor}");
        }
    }

    #[test]
    fn the_resolution_is_halved_until_the_buckets_fit() {
        let histogram = |text: &str| text.parse::<Histogram>().unwrap();
        let limits = |buckets| PageLimits { buckets, ..PageLimits::default() };
        let fine = "{{schema:1 count:4 sum:9 buckets:[1 1 1 1]}}";
        let mut fits = histogram(fine);
        assert!(limit_buckets(&mut fits, &limits(4)));
        assert_eq!(fits, histogram(fine));
        let mut halved = histogram(fine);
        assert!(limit_buckets(&mut halved, &limits(3)));
        assert_eq!((halved.schema, halved.positive.counts.len()), (0, 3));
        let mut custom =
            histogram("{{schema:-53 count:3 sum:9 custom_values:[1 2] buckets:[1 1 1]}}");
        assert!(!limit_buckets(&mut custom, &limits(2)));
    }
}
