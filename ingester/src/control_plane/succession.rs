//! Which cluster succeeds which, so that a process without an ingester can follow a restore or a recovery.
//!
//! Both give the cluster a new ID, which keeps the last six bytes of the previous one. The relation therefore needs no stored
//! list, holds without an archive, and includes two restores of one backup. A new cluster's ID is entirely random.

use std::collections::BTreeSet;
use std::time::Duration;

use chassis::grpc::Dialer;
use cluster::Topology;
use futures::future::join_all;
use proto::ingester::LocateRequest;
use proto::ingester::ingester_client::IngesterClient;
use uuid::Uuid;

/// Where the inherited bytes of an ID begin: at the last group of its text.
const INHERITED_FROM: usize = 10;
/// How long a node may take to name its cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster that runs at the peers of a process in place of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherCluster {
    /// It was restored or recovered from the process' cluster.
    Successor(Uuid),
    /// It has a different origin.
    Unrelated(Uuid),
}

/// A new ID for the cluster that is restored or recovered from `predecessor`.
#[must_use]
pub fn successor_id(predecessor: Uuid) -> Uuid {
    let mut id = Uuid::new_v4().into_bytes();
    id[INHERITED_FROM..].copy_from_slice(&predecessor.as_bytes()[INHERITED_FROM..]);
    Uuid::from_bytes(id)
}

/// Asks `peers` and the nodes of `known` for their clusters. `None` while any of them still belongs to the known one.
pub(crate) async fn other_cluster(
    known: &Topology,
    peers: &[String],
    dialer: &Dialer,
) -> Option<OtherCluster> {
    let of_peers = join_all(peers.iter().map(|peer| cluster_at(peer, dialer)));
    let members = known.nodes.values().filter(|node| !peers.contains(&node.address));
    let of_members = join_all(members.map(|node| cluster_at(&node.address, dialer)));
    let (of_peers, of_members) = futures::join!(of_peers, of_members);
    let own = Uuid::from_bytes(known.cluster);
    if of_members.contains(&Some(own)) {
        return None;
    }
    classify(own, &of_peers.into_iter().flatten().collect())
}

/// A process that starts joins the cluster of any peer, so all of them have to agree on a successor.
fn classify(own: Uuid, of_peers: &BTreeSet<Uuid>) -> Option<OtherCluster> {
    if of_peers.contains(&own) {
        return None;
    }
    let is_related =
        |id: &Uuid| id.as_bytes()[INHERITED_FROM..] == own.as_bytes()[INHERITED_FROM..];
    match of_peers.iter().find(|id| !is_related(id)) {
        Some(id) => Some(OtherCluster::Unrelated(*id)),
        None => {
            of_peers.first().filter(|_| of_peers.len() == 1).copied().map(OtherCluster::Successor)
        }
    }
}

async fn cluster_at(address: &str, dialer: &Dialer) -> Option<Uuid> {
    let mut client = IngesterClient::new(dialer.channel(address).ok()?);
    // Every role may make this call, and without a cluster in it, every node answers.
    let reply = tokio::time::timeout(ANSWER_TIMEOUT, client.locate(LocateRequest::default())).await;
    Uuid::from_slice(&reply.ok()?.ok()?.into_inner().cluster).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_is_followed_only_if_no_peer_has_another_cluster() {
        let (first, unrelated) = (Uuid::new_v4(), Uuid::new_v4());
        let (own, sibling) = (successor_id(first), successor_id(first));
        let next = successor_id(own);
        for (of_peers, expected) in [
            (vec![], None),
            (vec![next], Some(OtherCluster::Successor(next))),
            (vec![sibling], Some(OtherCluster::Successor(sibling))),
            (vec![own, next], None),
            (vec![next, sibling], None),
            (vec![unrelated], Some(OtherCluster::Unrelated(unrelated))),
            (vec![next, unrelated], Some(OtherCluster::Unrelated(unrelated))),
        ] {
            assert_eq!(classify(own, &of_peers.into_iter().collect()), expected);
        }
    }
}
