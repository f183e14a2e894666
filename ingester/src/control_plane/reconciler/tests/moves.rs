//! What the planner, the leaders of partitions and the table make of them together, round by round and without a
//! network. Nodes are lost at the worst moment, and no partition may wait for them for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::{Topology, TopologyWatch};
use consensus::Members;
use model::PartitionId;
use model::machine::Machine;
use model::storage::memory::MemoryState;

use crate::control_plane::reconciler::leader_preferences::LeaderPreferences;
use crate::control_plane::reconciler::meta_group;
use crate::control_plane::reconciler::partition::{PartitionInputs, PartitionStep, Progress};
use crate::level;
use crate::meta::placement::{self, Presence};
use crate::meta::table::{Duty, Partition, Table};
use crate::meta::{Meta, MetaCommand, MetaReply};

const PARTITION: PartitionId = PartitionId(0);
/// More than any cluster here needs.
const ROUNDS_MAX: usize = 500;

/// A cluster whose groups agree on everything at once, and whose copies take a round.
struct Model {
    meta: Meta,
    groups: BTreeMap<PartitionId, Members>,
    /// The replica that leads each partition.
    leaders: BTreeMap<PartitionId, u64>,
    /// Replicas that have everything.
    complete: BTreeSet<u64>,
    /// Nodes that have not answered for long.
    silent: BTreeSet<u64>,
    /// Nodes that nothing new reaches.
    slow: BTreeSet<u64>,
    /// Replicas that have long been behind, with their nodes.
    stragglers: BTreeMap<u64, u64>,
    /// What the planner takes for somebody's wish.
    preferences: LeaderPreferences,
    /// Complete replicas on nodes that answer, which each partition has to have all the time.
    copies_min: usize,
}

impl Model {
    /// Nodes from 1 on that have found their places.
    fn new(nodes: u64, replication: u16) -> Self {
        let topology = TopologyWatch::new(Topology::default());
        let mut model = Self {
            meta: Meta::restore(1, Arc::new(MemoryState::default()), topology).unwrap(),
            groups: BTreeMap::new(),
            leaders: BTreeMap::new(),
            complete: BTreeSet::new(),
            silent: BTreeSet::new(),
            slow: BTreeSet::new(),
            stragglers: BTreeMap::new(),
            preferences: LeaderPreferences::default(),
            copies_min: 1,
        };
        let (cluster, placement) = ([7; 16], vec![vec![1]; 6]);
        model.propose(&MetaCommand::Bootstrap { cluster, placement, level: level::FIRST });
        for partition in model.meta.table().partitions {
            let first = partition.replicas[0];
            let voters = BTreeMap::from([(first.id, first.node)]);
            model.groups.insert(partition.id, Members { voters, ..Members::default() });
            model.leaders.insert(partition.id, first.id);
            model.complete.insert(first.id);
        }
        let (address, zone) = ("n1".to_owned(), String::new());
        model.propose(&MetaCommand::Locate { node: 1, address, zone });
        model.propose(&MetaCommand::Replicate { replication });
        for node in 2..=nodes {
            assert_eq!(model.join(&format!("n{node}")), node);
        }
        model.settle();
        model
    }

    fn propose(&self, command: &MetaCommand) -> MetaReply {
        self.meta.apply(1, &command.encode())
    }

    /// A node with an empty disk joins; returns its id.
    fn join(&self, address: &str) -> u64 {
        let count = u8::try_from(self.meta.table().nodes.len()).unwrap();
        let (ident, address, zone) = ([count; 16], address.to_owned(), String::new());
        let reply = self.propose(&MetaCommand::Enrol { ident, address, zone, level: level::FIRST });
        let MetaReply::Enrolled { node, .. } = reply else { panic!("{reply:?}") };
        node
    }

    /// A node comes back with an empty disk, as another one, whose id is returned.
    fn lose_disk(&mut self, node: u64) -> u64 {
        self.silent.insert(node);
        let address = self.meta.table().node(node).unwrap().address.clone();
        self.join(&address)
    }

    /// Everybody looks once, and does the next thing that is missing.
    fn round(&mut self) {
        let table = self.meta.table();
        let answering = table.nodes.iter().map(|node| node.id);
        let answering = answering.filter(|node| !self.silent.contains(node)).collect();
        let absent = meta_group::absent(&table, |node| self.silent.contains(&node.id));
        let stragglers = self.stragglers.keys().copied().collect();
        let slow = self.stragglers.values().copied().collect();
        let chosen = self.preferences.update(&table);
        let presence =
            Presence { answering, absent, stragglers, slow, chosen, ..Presence::default() };
        for (partition, nodes) in placement::plan(&table, &presence) {
            self.preferences.has_planned(partition, &nodes);
            self.propose(&MetaCommand::Place { partition, nodes });
        }
        let table = self.meta.table();
        for partition in &table.partitions {
            self.lead(&table, partition);
        }
        let members =
            |group: &Members| group.voters.clone().into_iter().chain(group.learners.clone());
        let reached =
            |(_, node): &(u64, u64)| !self.silent.contains(node) && !self.slow.contains(node);
        let copied = self.groups.values().flat_map(members).filter(reached);
        self.complete.extend(copied.map(|(replica, _)| replica));
    }

    /// Has whoever leads a partition take a step, if most of its voters are there.
    fn lead(&mut self, table: &Table, partition: &Partition) {
        let id = partition.id;
        let members = self.groups[&id].clone();
        let answers =
            |replica| members.node(replica).is_some_and(|node| !self.silent.contains(&node));
        let is_ready = |replica: &u64| answers(*replica) && self.complete.contains(replica);
        let ready: Vec<u64> = members.voters.keys().copied().filter(is_ready).collect();
        assert!(ready.len() >= self.copies_min, "{partition:?} has {members:?}");
        if 2 * ready.len() <= members.voters.len() {
            return;
        }
        let own = self.leaders[&id];
        let own = if ready.contains(&own) { own } else { ready[0] };
        let progress = |replica: u64| match (is_ready(&replica), answers(replica)) {
            (true, _) => Progress::Ready,
            (false, true) => Progress::Behind,
            (false, false) => Progress::Lost,
        };
        let lasting = &placement::lasting(table, partition);
        let step =
            PartitionInputs { partition, lasting, members: &members, own, progress: &progress }
                .next();
        self.leaders.insert(id, own);
        self.take(id, step);
    }

    fn take(&mut self, id: PartitionId, step: PartitionStep) {
        let group = self.groups.get_mut(&id).unwrap();
        match step {
            PartitionStep::Done | PartitionStep::Wait => {}
            PartitionStep::AddLearner(replica, node) => {
                group.learners.insert(replica, node);
            }
            PartitionStep::SetVoters(voters) => {
                let nodes = voters.iter().map(|replica| (*replica, group.node(*replica).unwrap()));
                let nodes = nodes.collect();
                group.learners.retain(|replica, _| !voters.contains(replica));
                group.voters = nodes;
            }
            PartitionStep::RemoveLearner(replica) => {
                group.learners.remove(&replica);
            }
            PartitionStep::TransferLeadership(replica) => {
                self.leaders.insert(id, replica);
            }
            PartitionStep::Leave(nodes) => {
                self.propose(&MetaCommand::Place { partition: id, nodes });
            }
            PartitionStep::ConfirmReplicas(replicas) => {
                self.propose(&MetaCommand::ConfirmReplicas { partition: id, replicas });
            }
        }
    }

    fn rounds(&mut self, count: usize) {
        (0..count).for_each(|_| self.round());
    }

    /// Goes on until nothing is left to do.
    fn settle(&mut self) {
        let state = |model: &Self| {
            let Self { meta, groups, leaders, complete, .. } = model;
            (meta.table().epoch, groups.clone(), leaders.clone(), complete.clone())
        };
        for _ in 0..ROUNDS_MAX {
            let before = state(self);
            self.round();
            if state(self) == before {
                return;
            }
        }
        panic!("it never ends: {:?}", self.meta.table().partitions);
    }

    /// The nodes of each partition, of which table and group have to say the same.
    fn homes(&self) -> Vec<BTreeSet<u64>> {
        let home = |partition: &Partition| {
            let replicas = partition.all_replicas().map(|replica| (replica.id, replica.node));
            let voters: BTreeMap<u64, u64> = replicas.collect();
            let home: BTreeSet<u64> = voters.values().copied().collect();
            assert_eq!(self.groups[&partition.id], Members { voters, ..Members::default() });
            home
        };
        self.meta.table().partitions.iter().map(home).collect()
    }

    fn replicas(&self) -> BTreeSet<u64> {
        self.groups[&PARTITION].voters.keys().copied().collect()
    }
}

#[test]
fn a_disk_that_is_lost_again_while_it_is_filled_holds_nothing_up() {
    let mut model = Model::new(3, 3);
    model.copies_min = 2;
    let fourth = model.lose_disk(3);
    model.slow.insert(fourth);
    model.rounds(10);
    let fifth = model.lose_disk(fourth);
    model.settle();
    assert_eq!(model.homes(), vec![BTreeSet::from([1, 2, fifth]); 6]);
}

#[test]
fn a_replica_stays_when_the_node_is_lost_that_it_was_to_move_to() {
    let mut model = Model::new(4, 3);
    model.copies_min = 2;
    let (before, home) = (model.replicas(), model.homes()[0].clone());
    let other = (1..=4).find(|node| !home.contains(node)).unwrap();
    model.slow.insert(other);
    let partition = model.meta.table().partitions[0].clone();
    let [first, second, last] = [0, 1, 2].map(|at| partition.replicas[at].node);
    let nodes = vec![first, second, other, last];
    assert_eq!(
        model.propose(&MetaCommand::Place { partition: PARTITION, nodes }),
        MetaReply::Changed
    );
    model.rounds(10);
    assert_eq!(model.replicas(), before);
    model.silent.insert(other);
    model.settle();
    assert_eq!(model.replicas(), before, "nothing was copied for it");
    assert_eq!(model.homes(), vec![home; 6]);
}

#[test]
fn a_damaged_replica_whose_node_is_lost_before_it_has_another_holds_nothing_up() {
    let mut model = Model::new(4, 3);
    model.copies_min = 2;
    let partition = model.meta.table().partitions[0].clone();
    let damaged = partition.replicas[2];
    model.complete.remove(&damaged.id);
    model.slow.insert(damaged.node);
    let replace = MetaCommand::Replace { partition: PARTITION, replica: damaged.id };
    assert_eq!(model.propose(&replace), MetaReply::Changed);
    model.rounds(10);
    model.silent.insert(damaged.node);
    model.settle();
    let others: BTreeSet<u64> = (1..=4).filter(|node| *node != damaged.node).collect();
    assert_eq!(model.homes(), vec![others; 6]);
}

#[test]
fn a_replica_that_is_behind_is_made_anew_elsewhere_without_a_copy_less_meanwhile() {
    let mut model = Model::new(4, 3);
    model.copies_min = 2;
    let behind = model.meta.table().partitions[0].replicas[2];
    model.complete.remove(&behind.id);
    model.slow.insert(behind.node);
    model.stragglers.insert(behind.id, behind.node);
    model.settle();
    let others: BTreeSet<u64> = (1..=4).filter(|node| *node != behind.node).collect();
    assert_eq!(model.homes()[0], others);
}

#[test]
fn a_node_is_drained_without_a_copy_less_meanwhile() {
    let mut model = Model::new(4, 3);
    model.copies_min = 3;
    for node in [2, 1] {
        model.propose(&MetaCommand::Assign { node, duty: Duty::Drains });
        model.settle();
        let others: BTreeSet<u64> = (1..=4).filter(|other| *other != node).collect();
        assert_eq!(model.homes(), vec![others; 6]);
        model.propose(&MetaCommand::Assign { node, duty: Duty::Serves });
        model.settle();
    }
}

#[test]
fn nodes_that_drain_at_once_keep_what_nobody_else_can_take() {
    let mut model = Model::new(4, 3);
    model.copies_min = 3;
    // Each order was given while the others could take everything.
    for node in [3, 4] {
        model.propose(&MetaCommand::Assign { node, duty: Duty::Drains });
    }
    model.settle();
    let keeps_three =
        |home: &BTreeSet<u64>| home.len() == 3 && home.contains(&1) && home.contains(&2);
    assert!(model.homes().iter().all(keeps_three), "{:?}", model.homes());
    model.propose(&MetaCommand::Assign { node: 3, duty: Duty::Serves });
    model.settle();
    assert_eq!(model.homes(), vec![BTreeSet::from([1, 2, 3]); 6]);
}

#[test]
fn a_node_that_is_lost_and_never_forgotten_is_no_reason_to_wait_for_the_next() {
    let mut model = Model::new(5, 3);
    model.copies_min = 2;
    for node in [4, 5] {
        model.silent.insert(node);
        model.settle();
        assert!(model.homes().iter().all(|home| home.len() == 3 && !home.contains(&node)));
    }
}

#[test]
fn there_can_be_more_and_fewer_replicas_at_any_time() {
    let mut model = Model::new(4, 3);
    let mut before = 3;
    for replication in [2, 4, 1, 3] {
        model.copies_min = usize::from(replication).min(before);
        before = usize::from(replication);
        model.propose(&MetaCommand::Replicate { replication });
        model.settle();
        assert!(model.homes().iter().all(|home| home.len() == before));
    }
}

#[test]
fn a_leader_that_a_person_has_chosen_stays_and_another_partition_changes_its_own_in_return() {
    let mut model = Model::new(3, 3);
    for at in [0, 4, 1, 5, 2, 3] {
        let partition = model.meta.table().partitions[at].clone();
        let mut nodes: Vec<u64> = partition.replicas.iter().map(|replica| replica.node).collect();
        nodes.rotate_right(1);
        let chosen = nodes[0];
        let place = MetaCommand::Place { partition: partition.id, nodes };
        assert_eq!(model.propose(&place), MetaReply::Changed);
        model.settle();
        let table = model.meta.table();
        let leaders: Vec<u64> = table.partitions.iter().map(|it| it.replicas[0].node).collect();
        assert_eq!(leaders[at], chosen, "partition {at} of {leaders:?}");
        let led = [1, 2, 3].map(|node| leaders.iter().filter(|leader| **leader == node).count());
        assert_eq!(led, [2; 3], "{leaders:?}");
    }
}
