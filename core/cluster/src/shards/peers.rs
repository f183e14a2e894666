//! Chooses the querier for each shard, and calls it.
//!
//! The candidates are the registered queriers, and one that cannot take shards is skipped for a while. A connection lasts for
//! one query, so that an idle cluster pays nothing for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chassis::grpc::{self, Dialer};
use futures::stream::StreamExt;
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use promql::op::RemainingLimits;
use proto::ingester::querier_client::QuerierClient;
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;
use xxhash_rust::xxh3::xxh3_64;

use super::{QUERIER_ROLE, QuerierId, RegistryClient, ShardRequest};
use crate::client::FragmentStream;
use crate::ring::PreferenceRing;
use crate::topology::TopologyWatch;
use crate::wire::shard::{ShardReplyDecoder, encode_request};
use crate::wire::{ClusterId, MESSAGE_BYTES_MAX};

/// How long a querier gets no shards after it was unreachable, gone, or too slow.
const SKIPPED_FOR: Duration = Duration::from_secs(60);

/// How long the list of queriers is cached.
const LISTED_FOR: Duration = Duration::from_secs(5);

/// The position on the ring of a querier that takes no shards from others.
const UNREGISTERED: u64 = u64::MAX;

/// Until when each querier is skipped, by its position.
type Skipped = Arc<Mutex<BTreeMap<u64, Instant>>>;

/// The other queriers. All clones are the same.
#[derive(Debug, Clone)]
pub struct QuerierPeers {
    registry: RegistryClient,
    /// The position of this one.
    own: u64,
    /// Locked while the registries are asked, so that concurrent queries share the call.
    listed: Arc<tokio::sync::Mutex<Option<Listed>>>,
    skipped: Skipped,
}

#[derive(Debug)]
struct Listed {
    queriers: BTreeSet<QuerierId>,
    until: Instant,
}

/// Another querier.
#[derive(Debug, Clone)]
pub struct QuerierPeer {
    id: QuerierId,
    cluster: ClusterId,
    calls: QuerierClient<Channel>,
    skipped: Skipped,
}

impl QuerierPeers {
    /// The peers of querier `own`, or of one that others do not know.
    #[must_use]
    pub fn new(topology: TopologyWatch, own: Option<&QuerierId>, dialer: Dialer) -> Self {
        let (registry, own) =
            (RegistryClient::new(topology, dialer), own.map_or(UNREGISTERED, position));
        Self { registry, own, listed: Arc::default(), skipped: Skipped::default() }
    }

    /// The querier for each key; `None` stands for this one.
    pub async fn assign(&self, keys: &[String]) -> Vec<Option<QuerierPeer>> {
        let queriers = self.queriers().await;
        let (mut skipped, now) = (self.skipped.lock(), Instant::now());
        skipped.retain(|_, until| now < *until);
        let mut others: BTreeMap<_, _> = queriers.iter().map(|id| (position(id), id)).collect();
        others.retain(|at, _| *at != self.own && !skipped.contains_key(at));
        drop(skipped);
        let positions: Vec<u64> = others.keys().copied().chain([self.own]).collect();
        let mut peers = BTreeMap::new();
        let peer =
            |at: u64| peers.entry(at).or_insert_with(|| self.connect(others.get(&at)?)).clone();
        owners(&positions, keys).into_iter().map(peer).collect()
    }

    async fn queriers(&self) -> BTreeSet<QuerierId> {
        let mut listed = self.listed.lock().await;
        if let Some(listed) = listed.as_ref().filter(|listed| Instant::now() < listed.until) {
            return listed.queriers.clone();
        }
        let queriers = self.registry.list().await;
        *listed = Some(Listed { queriers: queriers.clone(), until: Instant::now() + LISTED_FOR });
        queriers
    }

    fn connect(&self, id: &QuerierId) -> Option<QuerierPeer> {
        let (topology, dialer) = (self.registry.topology.current(), &self.registry.dialer);
        let channel = match id {
            QuerierId::Node(node) => dialer.channel(&topology.nodes.get(node)?.address),
            QuerierId::Standalone { address, has_node_certificate: true } => {
                dialer.channel(address)
            }
            QuerierId::Standalone { address, .. } => dialer.calling(QUERIER_ROLE).channel(address),
        };
        let calls = QuerierClient::new(channel.ok()?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (cluster, skipped) = (topology.cluster, Arc::clone(&self.skipped));
        Some(QuerierPeer { id: id.clone(), cluster, calls, skipped })
    }
}

/// What identifies a querier on the ring.
fn position(id: &QuerierId) -> u64 {
    match id {
        QuerierId::Node(node) => *node,
        QuerierId::Standalone { address, .. } => xxh3_64(address.as_bytes()),
    }
}

/// Consistent hashing with bounded loads: each key goes to the first node on the ring that has less than its fair share.
fn owners(nodes: &[u64], keys: &[String]) -> Vec<u64> {
    let (ring, share) = (PreferenceRing::new(nodes), keys.len().div_ceil(nodes.len()));
    let mut loads: BTreeMap<u64, usize> = BTreeMap::new();
    let owner = |key: &String| {
        // Fewer nodes than there are keys can be full.
        let mut preferred = ring.preferred(key, keys.len().min(nodes.len())).into_iter();
        let has_room = |node: &u64| loads.get(node).is_none_or(|load| *load < share);
        let node = preferred.find(has_room).expect("the shares add up to all keys");
        *loads.entry(node).or_default() += 1;
        node
    };
    keys.iter().map(owner).collect()
}

impl QuerierPeer {
    /// Which querier it is.
    #[must_use]
    pub const fn id(&self) -> &QuerierId {
        &self.id
    }

    /// Assigns it no shards for a while.
    pub fn skip(&self) {
        self.skipped.lock().insert(position(&self.id), Instant::now() + SKIPPED_FOR);
    }

    /// Runs a shard there. The answer is complete only if it has its end. Dropping the future or the stream cancels the call.
    ///
    /// # Errors
    /// When the peer is unreachable, or refuses the shard.
    pub async fn run(
        &self,
        request: &ShardRequest,
        limits: RemainingLimits,
    ) -> Result<FragmentStream, Failure> {
        let mut decoder = ShardReplyDecoder::new(&request.fragment)?;
        let request = encode_request(self.cluster, request, limits)?;
        let replies = self.calls.clone().run_shard(grpc::traced(request)).await;
        let replies = replies.map_err(|status| self.failed(&status))?.into_inner();
        let peer = self.clone();
        let messages = replies.filter_map(move |reply| {
            let message = match reply {
                Ok(reply) => {
                    decoder.take(reply).map_err(|error| error.of_answer(position(&peer.id)))
                }
                Err(status) => Err(peer.failed(&status)),
            };
            std::future::ready(message.transpose())
        });
        Ok(messages.boxed())
    }

    /// The failure of a call. Skips the querier unless it has answered.
    fn failed(&self, status: &Status) -> Failure {
        let failure = grpc::failure(status);
        if failure.as_ref().is_none_or(|failure| failure.is(FailureCause::NoQuerier)) {
            self.skip();
        }
        failure.unwrap_or_else(|| {
            let text = format!("the querier does not accept shards: {}", status.message());
            Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_querier_chooses_the_same_owners_and_none_exceeds_its_share() {
        let keys: Vec<String> = (0..32).map(|shard| format!("tenant/up/{shard}")).collect();
        for count in [1, 2, 3, 12, 100] {
            let mut nodes: Vec<u64> = (1..=count).collect();
            let chosen = owners(&nodes, &keys);
            let load = |node: &u64| chosen.iter().filter(|owner| *owner == node).count();
            assert_eq!(nodes.iter().map(load).max(), Some(keys.len().div_ceil(nodes.len())));
            nodes.reverse();
            assert_eq!(owners(&nodes, &keys), chosen);
        }
    }
}
