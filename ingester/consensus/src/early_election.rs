//! An election as soon as the lease has ended, when the leader's process has died, or a follower has started.
//!
//! ```text
//!  leader    ── killed ✕
//!  follower            │ connection breaks ── lease ──┤ early election
//!                                                     └── election timeout ──┤ usual election
//! ```
//!
//! openraft waits for the lease to end and then for the election timeout, since a silent leader may only be slow. That
//! was nearly half of the time without writes. But the kernel closes the connections of a process that has died, and then there
//! is nothing to wait for but the promise to vote for nobody else ([`crate::lease`]).
//!
//! Nothing rests on the guess. A replica only asks for pre-votes, and they are neither requested nor granted
//! while it hears a leader. So it does no harm that all followers of a node try when any connection breaks. They also try
//! after their start, which begins with a lease: when all nodes restart, there is no leader to wait for.

use std::pin::pin;
use std::time::Duration;

use chassis::Tasks;
use futures::future::{join_all, select};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use crate::replicas::{LocalReplica, Replicas};

/// Followers stand one after the other, this part of the lease apart: time enough for an election, so votes are not split.
const TURN_PARTS: u32 = 10;
/// Turns of each follower. At its first one, the lease of another may not have ended yet.
const ROUNDS: u32 = 2;
/// The leader's last message may be applied a moment after its connection has broken.
const MARGIN: Duration = Duration::from_millis(10);

/// Lives as long as another node's stream of heartbeats.
#[derive(Debug)]
pub(crate) struct HeartbeatStream {
    replicas: Replicas,
    tasks: Tasks,
}

impl HeartbeatStream {
    /// One that has begun.
    pub(crate) const fn new(replicas: Replicas, tasks: Tasks) -> Self {
        Self { replicas, tasks }
    }

    /// Whom its messages are for.
    pub(crate) fn replicas(&self) -> Replicas {
        self.replicas.clone()
    }
}

impl Drop for HeartbeatStream {
    fn drop(&mut self) {
        // A node that stops drops its connections, too.
        if self.tasks.stop_token().is_cancelled() || Handle::try_current().is_err() {
            return;
        }
        let mut replicas = Vec::new();
        self.replicas.for_each(|_, replica| replicas.push(replica.clone()));
        begin(replicas, &self.tasks);
    }
}

/// Has the followers among `replicas` ask for pre-votes after one lease from now.
pub(crate) fn begin(replicas: Vec<LocalReplica>, tasks: &Tasks) {
    let now = Instant::now();
    let elections = join_all(replicas.into_iter().map(move |replica| stand(replica, now)));
    let stopping = tasks.stopping();
    tasks.spawn("raft-early-election", async move {
        select(pin!(elections), pin!(stopping)).await;
    });
}

/// Has a follower ask for pre-votes at its turns, as long as it follows the leader that it had at `since`.
async fn stand(replica: LocalReplica, since: Instant) {
    let raft = &replica.raft;
    let watch = raft.server_metrics();
    let then = watch.borrow_watched().clone();
    let Some(leader) = then.current_leader else { return };
    let followers: Vec<u64> =
        then.membership_config.voter_ids().filter(|voter| *voter != leader).collect();
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    for turn in turns(&followers, then.id, lease) {
        sleep_until(since + turn).await;
        let is_same = watch.borrow_watched().vote == then.vote;
        if is_same && replica.vote_rejection().is_some() {
            continue;
        }
        if !is_same || raft.trigger().elect(true).await.is_err() {
            return;
        }
    }
}

/// The delays after which `replica` stands; never if it is not among the `followers` that vote.
fn turns(followers: &[u64], replica: u64, lease: Duration) -> Vec<Duration> {
    let order = (0..ROUNDS).flat_map(|_| followers).zip(0..);
    let own = order.filter(|(follower, _)| **follower == replica);
    own.map(|(_, turn)| lease + MARGIN + lease / TURN_PARTS * turn).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_take_turns_after_the_lease_and_nobody_else_has_one() {
        let turns_ms = |replica| {
            let turns = turns(&[2, 5], replica, Duration::from_millis(600));
            turns.iter().map(Duration::as_millis).collect::<Vec<_>>()
        };
        assert_eq!([2, 5, 1].map(turns_ms), [vec![610, 730], vec![670, 790], vec![]]);
    }
}
