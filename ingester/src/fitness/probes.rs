//! Probes the nodes whose connections have failed or been slow. A healthy cluster sends no probes.
//!
//! A probe opens a connection, and sends padding in both directions. So it fails for every kind of fault: a refused connection,
//! a slow or lossy link, and a process that stands still. A third node, the witness, shows whose fault that is.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use chassis::grpc::Dialer;
use cluster::Topology;
use futures::StreamExt;
use futures::future::join3;
use futures::stream::FuturesUnordered;
use proto::meta::meta_client::MetaClient;
use proto::meta::{HelloAnswer, HelloRequest, ProbeSpeed};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Code;

use super::peer::{Blame, PeerRecord, Round};
use super::{Fitness, WATCHED_MAX};

static PADDING: [u8; 16 << 10] = [0; 16 << 10];
/// The padding of a probe's calls. At 128 kbit/s, the second one times out, so the third does not add to the congestion.
const STAGES: [usize; 3] = [4 << 10, 4 << 10, PADDING.len()];
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A probe within this time is clearly better than one that fails.
const FAST: Duration = Duration::from_millis(250);
/// The time limit for a witness' report of its probe, possibly over this process' slow link.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs for as long as the process does.
pub(crate) async fn run(fitness: Fitness, dialer: Dialer) {
    let mut watched = BTreeSet::new();
    let mut watches = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(node) = watches.next() => {
                watched.remove(&node);
            }
            addresses = dialer.suspects().take() => {
                let topology = fitness.topology().current();
                let suspects = topology.nodes.iter().filter(|(_, it)| addresses.contains(&*it.address));
                for node in suspects.map(|(node, _)| *node).filter(|node| *node != fitness.own()) {
                    if watched.len() < WATCHED_MAX && watched.insert(node) {
                        watches.push(watch(node, &fitness, &dialer));
                    }
                }
            }
        }
    }
}

/// Probes `node` until it is well or has left the cluster, and then returns it.
async fn watch(node: u64, fitness: &Fitness, dialer: &Dialer) -> u64 {
    fitness.with_peer(node, |peer| peer.suspect(Instant::now()));
    for turn in 0_usize.. {
        let began = Instant::now();
        let topology = fitness.topology().current();
        let mut witnesses: Vec<u64> = topology.nodes.keys().copied().collect();
        witnesses.retain(|other| ![node, fitness.own()].contains(other));
        if witnesses.is_empty() || !topology.nodes.contains_key(&node) {
            fitness.with_peer(node, |peer| *peer = PeerRecord::default());
            break;
        }
        // Processes begin with different witnesses.
        let first = usize::try_from(fitness.own()).unwrap_or_default();
        let witness = witnesses[first.wrapping_add(turn) % witnesses.len()];
        let witness = fitness.with_peer(node, |peer| peer.needs_witness(began)).then_some(witness);
        let round = Box::pin(Prober { topology: &topology, dialer }.round(node, witness)).await;
        match fitness.with_peer(node, |peer| peer.note(round, began, Instant::now())) {
            Some(next) => sleep_until(next).await,
            None => break,
        }
    }
    node
}

/// Sends probes to the nodes of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Prober<'a> {
    pub(crate) topology: &'a Topology,
    pub(crate) dialer: &'a Dialer,
}

impl Prober<'_> {
    /// Runs all probes at the same time, so that they see a peer that comes and goes in the same state.
    async fn round(self, node: u64, witness: Option<u64>) -> Round {
        let to_witness = async { Some(self.speed(witness?).await) };
        let from_witness = async {
            let request = HelloRequest { probed_node: Some(node), ..HelloRequest::default() };
            timeout(WITNESS_TIMEOUT, self.hello(witness?, [request])).await.ok()?
        };
        let (direct, to_witness, from_witness) =
            join3(self.probe(node), to_witness, from_witness).await;
        match direct {
            Some(answer) => Round::Passed { uptime: Duration::from_millis(answer.uptime_ms) },
            None => Round::Failed {
                blame: to_witness
                    .zip(from_witness.as_ref())
                    .and_then(|(to, from)| blame(to, from.probe())),
                is_running: from_witness.is_some_and(|answer| answer.is_probed_node_active),
            },
        }
    }

    /// Probes `node` once.
    pub(crate) async fn speed(self, node: u64) -> ProbeSpeed {
        let began = Instant::now();
        match self.probe(node).await {
            Some(_) if began.elapsed() <= FAST => ProbeSpeed::Fast,
            Some(_) => ProbeSpeed::Unclear,
            None => ProbeSpeed::Failed,
        }
    }

    async fn probe(self, node: u64) -> Option<HelloAnswer> {
        let request = |length| HelloRequest {
            padding: Bytes::from_static(&PADDING[..length]),
            ..HelloRequest::default()
        };
        timeout(PROBE_TIMEOUT, self.hello(node, STAGES.map(request))).await.ok()?
    }

    /// Sends `requests` in turn, and returns the last answer. The connection is new, so that they delay no other call.
    async fn hello<const N: usize>(
        self,
        node: u64,
        requests: [HelloRequest; N],
    ) -> Option<HelloAnswer> {
        let channel = self.dialer.channel(&self.topology.nodes.get(&node)?.address).ok()?;
        let mut client = MetaClient::new(channel);
        let mut last = None;
        for request in requests {
            match client.hello(request).await {
                Ok(answer) => last = Some(answer.into_inner()),
                // 0.5.0 answers only ingesters, but its refusal shows that the link works.
                Err(status) => {
                    return (status.code() == Code::PermissionDenied).then(HelloAnswer::default);
                }
            }
        }
        // Another node may have taken its address.
        last.filter(|answer| answer.node == node)
    }
}

/// Why a peer has failed its probe, given this process' probe of a witness, and the witness' probe of the peer.
const fn blame(to_witness: ProbeSpeed, from_witness: ProbeSpeed) -> Option<Blame> {
    match (to_witness, from_witness) {
        (ProbeSpeed::Fast, ProbeSpeed::Fast) => Some(Blame::Link),
        (ProbeSpeed::Fast, ProbeSpeed::Failed) => Some(Blame::Peer),
        (ProbeSpeed::Failed, ProbeSpeed::Fast) => Some(Blame::Own),
        _ => None,
    }
}
