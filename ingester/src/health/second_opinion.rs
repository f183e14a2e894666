//! Asks another node whether the quorums that this node cannot reach exist.

use std::time::Duration;

use cluster::overview::Overview;
use consensus::Transport;
use proto::meta::OverviewRequest;
use proto::meta::meta_client::MetaClient;
use tokio::time::{Instant, timeout};

use crate::control_plane::observer::{ANSWER_BYTES_MAX, ANSWER_TIMEOUT};

/// Between two questions, each of which makes the peer call all nodes.
const INTERVAL: Duration = Duration::from_secs(2);
/// The time for which a confirmation counts while no peer answers.
const VALIDITY: Duration = Duration::from_secs(15);

/// The answers of peers since this node last reached all quorums.
#[derive(Debug, Default)]
pub(super) struct SecondOpinion {
    asked_at: Option<Instant>,
    questions: usize,
    confirmed_at: Option<Instant>,
    /// Whether the last peer that answered also lacked a quorum.
    pub(super) is_denied: bool,
}

impl SecondOpinion {
    /// Whether a peer has recently confirmed all quorums.
    pub(super) fn confirms_quorum(&self) -> bool {
        self.confirmed_at.is_some_and(|at| at.elapsed() < VALIDITY)
    }

    /// Asks one of the nodes that answer in `overview`.
    pub(super) async fn update(&mut self, overview: &Overview, transport: &Transport) {
        let peers = overview.nodes.iter().filter(|it| it.answers && it.node != overview.node);
        let peers: Vec<u64> = peers.map(|it| it.node).collect();
        if peers.is_empty() || self.asked_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        self.questions += 1;
        if let Some(view) = Box::pin(ask(peers[self.questions % peers.len()], transport)).await {
            self.is_denied = !view.has_all_quorums();
            self.confirmed_at = (!self.is_denied).then(Instant::now);
        }
        self.asked_at = Some(Instant::now());
    }
}

async fn ask(node: u64, transport: &Transport) -> Option<Overview> {
    let channel = transport.channel(node).ok()?;
    let mut client = MetaClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
    let cluster = transport.cluster().clone();
    let call = client.overview(OverviewRequest { cluster, ..OverviewRequest::default() });
    let answer = timeout(ANSWER_TIMEOUT, call).await.ok()?.ok()?;
    serde_json::from_slice(&answer.into_inner().json).ok()
}
