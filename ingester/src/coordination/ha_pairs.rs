//! Which replica of each HA pair is stored. The leader of the meta group keeps in memory who has sent something, and has the
//! group change its table only when a replica is elected.
//!
//! ```text
//!  gateway ── who has sent something ──► live ─ nobody is elected, or it is silent ─► ElectHaReplicas ─► meta group
//!     ▲                                                                                                   │
//!     └────────────────────────────────── who is elected ◄────────────────────────────────────────────────┘
//! ```
//!
//! A new leader has heard nobody yet. For it, silence begins when it is first called.

mod live;

use std::sync::Arc;

use async_trait::async_trait;
use cluster::client::{HaPairsNode, not_leader};
use cluster::clock::ClockReading;
use cluster::ha_pairs::{HaPair, HaPairStatus, HaReport};
use cluster::origins::{OriginSample, OriginTable};
use consensus::Candidate;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;
use tracing::info;

use crate::level;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::ha_pairs::HaElections;
use crate::status::NodeStatus;
use live::{HaChanges, LiveHaPairs};

/// The pairs that gateways have told this node of since it came to lead. Clones are the same.
#[derive(Debug, Clone, Default)]
struct HeardHaPairs {
    live: Arc<Mutex<Option<(Candidate, LiveHaPairs)>>>,
    origins: Arc<Mutex<OriginTable>>,
}

/// Takes gateways' calls where the meta group is led.
#[derive(Debug, Clone)]
pub(crate) struct MetaHaPairs {
    status: NodeStatus,
    heard: HeardHaPairs,
}

impl HeardHaPairs {
    /// Notes whom a gateway has heard. `leader` is this node, in the term in which it leads.
    fn hear(
        &self,
        leader: Candidate,
        report: &HaReport,
        elections: &HaElections,
        now: ClockReading,
    ) -> HaChanges {
        let mut heard = self.live.lock();
        // Between two terms, others have heard what this node has not.
        if heard.as_ref().is_none_or(|(known, _)| *known != leader) {
            *heard = Some((leader, LiveHaPairs::new(now.instant)));
        }
        let (_, live) = heard.as_mut().expect("it has just been set");
        live.hear(report, elections, now)
    }

    /// A pair as it is known here; `None` if nobody is elected.
    fn status(&self, pair: &HaPair, elections: &HaElections) -> Option<HaPairStatus> {
        let (election, now) = (elections.get(pair)?.clone(), Instant::now());
        let heard = self.live.lock();
        let live = heard.as_ref().map(|(_, live)| live.status(pair, election.term, now));
        let (silence, newest_ms) = live.unwrap_or_default();
        Some(HaPairStatus { election, silence, newest_ms })
    }
}

impl MetaHaPairs {
    pub(crate) fn new(status: NodeStatus) -> Self {
        Self { status, heard: HeardHaPairs::default() }
    }

    /// Fails unless this node leads the meta group.
    fn check_leads(&self) -> Result<(), Status> {
        let group = &self.status.meta.group;
        if group.leads() { Ok(()) } else { Err(not_leader(group.leader_node())) }
    }

    /// The meta group, if this node leads it and knows all of its elections.
    async fn leading(&self) -> Result<&MetaAccess, Status> {
        self.check_leads()?;
        // Others may have elected a new leader already.
        self.status.meta.group.ensure_linearizable().await.map_err(|_| not_leader(None))?;
        Ok(&self.status.meta)
    }
}

#[async_trait]
impl HaPairsNode for MetaHaPairs {
    async fn report(&self, report: HaReport) -> Result<Vec<Option<HaPairStatus>>, Status> {
        let meta = self.leading().await?;
        let machine = meta.group.machine();
        let (leader, elections) = (meta.group.status().vote, machine.ha_elections());
        let now = meta.clock.read();
        let changes = self.heard.hear(leader, &report, &elections, now);
        if !changes.is_empty() {
            // Whoever has elected somebody before has seen to the level.
            if elections.is_empty() {
                let raised = self.status.begin_level(level::HA_PAIRS).await;
                raised.map_err(|error| Status::failed_precondition(error.to_string()))?;
            }
            for (HaPair { tenant, cluster }, election) in &changes.elections {
                let (replica, term) = (&election.replica, election.term);
                info!(%tenant, %cluster, %replica, term, "electing a replica of an HA pair");
            }
            let HaChanges { elections, forgotten } = changes;
            let command = MetaCommand::ElectHaReplicas { elections, forgotten };
            meta.execute(&command).await.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        let elections = machine.ha_elections();
        let pairs = report.sightings.iter().map(|sighting| &sighting.pair);
        Ok(pairs.map(|pair| self.heard.status(pair, &elections)).collect())
    }

    async fn list(&self) -> Result<Vec<(HaPair, HaPairStatus)>, Status> {
        let meta = self.leading().await?;
        let elections = meta.group.machine().ha_elections();
        let status = |pair: &HaPair| Some((pair.clone(), self.heard.status(pair, &elections)?));
        Ok(elections.keys().filter_map(status).collect())
    }

    /// Takes no read barrier: a deposed leader can only miss a conflict.
    async fn compare(&self, gateway: u64, samples: &[OriginSample]) -> Result<Vec<u64>, Status> {
        self.check_leads()?;
        Ok(self.heard.origins.lock().compare(gateway, samples))
    }
}
