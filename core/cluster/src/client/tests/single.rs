//! The client of a single node: whatever the node says is the answer, and it is asked once.

use super::*;
use crate::client::node::{IndexAnswer, IndexQuery, IndexQueryKind, ReadScope};

fn request() -> SeriesRequest {
    let (tenant, range) = (TenantId::anonymous(), TimeRange::ALL);
    SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 }
}

/// A node with all partitions, and its client.
fn single() -> (Arc<MemoryNode>, ClusterClient) {
    let node = Arc::new(MemoryNode::default());
    node.partitions.lock().extend((0..PARTITIONS).map(|id| (PartitionId(id), partition(id))));
    let client = ClusterClient::of_one(routes(), Arc::<MemoryNode>::clone(&node));
    (node, client)
}

#[tokio::test]
async fn a_single_node_is_asked_once_for_everything() {
    let (node, client) = single();
    let heard = Cluster::gather(client.run(fragment()).await.unwrap()).await.unwrap();
    assert_eq!(heard, expected(&[]));
    let values = client.label_values("job", request()).await.unwrap();
    assert_eq!(values.len(), 4 * PARTITIONS as usize, "as the node has told them");
    let all: Vec<u32> = (0..PARTITIONS).collect();
    assert_eq!(*node.calls.lock(), [all.clone(), all]);
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    assert!(client.reading(options).is_none(), "it is always fresh and whole");
}

#[tokio::test(start_paused = true)]
async fn what_a_single_node_refuses_is_not_tried_again() {
    let (node, client) = single();
    let to = client.routes().current().destination(&client.routes().current().partitions[4]);
    let failure = |id| Failure::new(FailureKind::Unavailable, id, "the reason");
    let stale = failure("err-varve-stale-routes");
    for refusal in [
        not_leader(None),
        NodeError::StaleRoutes { failure: stale, epoch: 99 },
        lost(),
        NodeError::Final(failure("err-varve-disk-full")),
    ] {
        let expected = refusal.clone().into_failure();
        *node.mood.lock() = Mood::Refusing(refusal);
        let refused = [
            client.append(to, Bytes::from_static(b"frame")).await.err(),
            client.run(fragment()).await.err(),
            client.series(request()).await.err(),
        ];
        assert_eq!(refused, [(); 3].map(|()| Some(expected.clone())));
        assert_eq!(std::mem::take(&mut *node.calls.lock()).len(), refused.len(), "{expected}");
    }
    *node.mood.lock() = Mood::Good;
    let accepted = client.append(to, Bytes::from_static(b"frame")).await.unwrap().accepted;
    assert_eq!(accepted, 5, "it is called although it was lost a moment ago");
}

/// Has series of the metric `up` in two zones; so many as the tenant's id has letters.
#[derive(Debug)]
struct CountingNode;

#[async_trait]
impl IngesterNode for CountingNode {
    async fn append(&self, _: Destination, _: Bytes) -> Result<AppendAck, NodeError> {
        Err(lost())
    }

    async fn run(
        &self,
        _: Fragment,
        _: Option<Vec<CachedSteps>>,
        _: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        Err(lost())
    }

    /// One label at a time.
    async fn ask(&self, question: IndexQuery, _: ReadScope) -> Result<IndexAnswer, NodeError> {
        let tenant = question.request.tenant.as_str();
        let series = tenant.len() as u64;
        let (name, value, series, upto) = match question.subject {
            IndexQueryKind::Cardinality(None) => ("__name__", "up", series, Some("__name__")),
            _ => ("zone", tenant, 0, None),
        };
        let values = vec![Count { name: value.to_owned(), count: tenant.len() as u64 }];
        let labels = vec![LabelCardinality { name: name.to_owned(), bytes: 10, values }];
        let upto = upto.map(model::cardinality::PairPosition::end_of);
        let cardinality =
            PartialCardinality { series, labels, upto, ..PartialCardinality::default() };
        Ok(IndexAnswer { cardinality, ..IndexAnswer::default() })
    }
}

#[tokio::test]
async fn series_of_several_tenants_are_counted_by_tenant_too() {
    let client = ClusterClient::of_one(routes(), Arc::new(CountingNode));
    let count = async |tenants: &str| {
        let found = client.cardinality(&Tenants::parse(tenants).unwrap(), 10).await.unwrap();
        let pairs = found.series_by_pair.iter().map(|it| format!("{} {}", it.name, it.count));
        (found.series, pairs.collect::<Vec<_>>())
    };
    assert_eq!(count("bb").await, (2, vec!["__name__=up 2".to_owned(), "zone=bb 2".to_owned()]));
    let pairs =
        ["__name__=up 5", "__tenant_id__=ccc 3", "zone=ccc 3", "__tenant_id__=bb 2", "zone=bb 2"];
    assert_eq!(count("bb|ccc").await, (5, pairs.map(str::to_owned).to_vec()));
}
