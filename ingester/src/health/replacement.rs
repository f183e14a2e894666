//! What a node that replaces another one waits for before it is ready.
//!
//! Automation removes the next node as soon as this one is ready, so until then this one must have restored the redundancy.
//! That follows from the table and from the members of the local replicas, so it holds across a restart without further state.
//! A partition that is being balanced or split is not waited for, unless its new part has too few replicas.

use std::collections::{BTreeMap, BTreeSet};

use cluster::overview::Overview;
use consensus::{FIRST_NODE, Members};
use model::PartitionId;

use super::CheckedNode;
use crate::control_plane::reconciler::meta_voter_count;
use crate::meta::placement;
use crate::meta::table::{Duty, Node, Partition, Table};
use crate::status::reported::partitions;

/// With these voters, the meta group survives the loss of one. An additional node does not wait for more.
const SAFE_META_VOTERS: usize = 3;

/// What this node knows about its place in the cluster.
struct NodeView<'a> {
    table: &'a Table,
    own: &'a Node,
    /// `--cluster.peers`.
    peers: &'a [String],
    /// The nodes that do not respond.
    silent: BTreeSet<u64>,
    /// The partitions in which this node votes, and whose members are not changing.
    voting: BTreeSet<PartitionId>,
    meta_members: Members,
}

/// What the node waits for, if the cluster still lacks replicas that it is to provide.
pub(super) fn awaited(ingester: &CheckedNode, overview: &Overview) -> Option<String> {
    // A single node replaces none.
    let peers = &ingester.membership.as_ref()?.config.peers;
    let (meta, node) = (&ingester.status.meta.group, ingester.status.health.node);
    let table = meta.machine().table();
    let Some(own) = table.node(node) else {
        // The founder adds itself later. Other nodes have not applied their own admission yet.
        return (node != FIRST_NODE).then(|| "waiting for the state of the cluster".to_owned());
    };
    let replicas: BTreeMap<PartitionId, u64> =
        table.partitions.iter().filter_map(|it| Some((it.id, it.replica_on(node)?))).collect();
    let voting = ingester.partitions.all().into_iter().filter(|local| {
        let members = local.group.members();
        is_settled(&members)
            && replicas.get(&local.id).is_some_and(|it| members.voters.contains_key(it))
    });
    let view = NodeView {
        table: &table,
        own,
        peers,
        silent: overview.nodes.iter().filter(|it| !it.answers).map(|it| it.node).collect(),
        voting: voting.map(|local| local.id).collect(),
        meta_members: meta.members(),
    };
    let subject = view.awaited()?;
    let hint = if view.silent.is_empty() {
        "`varve cluster status` shows the progress".to_owned()
    } else {
        overview.outage_advice()
    };
    Some(format!("waiting for {subject}; until then, it is unsafe to remove another node; {hint}"))
}

/// During a change, a quorum of the previous voters is needed too.
const fn is_settled(members: &Members) -> bool {
    !members.is_changing && !members.is_proposed
}

impl NodeView<'_> {
    fn awaited(&self) -> Option<String> {
        // Such a node gets no replicas.
        if self.own.duty != Duty::Serves {
            return None;
        }
        let predecessors: BTreeSet<u64> =
            self.table.nodes.iter().filter(|it| self.replaces(it)).map(|it| it.id).collect();
        let is_awaited = |partition: &&Partition| {
            // A split completes only once all listed replicas vote.
            let is_own_copy = self.table.copied_by(partition.id).is_some()
                && partition.replica_on(self.own.id).is_some();
            let is_inherited = partition.all_replicas().any(|it| predecessors.contains(&it.node));
            !is_own_copy && (is_inherited || self.is_needed_by(partition))
        };
        let ids: Vec<u32> =
            self.table.partitions.iter().filter(is_awaited).map(|it| it.id.0).collect();
        if !ids.is_empty() {
            return Some(format!("the new replicas of {} to vote", partitions(&ids)));
        }
        let voters_max = if predecessors.is_empty() { SAFE_META_VOTERS } else { usize::MAX };
        self.lacks_meta_voter(voters_max).then(|| "the new voters of the meta group".to_owned())
    }

    /// Whether this node has taken the address of `other`, or its place among the peers.
    fn replaces(&self, other: &Node) -> bool {
        if other.duty == Duty::Gone {
            return other.address == self.own.address;
        }
        self.silent.contains(&other.id)
            && self.peers.contains(&self.own.address)
            && !self.peers.contains(&other.address)
            && !self.table.has_replicas_on(self.own.id)
    }

    /// Whether `partition` has too few replicas until this node votes, or until the missing ones are assigned.
    fn is_needed_by(&self, partition: &Partition) -> bool {
        let lasting = placement::lasting(self.table, partition);
        let usable = partition.all_replicas().filter(|replica| {
            let is_lost = self.silent.contains(&replica.node) && !lasting.contains(replica);
            !is_lost && !self.is_gone(replica.node)
        });
        let nodes: BTreeSet<u64> = usable.map(|replica| replica.node).collect();
        let wanted = placement::replica_count(self.table, partition.id);
        if lasting.iter().any(|replica| replica.node == self.own.id) {
            nodes.len() <= wanted && !self.voting.contains(&partition.id)
        } else {
            nodes.len() < wanted
        }
    }

    fn lacks_meta_voter(&self, voters_max: usize) -> bool {
        let voters = &self.meta_members.voters;
        // A silent node cannot become a voter, and the number of voters has to stay odd.
        let wanted =
            if self.silent.is_empty() { meta_voter_count(self.table).min(voters_max) } else { 0 };
        voters.len() < wanted
            || voters.values().any(|node| self.is_gone(*node))
            || self.meta_members.is_proposed && self.silent.is_empty()
    }

    fn is_gone(&self, node: u64) -> bool {
        self.table.node(node).is_some_and(|it| it.duty == Duty::Gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::level;
    use crate::meta::MetaCommand;
    use crate::meta::change::change;

    const PARTITION: PartitionId = PartitionId(0);
    const COPIES: Option<&str> = Some("the new replicas of partition 0 to vote");

    /// Nodes 1 to 3 at the addresses a, b and c, with one partition on the first `replication` of them.
    fn cluster(replication: u16) -> Table {
        let mut table = Table { replication, ..Table::default() };
        let placement = vec![(1..=u64::from(replication)).collect()];
        change(
            &mut table,
            MetaCommand::Bootstrap { cluster: [7; 16], placement, level: level::FIRST },
        );
        change(
            &mut table,
            MetaCommand::Locate { node: 1, address: "a".into(), zone: String::new() },
        );
        join(&mut table, "b");
        join(&mut table, "c");
        table
    }

    fn join(table: &mut Table, address: &str) {
        let ident = u128::from(table.next_node).to_le_bytes();
        let (address, zone) = (address.to_owned(), String::new());
        change(table, MetaCommand::Enrol { ident, address, zone, level: level::FIRST });
    }

    fn place(table: &mut Table, nodes: &[u64]) {
        change(table, MetaCommand::Place { partition: PARTITION, nodes: nodes.to_vec() });
    }

    /// The view of node 4, which votes nowhere.
    fn view<'a>(table: &'a Table, meta_voters: &[u64]) -> NodeView<'a> {
        let voters = meta_voters.iter().map(|node| (*node, *node)).collect();
        NodeView {
            table,
            own: table.node(4).unwrap(),
            peers: &[],
            silent: BTreeSet::new(),
            voting: BTreeSet::new(),
            meta_members: Members { voters, ..Members::default() },
        }
    }

    fn voting(view: NodeView<'_>) -> NodeView<'_> {
        NodeView { voting: [PARTITION].into(), ..view }
    }

    #[test]
    fn a_replacement_waits_until_no_group_counts_on_its_predecessor() {
        let mut table = cluster(3);
        join(&mut table, "c");
        assert_eq!(view(&table, &[1, 2, 4]).awaited().as_deref(), COPIES);
        place(&mut table, &[1, 2, 4, 3]);
        assert_eq!(voting(view(&table, &[1, 2, 4])).awaited().as_deref(), COPIES);
        place(&mut table, &[1, 2, 4]);
        table.partitions[0].leaving.clear();
        assert_eq!(view(&table, &[1, 2, 4]).awaited().as_deref(), COPIES);
        for voters in [&[1, 2, 3][..], &[1]] {
            assert!(voting(view(&table, voters)).awaited().unwrap().contains("meta group"));
        }
        assert_eq!(voting(view(&table, &[1, 2, 4])).awaited(), None);
    }

    #[test]
    fn an_additional_node_waits_neither_for_balancing_nor_for_splits() {
        let mut table = cluster(3);
        join(&mut table, "d");
        let peers = ["a", "b", "c"].map(str::to_owned);
        let is_ready = |table: &Table| {
            let with_silent =
                NodeView { peers: &peers, silent: [2].into(), ..view(table, &[1, 2, 3]) };
            view(table, &[1, 2, 3]).awaited().is_none() && with_silent.awaited().is_none()
        };
        assert!(is_ready(&table));
        change(&mut table, MetaCommand::Split { partition: PARTITION, nodes: vec![1, 2, 4] });
        assert!(table.partitions.len() == 2 && is_ready(&table));
        place(&mut table, &[1, 2, 4, 3]);
        assert!(table.partitions[0].replica_on(4).is_some() && is_ready(&table));
    }

    #[test]
    fn a_replacement_waits_for_a_split_that_has_gone_on_without_it() {
        let (mut table, new) = (cluster(3), PartitionId(1));
        join(&mut table, "c");
        change(&mut table, MetaCommand::Split { partition: PARTITION, nodes: vec![1, 2] });
        place(&mut table, &[1, 2, 4]);
        table.partitions[0].leaving.clear();
        let awaited = |table: &Table| voting(view(table, &[1, 2, 4])).awaited();
        let expected = Some("the new replicas of partition 1 to vote");
        assert_eq!(awaited(&table).as_deref(), expected);
        let mut confirmed = table.clone();
        confirmed.copied(new);
        assert_eq!(awaited(&confirmed).as_deref(), expected);
        change(&mut table, MetaCommand::Place { partition: new, nodes: vec![1, 2, 4] });
        assert_eq!(awaited(&table), None);
    }

    #[test]
    fn a_node_at_a_new_address_replaces_one_that_is_forgotten_or_no_longer_a_peer() {
        let mut table = cluster(3);
        join(&mut table, "d");
        let peers = ["a", "b", "d"].map(str::to_owned);
        let awaited = |table: &Table| {
            NodeView { peers: &peers, silent: [3].into(), ..view(table, &[1, 2, 4]) }.awaited()
        };
        assert_eq!(awaited(&table).as_deref(), COPIES);
        let mut forgotten = table.clone();
        change(&mut forgotten, MetaCommand::Assign { node: 3, duty: Duty::Gone });
        assert_eq!(view(&forgotten, &[1, 2, 4]).awaited().as_deref(), COPIES);
        place(&mut table, &[1, 2, 4, 3]);
        assert_eq!(awaited(&table).as_deref(), COPIES);
    }

    #[test]
    fn with_one_replica_a_replacement_of_a_drained_node_waits_for_no_partition() {
        let mut table = cluster(1);
        join(&mut table, "c");
        assert_eq!(view(&table, &[1, 2, 4]).awaited(), None);
    }
}
