//! What `metrics.json` comes to.

use std::collections::HashSet;

use super::*;

/// A Thursday afternoon.
const NOW_MS: i64 = 1_798_120_800_000;

#[test]
fn every_series_is_there_once_and_shows_a_number() {
    let (instances, mut known) = (instances(1).unwrap(), HashSet::new());
    for series in instances.iter().flat_map(DemoInstance::series) {
        assert!(known.insert(series.labels.clone()), "{} is there twice", series.labels);
        let sample = series.samples([NOW_MS]).next().unwrap();
        assert!(sample.value.is_finite() && sample.value >= 0.0, "{}: {sample:?}", series.labels);
    }
    assert!((500..1_000).contains(&known.len()), "{} series", known.len());
}

#[test]
fn the_buckets_of_a_histogram_ascend_up_to_its_count() {
    let instances = instances(1).unwrap();
    let families = instances.iter().flat_map(|instance| &instance.families);
    for family in families.filter(|family| family.kind == "histogram") {
        let mut buckets = vec![];
        for series in &family.series {
            let value = series.samples([NOW_MS]).next().unwrap().value;
            match series.labels.metric_name() {
                name if name.ends_with("_bucket") => buckets.push(value),
                name if name.ends_with("_count") => {
                    assert!(buckets.is_sorted(), "{}: {buckets:?}", series.labels);
                    assert_eq!(buckets.last(), Some(&value), "{}", series.labels);
                    buckets.clear();
                }
                name => assert!(name.ends_with("_sum") && value > 0.0, "{}", series.labels),
            }
        }
    }
}

#[test]
fn the_noise_follows_from_the_seed() {
    let values = |seed| -> Vec<f64> {
        let instances = instances(seed).unwrap();
        let series = instances.iter().flat_map(DemoInstance::series);
        series
            .flat_map(|it| it.samples([NOW_MS]).map(|sample| sample.value).collect::<Vec<_>>())
            .collect()
    };
    assert_eq!(values(1), values(1));
    assert_ne!(values(1), values(2));
}
