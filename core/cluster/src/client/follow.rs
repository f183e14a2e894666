//! Routing table and topology for a process that has no replica of the meta group: a node that has one tells them.
//!
//! ```text
//!  ask one after the other ──► watch the first that has the routes that are needed
//!            ▲                                     │ it falls silent, or lacks newer ones
//!            └─────────────────────────────────────┘
//! ```
//!
//! Nodes of older versions cannot be watched, and are asked every half second instead.

use std::time::Duration;

use bytes::Bytes;
use chassis::grpc::{Dialer, describe};
use chassis::jitter;
use futures::stream::{Stream, StreamExt};
use model::{Failure, FailureKind, PartitionId};
use proto::ingester as pb;
use proto::ingester::ingester_client::IngesterClient as Calls;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::{debug, warn};

use crate::routing_table::{RoutingTable, RoutingTableWatch};
use crate::topology::{Topology, TopologyWatch};
use crate::wire::decode_view;

/// How often nodes are asked. Whoever is refused for stale routes waits longer than this.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long one node may take to answer, connecting included, and between two things that it says.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long nodes are only asked after one did not know how to be watched.
const ASKING: Duration = Duration::from_secs(60);

/// What a node says of the cluster.
struct ClusterView {
    routes: RoutingTable,
    topology: Topology,
}

/// What this process has heard of the cluster.
#[derive(Clone)]
struct Followed {
    routes: RoutingTableWatch,
    topology: TopologyWatch,
}

/// Asks one node after the other, and stays with the first that answers, as long as it has the routes that are
/// needed: one that is cut off from the others goes on telling old ones.
struct Follower {
    /// Those that were named at the start; they may be long gone.
    peers: Vec<String>,
    dialer: Dialer,
    last: Option<Calls<Channel>>,
    /// Until then, nodes are only asked.
    asks_until: Instant,
}

/// Follows a cluster of which the nodes at `peers` (`host:port`) are members. Returns once one of them has
/// answered, and goes on in a task until the process stops.
///
/// # Errors
/// When none of them answers.
pub async fn follow(
    peers: &[String],
    dialer: &Dialer,
) -> Result<(RoutingTableWatch, TopologyWatch), Failure> {
    let (peers, asks_until) = (peers.to_vec(), Instant::now());
    let mut follower = Follower { peers, dialer: dialer.clone(), last: None, asks_until };
    let Some(ClusterView { routes, topology }) = follower.look(&Topology::default(), 0).await
    else {
        let peers = follower.peers.join(", ");
        let text = format!(
            "none of {peers} responded; check that --cluster.peers lists the --cluster.listen-address of running ingesters"
        );
        return Err(Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text));
    };
    let (routes, topology) = (RoutingTableWatch::new(routes), TopologyWatch::new(topology));
    let followed = Followed { routes: routes.clone(), topology: topology.clone() };
    dialer.tasks().spawn_until_stopping("follow-cluster", follower.run(followed));
    Ok((routes, topology))
}

impl Follower {
    async fn run(mut self, followed: Followed) {
        loop {
            let next_look = Instant::now() + jitter::spread(INTERVAL);
            self.watch(&followed).await;
            tokio::time::sleep_until(next_look).await;
            let known = followed.topology.current();
            let wanted = followed.routes.take_wanted().max(followed.epoch());
            if let Some(view) = self.look(&known, wanted).await {
                followed.learn(view);
            }
        }
    }

    /// Watches the node that has answered last, for as long as that is of use.
    async fn watch(&mut self, followed: &Followed) {
        if Instant::now() < self.asks_until {
            return;
        }
        let Some(mut calls) = self.last.take() else { return };
        let cluster = Bytes::copy_from_slice(&followed.topology.current().cluster);
        let watching = calls.watch(pb::LocateRequest { cluster, partitions: Vec::new() });
        let is_there = match tokio::time::timeout(TIMEOUT, watching).await {
            Ok(Ok(replies)) => listen(replies.into_inner(), followed).await,
            Ok(Err(status)) => {
                debug!(error = describe(&status), "failed to watch a node");
                if status.code() == Code::Unimplemented {
                    self.asks_until = Instant::now() + ASKING;
                }
                true
            }
            Err(_) => false,
        };
        self.last = is_there.then_some(calls);
    }

    /// What the first node says that answers and has routes of the epoch `wanted`. If none has, the newest
    /// that there are.
    async fn look(&mut self, known: &Topology, wanted: u64) -> Option<ClusterView> {
        let is_known = !known.nodes.is_empty();
        let cluster: &[u8] = if is_known { &known.cluster } else { &[] };
        let cluster = Bytes::copy_from_slice(cluster);
        let mut best = None;
        if let Some(mut calls) = self.last.take() {
            best = ask(&mut calls, &cluster).await.map(|view| (calls, view));
        }
        let members = known.nodes.values().map(|node| &node.address);
        for address in members.chain(&self.peers) {
            if best.as_ref().is_some_and(|(_, view)| view.epoch() >= wanted) {
                break;
            }
            let Ok(channel) = self.dialer.channel(address) else { continue };
            let mut calls = Calls::new(channel);
            let Some(view) = ask(&mut calls, &cluster).await else { continue };
            if best.as_ref().is_none_or(|(_, best)| best.epoch() < view.epoch()) {
                best = Some((calls, view));
            }
        }
        let (calls, view) = best?;
        self.last = Some(calls);
        Some(view)
    }
}

impl ClusterView {
    const fn epoch(&self) -> u64 {
        self.routes.regions.epoch()
    }
}

impl Followed {
    fn epoch(&self) -> u64 {
        self.routes.current().regions.epoch()
    }

    /// Adopts `view`, except for its older routes and leaders.
    fn learn(&self, mut view: ClusterView) {
        let known = self.routes.current();
        let is_newer = view.epoch() > known.regions.epoch();
        // A recovered partition has another group, whose terms cannot be compared with the old ones.
        let changed = view.routes.partitions.iter().filter(|it| !known.partitions.contains(it));
        let changed: Vec<PartitionId> = changed.map(|route| route.id).collect();
        if is_newer {
            self.routes.publish(view.routes);
        }
        self.topology.update(|topology| {
            let older = if is_newer { &mut *topology } else { &mut view.topology };
            for place in older.partitions.iter_mut().filter(|it| changed.contains(&it.id)) {
                place.leader = None;
                place.term = 0;
            }
            topology.take_over(view.topology);
        });
    }
}

async fn ask(calls: &mut Calls<Channel>, cluster: &Bytes) -> Option<ClusterView> {
    let request = pb::LocateRequest { cluster: cluster.clone(), partitions: Vec::new() };
    match tokio::time::timeout(TIMEOUT, calls.locate(request)).await {
        Ok(Ok(reply)) => read(reply.into_inner()),
        Ok(Err(status)) => {
            debug!(error = describe(&status), "failed to get the cluster topology from a node");
            None
        }
        Err(_) => None,
    }
}

/// Learns what a node tells, until it falls silent, or lacks routes that somebody waits for. Tells whether it is
/// still there.
async fn listen(
    mut replies: impl Stream<Item = Result<pb::WatchReply, Status>> + Send + Unpin,
    followed: &Followed,
) -> bool {
    while let Ok(Some(Ok(reply))) = tokio::time::timeout(TIMEOUT, replies.next()).await {
        if let Some(view) = reply.view {
            let Some(view) = read(view) else { return false };
            // It may be a lost node, which never gets newer routes.
            if view.epoch() < followed.epoch() {
                return true;
            }
            followed.learn(view);
        }
        if followed.routes.lacks_wanted() {
            return true;
        }
    }
    false
}

fn read(view: pb::LocateReply) -> Option<ClusterView> {
    let view = decode_view(view);
    let view =
        view.inspect_err(|error| warn!(%error, "a node returned an unusable cluster topology"));
    view.ok().map(|(routes, topology)| ClusterView { routes, topology })
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use model::RegionMap;

    use super::*;
    use crate::routing_table::PartitionRoute;
    use crate::topology::PartitionReplicas;
    use crate::wire::encode_view;

    fn routes(epoch: u64) -> RoutingTable {
        RoutingTable { regions: RegionMap::even(epoch, 1), partitions: Vec::new() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_left_when_it_is_silent_or_lacks_what_is_wanted() {
        let followed = Followed {
            routes: RoutingTableWatch::new(routes(1)),
            topology: TopologyWatch::new(Topology::default()),
        };
        // Says one thing, and nothing after that.
        let node = |epoch| {
            let view = Some(encode_view(&routes(epoch), &Topology::default()));
            stream::iter([Ok::<_, Status>(pb::WatchReply { view })]).chain(stream::pending())
        };
        let begun = Instant::now();
        followed.routes.want(3);
        assert!(listen(node(2), &followed).await, "it can still be asked");
        assert_eq!(
            (followed.routes.current().regions.epoch(), begun.elapsed()),
            (2, Duration::ZERO)
        );
        assert!(!listen(node(3), &followed).await, "it is as good as gone");
        assert_eq!((followed.routes.current().regions.epoch(), begun.elapsed().as_secs()), (3, 2));
        assert!(listen(node(2), &followed).await, "a node with older routes is left at once");
    }

    #[test]
    fn the_leader_of_the_newest_generation_counts_whatever_its_term() {
        let id = PartitionId(0);
        let view = |generation: u64, leader: u64, term: u64| {
            let place = PartitionReplicas { id, leader: Some(leader), term, nodes: vec![leader] };
            let partitions = vec![PartitionRoute { id, generation }];
            ClusterView {
                routes: RoutingTable { partitions, ..routes(generation) },
                topology: Topology { partitions: vec![place], ..Topology::default() },
            }
        };
        let old = view(1, 5, 900);
        let followed = Followed {
            routes: RoutingTableWatch::new(old.routes),
            topology: TopologyWatch::new(old.topology),
        };
        for next in [view(3, 4, 7), view(1, 5, 901), view(3, 2, 6)] {
            followed.learn(next);
            assert_eq!(followed.topology.current().partitions[0].leader, Some(4));
        }
    }
}
