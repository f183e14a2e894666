//! Replicas that stay closed, because what they have on disk is not what they have acknowledged.
//!
//! While others have it, this costs the cluster a copy for a while, and not a node. The replica does not
//! run: it would vote without knowing what it has promised. The meta group's table gives its place to a new
//! one on the same node, which gets everything from the others.
//!
//! ```text
//!  damaged ─► closed ─► table: replaced ─► new one opened, filled, votes ─► table: settled ─► files deleted
//! ```
//!
//! Invariant: its files stay until the partition's leader has told the table that the group consists of
//! others. So the last copy of anything is never deleted, however wrong this node may be about the others.

use std::collections::BTreeMap;
use std::time::Duration;

use chassis::Backoff;
use consensus::{GroupId, Members};
use model::PartitionId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::meta::table::{Partition, Table};

/// The delays between attempts at something that keeps failing.
const BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_mins(5)).with_factor(4.0);
/// After this long without a failure, the delays start again.
const WELL: Duration = Duration::from_secs(60 * 60);

/// The replicas of a node that are not to be opened, by their own ids: one that copies a partition goes by the
/// name of that one's group until it has everything.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    closed: Mutex<BTreeMap<u64, RepairPlan>>,
    /// Those that have stopped by themselves, and when each may be opened again.
    stopped: Mutex<BTreeMap<u64, Cooldown>>,
    /// Partitions of which a replica was made anew here, and when the next one may be.
    replaced: Mutex<BTreeMap<PartitionId, Cooldown>>,
}

/// What is to become of a closed replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepairPlan {
    /// The others carry its partition on: another one is to take its place.
    Replace,
    /// The others cannot do without it. A person has to decide what to give up.
    AskOperator,
}

/// Between two attempts at something that fails again and again.
#[derive(Debug, Default)]
pub(crate) struct Cooldown {
    /// When the last one ends, and the lengths of the next ones.
    last: Option<(Instant, Backoff)>,
}

impl Cooldown {
    /// Whether it is time for an attempt. If so, a rest begins with it.
    pub(crate) fn may_try(&mut self, now: Instant) -> bool {
        let is_over = self.is_over(now);
        if is_over {
            self.begin(now);
        }
        is_over
    }

    fn is_over(&self, now: Instant) -> bool {
        self.last.as_ref().is_none_or(|(end, _)| now >= *end)
    }

    /// Begins the next one.
    fn begin(&mut self, now: Instant) {
        if !self.has_tried(now) {
            self.last = None;
        }
        let (end, backoff) = self.last.get_or_insert((now, BACKOFF));
        *end = now + backoff.next_delay();
    }

    /// Whether there was an attempt, and not long ago.
    fn has_tried(&self, now: Instant) -> bool {
        self.last.as_ref().is_some_and(|(end, _)| now - *end < WELL)
    }
}

impl Quarantine {
    /// What is to become of a replica; `None` when it is not closed.
    pub(crate) fn repair_plan(&self, id: GroupId) -> Option<RepairPlan> {
        self.closed.lock().get(&id.replica).copied()
    }

    /// The replica is not opened any more.
    pub(crate) fn close(&self, id: GroupId, plan: RepairPlan) {
        self.closed.lock().insert(id.replica, plan);
    }

    /// A replica has stopped by itself, or was not opened. Tells whether it does so again although it was opened anew:
    /// the reason shows in nothing that is checked then, and may come back each time.
    pub(crate) fn stops(&self, id: GroupId, now: Instant) -> bool {
        self.stopped.lock().entry(id.replica).or_default().has_tried(now)
    }

    /// Whether a replica may be opened now. One that has stopped rests, longer each time.
    pub(crate) fn may_open(&self, id: GroupId, now: Instant) -> bool {
        self.stopped.lock().get_mut(&id.replica).is_none_or(|rest| rest.may_try(now))
    }

    /// Whether a replica of the partition may be made anew here. If the new one fails as well, the node may be to blame,
    /// and others send a whole copy each time: so the next one waits, longer each time.
    pub(crate) fn may_replace(&self, partition: PartitionId, now: Instant) -> bool {
        self.replaced.lock().get(&partition).is_none_or(|rest| rest.is_over(now))
    }

    /// A replica of the partition is made anew here.
    pub(crate) fn replaces(&self, partition: PartitionId, now: Instant) {
        self.replaced.lock().entry(partition).or_default().begin(now);
    }

    /// Those that are closed, by their ids.
    #[cfg(test)]
    pub(crate) fn closed(&self) -> Vec<u64> {
        self.closed.lock().keys().copied().collect()
    }

    /// The replica is deleted.
    pub(crate) fn forget(&self, id: GroupId) {
        self.closed.lock().remove(&id.replica);
        self.stopped.lock().remove(&id.replica);
    }
}

/// What may become of a damaged replica of `partition`, judged by what the table says of the others and by the `members`
/// of its group when the replica last heard of them.
pub(crate) fn repair_plan(
    table: &Table,
    partition: &Partition,
    id: GroupId,
    members: &Members,
) -> RepairPlan {
    if table.copied_by(partition.id).is_some() {
        // The partition that it is made from has everything.
        return RepairPlan::Replace;
    }
    let is_other = |replica: u64| replica != id.replica;
    let others = partition.replicas.iter().filter(|replica| is_other(replica.id)).count();
    // It may have heard of nobody yet, or be unable to tell: then the table alone has to do.
    let (voting, all) = match members.voters.len() {
        0 => (others, others + 1),
        all => (members.voters.keys().filter(|voter| is_other(**voter)).count(), all),
    };
    if others > 0 && 2 * voting > all { RepairPlan::Replace } else { RepairPlan::AskOperator }
}

#[cfg(test)]
mod tests;
