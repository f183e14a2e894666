//! Reports an entry of `--cluster.peers` that belongs to another cluster, as when empty nodes have created a second one.
//!
//! The addresses of responding members are skipped, so a healthy cluster usually makes no calls.

use std::time::Duration;

use chassis::grpc::Dialer;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use cluster::overview::Overview;
use futures::future::join_all;
use tokio::time::Instant;
use uuid::Uuid;

use crate::control_plane::membership::ClusterMembership;
use crate::status::health::hello;

/// The least time between two calls to a peer.
const INTERVAL: Duration = Duration::from_secs(15);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The periodic check of the peers.
#[derive(Debug)]
pub(super) struct ForeignPeers {
    problem: ProblemHandle,
    asked: Option<Instant>,
}

impl ForeignPeers {
    pub(super) fn new(problems: &Problems) -> Self {
        Self { problem: problems.handle(ProblemKind::ConfigInvalid).logged(), asked: None }
    }

    /// Updates the problem in the background, so that silent peers do not delay the health check.
    pub(super) fn check(&mut self, membership: &ClusterMembership, overview: &Overview) {
        let mut peers = membership.config.peers.clone();
        peers.retain(|peer| !overview.nodes.iter().any(|it| it.answers && it.address == *peer));
        if peers.is_empty() {
            self.problem.clear();
            return;
        }
        if self.asked.is_some_and(|asked| asked.elapsed() < INTERVAL) {
            return;
        }
        self.asked = Some(Instant::now());
        let problem = self.problem.clone();
        let dialer = membership.dialer.clone();
        let own = overview.cluster.clone();
        membership.dialer.tasks().spawn_until_stopping("foreign-peers", async move {
            let messages = join_all(peers.iter().map(|peer| ask(&dialer, peer, &own))).await;
            problem.report(messages.into_iter().flatten().next());
        });
    }
}

/// Returns the problem's message if `peer` responds as a member of another cluster than `own`.
async fn ask(dialer: &Dialer, peer: &str, own: &str) -> Option<String> {
    let channel = dialer.channel(peer).ok()?;
    let answer = hello(channel, ANSWER_TIMEOUT).await?;
    let other = Uuid::from_slice(&answer.cluster).ok()?.to_string();
    (other != own).then(|| {
        format!(
            "{peer} in --cluster.peers belongs to another cluster ({other}), which may also accept writes; correct the \
             flag, or stop all nodes of the unwanted cluster, move their data directories aside for an import, and start \
             them with a node of the remaining cluster added to --cluster.peers"
        )
    })
}
