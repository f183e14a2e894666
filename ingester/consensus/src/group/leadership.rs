//! Follows a replica's leadership, so that callers can read it without asking openraft.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chassis::Tasks;
use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Group;
use super::members::leader_node;
use crate::types::TypeConfig;

/// Whether this replica leads.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    pub(super) leads: AtomicBool,
    /// When it began to lead.
    pub(super) since: Mutex<Option<Instant>>,
    /// It is the only voter, leads, and has applied its log. Taken away before another voter joins.
    pub(super) is_alone: AtomicBool,
}

impl Leadership {
    pub(super) fn set_leads(&self, leads: bool) {
        if self.leads.swap(leads, Ordering::AcqRel) != leads {
            *self.since.lock() = leads.then(Instant::now);
        }
        if !leads {
            self.is_alone.store(false, Ordering::Release);
        }
    }
}

impl<M: Machine> Group<M> {
    /// Keeps `leadership` up to date, and lets the node know who leads.
    pub(super) fn follow_leadership(&self, tasks: &Tasks) {
        let mut server = self.server_metrics();
        let id = self.id;
        let leadership = Arc::clone(&self.leadership);
        let environment = Arc::clone(self.transport.environment());
        let changes = self.replicas.changes().clone();
        let mut seen = None;
        let mut look = move |server: &RaftServerMetrics<TypeConfig>| {
            // On a follower, the time of the last contact changes with every message.
            let current = RaftServerMetrics { last_leader_contact: None, ..server.clone() };
            if seen.as_ref() == Some(&current) {
                return;
            }
            seen = Some(current);
            leadership.set_leads(server.state.is_leader());
            changes.send_replace(());
            if let Some(node) = leader_node(server) {
                environment.leader_elected(id, node, server.vote.leader_id.term.0);
            }
        };
        let leadership = Arc::clone(&self.leadership);
        let liveness = self.run.load().liveness.clone();
        let follow = async move {
            look(&server.borrow_watched());
            while server.changed().await.is_ok() {
                look(&server.borrow_watched());
            }
            leadership.set_leads(false);
            liveness.stop();
        };
        let stopping = tasks.stopping();
        let following = tasks.spawn("raft-leadership", async move {
            futures::future::select(std::pin::pin!(follow), std::pin::pin!(stopping)).await;
        });
        *self.following.lock() = Some(following);
    }
}
