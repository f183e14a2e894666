//! A node that acknowledges everything and keeps nothing, so that what is measured is the gateway's own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::client::node::{IndexAnswer, IndexQuery, IngesterNode, NodeError, ReadScope};
use cluster::client::{CachedSteps, FragmentStream};
use cluster::{
    AppendAck, ClusterClient, Destination, FrameView, PartitionRoute, RoutingTable,
    RoutingTableWatch,
};
use model::{Failure, FailureKind, PartitionId, RegionMap, SeriesRef};
use promql::fragment::Fragment;

#[derive(Debug)]
pub(crate) struct Sink {
    /// How long an append takes.
    sync_time: Duration,
    /// The next new series has this ref.
    next_ref: AtomicU32,
}

impl Sink {
    /// The client of such a node with so many partitions. Without a `sync_time`, an append never waits.
    pub(crate) fn client(partitions: u32, sync_time: Duration) -> Arc<ClusterClient> {
        let ids = (0..partitions).map(|id| PartitionRoute { id: PartitionId(id), generation: 1 });
        let slots = RegionMap::even(1, partitions);
        let routes =
            RoutingTableWatch::new(RoutingTable { regions: slots, partitions: ids.collect() });
        let next_ref = AtomicU32::new(0);
        Arc::new(ClusterClient::of_one(routes, Arc::new(Self { sync_time, next_ref })))
    }
}

#[async_trait]
impl IngesterNode for Sink {
    async fn append(&self, _: Destination, frame: Bytes) -> Result<AppendAck, NodeError> {
        if !self.sync_time.is_zero() {
            tokio::time::sleep(self.sync_time).await;
        }
        let frame = FrameView::parse(&frame).expect("the gateway sends frames");
        let new = u32::try_from(frame.new_series()).expect("few series");
        let first = self.next_ref.fetch_add(new, Ordering::Relaxed);
        let new_refs = (first..first + new).map(SeriesRef).collect();
        Ok(AppendAck { new_refs, ..AppendAck::default() })
    }

    async fn run(
        &self,
        _: Fragment,
        _: Option<Vec<CachedSteps>>,
        _: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        Err(not_asked())
    }

    async fn ask(&self, _: IndexQuery, _: ReadScope) -> Result<IndexAnswer, NodeError> {
        Err(not_asked())
    }
}

fn not_asked() -> NodeError {
    let text = "the gateway asks nothing";
    NodeError::Final(Failure::new(FailureKind::Internal, "err-varve-test", text))
}
