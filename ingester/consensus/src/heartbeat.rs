//! How a follower answers a heartbeat: at once, even while it installs a snapshot.
//!
//! openraft's answers wait behind an installation, which can take many seconds. If the quorum needs that follower, its
//! leader would refuse reads, and fall silent so that another one is elected. But a heartbeat only asks whether the
//! follower still follows this leader, and openraft's core knows that as soon as it has seen the heartbeat.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::{Instant as _, Raft, RaftState};
use tokio::time::Instant;

use crate::replicas::MessageRefusal;
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

/// An answer that takes longer is queued behind other work. Most come sooner, and cost one message to the core.
const PROMPT_TIMEOUT: Duration = Duration::from_millis(10);

/// Passes a heartbeat to `raft`, and returns the answer for its sender.
///
/// # Errors
/// When the replica has stopped.
pub(crate) async fn answer(
    raft: &Raft<TypeConfig, StateMachine>,
    heartbeat: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendResult<TypeConfig>, MessageRefusal> {
    let AppendEntriesRequest { vote: leads_by, prev_log_id: previous, .. } = heartbeat;
    let came = Instant::now();
    let mut answer = pin!(raft.append_entries(heartbeat));
    if let Ok(answer) = tokio::time::timeout(PROMPT_TIMEOUT, &mut answer).await {
        return Ok(answer?);
    }
    let follows = move |state: &RaftState<TypeConfig>| {
        let heard = state.vote_last_modified();
        *state.vote_ref() == leads_by && heard.is_some_and(|at| at.elapsed() <= came.elapsed())
    };
    // A refusal that is ready takes precedence.
    match select(answer, pin!(raft.with_raft_state(follows))).await {
        Either::Left((answer, _)) => Ok(answer?),
        Either::Right((Ok(true), _)) => Ok(Ok(previous)),
        Either::Right((_, answer)) => Ok(answer.await?),
    }
}
