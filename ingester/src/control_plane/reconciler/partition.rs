//! What a partition's leader does about who belongs to its group.
//!
//! Invariant: no complete copy is given up while one of those that stay lacks something.

use std::collections::BTreeSet;
use std::time::Duration;

use chassis::telemetry::list;
use consensus::Members;
use model::PartitionId;
use model::machine::ReplicaLocation;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::disk;
use super::leadership::Leadership;
use super::pace::Outcome;
use crate::control_plane::split::steps::without_split_learners;
use crate::data_path::forwarding::progress::ForwardingProgress;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Duty, Partition, Table};
use crate::meta::{MetaCommand, placement};
use crate::partitions::LocalPartition;
use crate::planted::{self, Bug};

/// The next thing that is missing.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PartitionStep {
    /// Everything is as it should be.
    Done,
    /// Replicas have to catch up first, or to agree on who belongs to the group.
    Wait,
    /// Have this replica, on this node, listen.
    AddLearner(u64, u64),
    /// Have exactly these vote.
    SetVoters(BTreeSet<u64>),
    /// Have this one, which only listens, leave.
    RemoveLearner(u64),
    /// Have this one lead.
    TransferLeadership(u64),
    /// Say that the partition lives on these nodes, and leaves all others.
    Leave(Vec<u64>),
    /// Say that those who have left may be deleted.
    ConfirmReplicas(Vec<u64>),
}

/// How far a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has nearly everything, and answers.
    Ready,
    /// It lacks something, or is away for a moment.
    Behind,
    /// Its node has left, or stays away.
    Lost,
}

/// What the leader of a partition knows.
pub(super) struct PartitionInputs<'a> {
    /// What the table says of it.
    pub(super) partition: &'a Partition,
    /// The replicas that it is to end up with.
    pub(super) lasting: &'a [ReplicaLocation],
    /// Who belongs to its group.
    pub(super) members: &'a Members,
    /// The replica that leads.
    pub(super) own: u64,
    /// How far the others are.
    pub(super) progress: &'a dyn Fn(u64) -> Progress,
}

/// Takes one step towards what the table says of the partition. Who is silent for `replace_after` is not waited for.
pub(super) async fn lead(
    local: &LocalPartition,
    table: &Table,
    meta: &MetaAccess,
    replace_after: Duration,
    leadership: &mut Leadership,
    forwarding: &ForwardingProgress,
) -> Outcome {
    let Some(partition) = table.partition(local.id) else { return Outcome::Waiting };
    let group = &local.group;
    let own = group.id().replica;
    // A node that has just started may not know yet who was taken in last. By its old table it would let them go.
    if !table.knows(&group.members()) && !planted::has(Bug::MembersByOldTable) {
        return Outcome::Waiting;
    }
    let members = &without_split_learners(group.members(), table, local.id);
    let lasting = &placement::lasting(table, partition);
    let silent = leadership.silent_for(replace_after, local, members);
    let progress = |replica: u64| {
        let has_left = |node| table.node(node).is_some_and(|node| node.duty == Duty::Gone);
        match members.node(replica) {
            _ if group.is_caught_up(replica) => Progress::Ready,
            Some(node) if has_left(node) || silent.contains(&replica) => Progress::Lost,
            _ => Progress::Behind,
        }
    };
    let step = PartitionInputs { partition, lasting, members, own, progress: &progress }.next();
    if step == PartitionStep::Wait {
        let (voters, learners) = (list(members.voters.keys()), list(members.learners.keys()));
        debug!(
            partition = local.id.0,
            voters,
            learners,
            silent = list(&silent),
            "partition is waiting for its replicas"
        );
    }
    take_step(step, local, lasting, meta, leadership, forwarding).await
}

async fn take_step(
    step: PartitionStep,
    local: &LocalPartition,
    lasting: &[ReplicaLocation],
    meta: &MetaAccess,
    leadership: &mut Leadership,
    forwarding: &ForwardingProgress,
) -> Outcome {
    let (group, id, own) = (&local.group, local.id.0, local.group.id().replica);
    let done = match step {
        // The replica that should lead may not be ready yet.
        PartitionStep::Done => {
            return Outcome::waiting_if(lasting.first().is_none_or(|it| it.id != own));
        }
        PartitionStep::Wait => return Outcome::Waiting,
        PartitionStep::AddLearner(replica, node) => {
            info!(partition = id, replica, node, "adding a new replica");
            group.add_learner(replica, node).await
        }
        PartitionStep::RemoveLearner(replica) => group.remove_learner(replica).await,
        PartitionStep::SetVoters(voters) => {
            info!(partition = id, voters = list(&voters), "changing the replicas of a partition");
            group.set_voters(voters, false).await
        }
        PartitionStep::TransferLeadership(replica) => {
            // Who is not well has given it away; one that has to go cannot choose.
            let stays = lasting.iter().any(|known| known.id == own);
            let node = group.members().node(replica).unwrap_or_default();
            let is_time = leadership.may_hand_over(Instant::now());
            if stays && !(is_time && disk::may_lead(meta, node).await) {
                return Outcome::Waiting;
            }
            forwarding.hand_over(local).await;
            if group.transfer_leadership_to(replica).await {
                leadership.has_handed_over(Instant::now());
                info!(partition = id, replica, "transferred leadership to another replica");
            }
            return Outcome::Waiting;
        }
        PartitionStep::Leave(nodes) => {
            return propose(meta, local.id, MetaCommand::Place { partition: local.id, nodes })
                .await;
        }
        PartitionStep::ConfirmReplicas(replicas) => {
            let command = MetaCommand::ConfirmReplicas { partition: local.id, replicas };
            return propose(meta, local.id, command).await;
        }
    };
    if let Err(error) = done {
        warn!(partition = id, %error, "failed to change the replicas of a partition");
        return Outcome::Waiting;
    }
    Outcome::Advanced
}

/// If the table changes, that brings the next pass.
async fn propose(meta: &MetaAccess, partition: PartitionId, command: MetaCommand) -> Outcome {
    if let Err(error) = meta.execute(&command).await {
        warn!(partition = partition.0, %error, "failed to delete removed replicas; will retry");
    }
    Outcome::Waiting
}

impl PartitionInputs<'_> {
    /// What to do next.
    pub(super) fn next(&self) -> PartitionStep {
        let Self { partition, lasting, members, own, .. } = *self;
        if members.is_proposed {
            // They may still be who they were before: nobody has left yet.
            return PartitionStep::Wait;
        }
        let is_new = |replica: &&ReplicaLocation| members.node(replica.id).is_none();
        if let Some(new) = lasting.iter().find(is_new) {
            return PartitionStep::AddLearner(new.id, new.node);
        }
        let wanted: BTreeSet<u64> = lasting.iter().map(|replica| replica.id).collect();
        let voters: BTreeSet<u64> = members.voters.keys().copied().collect();
        // A leader that has to go stays until another one has taken over.
        let mut target = wanted.clone();
        target.insert(own);
        if members.is_changing || voters != target {
            let is_ready = self.may_vote(&target, &voters);
            return if is_ready { PartitionStep::SetVoters(target) } else { PartitionStep::Wait };
        }
        if let Some(stray) = members.learners.keys().find(|replica| !wanted.contains(replica)) {
            return PartitionStep::RemoveLearner(*stray);
        }
        if !wanted.contains(&own) {
            let other = lasting.iter().find(|replica| self.is_ready(replica.id));
            return other
                .map_or(PartitionStep::Wait, |other| PartitionStep::TransferLeadership(other.id));
        }
        if lasting.len() < partition.replicas.len() {
            return PartitionStep::Leave(lasting.iter().map(|replica| replica.node).collect());
        }
        if !partition.leaving.is_empty() {
            return PartitionStep::ConfirmReplicas(wanted.into_iter().collect());
        }
        let first = lasting.first().filter(|first| first.id != own && self.is_ready(first.id));
        first.map_or(PartitionStep::Done, |first| PartitionStep::TransferLeadership(first.id))
    }

    fn is_ready(&self, replica: u64) -> bool {
        replica == self.own || (self.progress)(replica) == Progress::Ready
    }

    /// Whether `target` may vote instead of `voters`: the new ones have to be ready, and when some leave, all.
    fn may_vote(&self, target: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> bool {
        let some_leave = !self.members.is_changing && !voters.is_subset(target);
        let lacks = |replica: &&u64| {
            (some_leave || !voters.contains(*replica)) && !self.is_ready(**replica)
        };
        let lacking: Vec<u64> = target.iter().filter(lacks).copied().collect();
        if lacking.is_empty() {
            return true;
        }
        // The table takes no other plan while replicas are leaving. So whoever is lost just then votes as well, if
        // the others can do without, and is replaced later.
        let ready = target.iter().filter(|replica| self.is_ready(**replica)).count();
        !self.partition.leaving.is_empty()
            && 2 * ready > target.len()
            && lacking.iter().all(|replica| (self.progress)(*replica) == Progress::Lost)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn replicas(ids: &[u64]) -> Vec<ReplicaLocation> {
        ids.iter().map(|id| ReplicaLocation { id: *id, node: *id }).collect()
    }

    /// Replicas with the ids of their nodes.
    fn partition(ids: &[u64], leaving: &[u64]) -> Partition {
        let (replicas, leaving) = (replicas(ids), replicas(leaving));
        Partition { id: PartitionId(0), generation: 1, replicas, leaving }
    }

    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let nodes = |ids: &[u64]| ids.iter().map(|id| (*id, *id)).collect::<BTreeMap<_, _>>();
        Members { voters: nodes(voters), learners: nodes(learners), ..Members::default() }
    }

    fn voters(ids: &[u64]) -> PartitionStep {
        PartitionStep::SetVoters(ids.iter().copied().collect())
    }

    /// The next step while these replicas are not ready.
    fn next(
        partition: &Partition,
        members: &Members,
        own: u64,
        lacking: &[(u64, Progress)],
    ) -> PartitionStep {
        next_of(partition, &partition.replicas, members, own, lacking)
    }

    fn next_of(
        partition: &Partition,
        lasting: &[ReplicaLocation],
        members: &Members,
        own: u64,
        lacking: &[(u64, Progress)],
    ) -> PartitionStep {
        let progress = |replica: u64| {
            let found = lacking.iter().find(|(lacking, _)| *lacking == replica);
            found.map_or(Progress::Ready, |(_, progress)| *progress)
        };
        PartitionInputs { partition, lasting, members, own, progress: &progress }.next()
    }

    #[test]
    fn a_partition_grows_only_by_replicas_that_have_caught_up() {
        let partition = partition(&[1, 2, 3], &[]);
        let next = |members: &Members, lacking: &[_]| next(&partition, members, 1, lacking);
        assert_eq!(next(&members(&[1], &[]), &[]), PartitionStep::AddLearner(2, 2));
        assert_eq!(next(&members(&[1], &[2]), &[]), PartitionStep::AddLearner(3, 3));
        assert_eq!(next(&members(&[1], &[2, 3]), &[(3, Progress::Behind)]), PartitionStep::Wait);
        assert_eq!(next(&members(&[1], &[2, 3]), &[]), voters(&[1, 2, 3]));
        assert_eq!(next(&members(&[1, 2, 3], &[]), &[]), PartitionStep::Done);
        let half = Members { is_changing: true, ..members(&[1, 2, 3], &[]) };
        assert_eq!(next(&half, &[]), voters(&[1, 2, 3]), "a half change is completed");
    }

    #[test]
    fn a_copy_is_given_up_only_when_all_that_stay_are_complete() {
        let (partition, lasting) = (partition(&[1, 2, 4, 3], &[]), replicas(&[1, 2, 4]));
        let next =
            |members: &Members, lacking: &[_]| next_of(&partition, &lasting, members, 1, lacking);
        assert_eq!(next(&members(&[1, 2, 3], &[]), &[]), PartitionStep::AddLearner(4, 4));
        for lacking in [(4, Progress::Behind), (2, Progress::Behind), (2, Progress::Lost)] {
            assert_eq!(next(&members(&[1, 2, 3], &[4]), &[lacking]), PartitionStep::Wait);
        }
        assert_eq!(next(&members(&[1, 2, 3], &[4]), &[]), voters(&[1, 2, 4]));
        let proposed = Members { is_proposed: true, ..members(&[1, 2, 4], &[]) };
        assert_eq!(next(&proposed, &[]), PartitionStep::Wait, "3 may be needed again");
        assert_eq!(next(&members(&[1, 2, 4], &[]), &[]), PartitionStep::Leave(vec![1, 2, 4]));
    }

    #[test]
    fn a_leader_that_leaves_hands_over_first() {
        let partition = partition(&[4, 2, 3], &[1]);
        let next = |members: &Members, own| next(&partition, members, own, &[]);
        assert_eq!(next(&members(&[1, 2, 3], &[4]), 1), voters(&[1, 2, 3, 4]));
        assert_eq!(next(&members(&[1, 2, 3, 4], &[]), 1), PartitionStep::TransferLeadership(4));
        assert_eq!(next(&members(&[1, 2, 3, 4], &[]), 4), voters(&[2, 3, 4]));
        assert_eq!(next(&members(&[2, 3, 4], &[1]), 4), PartitionStep::RemoveLearner(1));
        assert_eq!(
            next(&members(&[2, 3, 4], &[]), 4),
            PartitionStep::ConfirmReplicas(vec![2, 3, 4])
        );
    }

    #[test]
    fn a_replica_that_is_lost_while_others_leave_is_not_waited_for() {
        let partition = partition(&[1, 2, 8], &[7]);
        let next = |lacking: &[_]| next(&partition, &members(&[1, 2, 7], &[8]), 1, lacking);
        assert_eq!(next(&[(8, Progress::Behind)]), PartitionStep::Wait);
        assert_eq!(next(&[(8, Progress::Lost)]), voters(&[1, 2, 8]));
        let both = [(2, Progress::Lost), (8, Progress::Lost)];
        assert_eq!(next(&both), PartitionStep::Wait, "the rest would be no majority");
    }

    #[test]
    fn whoever_should_lead_does_once_it_can() {
        let partition = partition(&[2, 1], &[]);
        let members = members(&[1, 2], &[]);
        assert_eq!(next(&partition, &members, 1, &[]), PartitionStep::TransferLeadership(2));
        assert_eq!(next(&partition, &members, 1, &[(2, Progress::Behind)]), PartitionStep::Done);
    }
}
