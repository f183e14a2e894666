//! What a caller hears who watches a node's view of the cluster.
//!
//! A view is made when the connection has room for it. Whoever is slow misses those that were overtaken
//! meanwhile, and never has more than one waiting here.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream};
use proto::ingester as pb;
use tokio::sync::watch::Receiver;

use crate::routing_table::RoutingTable;
use crate::topology::Topology;
use crate::wire::encode_view;

/// The longest that a caller hears nothing. Whoever is refused for stale routes waits longer than this.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// The view of this moment, then each newer one as soon as there is one, with signs of life in between. Ends
/// when nobody is left who could change anything.
pub(super) fn replies(
    mut routes: Receiver<Arc<RoutingTable>>,
    topology: Receiver<Arc<Topology>>,
) -> impl Stream<Item = pb::WatchReply> + Send {
    // So that the first view comes at once.
    routes.mark_changed();
    stream::unfold((routes, topology), |(mut routes, mut topology)| async move {
        let changed = async {
            tokio::select! {
                changed = routes.changed() => changed,
                changed = topology.changed() => changed,
            }
        };
        let view = match tokio::time::timeout(SILENCE_MAX, changed).await {
            Ok(Ok(())) => {
                let routes = Arc::clone(&routes.borrow_and_update());
                let topology = Arc::clone(&topology.borrow_and_update());
                Some(encode_view(&routes, &topology))
            }
            Ok(Err(_)) => return None,
            Err(_) => None,
        };
        Some((pb::WatchReply { view }, (routes, topology)))
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::StreamExt;
    use model::{PartitionId, RegionMap};
    use proto::ingester::ingester_server::Ingester;
    use tokio::sync::Semaphore;
    use tokio::time::Instant;
    use tonic::{Code, Request};

    use super::*;
    use crate::routing_table::{PartitionRoute, RoutingTableWatch};
    use crate::service::IngesterService;
    use crate::testing::MemoryNode;
    use crate::topology::{Leader, PartitionReplicas, TopologyWatch};

    const PARTITION: PartitionId = PartitionId(0);

    /// One partition, which nobody leads.
    fn cluster() -> (RoutingTableWatch, TopologyWatch) {
        let place = PartitionReplicas { id: PARTITION, leader: None, term: 0, nodes: vec![1, 2] };
        let partitions = vec![place];
        let topology = TopologyWatch::new(Topology { partitions, ..Topology::default() });
        (RoutingTableWatch::new(version(1)), topology)
    }

    fn version(epoch: u64) -> RoutingTable {
        let partitions = vec![PartitionRoute { id: PARTITION, generation: 1 }];
        RoutingTable { regions: RegionMap::even(epoch, 1), partitions }
    }

    /// Epoch and leader of a view.
    fn seen(reply: Option<pb::WatchReply>) -> Option<(u64, Option<u64>)> {
        let view = reply.expect("there are senders").view?;
        Some((view.route_epoch, view.partitions[0].leader))
    }

    #[tokio::test(start_paused = true)]
    async fn a_newer_view_comes_at_once() {
        let ((routes, topology), begun) = (cluster(), Instant::now());
        let mut replies = pin!(replies(routes.subscribe(), topology.subscribe()));
        assert_eq!(seen(replies.next().await), Some((1, None)));
        routes.publish(version(2));
        assert_eq!(seen(replies.next().await), Some((2, None)));
        topology.update(|topology| topology.learn_leader(PARTITION, Leader { node: 2, term: 1 }));
        assert_eq!(seen(replies.next().await), Some((2, Some(2))));
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(seen(replies.next().await), None);
        assert!(begun.elapsed() >= SILENCE_MAX, "a sign of life comes when there is nothing new");
        drop((routes, topology));
        assert_eq!(replies.next().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_caller_gets_the_newest_view_and_none_before_it() {
        let (routes, topology) = cluster();
        let mut replies = pin!(replies(routes.subscribe(), topology.subscribe()));
        assert_eq!(seen(replies.next().await), Some((1, None)));
        for epoch in 2..=9 {
            routes.publish(version(epoch));
            let leader = Leader { node: epoch, term: epoch };
            topology.update(|topology| topology.learn_leader(PARTITION, leader));
        }
        assert_eq!(seen(replies.next().await), Some((9, Some(9))));
        assert_eq!(seen(replies.next().await), None);
    }

    #[tokio::test]
    async fn who_finds_no_room_is_refused_until_another_goes() {
        let (routes, topology) = cluster();
        let watchers = Arc::new(Semaphore::new(1));
        let node = Arc::new(MemoryNode::default());
        let failures = crate::service::FailureLog::default();
        let service = IngesterService { node, routes, topology, watchers, failures };
        let watch = || service.watch(Request::new(pb::LocateRequest::default()));
        let first = watch().await.unwrap();
        assert_eq!(watch().await.err().unwrap().code(), Code::Unavailable);
        drop(first);
        assert!(watch().await.is_ok());
    }
}
