//! How a follower answers a heartbeat: at once, however slow its disk is.
//!
//! openraft answers only once everything that it took before is synced, entries of the same leader among them. On a
//! slow disk that takes longer than the leader waits. The leader would conclude that nobody hears it, refuse writes,
//! and fall silent until another one is elected, which would fare no better. But a heartbeat only asks whether the
//! follower still follows this leader, and openraft's core knows that as soon as it has seen the heartbeat.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use openraft::{Instant as _, Raft, RaftState};
use tokio::time::Instant;

use crate::replicas::MessageRefusal;
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

/// An answer that takes longer waits for the disk. Most come sooner, and cost one message to the core.
const PROMPT_TIMEOUT: Duration = Duration::from_millis(10);

/// Passes a heartbeat to `raft`, and returns the answer for its sender.
///
/// # Errors
/// When the replica has stopped.
pub(crate) async fn answer(
    raft: &Raft<TypeConfig, StateMachine>,
    heartbeat: AppendEntriesRequest<TypeConfig>,
) -> Result<StreamAppendResult<TypeConfig>, MessageRefusal> {
    let (leads_by, previous, came) = (heartbeat.vote, heartbeat.prev_log_id, Instant::now());
    let mut answer = pin!(raft.append_entries(heartbeat));
    // A heartbeat has no entries, so what matches is what came before them.
    let matches = |answer: openraft::raft::AppendEntriesResponse<TypeConfig>| {
        answer.into_stream_result(previous, previous)
    };
    if let Ok(answer) = tokio::time::timeout(PROMPT_TIMEOUT, &mut answer).await {
        return Ok(matches(answer?));
    }
    let follows = move |state: &RaftState<TypeConfig>| {
        let heard = state.vote_last_modified();
        *state.vote_ref() == leads_by && heard.is_some_and(|at| at.elapsed() <= came.elapsed())
    };
    // A refusal waits for no disk, so it comes before this.
    match select(answer, pin!(raft.with_raft_state(follows))).await {
        Either::Left((answer, _)) => Ok(matches(answer?)),
        Either::Right((Ok(true), _)) => Ok(Ok(previous)),
        Either::Right((_, answer)) => Ok(matches(answer.await?)),
    }
}
