//! A tenant's drop rules: what is stored, acknowledged, counted and cached.

use chassis::limits::file::LimitsFile;

use super::*;

const KEEP_FIVE: &str = "{source_labels: [instance], regex: 'host-[0-4]', action: keep}";
const DROP_ONE: &str = "{source_labels: [instance], regex: host-0, action: drop}";
const DROP_UP: &str = "{source_labels: [__name__], regex: up, action: drop}";

fn set_rules(bench: &Bench, rules: &[&str]) {
    let rules = rules.join(", ");
    let text = format!("overrides: {{anonymous: {{metric_relabel_configs: [{rules}]}}}}");
    let file = LimitsFile::parse("limits.yml", &text, &Arc::default()).unwrap();
    bench.distributor.limits().replace(file.table);
}

#[tokio::test]
async fn verdicts_are_cached_until_the_rules_change() {
    let mut bench = Bench::new(2);
    let steps: [(&[&str], &[u64], u64); 6] = [
        (&[], &[], 10),
        (&[KEEP_FIVE, DROP_ONE], &[5, 1], 10),
        (&[KEEP_FIVE, DROP_ONE], &[5, 1], 0),
        (&[DROP_ONE], &[1], 10),
        (&[DROP_UP], &[10], 10),
        (&[], &[], 0),
    ];
    for (t, (rules, dropped, misses)) in (1_i64..).zip(steps) {
        set_rules(&bench, rules);
        let outcome = bench.write(&scrape(10, t)).await.unwrap();
        assert_eq!(outcome.dropped.by_rule, dropped, "at {t}");
        assert_eq!(outcome.written, Some(outcome.sent), "at {t}");
        assert_eq!(outcome.rejections, Rejections::default());
        assert_eq!(bench.buffers.cache_misses, misses, "at {t}");
        let stored = bench.partitions.stored().iter().filter(|sample| sample.1 == t).count();
        assert_eq!(stored as u64, 10 - outcome.dropped.samples(), "at {t}");
    }
}

#[tokio::test]
async fn resending_labels_neither_stores_nor_recounts_dropped_samples() {
    let mut bench = Bench::new(2);
    set_rules(&bench, &[KEEP_FIVE]);
    bench.write(&scrape(10, 1)).await.unwrap();
    bench.partitions.lose_refs();
    let outcome = bench.write(&scrape(10, 2)).await.unwrap();
    assert_eq!((outcome.dropped.samples(), outcome.written), (5, Some(outcome.sent)));
    assert_eq!(bench.partitions.stored().len(), 10);
}

#[tokio::test]
async fn a_dropped_series_may_have_histograms_and_exceed_label_limits() {
    let mut bench = Bench::new(1);
    set_rules(&bench, &[DROP_UP]);
    let mut long = series(&[("__name__", "up"), ("long", &"x".repeat(300_000))], &[(1, 1.0)]);
    long.histograms = vec![latency(1, 11)];
    let timeseries = vec![long, series(&[("__name__", "kept")], &[(2, 2.0)])];
    let outcome = bench.write(&WriteRequest { timeseries, metadata: vec![] }).await.unwrap();
    assert_eq!(outcome.dropped.by_rule, [2]);
    assert_eq!(WriteOutcome { dropped: DroppedCounts::default(), ..outcome }, whole(2, 1, 0));
    let kept = ("anonymous {__name__=\"kept\"}".to_owned(), 2, 2.0_f64.to_bits());
    assert_eq!(bench.partitions.stored(), [kept]);
}

#[tokio::test]
async fn dropped_series_leave_room_in_the_cache() {
    let mut bench = Bench::new(1);
    let client = bench.partitions.client();
    bench.distributor = Distributor::new(client, 640, LimitsWatch::default(), Arc::default());
    set_rules(&bench, &[DROP_UP]);
    assert_eq!(bench.write(&scrape(3_000, 1)).await.unwrap().dropped.samples(), 3_000);
    assert_eq!(bench.distributor.cache().size().entries, 480);
}
