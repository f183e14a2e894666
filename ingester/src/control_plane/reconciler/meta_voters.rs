//! Chooses the voters of the meta group: one, three or five, spread over zones, and on draining nodes only if needed.

use std::collections::BTreeSet;

use consensus::Members;

use crate::meta::placement::zones;
use crate::meta::table::{Duty, Node, Table};

/// The leader's view of the replicas of the meta group.
pub(super) struct Candidates<'a> {
    /// The leader's replica.
    pub(super) own: u64,
    /// Nodes that are no longer waited for.
    pub(super) absent: &'a BTreeSet<u64>,
    pub(super) has_caught_up: &'a dyn Fn(u64) -> bool,
}

/// The number of voters that the meta group has while all nodes respond.
pub(crate) fn meta_voter_count(table: &Table) -> usize {
    let serving: Vec<&Node> = table.members().filter(|node| node.duty == Duty::Serves).collect();
    // A draining node that has to keep its replicas keeps its vote, too.
    let has_three_replicas = table.replication >= 3 && table.members().count() >= 3;
    count_among(&serving).max(if has_three_replicas { 3 } else { 1 })
}

/// The number of voters among `nodes`. Three in three zones are preferred to five with a majority in one.
fn count_among(nodes: &[&Node]) -> usize {
    let seats = (0..nodes.len()).filter(|at| !is_third_in_zone(nodes[*at], &nodes[..*at]));
    match nodes.len() {
        0..=2 => 1,
        3..=4 => 3,
        _ if zones::are_enough(nodes.iter().copied()) && seats.count() < 5 => 3,
        _ => 5,
    }
}

fn is_third_in_zone(node: &Node, others: &[&Node]) -> bool {
    !node.zone.is_empty() && others.iter().filter(|other| other.zone == node.zone).count() >= 2
}

impl Candidates<'_> {
    /// The replicas that should vote next.
    pub(super) fn voters(&self, table: &Table, members: &Members) -> BTreeSet<u64> {
        let current: BTreeSet<u64> = members.voters.keys().copied().collect();
        let best = self.best(table, &current);
        let is_expected = |it: &&Node| it.duty == Duty::Serves && !self.absent.contains(&it.id);
        let expected: BTreeSet<u64> =
            table.members().filter(is_expected).map(|node| node.meta_replica).collect();
        let is_only_for_zones = current.is_subset(&expected)
            && current.len() >= best.len()
            && !current.len().is_multiple_of(2);
        let is_outage = !expected.iter().all(|replica| self.responds(*replica));
        // Such a change would not commit, and would block all later commands.
        let lacks_quorum = 2 * best.iter().filter(|it| self.responds(**it)).count() <= best.len();
        let waits = lacks_quorum || (is_only_for_zones && is_outage);
        if waits && !members.is_changing { current } else { best }
    }

    /// The best voters among the `current` ones and the replicas that have caught up.
    fn best(&self, table: &Table, current: &BTreeSet<u64>) -> BTreeSet<u64> {
        let can_vote =
            |it: &&Node| current.contains(&it.meta_replica) || self.responds(it.meta_replica);
        let mut rest: Vec<&Node> = table.members().filter(can_vote).collect();
        let serving: Vec<&Node> =
            rest.iter().copied().filter(|it| it.duty == Duty::Serves).collect();
        // Draining nodes stand in for silent ones only to avoid a single voter.
        let count_min = meta_voter_count(table).min(count_among(&rest)).min(3);
        let count = count_among(&serving).max(count_min);
        let has_zones = zones::are_enough(serving.iter().copied());
        let mut chosen: Vec<&Node> = Vec::new();
        while chosen.len() < count && !rest.is_empty() {
            rest.sort_by_cached_key(|node| {
                let replica = node.meta_replica;
                (
                    node.duty == Duty::Drains,
                    chosen.iter().any(|other| other.zone == node.zone),
                    has_zones && is_third_in_zone(node, &chosen),
                    self.absent.contains(&node.id),
                    !current.contains(&replica),
                    !self.responds(replica),
                    replica != self.own,
                    replica,
                )
            });
            chosen.push(rest.remove(0));
        }
        chosen.into_iter().map(|node| node.meta_replica).collect()
    }

    fn responds(&self, replica: u64) -> bool {
        replica == self.own || (self.has_caught_up)(replica)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A node in the zone of each letter. A capital letter stands for a draining node.
    fn table(letters: &str) -> Table {
        let nodes = (1..).zip(letters.chars()).map(|(id, letter)| Node {
            id,
            ident: [0; 16],
            meta_replica: id,
            duty: if letter.is_uppercase() { Duty::Drains } else { Duty::Serves },
            address: String::new(),
            zone: letter.to_ascii_lowercase().to_string(),
        });
        Table { nodes: nodes.collect(), ..Table::default() }
    }

    /// The choice of node 1.
    fn voters(table: &Table, current: &[u64], silent: &[u64]) -> Vec<u64> {
        let voters = current.iter().map(|id| (*id, *id)).collect();
        let has_caught_up = &|replica: u64| !silent.contains(&replica);
        let candidates = Candidates { own: 1, absent: &BTreeSet::new(), has_caught_up };
        candidates.voters(table, &Members { voters, ..Members::default() }).into_iter().collect()
    }

    proptest! {
        #[test]
        fn no_zone_has_a_majority_after_a_join_and_an_outage_changes_nothing(
            letters in "[a-d]{1,10}",
            silent in 2..11_u64,
        ) {
            let mut current = vec![1];
            for nodes in 1..=letters.len() {
                let table = table(&letters[..nodes]);
                current = voters(&table, &current, &[]);
                prop_assert_eq!(current.len(), meta_voter_count(&table));
                prop_assert_eq!(zones::majority(&table, &current), None);
                prop_assert_eq!(voters(&table, &current, &[]), current.clone());
                prop_assert_eq!(voters(&table, &current, &[silent]), current.clone());
            }
        }
    }

    #[test]
    fn a_majority_in_one_zone_is_repaired_while_all_nodes_respond() {
        let five = [1, 2, 3, 4, 5];
        assert_eq!(voters(&table("abcaabbcc"), &five, &[]), [1, 2, 3, 4, 6]);
        assert_eq!(voters(&table("abcaabbcc"), &five, &[9]), five);
        assert_eq!(voters(&table("abcaa"), &five, &[]), [1, 2, 3]);
        assert_eq!(voters(&table("aaaabb"), &five, &[]), five);
    }

    #[test]
    fn draining_nodes_vote_only_while_they_are_needed() {
        let three = [1, 2, 3];
        assert_eq!(voters(&table("aA"), &[1, 2], &[]), [1]);
        assert_eq!(voters(&table("aAA"), &three, &[]), [1]);
        assert_eq!(voters(&table("AAa"), &three, &[3]), three);
        assert_eq!(voters(&table("abCa"), &three, &[]), [1, 2, 4]);
        assert_eq!(voters(&table("abCa"), &three, &[4]), three);
        assert_eq!(voters(&Table { replication: 3, ..table("aaA") }, &three, &[]), three);
    }
}
