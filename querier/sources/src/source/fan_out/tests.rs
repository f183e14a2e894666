//! Which Thanos stores a call waits for and reports, after they have described themselves.

use chassis::Context;
use futures::FutureExt;
use model::clock::ManualClock;
use model::{Clock, MatchOp, Matcher, TenantId, TimeRange};
use testkit::thanos::{TestBlock, TestSeries, ThanosTestStore, serve};

use super::*;
use crate::probe::unlisted_replica_label;
use crate::targets::ADDRESS;
use crate::{SourceApi, Sources};

const TIME_LEFT: Duration = Duration::from_secs(60);

/// A source of `stores`, which have answered one probe.
async fn probed(
    stores: &[ThanosTestStore],
    factor: usize,
    clock: Arc<dyn Clock>,
) -> (Arc<Source>, Context) {
    let mut urls = vec![];
    for store in stores {
        urls.push(serve(store.router()).await);
    }
    let yaml = format!(
        "query: {{sources: [{{name: t, type: thanos_store, urls: {urls:?}, replica_labels: [replica], replication_factor: {factor}}}]}}"
    );
    let (context, tenant) = (Context::new(clock), TenantId::anonymous());
    let set = Sources::fixed(&yaml, &context).unwrap().current().unwrap();
    let source = Arc::clone(set.visible_to(&tenant).next().unwrap());
    for endpoint in source.endpoints().unwrap() {
        endpoint.refresh_advertised().await.unwrap();
    }
    (source, context)
}

/// How many stores answer, and how many are missing, if the first one fails.
async fn without_first(source: &Source) -> (usize, usize) {
    let first = source.endpoints().unwrap()[0].address();
    let call = SourceCall::new(SourceSelection::all(SourceApi::Series), TIME_LEFT);
    let responses = source.call(&call, |endpoint| {
        let error = SourceError::Unavailable("down".to_owned());
        ready(if endpoint.address() == first { Err(error) } else { Ok(()) })
    });
    let responses = responses.await.unwrap();
    (responses.answered.len(), responses.missing.len())
}

fn x(at_ms: i64) -> [TestSeries; 1] {
    [TestSeries::floats("__name__=x", [(at_ms, 1.0)])]
}

#[tokio::test]
async fn a_hanging_store_does_not_delay_a_query_that_excludes_it() {
    let stores = [ThanosTestStore::sidecar("region=eu", &x(0))];
    let clock = Arc::new(ManualClock::new(0));
    let (source, _context) = probed(&stores, 1, Arc::<ManualClock>::clone(&clock)).await;
    stores[0].0.lock().is_hanging = true;
    let ends_at_once = |region: &str| {
        let selectors = &[vec![Matcher::equal("region", region)]];
        let selection =
            SourceSelection { api: SourceApi::Series, selectors, range: TimeRange::ALL };
        let call = SourceCall::new(selection, TIME_LEFT);
        let responses = source.call(&call, Endpoint::refresh_advertised).now_or_never();
        responses.is_some_and(|it| it.unwrap().missing.is_empty())
    };
    assert_eq!([ends_at_once("us"), ends_at_once("eu")], [true, false]);

    // Without probes, its labels may have changed.
    clock.advance(ADVERTISED_AGE_MAX_MS);
    assert!(!ends_at_once("us"));
    source.endpoints().unwrap()[0].record_probe(TIME_LEFT, Err(SourceError::Timeout(TIME_LEFT)));
    assert_eq!([ends_at_once("us"), ends_at_once("eu")], [true, false]);
}

#[tokio::test]
async fn a_gateway_with_other_labels_or_times_is_no_copy() {
    let block = |labels, start_ms| TestBlock::new(labels, 0, start_ms..start_ms + 10, &x(start_ms));
    for (other, missing) in [
        (vec![block("cluster=a", 0), block("cluster=b", 0)], 0),
        (vec![block("cluster=a", 0)], 1),
        (vec![block("cluster=a", 5), block("cluster=b", 5)], 1),
        (vec![block("cluster=a", 10), block("cluster=b", 10)], 1),
    ] {
        let first = vec![block("cluster=a", 0), block("cluster=b", 0)];
        let stores = [first, other].map(ThanosTestStore::gateway);
        let (source, _context) = probed(&stores, 2, Arc::new(ManualClock::new(0))).await;
        assert_eq!(without_first(&source).await, (1, missing));
    }
}

#[tokio::test]
async fn a_receiver_that_store_match_excludes_is_no_copy() {
    let stores = [0, 1, 2].map(|i| ThanosTestStore::receiver(&format!("replica={i}"), &x(0)));
    let (source, _context) = probed(&stores, 2, Arc::new(ManualClock::new(0))).await;
    assert_eq!(without_first(&source).await, (2, 0));
    let last = source.endpoints().unwrap()[2].address();
    let others = [vec![Matcher::new(ADDRESS, MatchOp::NotEqual, last).unwrap()]];
    assert_eq!(without_first(&source.with_matching_stores(&others).unwrap()).await, (1, 1));
}

#[tokio::test]
async fn a_misnamed_replica_label_is_found() {
    for (labels, expected) in [
        (["c=a,prometheus_replica=0", "c=a,prometheus_replica=1"], Some("prometheus_replica")),
        (["c=a,prometheus_replica=0", "c=b,prometheus_replica=1"], None),
        (["c=a,replica=0", "c=a,replica=1"], None),
        (["c=a", "c=b"], None),
    ] {
        let stores = labels.map(|labels| ThanosTestStore::sidecar(labels, &x(0)));
        let (source, _context) = probed(&stores, 1, Arc::new(ManualClock::new(0))).await;
        assert_eq!(unlisted_replica_label(&source).as_deref(), expected);
    }
}
