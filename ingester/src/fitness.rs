//! The sick nodes and broken links that this process knows of.
//!
//! ```text
//!  a connection fails or is slow ─► probes, with a witness ─► own faults ─► health reports ─► judgment
//! ```
//!
//! Every process judges the same faults in the same way. Nothing is stored, and no node decides for the others.

mod judgment;
mod peer;
pub(crate) mod probes;
pub(crate) mod stalls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::TopologyWatch;
use parking_lot::Mutex;
use proto::meta::{LinkFault, ReportAnswer};
use tokio::time::Instant;

pub(crate) use judgment::{Fault, Judgment, STANDALONE};
use peer::{Blame, PeerRecord};

/// The message of a node whose disk is slow. Its replicas still count toward their quorums.
pub const SLOW_DISK_MESSAGE: &str = "its disk is much slower than those of other nodes, so they lead its partitions; check the disk and its load";

/// The time after which a faulty node or link is a problem. One short stall, with the wait after it, is over by then.
pub(crate) const UNFIT_GRACE: Duration = Duration::from_secs(45);
/// The time for which a fault counts after its last report. The report of a single health check may be lost.
const LINGER: Duration = Duration::from_secs(10);
/// The most peers that a process probes at a time, and so the most faults that it reports.
const WATCHED_MAX: usize = 8;

/// The observations of this process and of its peers. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Fitness {
    /// This node, or [`STANDALONE`].
    own: u64,
    topology: TopologyWatch,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    peers: BTreeMap<u64, PeerRecord>,
    /// The faults in the reports of other nodes. Those that the last reports lack have the time since when.
    heard: BTreeMap<Fault, Option<Instant>>,
    /// The faults of processes without an ingester, and when they were reported to this node.
    relayed: BTreeMap<Fault, Instant>,
}

impl Fitness {
    pub(crate) fn new(own: u64, topology: TopologyWatch) -> Self {
        Self { own, topology, state: Arc::default() }
    }

    /// This node, or [`STANDALONE`].
    pub(crate) const fn own(&self) -> u64 {
        self.own
    }

    pub(crate) const fn topology(&self) -> &TopologyWatch {
        &self.topology
    }

    /// Applies `change` to what is known of `node`.
    fn with_peer<T>(&self, node: u64, change: impl FnOnce(&mut PeerRecord) -> T) -> T {
        change(self.state.lock().peers.entry(node).or_default())
    }

    /// Notes that `node` has called this one.
    pub(crate) fn note_call(&self, node: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&node) {
            peer.note_call(Instant::now());
        }
    }

    /// Takes the faults in the `reports` of a health check.
    pub(crate) fn hear(&self, reports: &BTreeMap<u64, ReportAnswer>) {
        let now = Instant::now();
        let heard = &mut self.state.lock().heard;
        heard.retain(|_, ended| now - *ended.get_or_insert(now) < LINGER);
        let of_others = reports.iter().filter(|(node, _)| **node != self.own);
        let healths = of_others.filter_map(|(_, report)| report.health.as_ref());
        let faults = healths.flat_map(|health| &health.link_faults);
        heard.extend(faults.map(|fault| (Fault::from(fault), None)));
    }

    /// Takes the `faults` of a process without an ingester, which nodes cannot ask.
    pub(crate) fn relay(&self, faults: &[LinkFault]) {
        let now = Instant::now();
        let relayed = &mut self.state.lock().relayed;
        relayed.retain(|_, at| now - *at < LINGER);
        for fault in faults.iter().map(Fault::from) {
            if relayed.len() < WATCHED_MAX || relayed.contains_key(&fault) {
                relayed.insert(fault, now);
            }
        }
    }

    /// The faults that the probes of this process have found.
    pub(crate) fn found(&self) -> Vec<Fault> {
        let now = Instant::now();
        let fault = |(node, peer): (&u64, &PeerRecord)| {
            Some(match peer.verdict(now)? {
                Blame::Peer => Fault::Sick(*node),
                Blame::Own => Fault::Sick(self.own),
                Blame::Link => Fault::link(self.own, *node),
            })
        };
        let mut faults: Vec<Fault> = self.state.lock().peers.iter().filter_map(fault).collect();
        // Nodes cannot tell whether the links of processes without an ingester have a common end.
        if faults.iter().filter(|fault| matches!(fault, Fault::Link(STANDALONE, _))).count() > 1 {
            faults.push(Fault::Sick(STANDALONE));
        }
        faults
    }

    /// The faults that this process reports to others.
    pub(crate) fn report(&self) -> Vec<LinkFault> {
        let mut faults = self.found();
        // The observations of a sick process are not reliable, and nodes do not know that it is sick.
        if faults.contains(&Fault::Sick(STANDALONE)) {
            return Vec::new();
        }
        let state = self.state.lock();
        let relayed = state.relayed.iter().filter(|(_, at)| at.elapsed() < LINGER);
        faults.extend(relayed.map(|(fault, _)| *fault));
        faults.into_iter().map(LinkFault::from).collect()
    }

    /// Whether other nodes have recently reached each other, and this process only slowly. Then its view proves no outage.
    pub(crate) fn has_slow_link(&self) -> bool {
        self.state.lock().peers.values().any(|peer| peer.has_blamed_own_link(Instant::now()))
    }

    /// Whether a process with this ingester, if it has one, is known to be sick.
    pub(crate) fn is_sick(&self, node: Option<u64>) -> bool {
        node.is_some_and(|node| self.judgment().is_sick(node))
    }

    /// Judges all known faults.
    pub(crate) fn judgment(&self) -> Judgment {
        let mut faults = self.found();
        let state = self.state.lock();
        let is_current = |ended: Option<Instant>| ended.is_none_or(|at| at.elapsed() < LINGER);
        let relayed = state.relayed.iter().map(|(fault, at)| (*fault, Some(*at)));
        let all = state.heard.iter().map(|(fault, ended)| (*fault, *ended)).chain(relayed);
        faults.extend(all.filter(|(_, ended)| is_current(*ended)).map(|(fault, _)| fault));
        Judgment::of(&faults, self.topology.current().nodes.len())
    }
}
