//! What the leaders of two partitions do while one is made from the other: see [`head::split`].
//!
//! Each look compares the table with what the leader's own group has, and takes the next step that is
//! missing. So it does not matter who leads by now, or where a node stopped.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Members;
use head::command::{encode_deletes, encode_forget_foreign, encode_split, encode_split_end};
use head::split::{CurrentSplit, Ownership, Split, SplitEnd};
use model::{PartitionId, Region};
use tracing::{info, warn};

use super::watchdog;
use crate::data_path::forwarding::progress::ForwardingProgress;
use crate::data_path::misplaced;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Partition, Table};
use crate::partitions::LocalPartition;
use crate::planted::{self, Bug};

/// Series that a partition looks at in one command to forget what has left. Readers and writers wait for some
/// ten milliseconds.
const FORGET_SERIES: u32 = 1 << 16;

/// What is known of a partition that this node leads.
struct SplitInputs<'a> {
    table: &'a Table,
    partition: &'a Partition,
    members: &'a Members,
    ownership: &'a Ownership,
    is_caught_up: &'a dyn Fn(u64) -> bool,
}

/// The next thing that is missing.
#[derive(Debug, PartialEq, Eq)]
enum SplitStep {
    /// Nothing is, or others have to do something first.
    None,
    /// Wait for the new group, while writes to its region are rejected. The [`watchdog`] limits that time.
    Wait,
    /// Have this replica, on this node, listen.
    AddLearner(u64, u64),
    /// Part from those who listen.
    BeginSplit(Split),
    /// End the split.
    EndSplit(SplitEnd),
    /// Have the partition forget series that nobody sees.
    ForgetForeign,
    /// Have the table know something.
    ChangeTable(MetaCommand),
}

/// Leaves those out who only listen to `id` until they have what another partition needs.
pub(crate) fn without_split_learners(
    mut members: Members,
    table: &Table,
    id: PartitionId,
) -> Members {
    let copying = table.successor(id).filter(|(_, origin)| !origin.is_copied);
    for learner in copying.iter().flat_map(|(new, _)| &new.replicas) {
        members.learners.remove(&learner.id);
    }
    members
}

/// Takes one step for a partition that this node leads. Returns whether a split still has steps to take.
pub(crate) async fn lead(
    local: &LocalPartition,
    table: &Table,
    meta: &MetaAccess,
    forwarding: &ForwardingProgress,
) -> bool {
    let Some(partition) = table.partition(local.id) else { return false };
    let (group, ownership) = (&local.group, local.group.machine().ownership());
    let (members, is_caught_up) = (group.members(), |replica| group.is_caught_up(replica));
    let (members, is_caught_up) = (&members, &is_caught_up);
    let step =
        SplitInputs { table, partition, members, ownership: &ownership, is_caught_up }.next();
    // Only the sole voter knows that no newer table exists, and `table` is older than `ownership`.
    let lost = |newest: &Table| reclaim(newest, local.id, &ownership);
    let step = match meta.group.may_read().then(|| meta.group.machine().with_table(lost)) {
        Some(Some(command)) => {
            warn!(
                partition = local.id.0,
                "a recovery has lost a split; series that had moved to the new partition may lack their earlier samples"
            );
            SplitStep::ChangeTable(command)
        }
        _ => after_misplaced(step, local, &ownership, table).await,
    };
    let id = local.id.0;
    let done = match step {
        SplitStep::None => return false,
        SplitStep::Wait => return true,
        SplitStep::AddLearner(replica, node) => {
            info!(partition = id, replica, node, "replica is copying data for a split");
            group.add_learner(replica, node).await
        }
        SplitStep::BeginSplit(split) => {
            let judgment = meta.fitness.judgment();
            let is_any_sick = split.replicas.iter().any(|replica| judgment.is_sick(replica.node));
            // A node that is starting or stopping replicates, but does not start the new group.
            if is_any_sick || watchdog::probe_replicas(&split, &meta.transport).await.is_none() {
                return true;
            }
            forwarding.hand_over(local).await;
            info!(partition = id, new = split.to.0, "splitting a partition");
            group.execute(encode_split(&split).into()).await.map(|_| ())
        }
        SplitStep::EndSplit(end) => {
            info!(partition = id, region = %end.region, "ending a split; the partition keeps a region");
            group.execute(encode_split_end(&end).into()).await.map(|_| ())
        }
        SplitStep::ForgetForeign => {
            group.execute(encode_forget_foreign(FORGET_SERIES).into()).await.map(|_| ())
        }
        // Deletes are confirmed without a partition that is being copied, so it needs them before its first read.
        SplitStep::ChangeTable(MetaCommand::ConfirmReplicas { .. })
            if group.machine().deletes().version < table.deletes.version =>
        {
            group.execute(encode_deletes(&table.deletes).into()).await.map(|_| ())
        }
        SplitStep::ChangeTable(command) => {
            change_table(meta, local.id, &command).await;
            return true;
        }
    };
    if let Err(error) = done {
        warn!(partition = id, %error, "split step failed; will retry");
    }
    true
}

async fn change_table(meta: &MetaAccess, id: PartitionId, command: &MetaCommand) {
    match meta.execute(command).await {
        Ok(_) => info!(partition = id.0, "split advanced: {}", described(command)),
        Err(error) => warn!(partition = id.0, %error, "split step failed; will retry"),
    }
}

/// The command for a partition that has come further in a split than the newest `table`. After `varve cluster recover`, the
/// survivor may have neither the end of that split in its table, nor a replica of the new partition.
fn reclaim(table: &Table, id: PartitionId, ownership: &Ownership) -> Option<MetaCommand> {
    let replicas = ownership.split.iter().flat_map(|current| &current.split.replicas);
    let replica = replicas.map(|replica| replica.id).max().unwrap_or_default();
    let is_ahead = ownership.epoch > table.ownership_epoch(id) || replica >= table.next_replica;
    let command = MetaCommand::Reclaim { partition: id, newest: replica.max(ownership.epoch) };
    (is_ahead && table.scales() && table.partition(id).is_some()).then_some(command)
}

/// Has `step` wait for series that belong to other partitions: they would be in neither half, and be forgotten. Once
/// there are none, the partition takes no others, and is looked through again before it is split.
async fn after_misplaced(
    step: SplitStep,
    local: &LocalPartition,
    ownership: &Ownership,
    table: &Table,
) -> SplitStep {
    let has_been_split = ownership.epoch > 0;
    if has_been_split || !matches!(step, SplitStep::BeginSplit(_) | SplitStep::ForgetForeign) {
        return step;
    }
    let region = Arc::new(table.region_of(local.id));
    match (misplaced::has_any(local, &region).await, step) {
        (Ok(false), SplitStep::BeginSplit(_)) if ownership.region.is_none() => {
            SplitStep::EndSplit(SplitEnd {
                split_entry: 0,
                epoch: 0,
                region: Region::clone(&region),
            })
        }
        // While it is split, older nodes would not show what leaves if there were still something to forget.
        (Ok(false), SplitStep::BeginSplit(_)) if ownership.foreign_from_page.is_some() => {
            SplitStep::ForgetForeign
        }
        (Ok(false), step) => step,
        (Ok(true) | Err(_), _) => SplitStep::None,
    }
}

impl SplitInputs<'_> {
    fn next(&self) -> SplitStep {
        let id = self.partition.id;
        let epoch = self.table.ownership_epoch(id);
        // Others have taken steps that this node has not heard of. To go back would lose what was written since.
        if self.ownership.epoch > epoch || !self.knows_split() {
            return SplitStep::None;
        }
        if self.table.copied_by(id).is_some() {
            return self.next_of_copy(epoch);
        }
        match self.table.successor(id) {
            Some((new, origin)) if !origin.is_copied => self.next_before_split(new),
            _ if self.ownership.epoch < epoch || self.ownership.split.is_some() => {
                self.end_split(epoch)
            }
            Some((new, _)) => {
                SplitStep::ChangeTable(MetaCommand::AssignSlots { partition: new.id })
            }
            None if self.ownership.foreign_from_page.is_some() => SplitStep::ForgetForeign,
            None => SplitStep::None,
        }
    }

    /// Whether the table is as new as the split, if there is one. Replica ids are given in order, with the
    /// command that lists them: those that it has given out and does not list have been given up for good.
    fn knows_split(&self) -> bool {
        let current = self.ownership.split.iter();
        let mut replicas = current.flat_map(|current| &current.split.replicas);
        replicas.all(|replica| replica.id < self.table.next_replica)
    }

    /// Once all of the new partition's replicas vote, it lets go of what is not its own, and is ready to be
    /// read.
    fn next_of_copy(&self, epoch: u64) -> SplitStep {
        let replicas: BTreeSet<u64> = self.partition.replicas.iter().map(|each| each.id).collect();
        let is_whole = !self.members.is_changing
            && self.members.learners.is_empty()
            && self.members.voters.keys().eq(&replicas);
        if !is_whole {
            return SplitStep::None;
        }
        if self.ownership.epoch < epoch {
            return self.end_split(epoch);
        }
        let (partition, replicas) = (self.partition.id, replicas.into_iter().collect());
        SplitStep::ChangeTable(MetaCommand::ConfirmReplicas { partition, replicas })
    }

    fn next_before_split(&self, new: &Partition) -> SplitStep {
        if let Some(CurrentSplit { split, .. }) = &self.ownership.split {
            // With other replicas it begins anew: until they are ready, nothing leaves.
            let is_same = split.to == new.id && split.replicas == new.replicas;
            return if is_same { SplitStep::Wait } else { self.end_split(self.ownership.epoch) };
        }
        let lacks = |replica: u64| self.members.node(replica).is_none();
        if let Some(learner) = new.replicas.iter().find(|replica| lacks(replica.id)) {
            return SplitStep::AddLearner(learner.id, learner.node);
        }
        let is_ready = new.replicas.iter().all(|replica| (self.is_caught_up)(replica.id));
        if self.members.is_changing || !is_ready {
            return SplitStep::None;
        }
        let (replicas, region) = (new.replicas.clone(), self.leaving_region(new.id));
        SplitStep::BeginSplit(Split { to: new.id, replicas, region })
    }

    /// What is not written to from here on, until `new` has it.
    fn leaving_region(&self, new: PartitionId) -> Region {
        if planted::has(Bug::TakesWhatHasLeft) {
            return Region::default();
        }
        self.table.region_of(new)
    }

    fn end_split(&self, epoch: u64) -> SplitStep {
        let split_entry = self.ownership.split_entry();
        SplitStep::EndSplit(SplitEnd {
            split_entry,
            epoch,
            region: self.table.region_of(self.partition.id),
        })
    }
}

const fn described(command: &MetaCommand) -> &'static str {
    match command {
        MetaCommand::ConfirmReplicas { .. } => "replicas have copied the partition",
        MetaCommand::AssignSlots { .. } => "the new partition receives its series",
        MetaCommand::Reclaim { .. } => "the partition takes back the region of a lost split",
        _ => "the cluster's table has changed",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::{Cut, Key};

    use super::*;
    use crate::meta::scrapers::ClusterFeature;
    use crate::meta::splits::{SplitOrigin, SplitState};
    use model::machine::ReplicaLocation;

    const OLD: PartitionId = PartitionId(0);
    const NEW: PartitionId = PartitionId(1);

    fn replicas(ids: &[u64]) -> Vec<ReplicaLocation> {
        ids.iter().map(|id| ReplicaLocation { id: *id, node: id % 10 }).collect()
    }

    /// Partition 0 on three nodes, half of which becomes partition 1 with these replicas.
    fn table_during_split(new: &[u64], is_copied: bool) -> Table {
        let partition =
            |id, ids| Partition { id, generation: 1, replicas: replicas(ids), leaving: Vec::new() };
        let origin = Some(SplitOrigin { partition: OLD, cut: Cut::Slots, is_copied });
        let mut table = Table {
            next_replica: 30,
            partitions: vec![partition(OLD, &[1, 2, 3]), partition(NEW, new)],
            regions: [(OLD, Region::all())].into(),
            ..Table::default()
        };
        table.splits.insert(NEW, SplitState { epoch: 5, origin });
        if is_copied {
            table.splits.insert(OLD, SplitState { epoch: 6, origin: None });
        }
        table
    }

    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let nodes = |ids: &[u64]| ids.iter().map(|id| (*id, id % 10)).collect::<BTreeMap<_, _>>();
        Members { voters: nodes(voters), learners: nodes(learners), ..Members::default() }
    }

    fn step(id: PartitionId, table: &Table, members: &Members, ownership: &Ownership) -> SplitStep {
        let partition = table.partitions.iter().find(|partition| partition.id == id).unwrap();
        let is_caught_up = &|replica| replica != 13;
        SplitInputs { table, partition, members, ownership, is_caught_up }.next()
    }

    fn split(new: &[u64]) -> Split {
        let region = Region::all().split(Cut::Slots).unwrap().1;
        Split { to: NEW, replicas: replicas(new), region }
    }

    fn during_split(new: &[u64]) -> Ownership {
        let split = Some(CurrentSplit { entry: 7, split: split(new) });
        Ownership { split, ..Ownership::default() }
    }

    /// Ends the split of [`during_split`].
    fn end_split(epoch: u64, region: Region) -> SplitStep {
        SplitStep::EndSplit(SplitEnd { split_entry: 7, epoch, region })
    }

    fn ownership(epoch: u64) -> Ownership {
        Ownership { epoch, ..Ownership::default() }
    }

    #[test]
    fn a_partition_parts_only_from_replicas_that_have_all_of_it() {
        let (table, whole) = (table_during_split(&[11, 12], false), Ownership::default());
        let next = |members: &Members| step(OLD, &table, members, &whole);
        assert_eq!(next(&members(&[1, 2, 3], &[])), SplitStep::AddLearner(11, 1));
        assert_eq!(next(&members(&[1, 2, 3], &[11])), SplitStep::AddLearner(12, 2));
        assert_eq!(next(&members(&[1, 2, 3], &[11, 12])), SplitStep::BeginSplit(split(&[11, 12])));
        let slow = table_during_split(&[12, 13], false);
        let learners = members(&[1, 2, 3], &[12, 13]);
        assert_eq!(step(OLD, &slow, &learners, &whole), SplitStep::None);
        assert_eq!(without_split_learners(learners, &slow, OLD), members(&[1, 2, 3], &[]));
    }

    #[test]
    fn nothing_is_forgotten_before_the_other_half_is_whole() {
        let learners = members(&[1, 2, 3], &[11, 12]);
        let (lower, upper) = Region::all().split(Cut::Slots).unwrap();
        let (copying, copied) =
            (table_during_split(&[11, 12], false), table_during_split(&[11, 12], true));
        let old = |table: &Table, ownership: &Ownership| step(OLD, table, &learners, ownership);
        let new = |voters: &[u64], learners: &[u64], ownership: &Ownership| {
            step(NEW, &copying, &members(voters, learners), ownership)
        };
        assert_eq!(old(&copying, &during_split(&[11, 12])), SplitStep::Wait);
        assert_eq!(new(&[11], &[12], &during_split(&[11, 12])), SplitStep::None);
        assert_eq!(new(&[11, 12], &[], &during_split(&[11, 12])), end_split(5, upper));
        let confirm = MetaCommand::ConfirmReplicas { partition: NEW, replicas: vec![11, 12] };
        assert_eq!(new(&[11, 12], &[], &ownership(5)), SplitStep::ChangeTable(confirm));
        assert_eq!(old(&copied, &during_split(&[11, 12])), end_split(6, lower));
        let assign = MetaCommand::AssignSlots { partition: NEW };
        let forgetting = Ownership { foreign_from_page: Some(0), ..ownership(6) };
        assert_eq!(old(&copied, &forgetting), SplitStep::ChangeTable(assign));
        let mut done = copied;
        done.splits.values_mut().for_each(|split| split.origin = None);
        assert_eq!(old(&done, &forgetting), SplitStep::ForgetForeign);
        assert_eq!(old(&done, &ownership(6)), SplitStep::None);
    }

    #[test]
    fn a_cut_at_a_key_gives_the_upper_keys_away() {
        let (cut, learners) = (Cut::Key(Key(9)), members(&[1, 2, 3], &[11, 12]));
        let (lower, upper) = Region::all().split(cut).unwrap();
        let next = |is_copied, ownership: &Ownership| {
            let mut table = table_during_split(&[11, 12], is_copied);
            let origin = Some(SplitOrigin { partition: OLD, cut, is_copied });
            table.splits.insert(NEW, SplitState { epoch: 5, origin });
            step(OLD, &table, &learners, ownership)
        };
        let begin = SplitStep::BeginSplit(Split { region: upper, ..split(&[11, 12]) });
        assert_eq!(next(false, &Ownership::default()), begin);
        assert_eq!(next(true, &during_split(&[11, 12])), end_split(6, lower));
    }

    #[test]
    fn a_survivor_takes_back_the_region_of_a_split_that_its_table_has_lost() {
        let alone = members(&[1], &[]);
        for (ownership, newest) in [(ownership(6), 6), (during_split(&[41, 42]), 42)] {
            let mut table = table_during_split(&[11, 12], false);
            table.enabled.insert(ClusterFeature::Scaling);
            assert_eq!(reclaim(&table, OLD, &during_split(&[11, 12])), None);
            table.call_off_copies();
            assert_eq!(step(OLD, &table, &alone, &ownership), SplitStep::None);
            let command = MetaCommand::Reclaim { partition: OLD, newest };
            assert_eq!(reclaim(&table, OLD, &ownership), Some(command));
            table.reclaim(OLD, newest);
            assert_eq!(reclaim(&table, OLD, &ownership), None);
            let split_entry = ownership.split_entry();
            let end = SplitEnd { split_entry, epoch: newest + 1, region: Region::all() };
            assert_eq!(step(OLD, &table, &alone, &ownership), SplitStep::EndSplit(end));
        }
    }

    #[test]
    fn slots_are_taken_back_only_from_replicas_that_are_given_up_permanently() {
        let learners = members(&[1, 2, 3], &[]);
        let all = Region::all();
        let next = |table: &Table, ownership: &Ownership| step(OLD, table, &learners, ownership);
        assert_eq!(
            next(&table_during_split(&[21, 22], false), &during_split(&[11, 12])),
            end_split(0, all.clone())
        );
        let mut whole = table_during_split(&[], false);
        whole.partitions.pop();
        whole.splits.clear();
        assert_eq!(next(&whole, &during_split(&[11, 12])), end_split(0, all));
        // This node is behind: the table that it has is older than the split.
        assert_eq!(next(&whole, &during_split(&[31, 32])), SplitStep::None);
        assert_eq!(next(&table_during_split(&[11, 12], false), &ownership(6)), SplitStep::None);
    }
}
