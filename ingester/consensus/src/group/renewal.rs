//! Heartbeats on demand, for a quiescent leader ([`crate::liveness`]).
//!
//! openraft rejects writes unless a quorum has responded to it within its lease. Responses to entries renew the lease of a
//! busy group. After a pause, the first write waits for one round of heartbeats.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use tokio::time::Instant;

use super::run::HEARTBEAT_MS;
use super::{Group, READ_TIMEOUT};
use crate::types::{LeaderId, TypeConfig};

impl<M: Machine> Group<M> {
    /// Waits, for a limited time, until openraft accepts writes. Otherwise it would reject the first one of a new or
    /// idle leader, and the sender would look for another leader.
    pub(super) async fn renew_lease(&self) {
        if self.may_read() {
            return;
        }
        let run = self.run.load_full();
        // The other half is for the write's way to the core.
        let age_max = run.liveness.lease() / 2;
        let is_ready = |now: &RaftMetrics<TypeConfig>| {
            !now.state.is_leader()
                || now.last_quorum_acked.is_some_and(|at| at.elapsed() < age_max)
                || now.membership_config.voter_ids().all(|voter| voter == now.id)
        };
        let must_wait = !is_ready(&run.raft.metrics().borrow_watched());
        if must_wait && !run.liveness.has_lost_quorum(self.leader_id()) {
            // Boxed, or the future of every proposal would be as large as this rare wait.
            let renewed = Box::pin(async {
                self.send_heartbeats().await;
                self.wait_until(is_ready).await
            });
            Box::pin(tokio::time::timeout(READ_TIMEOUT, self.with_heartbeats(renewed))).await.ok();
        }
        run.liveness.expect_response(self.leader_id(), Instant::now());
    }

    /// Repeats heartbeats while `request` waits, because one may be lost or late.
    pub(super) async fn with_heartbeats<F>(&self, request: F) -> F::Output
    where
        F: Future + Send + Unpin,
    {
        let repeat = async {
            loop {
                tokio::time::sleep(Duration::from_millis(HEARTBEAT_MS)).await;
                self.send_heartbeats().await;
            }
        };
        match select(request, pin!(repeat)).await {
            Either::Left((output, _)) | Either::Right((output, _)) => output,
        }
    }

    async fn send_heartbeats(&self) {
        self.run.load().liveness.expect_response(self.leader_id(), Instant::now());
        // The request itself reports a core that has stopped.
        self.raft().trigger().heartbeat().await.ok();
    }

    /// The replica that this one has voted for or follows, which is itself while it leads.
    pub(super) fn leader_id(&self) -> LeaderId {
        self.server_metrics().borrow_watched().vote.leader_id
    }
}
