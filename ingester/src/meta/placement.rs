//! On which nodes the replicas of each partition should live, and who should lead it.
//!
//! A replica moves only when its node leaves, when it has long been behind, when its partition depends on one zone
//! ([`zones`]), or when another node carries markedly less ([`tally`]). Among equally good nodes, the hash ring decides, so
//! that a node that joins takes its share from all.
//! Nodes lead about as much each. When one leads too much, those partitions change their leader last for
//! which a person has chosen it.
//!
//! A leader sends one message to each node that follows it, for all partitions together. So the first layout, splits and
//! moves prefer nodes that already share partitions. No replica moves for that alone.
//!
//! Whoever is to leave is listed last, behind as many as there should be, and stays until those have everything
//! ([`lasting`]). So no copy is given up before others can do without it, and a move can be changed while it lasts:
//! the node that it goes to may be lost, too.
//!
//! A plan is a function of the table and of who is there. Nobody but the meta group's leader makes one, and
//! nobody makes one from the result.

mod balance;
mod first;
mod leaders;
pub(crate) mod load;
pub(crate) mod splitting;
pub(crate) mod survey;
mod tally;
pub(crate) mod zones;

use std::collections::{BTreeMap, BTreeSet};

use cluster::ring::PreferenceRing;
use consensus::FIRST_NODE;
use model::PartitionId;
use model::machine::ReplicaLocation;

use self::load::Loads;
pub(crate) use self::tally::update_loads;
use crate::meta::table::{Duty, Node, Partition, Table};

/// The replicas of the partition that has only records, so that they survive any two failures.
const ISOLATED_REPLICAS: usize = 5;
/// Partitions that leave a node at a time: what it sends for them comes on top of all else that it does. A node that
/// does not answer has nothing to do, and what it had is made anew as fast as others can take it.
const MOVES_MAX: usize = 2;
/// So many moves of small partitions count as one.
const SMALL_MOVES: usize = 16;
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
    /// Partitions that are known to be copied in a moment.
    pub(crate) small: BTreeSet<PartitionId>,
    /// Partitions with the nodes that lack the memory or disk space for them. No replica moves there for its zone.
    pub(crate) without_room: BTreeSet<(PartitionId, u64)>,
    /// Each partition's share of the cluster's load. Without any, all weigh the same.
    pub(crate) loads: Loads,
    /// Whether a load is unknown, or about to be split. Then nothing is balanced, since the next report or split would undo it.
    pub(crate) defers_balancing: bool,
}

/// Nodes that can take replicas, and how many each has.
struct Nodes<'a> {
    presence: &'a Presence,
    /// See [`Table::scales`].
    scales: bool,
    serving: BTreeMap<u64, &'a Node>,
    ring: PreferenceRing,
    replicas: BTreeMap<u64, usize>,
    /// The load of the replicas that each node has or gets.
    loads: BTreeMap<u64, u64>,
    leaders: BTreeMap<u64, usize>,
    /// What is leaving each node, by [`move_cost`].
    moves: BTreeMap<u64, usize>,
    /// Each leader with each of its followers, by the table.
    pairs: BTreeSet<(u64, u64)>,
}

/// The replicas that a partition ends up with, the one that should lead it first. Any others that it has stay until
/// these have everything.
pub(crate) fn lasting(table: &Table, partition: &Partition) -> Vec<ReplicaLocation> {
    let duty =
        |replica: &ReplicaLocation| table.node(replica.node).map_or(Duty::Serves, |node| node.duty);
    let count = replica_count(table, partition.id);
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

/// How many replicas a partition can have: as many as wanted, if there are so many nodes. Those that drain count:
/// however many do at once, no copy is given up for it that others have not got. They do not count for the additional
/// replicas of an isolated partition, or a cluster could not shrink below five nodes.
pub(crate) fn replica_count(table: &Table, id: PartitionId) -> usize {
    let count = usize::from(table.replication).min(table.members().count()).max(1);
    let serving = table.nodes.iter().filter(|node| node.duty == Duty::Serves);
    let has_more = table.scales()
        && table.replication >= 3
        && table.is_isolated(id)
        && serving.count() >= ISOLATED_REPLICAS;
    if has_more { count.max(ISOLATED_REPLICAS) } else { count }
}

/// The partitions that should live elsewhere than the table says, each with its nodes: the one that should
/// lead it first, those that it leaves last. What absent nodes have is made anew on others, if there are any.
pub(crate) fn plan(table: &Table, presence: &Presence) -> Vec<(PartitionId, Vec<u64>)> {
    let mut nodes = Nodes::new(table, presence);
    if nodes.serving.is_empty() {
        return Vec::new();
    }
    if let Some(plan) = nodes.lay_out(table) {
        return plan;
    }
    let mut wanted: Vec<(&Partition, Vec<u64>)> = table
        .partitions
        .iter()
        .map(|partition| (partition, nodes.home(partition, replica_count(table, partition.id))))
        .collect();
    let is_copy = |id| table.copied_by(id).is_some();
    let copies = nodes.copies(table, &wanted);
    // A replica that is behind is replaced while nothing else is copied. Only a cluster that scales is balanced during
    // other copies, and none while a node is away.
    let may_balance =
        if copies.is_empty() { !nodes.replace_straggler(&mut wanted) } else { nodes.scales };
    if may_balance && nodes.all_answer() && !nodes.spread_over_zones(&mut wanted, &copies) {
        nodes.even_out(&mut wanted, copies);
    }
    nodes.choose_leaders(table, &mut wanted);
    let mut plan = Vec::new();
    for (partition, mut home) in wanted {
        nodes.arrange(&mut home);
        let rest: Vec<u64> = current(partition).filter(|node| !home.contains(node)).collect();
        let is_due = if is_copy(partition.id) {
            // A draining node stays while no other one can take its place.
            let drains = |node: &&u64| table.node(**node).is_some_and(|it| it.duty == Duty::Drains);
            let lacking = replica_count(table, partition.id).saturating_sub(home.len());
            home.extend(rest.iter().filter(drains).take(lacking));
            // The copy restarts, so this is only for a node that leaves, or for a replica that it lacks.
            rest.iter().any(|node| !home.contains(node) && !nodes.serving.contains_key(node))
                || home.len() > partition.replicas.len()
        } else {
            home.extend(&rest);
            partition.leaving.is_empty()
                && !current(partition).eq(home.iter().copied())
                && nodes.may_leave(partition.id, &rest, &lasting(table, partition))
        };
        if is_due {
            plan.push((partition.id, home));
        }
    }
    plan
}

/// Whether all partitions are still on the founder only, as those of a new cluster are.
pub(crate) fn is_unplaced(table: &Table) -> bool {
    table
        .partitions
        .iter()
        .flat_map(Partition::all_replicas)
        .all(|replica| replica.node == FIRST_NODE)
}

/// What the move of a partition counts for.
fn move_cost(presence: &Presence, partition: PartitionId) -> usize {
    if presence.small.contains(&partition) { 1 } else { SMALL_MOVES }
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
        let (mut moves, mut loads, mut pairs) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        for partition in &table.partitions {
            let lasting = lasting(table, partition);
            for replica in partition.all_replicas().filter(|replica| !lasting.contains(replica)) {
                *moves.entry(replica.node).or_default() += move_cost(presence, partition.id);
            }
            for replica in &lasting {
                *loads.entry(replica.node).or_default() +=
                    tally::weight(&presence.loads, partition.id);
            }
            if let Some((leader, followers)) = lasting.split_first() {
                pairs.extend(followers.iter().map(|follower| (leader.node, follower.node)));
            }
        }
        Self {
            presence,
            scales: table.scales(),
            serving,
            ring,
            replicas,
            loads,
            leaders,
            moves,
            pairs,
        }
    }

    /// The nodes of a partition: those that it has and may keep, and as many others as it lacks.
    fn home(&mut self, partition: &Partition, count: usize) -> Vec<u64> {
        let mut home: Vec<u64> =
            current(partition).filter(|node| self.serving.contains_key(node)).collect();
        home.truncate(count);
        while home.len() < count {
            let mut order = self.ring.preferred(&key(partition.id), self.serving.len());
            order.retain(|node| self.presence.answering.contains(node));
            let Some(node) = self.another(&order, &home) else { break };
            *self.loads.entry(node).or_default() +=
                tally::weight(&self.presence.loads, partition.id);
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
        // Then those that are not slow, the least load, the fewest replicas, the leader's followers, the ring's order.
        order.iter().copied().filter(|node| !home.contains(node)).min_by_key(|node| {
            (
                self.crowding(*node, home),
                self.presence.slow.contains(node),
                self.loads.get(node).copied().unwrap_or_default(),
                self.replicas.get(node).copied(),
                self.is_new_pair(*node, home),
            )
        })
    }

    /// Whether the leader of a partition on `home` sends nothing to `node` yet.
    fn is_new_pair(&self, node: u64, home: &[u64]) -> bool {
        home.first().is_none_or(|leader| !self.pairs.contains(&(*leader, node)))
    }

    fn all_answer(&self) -> bool {
        self.serving.keys().all(|node| self.presence.answering.contains(node))
    }

    fn zone(&self, node: u64) -> &str {
        self.serving.get(&node).map_or("", |node| &node.zone)
    }

    /// How many nodes of `home` are in the zone of `node`: three of five replicas in one zone would lose their quorum
    /// with it.
    fn crowding(&self, node: u64, home: &[u64]) -> usize {
        let zone = self.zone(node);
        home.iter().filter(|other| self.zone(**other) == zone).count()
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
    fn may_leave(&mut self, id: PartitionId, nodes: &[u64], lasting: &[ReplicaLocation]) -> bool {
        let begins = |node: &&u64| {
            self.presence.answering.contains(*node)
                && lasting.iter().any(|replica| replica.node == **node)
        };
        let begins: Vec<u64> = nodes.iter().filter(begins).copied().collect();
        let count = |node: &u64| self.moves.get(node).copied().unwrap_or_default();
        let cost = move_cost(self.presence, id);
        if begins.iter().any(|node| count(node) + cost > MOVES_MAX * SMALL_MOVES) {
            return false;
        }
        for node in begins {
            *self.moves.entry(node).or_default() += cost;
        }
        true
    }
}

fn key(partition: PartitionId) -> String {
    format!("partition-{}", partition.0)
}

#[cfg(test)]
mod tests;
