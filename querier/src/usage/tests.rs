//! Several recorders over the same records.

use std::time::Duration;

use bytes::Bytes;
use chassis::Tasks;
use cluster::records::{MemoryRecords, RecordWrite, Records};
use futures::StreamExt;
use model::clock::ManualClock;
use promql::parse::{ParseOptions, parse};

use super::flush::FlushKind;
use super::*;

const MINUTE_MS: i64 = 60_000;
const START_MS: i64 = 1_767_225_600_000;

struct Cluster {
    records: MemoryRecords,
    clock: Arc<ManualClock>,
}

impl Cluster {
    fn new() -> Self {
        Self { records: MemoryRecords::default(), clock: Arc::new(ManualClock::new(START_MS)) }
    }

    fn querier(&self) -> UsageRecorder {
        let recorder = UsageRecorder::default();
        recorder.enable(Arc::<ManualClock>::clone(&self.clock));
        recorder.connect(Arc::new(self.records.clone()), MINUTE_MS);
        recorder
    }

    /// What a querier without reads of its own reports.
    async fn usage(&self, tenant: &str, since_ms: i64) -> RecordedUsage {
        self.querier().read(&TenantId::new(tenant).unwrap(), since_ms).await.unwrap()
    }

    async fn put(&self, key: &str, value: Vec<u8>) {
        let puts = vec![(key.to_owned(), Bytes::from(value))];
        self.records.write(RecordWrite { puts, ..RecordWrite::default() }).await.unwrap();
    }
}

fn query(recorder: &UsageRecorder, tenants: &str, text: &str) {
    let expr = parse(text, &ParseOptions::default()).unwrap();
    recorder.record_expr(&Tenants::parse(tenants).unwrap(), &expr, &ReaderKind::Query.into());
}

fn counts(usage: &RecordedUsage) -> Vec<(&str, u64)> {
    usage.entries.iter().map(|it| (it.selector.metric().unwrap(), it.reads)).collect()
}

#[tokio::test]
async fn concurrent_queriers_add_up_their_reads_for_each_tenant() {
    let cluster = Cluster::new();
    let (one, two) = (cluster.querier(), cluster.querier());
    query(&one, "a|ab", "sum(x{pod='1'})");
    query(&two, "a", "sum(x{pod='2'})");
    tokio::join!(one.flush(FlushKind::Periodic), two.flush(FlushKind::Closing));
    query(&one, "a", "sum(x{pod='3'}) + y");
    let with_pending = one.read(&TenantId::new("a").unwrap(), 0).await.unwrap();
    assert_eq!(counts(&with_pending), [("x", 3), ("y", 1)]);
    assert_eq!(counts(&cluster.usage("a", 0).await), [("x", 2)]);
    assert_eq!(counts(&cluster.usage("ab", 0).await), [("x", 1)]);
    assert!(cluster.usage("b", 0).await.entries.is_empty());
}

#[tokio::test]
async fn repeated_queries_are_stored_less_often_and_an_idle_querier_writes_nothing() {
    let cluster = Cluster::new();
    let querier = cluster.querier();
    for flush in 1..=12 {
        query(&querier, "a", "x");
        querier.flush(FlushKind::Periodic).await;
        assert_eq!(counts(&cluster.usage("a", 0).await), [("x", if flush < 10 { 1 } else { 10 })]);
    }
    querier.flush(FlushKind::Periodic).await;
    assert_eq!(querier.active_since_ms(), None);
    let before = cluster.records.read("").await.unwrap();
    cluster.clock.advance(60 * MINUTE_MS);
    querier.close().await;
    assert_eq!(cluster.records.read("").await.unwrap(), before);
    let usage = cluster.usage("a", 0).await;
    assert_eq!((counts(&usage), usage.gaps.len()), (vec![("x", 12)], 0));
    assert_eq!(usage.recorded_since_ms, Some(START_MS));
    assert_eq!(cluster.usage("new", 0).await.recorded_since_ms, Some(cluster.clock.now_ms()));
}

#[tokio::test]
async fn a_crash_before_the_first_flush_is_a_gap_in_its_period() {
    let (cluster, tasks) = (Cluster::new(), Tasks::new());
    let (querier, mut changes) = (Arc::new(cluster.querier()), cluster.records.follow("usage/"));
    changes.next().await;
    Arc::clone(&querier).start(Arc::new(cluster.records.clone()), MINUTE_MS, &tasks);
    query(&querier, "a", "x");
    changes.next().await;
    tasks.drain(Duration::from_secs(20)).await.unwrap();
    cluster.clock.advance(5 * MINUTE_MS);
    let gaps = cluster.usage("a", 0).await.gaps;
    assert!(gaps.concat().contains("a querier crashed"), "{gaps:?}");
    assert!(cluster.usage("a", START_MS + 4 * MINUTE_MS).await.gaps.is_empty());
}

#[tokio::test]
async fn an_overflow_affects_only_its_tenant_and_period() {
    let cluster = Cluster::new();
    let querier = cluster.querier();
    query(&querier, "a|b", "oldest");
    querier.flush(FlushKind::Closing).await;
    cluster.clock.advance(MINUTE_MS);
    (0..ENTRIES_MAX).for_each(|i| query(&querier, "a", &format!("m{i}")));
    querier.flush(FlushKind::Periodic).await;
    assert!(cluster.usage("a", START_MS).await.overflowed);
    let later = cluster.usage("a", START_MS + 1).await;
    assert_eq!((later.overflowed, later.entries.len()), (false, ENTRIES_MAX));
    query(&querier, "a", "exceeds_the_memory_limit");
    querier.flush(FlushKind::Closing).await;
    assert!(cluster.usage("a", START_MS + 1).await.overflowed);
    assert!(!cluster.usage("b", 0).await.overflowed);
}

#[tokio::test]
async fn entries_and_inactive_tenants_expire() {
    let cluster = Cluster::new();
    let querier = cluster.querier();
    for (tenants, text) in [("a|b", "x"), ("a", "y"), ("a", "z")] {
        cluster.clock.advance(RETENTION_MS / 2 + 1);
        query(&querier, tenants, text);
        querier.flush(FlushKind::Closing).await;
    }
    let usage = cluster.usage("a", 0).await;
    assert_eq!((counts(&usage), usage.overflowed), (vec![("y", 1), ("z", 1)], false));
    assert_eq!(usage.recorded_since_ms, Some(cluster.clock.now_ms() - RETENTION_MS));
    assert!(cluster.records.read("usage/tenant/b/").await.unwrap().records.is_empty());
}

#[tokio::test]
async fn format_1_is_read_and_an_unknown_one_is_neither_read_nor_overwritten() {
    let json = r#"{"entries":[[{"matchers":[["__name__","=","x"]],"without":false,"labels":["job"],"aggregation":"sum",
        "reader":{"kind":"query","dashboard":null,"panel":null}},{"reads":7,"last_ms":1767225600000}]],"lost_ms":null}"#;
    let compressed = snap::raw::Encoder::new().compress_vec(json.as_bytes()).unwrap();
    let document = |version: u8| [vec![version], vec![0; 16], compressed.clone()].concat();
    let cluster = Cluster::new();
    let querier = cluster.querier();
    cluster.put("usage/tenant/a/00", document(2)).await;
    query(&querier, "a", "sum by (job) (x)");
    querier.flush(FlushKind::Periodic).await;
    let failure = querier.read(&TenantId::new("a").unwrap(), 0).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-usage-unavailable");
    cluster.put("usage/tenant/a/00", document(1)).await;
    querier.flush(FlushKind::Periodic).await;
    assert_eq!(counts(&cluster.usage("a", 0).await), [("x", 8)]);
}
