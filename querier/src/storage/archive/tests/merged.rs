//! Stored replicas, and history in another server, give the results of one cluster that has each sample once.

use std::sync::atomic::Ordering;

use model::{LabelsBuilder, TenantId, Tier};
use serde_json::Value;
use sources::Sources;
use tokio::net::TcpListener;

use super::*;
use crate::testing::JOINS;

const REPLICAS: &str = "query: {replica_labels: [replica, pod]}";

fn configure(querier: &Querier, yaml: &str) {
    let context = Context::new(Arc::new(ManualClock::new(MIDNIGHT * 1000)));
    querier.read_from(Sources::fixed(yaml, &context).unwrap());
}

/// The samples of `series` in these seconds after midnight, with one more label unless its value is empty.
fn copy(
    series: &MemorySeries,
    (name, value): (&str, &str),
    seconds: std::ops::Range<i64>,
) -> MemorySeries {
    let mut labels = LabelsBuilder::from_labels(&series.labels);
    labels.set(name, value);
    let mut copy = MemorySeries { labels: labels.build(), ..series.clone() };
    copy.numbers.retain(|(t, _)| seconds.contains(&(t / 1000 - MIDNIGHT)));
    copy.histograms.retain(|(t, _)| seconds.contains(&(t / 1000 - MIDNIGHT)));
    copy
}

fn history_of(series: impl IntoIterator<Item = MemorySeries>) -> History {
    let mut series: Vec<MemorySeries> = series.into_iter().collect();
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    History { series, seed: 0 }
}

fn json((_, body): &(u16, Bytes)) -> Value {
    serde_json::from_slice(body).unwrap()
}

async fn assert_equal_results(sides: &Sides) {
    let queries = QUERIES.iter().chain(MORE_QUERIES);
    for query in queries.filter(|query| !ORDERED.iter().any(|part| query.contains(part))) {
        let [found, expected] = sides.ask(|| range(query, -500, 40, 27)).await;
        assert_eq!(found.0, expected.0, "{query}: {}", text(&found.1));
        assert_eq!(json(&found)["data"], json(&expected)["data"], "{query}");
    }
}

#[tokio::test]
async fn stored_replicas_count_once_with_any_replica_label_or_none() {
    let history = History::new(1);
    let replicas = history.series.iter().flat_map(|series| {
        let (early, late) = match (series.labels.metric_name(), series.labels.get("instance")) {
            (_, Some("c")) => return vec![series.clone()],
            ("up", Some("b")) => (("replica", ""), ("replica", "1")),
            (_, Some("b")) => (("pod", "1"), ("replica", "1")),
            _ => (("replica", "1"), ("replica", "2")),
        };
        vec![copy(series, early, -999..100), copy(series, late, -100..999)]
    });
    let sides = Sides::new(&history, &history_of(replicas), 3, features(true));
    configure(&sides.divided, REPLICAS);
    assert_equal_results(&sides).await;
}

#[tokio::test]
async fn series_without_a_replica_label_are_aggregated_in_the_partitions() {
    let history = History::new(2);
    let series = history.series.iter().map(|series| {
        let replica = if series.labels.get("instance") == Some("a") { "1" } else { "" };
        copy(series, ("replica", replica), -999..999)
    });
    let sides = Sides::new(&history, &history_of(series), 1, features(false));
    configure(&sides.divided, REPLICAS);
    for (query, rows) in [("sum(up{instance!=\"a\"})", 1), ("sum(up)", 2)] {
        let [found, expected] = sides.ask(|| range(query, -500, 40, 27)).await;
        assert_eq!(text(&found.1), text(&expected.1));
        assert_eq!(sides.ingesters.rows_sent.swap(0, Ordering::SeqCst), rows, "{query}");
    }
}

#[tokio::test]
async fn older_samples_come_from_a_source_and_later_steps_stay_in_the_partitions() {
    let history = History::new(3);
    let part =
        |from, to| history_of(history.series.iter().map(|it| copy(it, ("replica", ""), from..to)));
    let old = Sides::new(&part(-999, 1), &history_of([]), 1, features(false)).whole;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("'http://{}/api/v1/read'", listener.local_addr().unwrap());
    let source =
        format!("name: old, type: remote_read, urls: [{url}], until: 2026-01-01T00:00:00Z");
    let compare = async {
        for yaml in [
            format!("query: {{sources: [{{{source}}}]}}"),
            format!("remote_read: [{{url: {url}}}]"),
        ] {
            let sides = Sides::new(&history, &part(1, 999), 3, features(false));
            sides.opened.set_absent();
            configure(&sides.divided, &yaml);
            assert_equal_results(&sides).await;
            let stored_until_ms = &sides.ingesters.stored_until_ms;
            stored_until_ms.store(0, Ordering::SeqCst);
            sides.ask(|| range("sum(rate(http_total[1m]))", -600, 100, 60)).await;
            let seconds = stored_until_ms.load(Ordering::SeqCst) / 1000 - MIDNIGHT;
            assert!((0..500).contains(&seconds), "samples were fetched up to {seconds}");
        }
    };
    tokio::select! {
        () = compare => {}
        ended = axum::serve(listener, axum::Router::new().fallback_service(old.router())).into_future() => panic!("{ended:?}"),
    }
}

#[tokio::test]
async fn the_oldest_sample_is_found_in_partitions_and_in_the_archive() {
    let (history, tenant) = (History::new(4), TenantId::anonymous());
    let empty = ArchiveClient::of_partitions(Arc::new(MemoryIngesters::new(1, [])));
    assert_eq!(empty.oldest_ms(&tenant, None).await.unwrap(), None);
    let mut sides = Sides::new(&history, &history, 3, features(false));
    let ingesters: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(&sides.ingesters);
    let client = ArchiveClient::new(Some(ingesters), sides.opened.clone());
    sides.opened.set_absent();
    let first_ms = history.series[0].numbers[0].0;
    for earlier_ms in [None, Some(first_ms), Some(0), Some(i64::MAX)] {
        assert_eq!(client.oldest_ms(&tenant, earlier_ms).await.unwrap(), Some(first_ms));
    }
    sides.hand_over(&history, false).await;
    assert_eq!(client.oldest_ms(&tenant, None).await.unwrap(), Some(MIDNIGHT * 1000));
}

/// The day before midnight is left only in the hourly and daily tiers.
async fn downsampled(history: &History) -> Querier {
    let (mut sides, day) =
        (Sides::new(history, history, 1, features(false)), Day::of(MIDNIGHT * 1000));
    sides.archive.merge(day, &history.series).await;
    sides.archive.roll_up_for(&Tier::ALL[Tier::ALL.len() - 2..], day, &history.series).await;
    sides.archive.expire(Tier::Raw, day).await;
    sides.ingesters.give_up(day.end_ms(), |_, _| false);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + 120) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    sides.divided
}

#[tokio::test]
async fn downsampled_replicas_have_the_graph_of_one_replica_and_say_that_it_is_approximate() {
    let samples = (-600..200_i64).map(|i| ((MIDNIGHT + i * 60) * 1000 + 7, (i + 600) as f64));
    let counter = MemorySeries::of_numbers(series(4), samples.collect());
    // The preferred replica starts five hours after the other one.
    let replicas = [("1", -18_000), ("2", -36_000)]
        .map(|(name, from)| copy(&counter, ("replica", name), from..99_999));
    let preferred = copy(&counter, ("replica", ""), -18_000..99_999);
    let preferred = downsampled(&history_of([preferred])).await;
    let (pair, single) =
        (downsampled(&history_of(replicas)).await, downsampled(&history_of([counter])).await);
    configure(&pair, REPLICAS);
    for query in [
        "http_total",
        "sum(rate(http_total[5m]))",
        "2 * count_over_time(http_total[10m] offset 1m)",
    ] {
        let request = || range(query, -26_400, 10, 3_600);
        let (found, mut expected) =
            (json(&answer(&pair, request()).await), json(&answer(&single, request()).await));
        assert_eq!(
            found["data"]["result"][0]["values"].as_array().map(Vec::len),
            Some(10),
            "{found}"
        );
        // From the fourth step on, the values are the preferred replica's own estimates.
        let late = json(&answer(&preferred, request()).await);
        let values = expected["data"]["result"][0]["values"].as_array_mut().unwrap();
        values.truncate(3);
        values.extend_from_slice(late["data"]["result"][0]["values"].as_array().unwrap());
        assert_eq!(found["data"], expected["data"], "{query}");
        assert!(found["infos"].to_string().contains("deduplication is approximate"), "{found}");
    }
    let recent = json(&answer(&pair, range("rate(http_total[1m])", 120, 5, 60)).await);
    assert_eq!((&recent["status"], &recent["infos"]), (&Value::from("success"), &Value::Null));
}

#[tokio::test]
async fn a_long_range_from_a_source_into_downsampled_days_has_a_warning() {
    let samples = (-600..200_i64).map(|i| ((MIDNIGHT + i * 60) * 1000 + 7, (i + 600) as f64));
    let counter = MemorySeries::of_numbers(series(4), samples.collect());
    let part = |from, to| history_of([copy(&counter, ("replica", ""), from..to)]);
    let old = Sides::new(&part(-36_000, -18_000), &history_of([]), 1, features(false)).whole;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("'http://{}/api/v1/read'", listener.local_addr().unwrap());
    let source =
        format!("name: old, type: remote_read, urls: [{url}], until: 2025-12-31T19:00:00Z");
    let querier = downsampled(&part(-18_000, 99_999)).await;
    configure(&querier, &format!("query: {{sources: [{{{source}}}]}}"));
    let check = async {
        for (query, warns) in [
            ("increase(http_total[8h])", true),
            ("increase(http_total[2h])", false),
            ("rate(http_total[1h] offset 210m)", false),
        ] {
            let found = json(&answer(&querier, range(query, -3_600, 1, 3_600)).await);
            assert_eq!(found["status"], "success", "{found}");
            assert_eq!(found["warnings"].to_string().contains("not joined"), warns, "{found}");
        }
    };
    tokio::select! {
        () = check => {}
        ended = axum::serve(listener, axum::Router::new().fallback_service(old.router())).into_future() => panic!("{ended:?}"),
    }
}

#[tokio::test]
async fn delayed_fragments_change_no_bit_of_a_join_with_or_without_the_archive() {
    let history = History::new(5);
    let mut sides = Sides::new(&history, &history, 3, features(false));
    sides.hand_over(&history, false).await;
    // Queries that begin before midnight read the archive.
    for (query, start) in JOINS.into_iter().flat_map(|query| [(query, -300), (query, 400)]) {
        let mut answers = vec![];
        for seed in 0..4 {
            sides.ingesters.delay_seed.store(seed, Ordering::SeqCst);
            let uncached = format!("{}&nocache=1", range(query, start, 40, STEP).uri());
            let request = Request::get(uncached).body(Body::empty()).unwrap();
            answers.push(answer(&sides.divided, request).await);
        }
        assert_eq!(answers[0].0, 200, "{query}: {}", text(&answers[0].1));
        assert!(answers.iter().all(|it| *it == answers[0]), "{query} from {start}");
    }
}
