//! On which nodes the replicas of each partition should live, and who should lead it.
//!
//! What is there stays wherever it can: a replica moves only when its node leaves, when it has long been behind,
//! or when another node has markedly fewer. Replicas of one partition go to different zones as long as there are
//! enough; among nodes that are as good, the hash ring decides, so that a node that joins takes its share from all.
//! Nodes lead about as many partitions each. When one leads too many, those partitions change their leader last for
//! which a person has chosen it.
//!
//! Whoever is to leave is listed last, behind as many as there should be, and stays until those have everything
//! ([`lasting`]). So no copy is given up before others can do without it, and a move can be changed while it lasts:
//! the node that it goes to may be lost, too.
//!
//! A plan is a function of the table and of who is there. Nobody but the meta group's leader makes one, and
//! nobody makes one from the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use cluster::ring::PreferenceRing;
use model::PartitionId;
use model::machine::ReplicaLocation;

use crate::control_plane::meta::table::{Duty, Node, Partition, Table};

/// How many replicas more than another a node may have, or lead, before it gives one up.
const IMBALANCE_MAX: usize = 1;
/// Partitions that leave a node at a time: what it sends for them comes on top of all else that it does. A node that
/// does not answer has nothing to do, and what it had is made anew as fast as others can take it.
const MOVES_MAX: usize = 2;
/// One node in so many may be slow, and at least one. More at once have too much to do, and copies are more of it.
const NODES_A_SLOW_ONE: usize = 10;

/// What the table does not say: who can be counted on, and what a person has chosen. Nodes that neither answer nor
/// are absent are away for a moment, and keep what they have.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    /// They answer now. Nobody else gets a replica.
    pub(crate) answering: BTreeSet<u64>,
    /// They are not waited for any more.
    pub(crate) absent: BTreeSet<u64>,
    /// Replicas that have long been behind although their nodes answer.
    pub(crate) stragglers: BTreeSet<u64>,
    /// The nodes that have one, or had one lately. They get nothing that could as well be elsewhere.
    pub(crate) slow: BTreeSet<u64>,
    /// Partitions for which a person has chosen who leads, the last choice last.
    pub(crate) chosen: Vec<PartitionId>,
}

/// Nodes that can take replicas, and how many each has.
struct Nodes<'a> {
    presence: &'a Presence,
    serving: BTreeMap<u64, &'a Node>,
    ring: PreferenceRing,
    replicas: BTreeMap<u64, usize>,
    leaders: BTreeMap<u64, usize>,
    /// How many partitions are leaving each node.
    moves: BTreeMap<u64, usize>,
}

/// The replicas that a partition ends up with, the one that should lead it first. Any others that it has stay until
/// these have everything.
pub(crate) fn lasting(table: &Table, partition: &Partition) -> Vec<ReplicaLocation> {
    let duty =
        |replica: &ReplicaLocation| table.node(replica.node).map_or(Duty::Serves, |node| node.duty);
    let count = replica_count(table);
    let mut lasting = partition.replicas.clone();
    lasting.retain(|replica| duty(replica) != Duty::Gone);
    // A node that drains keeps what nobody else takes.
    lasting.sort_by_key(|replica| duty(replica) == Duty::Drains);
    lasting.truncate(count);
    let mut replicas = partition.replicas.clone();
    // What leaves is deleted once the group consists of all that are listed; a copy begins with all of them.
    let needs_all = !partition.leaving.is_empty() || table.copied_by(partition.id).is_some();
    if !needs_all && lasting.len() == count {
        replicas.retain(|replica| lasting.contains(replica));
    }
    replicas
}

/// How many replicas each partition can have: as many as wanted, if there are so many nodes. Those that drain count:
/// however many do at once, no copy is given up for it that others have not got.
fn replica_count(table: &Table) -> usize {
    let there = table.nodes.iter().filter(|node| node.duty != Duty::Gone).count();
    usize::from(table.replication).min(there).max(1)
}

/// The partitions that should live elsewhere than the table says, each with its nodes: the one that should
/// lead it first, those that it leaves last. What absent nodes have is made anew on others, if there are any.
pub(crate) fn plan(table: &Table, presence: &Presence) -> Vec<(PartitionId, Vec<u64>)> {
    let mut nodes = Nodes::new(table, presence);
    if nodes.serving.is_empty() {
        return Vec::new();
    }
    let count = replica_count(table);
    let mut wanted: Vec<(&Partition, Vec<u64>)> = table
        .partitions
        .iter()
        .map(|partition| (partition, nodes.home(partition, count)))
        .collect();
    let is_copy = |id| table.copied_by(id).is_some();
    let is_settled = wanted.iter().all(|(partition, home)| {
        !is_copy(partition.id)
            && partition.leaving.is_empty()
            && current(partition).collect::<BTreeSet<_>>() == set(home)
    });
    // One of these moves at a time: for a replica that is behind, or else for the sake of balance, and for that none
    // while something is amiss.
    if is_settled
        && !nodes.replace_straggler(&mut wanted)
        && nodes.serving.keys().all(|node| presence.answering.contains(node))
    {
        nodes.even_out(&mut wanted);
    }
    nodes.choose_leaders(&mut wanted);
    let mut plan = Vec::new();
    for (partition, mut home) in wanted {
        nodes.arrange(&mut home);
        let rest: Vec<u64> = current(partition).filter(|node| !home.contains(node)).collect();
        let is_due = if is_copy(partition.id) {
            // It would begin anew: only for a node that is lost.
            rest.iter().any(|node| !nodes.serving.contains_key(node))
        } else {
            home.extend(&rest);
            partition.leaving.is_empty()
                && !current(partition).eq(home.iter().copied())
                && nodes.may_leave(&rest, &lasting(table, partition))
        };
        if is_due {
            plan.push((partition.id, home));
        }
    }
    plan
}

fn current(partition: &Partition) -> impl Iterator<Item = u64> {
    partition.replicas.iter().map(|replica| replica.node)
}

fn set(nodes: &[u64]) -> BTreeSet<u64> {
    nodes.iter().copied().collect()
}

impl<'a> Nodes<'a> {
    fn new(table: &'a Table, presence: &'a Presence) -> Self {
        let serves =
            |node: &&Node| node.duty == Duty::Serves && !presence.absent.contains(&node.id);
        let serving = table.nodes.iter().filter(serves);
        let serving: BTreeMap<u64, &Node> = serving.map(|node| (node.id, node)).collect();
        let ids: Vec<u64> = serving.keys().copied().collect();
        let counts = || ids.iter().map(|id| (*id, 0)).collect();
        let (ring, replicas, leaders) = (PreferenceRing::new(&ids), counts(), counts());
        let mut moves = BTreeMap::new();
        for partition in &table.partitions {
            let lasting = lasting(table, partition);
            for replica in partition.all_replicas().filter(|replica| !lasting.contains(replica)) {
                *moves.entry(replica.node).or_default() += 1;
            }
        }
        Self { presence, serving, ring, replicas, leaders, moves }
    }

    /// The nodes of a partition: those that it has and may keep, and as many others as it lacks.
    fn home(&mut self, partition: &Partition, count: usize) -> Vec<u64> {
        let mut home: Vec<u64> =
            current(partition).filter(|node| self.serving.contains_key(node)).collect();
        home.truncate(count);
        let order = self.ring.preferred(&key(partition.id), self.serving.len());
        let answers = |node: &u64| self.presence.answering.contains(node);
        let order: Vec<u64> = order.into_iter().filter(answers).collect();
        while home.len() < count {
            let Some(node) = self.another(&order, &home) else { break };
            home.push(node);
        }
        let lacking = count - home.len();
        let is_absent = |node: &u64| self.presence.absent.contains(node);
        home.extend(current(partition).filter(is_absent).take(lacking));
        for node in &home {
            *self.replicas.entry(*node).or_default() += 1;
        }
        home
    }

    /// One more node for a partition that lives on `home`, out of `order`: in a new zone, if there is one.
    fn another(&self, order: &[u64], home: &[u64]) -> Option<u64> {
        let free = || order.iter().copied().filter(|node| !home.contains(node));
        // Those that are not slow first, then fewest replicas; the ring's order decides among equals.
        let least = |nodes: &mut dyn Iterator<Item = u64>| {
            let is_slow = |node: &u64| self.presence.slow.contains(node);
            nodes.min_by_key(|node| (is_slow(node), self.replicas.get(node).copied()))
        };
        let elsewhere = least(&mut free().filter(|node| self.is_new_zone(*node, home)));
        elsewhere.or_else(|| least(&mut free()))
    }

    fn zone(&self, node: u64) -> &str {
        self.serving.get(&node).map_or("", |node| &node.zone)
    }

    fn is_new_zone(&self, node: u64, home: &[u64]) -> bool {
        home.iter().all(|other| self.zone(*other) != self.zone(node))
    }

    /// Has a replica that is behind made anew on another node, and tells whether that can be done for one.
    fn replace_straggler(&self, wanted: &mut [(&Partition, Vec<u64>)]) -> bool {
        let Presence { answering, slow, .. } = self.presence;
        if slow.len() > self.serving.len().div_ceil(NODES_A_SLOW_ONE) {
            return false;
        }
        for (partition, home) in wanted {
            let is_behind = |node: &u64| self.is_behind(partition, *node);
            let Some(at) = home.iter().position(is_behind) else { continue };
            let mut others = home.clone();
            others.remove(at);
            let mut order = self.ring.preferred(&key(partition.id), self.serving.len());
            order.retain(|node| answering.contains(node) && !slow.contains(node));
            let can_end = self.are_well(partition, &others);
            if let Some(other) = self.another(&order, &others).filter(|_| can_end) {
                home[at] = other;
                return true;
            }
        }
        false
    }

    /// Whether a partition has a replica on `node` that has long been behind.
    fn is_behind(&self, partition: &Partition, node: u64) -> bool {
        let mut replicas = partition.replicas.iter();
        replicas.any(|it| it.node == node && self.presence.stragglers.contains(&it.id))
    }

    /// Whether the replicas on these nodes can get all that a partition has. Until they have, nothing leaves it.
    fn are_well(&self, partition: &Partition, nodes: &[u64]) -> bool {
        let answers = |node: &u64| self.presence.answering.contains(node);
        nodes.iter().all(|node| answers(node) && !self.is_behind(partition, *node))
    }

    /// Moves one replica from the node with the most to the one with the fewest, if that helps and leaves
    /// the partition in as many zones.
    fn even_out(&mut self, wanted: &mut [(&Partition, Vec<u64>)]) {
        let most = self.replicas.iter().max_by_key(|(_, count)| **count);
        let takers = self.replicas.iter().filter(|(node, _)| !self.presence.slow.contains(*node));
        let least = takers.min_by_key(|(_, count)| **count);
        let Some(((most, high), (least, low))) = most.zip(least) else { return };
        if high - low <= IMBALANCE_MAX {
            return;
        }
        let (most, least) = (*most, *least);
        for (partition, home) in wanted {
            let Some(at) = home.iter().position(|node| *node == most) else { continue };
            let mut others = home.clone();
            others.remove(at);
            let keeps_zones = self.is_new_zone(least, &others) || !self.is_new_zone(most, &others);
            if !home.contains(&least) && keeps_zones && self.are_well(partition, &others) {
                home[at] = least;
                return;
            }
        }
    }

    /// Puts the node first in each home that should lead there: the present one, unless another leads markedly fewer.
    fn choose_leaders(&mut self, wanted: &mut [(&Partition, Vec<u64>)]) {
        let presence = self.presence;
        let stays = |partition: &Partition, home: &[u64]| {
            let can_stay = |node: &u64| home.contains(node) && !presence.absent.contains(node);
            current(partition).next().filter(can_stay)
        };
        for (partition, home) in wanted.iter_mut() {
            if let Some(leader) = stays(partition, home) {
                self.have_lead(leader, home);
            }
        }
        for (partition, home) in wanted.iter_mut() {
            if stays(partition, home).is_none()
                && let Some(leader) = self.least_leading(home)
            {
                self.have_lead(leader, home);
            }
        }
        while let Some((at, leader)) = self.relief(wanted) {
            let home = &mut wanted[at].1;
            *self.leaders.entry(home[0]).or_default() -= 1;
            self.have_lead(leader, home);
        }
    }

    /// A partition whose leader leads too many, by its place among `wanted`, and who should lead it instead. Those
    /// for which a person has chosen come after all others, and the last of them never: where no other one helps, the
    /// choice would be taken back at once.
    fn relief(&self, wanted: &[(&Partition, Vec<u64>)]) -> Option<(usize, u64)> {
        let chosen = &self.presence.chosen;
        let reliefs = wanted.iter().enumerate().filter_map(|(at, (partition, home))| {
            let (leader, others) = home.split_first()?;
            let least = self.least_leading(others)?;
            let more = self.led(*leader).saturating_sub(self.led(least));
            let choice = chosen.iter().position(|id| *id == partition.id);
            let is_due = more > IMBALANCE_MAX && chosen.last() != Some(&partition.id);
            is_due.then_some((choice, Reverse((more, at)), least))
        });
        reliefs.min().map(|(_, Reverse((_, at)), least)| (at, least))
    }

    /// Whoever of these nodes leads fewest partitions, of those that can lead.
    fn least_leading(&self, nodes: &[u64]) -> Option<u64> {
        let can_lead = |node: &u64| !self.presence.absent.contains(node);
        nodes.iter().copied().filter(can_lead).min_by_key(|node| self.led(*node))
    }

    /// How many partitions a node is to lead, of those that have a leader so far.
    fn led(&self, node: u64) -> usize {
        self.leaders.get(&node).copied().unwrap_or_default()
    }

    fn have_lead(&mut self, leader: u64, home: &mut [u64]) {
        *self.leaders.entry(leader).or_default() += 1;
        if let Some(at) = home.iter().position(|node| *node == leader) {
            home[..=at].rotate_right(1);
        }
    }

    /// Puts those last, behind the leader, that would go if there were to be fewer replicas: what is left is in as many
    /// zones as it can be.
    fn arrange(&self, home: &mut Vec<u64>) {
        let mut zones = BTreeSet::new();
        let (first, rest): (Vec<u64>, Vec<u64>) = home
            .iter()
            .partition(|node| self.serving.contains_key(*node) && zones.insert(self.zone(**node)));
        *home = first.into_iter().chain(rest).collect();
    }

    /// Whether a partition may leave these nodes now. It is leaving those already that are not among the `lasting`.
    fn may_leave(&mut self, nodes: &[u64], lasting: &[ReplicaLocation]) -> bool {
        let begins = |node: &&u64| {
            self.presence.answering.contains(*node)
                && lasting.iter().any(|replica| replica.node == **node)
        };
        let begins: Vec<u64> = nodes.iter().filter(begins).copied().collect();
        let count = |node: &u64| self.moves.get(node).copied().unwrap_or_default();
        if begins.iter().any(|node| count(node) >= MOVES_MAX) {
            return false;
        }
        for node in begins {
            *self.moves.entry(node).or_default() += 1;
        }
        true
    }
}

fn key(partition: PartitionId) -> String {
    format!("partition-{}", partition.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, zone: &str) -> Node {
        let (address, zone) = (format!("n{id}:9095"), zone.to_owned());
        Node { id, ident: [0; 16], meta_replica: id, duty: Duty::Serves, address, zone }
    }

    /// A cluster that one node founded, with `partitions`, and that others have joined.
    fn table(partitions: u32, replication: u16, zones: &[&str]) -> Table {
        let partition = |id| Partition {
            id: PartitionId(id),
            generation: 1,
            replicas: vec![ReplicaLocation { id: 2 + u64::from(id), node: 1 }],
            leaving: Vec::new(),
        };
        Table {
            replication,
            nodes: (1..).zip(zones).map(|(id, zone)| node(id, zone)).collect(),
            partitions: (0..partitions).map(partition).collect(),
            ..Table::default()
        }
    }

    /// Replicas with the ids of their nodes.
    fn on(nodes: &[u64]) -> Vec<ReplicaLocation> {
        nodes.iter().map(|node| ReplicaLocation { id: *node, node: *node }).collect()
    }

    /// All nodes answer but those that are `absent`.
    fn presence(table: &Table, absent: &BTreeSet<u64>) -> Presence {
        let ids = table.nodes.iter().map(|node| node.id);
        let answering = ids.filter(|node| !absent.contains(node)).collect();
        Presence { answering, absent: absent.clone(), ..Presence::default() }
    }

    fn plan(table: &Table, absent: &BTreeSet<u64>) -> Vec<(PartitionId, Vec<u64>)> {
        super::plan(table, &presence(table, absent))
    }

    /// Follows plans until there is nothing left to do, and returns how many replicas moved or were made.
    fn settle(table: &mut Table, absent: &BTreeSet<u64>) -> usize {
        let mut made = 0;
        for _ in 0..1_000 {
            // As leaders do, once the others have everything.
            for at in 0..table.partitions.len() {
                let lasting = lasting(table, &table.partitions[at]);
                table.partitions[at].replicas = lasting;
            }
            let plan = plan(table, absent);
            if plan.is_empty() {
                return made;
            }
            for (id, home) in plan {
                let partition = &mut table.partitions[id.0 as usize];
                let before: BTreeSet<u64> = current(partition).collect();
                made += home.iter().filter(|node| !before.contains(node)).count();
                partition.replicas =
                    home.into_iter().map(|node| ReplicaLocation { id: 0, node }).collect();
            }
        }
        panic!("the plans never end");
    }

    fn counts(table: &Table, of: fn(&Partition) -> Vec<u64>) -> BTreeMap<u64, usize> {
        let mut counts = BTreeMap::new();
        table.partitions.iter().flat_map(of).for_each(|node| *counts.entry(node).or_default() += 1);
        counts
    }

    fn leaders(table: &Table) -> BTreeMap<u64, usize> {
        counts(table, |partition| current(partition).take(1).collect())
    }

    #[test]
    fn a_cluster_of_one_has_nothing_to_plan() {
        assert_eq!(plan(&table(4, 1, &[""]), &BTreeSet::new()), []);
        assert_eq!(plan(&table(4, 3, &[""]), &BTreeSet::new()), []);
    }

    #[test]
    fn three_nodes_share_everything_and_lead_alike() {
        let mut table = table(8, 3, &["", "", ""]);
        assert_eq!(settle(&mut table, &BTreeSet::new()), 16);
        let mut led: Vec<usize> = leaders(&table).into_values().collect();
        led.sort_unstable();
        assert_eq!(led, [2, 3, 3]);
    }

    #[test]
    fn with_the_default_partitions_every_node_leads_about_two() {
        for nodes in [2, 3, 4, 5, 6, 7, 12, 30] {
            let mut table = table(crate::Config::default_partitions(nodes), 3, &vec![""; nodes]);
            settle(&mut table, &BTreeSet::new());
            let led: Vec<usize> = leaders(&table).into_values().collect();
            assert!(led.len() == nodes && led.iter().all(|led| *led <= 3), "{nodes}: {led:?}");
        }
    }

    #[test]
    fn whom_a_person_has_chosen_last_goes_on_leading_even_if_nothing_else_helps() {
        let mut table = table(3, 2, &["", "", ""]);
        for (partition, nodes) in table.partitions.iter_mut().zip([[2, 1], [2, 3], [3, 1]]) {
            partition.replicas = on(&nodes);
        }
        let next = |chosen: &[u32]| {
            let chosen = chosen.iter().copied().map(PartitionId).collect();
            let all = presence(&table, &BTreeSet::new());
            super::plan(&table, &Presence { chosen, ..all })
        };
        let relieved = [(PartitionId(0), vec![1, 2])];
        assert_eq!(next(&[]), relieved);
        assert_eq!(next(&[0]), []);
        assert_eq!(next(&[0, 1]), relieved, "somebody has chosen again");
    }

    #[test]
    fn replicas_go_to_different_zones() {
        let mut table = table(16, 2, &["a", "a", "b", "b"]);
        settle(&mut table, &BTreeSet::new());
        for partition in &table.partitions {
            let sides = current(partition).filter(|node| *node <= 2).count();
            assert_eq!(sides, 1, "{partition:?}");
        }
    }

    #[test]
    fn fewer_replicas_are_still_in_different_zones() {
        let mut table = table(8, 3, &["a", "a", "b"]);
        settle(&mut table, &BTreeSet::new());
        table.replication = 2;
        assert_eq!(settle(&mut table, &BTreeSet::new()), 0);
        for partition in &table.partitions {
            let nodes: Vec<u64> = current(partition).collect();
            assert!(nodes.len() == 2 && nodes.contains(&3), "{nodes:?}");
        }
    }

    #[test]
    fn a_node_that_does_not_answer_gets_nothing() {
        let mut table = table(8, 3, &["", "", ""]);
        settle(&mut table, &BTreeSet::new());
        table.nodes.push(node(4, ""));
        let three = Presence { answering: (1..=3).collect(), ..Presence::default() };
        assert_eq!(super::plan(&table, &three), [], "not even for the sake of balance");
        table.nodes[2].duty = Duty::Drains;
        let gets_any = |(_, nodes): &(PartitionId, Vec<u64>)| nodes.contains(&4);
        assert!(!super::plan(&table, &three).iter().any(gets_any));
        let plan = plan(&table, &BTreeSet::new());
        assert!(plan.iter().all(gets_any), "{plan:?}");
        assert_eq!(plan.len(), MOVES_MAX, "and then a few at a time");
    }

    #[test]
    fn whoever_leaves_is_listed_until_the_others_have_everything() {
        let mut table = table(1, 3, &["", "", "", ""]);
        let lasting = |table: &Table| {
            let lasting = lasting(table, &table.partitions[0]);
            lasting.iter().map(|replica| replica.node).collect::<Vec<_>>()
        };
        table.partitions[0].replicas = on(&[1, 2, 3]);
        table.nodes[2].duty = Duty::Gone;
        assert_eq!(lasting(&table), [1, 2, 3], "there is no other one yet");
        let home = vec![1, 2, 4, 3];
        assert_eq!(plan(&table, &BTreeSet::new()), [(PartitionId(0), home.clone())]);
        table.partitions[0].replicas = on(&home);
        assert_eq!(lasting(&table), [1, 2, 4]);
        table.nodes.push(node(5, ""));
        table.nodes[3].duty = Duty::Gone;
        let home = vec![1, 2, 5, 4, 3];
        assert_eq!(plan(&table, &BTreeSet::new()), [(PartitionId(0), home)], "it is lost, too");
    }

    /// All nodes answer, and these are slow: their replicas are behind.
    fn behind(table: &Table, nodes: &[u64]) -> Presence {
        let presence = presence(table, &BTreeSet::new());
        Presence { stragglers: set(nodes), slow: set(nodes), ..presence }
    }

    #[test]
    fn replicas_that_are_behind_move_to_nodes_that_are_well_one_after_the_other() {
        let mut table = table(2, 3, &["", "", "", ""]);
        table.partitions[0].replicas = on(&[1, 2, 3]);
        table.partitions[1].replicas = on(&[2, 1, 3]);
        let next = |table: &Table| super::plan(table, &behind(table, &[3]));
        assert_eq!(next(&table), [(PartitionId(0), vec![1, 2, 4, 3])]);
        table.partitions[0].replicas = on(&[1, 2, 4, 3]);
        assert_eq!(next(&table), [], "the first is still being copied");
        table.partitions[0].replicas = on(&[1, 2, 4]);
        assert_eq!(next(&table), [(PartitionId(1), vec![2, 1, 4, 3])]);
        table.partitions[1].replicas = on(&[2, 1, 4]);
        assert_eq!(next(&table), [], "the slow node gets nothing in return");
        assert_eq!(plan(&table, &BTreeSet::new()).len(), 1, "but it does once that is forgotten");
    }

    #[test]
    fn a_replica_that_is_behind_stays_unless_that_ends_well() {
        let mut three = table(1, 3, &["", "", ""]);
        three.partitions[0].replicas = on(&[1, 2, 3]);
        assert_eq!(super::plan(&three, &behind(&three, &[3])), [], "there is no other node");
        let four = Table { nodes: (1..=4).map(|id| node(id, "")).collect(), ..three };
        assert_eq!(super::plan(&four, &behind(&four, &[3])).len(), 1);
        assert_eq!(super::plan(&four, &behind(&four, &[2, 3])), [], "all have too much to do");
        for silent in [2, 4] {
            let mut presence = behind(&four, &[3]);
            presence.answering.remove(&silent);
            assert_eq!(super::plan(&four, &presence), [], "{silent} does not answer");
        }
    }

    #[test]
    fn a_node_that_joins_takes_its_share_and_no_more_moves() {
        let mut table = table(16, 3, &["", "", ""]);
        settle(&mut table, &BTreeSet::new());
        table.nodes.push(node(4, ""));
        let moved = settle(&mut table, &BTreeSet::new());
        assert!((11..=12).contains(&moved), "{moved} of 48 replicas moved, a quarter is 12");
    }

    #[test]
    fn what_a_node_leaves_is_made_anew_elsewhere() {
        let mut table = table(8, 3, &["", "", "", ""]);
        settle(&mut table, &BTreeSet::new());
        let lost = counts(&table, |partition| current(partition).collect())[&2];
        assert_eq!(settle(&mut table, &BTreeSet::from([2])), lost);
        table.nodes[1].duty = Duty::Drains;
        assert_eq!(plan(&table, &BTreeSet::new()), []);
    }

    #[test]
    fn without_another_node_an_absent_one_is_waited_for() {
        let mut table = table(8, 3, &["", "", ""]);
        settle(&mut table, &BTreeSet::new());
        assert_eq!(settle(&mut table, &BTreeSet::from([2])), 0);
        assert_eq!(counts(&table, |partition| current(partition).collect())[&2], 8);
    }
}
