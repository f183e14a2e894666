//! For which partitions a person has chosen who leads them.
//!
//! The table does not tell, since what was planned is in it as well. So the meta group's leader remembers what it has
//! planned, and takes any other new leader for a wish. A new one that nobody wanted, such as that of a partition whose
//! first node is gone, does no harm: it only changes later than others.

use std::collections::BTreeMap;

use model::PartitionId;

use crate::meta::table::{Partition, Table};

/// What the meta group's leader has seen since it leads. The next one begins anew: by then, others have mostly changed
/// their leader in return, and all is even.
#[derive(Debug, Default)]
pub(super) struct LeaderPreferences {
    /// The node that should lead each partition.
    leaders: BTreeMap<PartitionId, u64>,
    /// The last wish is the last.
    chosen: Vec<PartitionId>,
}

impl LeaderPreferences {
    /// Finds new wishes in the table, and returns all, the last one last.
    pub(super) fn update(&mut self, table: &Table) -> Vec<PartitionId> {
        let leader = |partition: &Partition| Some((partition.id, partition.replicas.first()?.node));
        let leaders: BTreeMap<PartitionId, u64> =
            table.partitions.iter().filter_map(leader).collect();
        // A partition is gone when its split was called off.
        self.chosen.retain(|id| leaders.contains_key(id));
        for (id, leader) in &leaders {
            if self.leaders.get(id).is_some_and(|before| before != leader) {
                self.chosen.retain(|known| known != id);
                self.chosen.push(*id);
            }
        }
        self.leaders = leaders;
        self.chosen.clone()
    }

    /// Takes note of a plan: the partition is to live on these nodes, and the first should lead it.
    pub(super) fn has_planned(&mut self, id: PartitionId, nodes: &[u64]) {
        let Some(leader) = nodes.first() else { return };
        if self.leaders.insert(id, *leader) != Some(*leader) {
            self.chosen.retain(|known| *known != id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::machine::ReplicaLocation;

    #[test]
    fn whatever_leader_was_not_planned_is_a_wish_until_another_one_is_planned() {
        let mut preferences = LeaderPreferences::default();
        let table = |leaders: &[u64]| {
            let partition = |(id, node): (u32, &u64)| Partition {
                id: PartitionId(id),
                generation: 1,
                replicas: vec![ReplicaLocation { id: 10 + node, node: *node }],
                leaving: Vec::new(),
            };
            let partitions = (0..).zip(leaders).map(partition).collect();
            Table { partitions, ..Table::default() }
        };
        let ids = |ids: &[u32]| ids.iter().copied().map(PartitionId).collect::<Vec<_>>();
        assert_eq!(
            preferences.update(&table(&[1, 2, 3])),
            ids(&[]),
            "nobody knows who chose these"
        );
        assert_eq!(preferences.update(&table(&[1, 2, 1])), ids(&[2]));
        assert_eq!(preferences.update(&table(&[3, 2, 1])), ids(&[2, 0]));
        preferences.has_planned(PartitionId(1), &[1, 2]);
        preferences.has_planned(PartitionId(0), &[3, 4]);
        assert_eq!(
            preferences.update(&table(&[3, 1, 1])),
            ids(&[2, 0]),
            "the same one still leads"
        );
        assert_eq!(preferences.update(&table(&[3, 1, 2])), ids(&[0, 2]), "the last one comes last");
        preferences.has_planned(PartitionId(0), &[2, 3]);
        assert_eq!(preferences.update(&table(&[2, 1, 2])), ids(&[2]));
        assert_eq!(preferences.update(&table(&[2, 1])), ids(&[]), "the partition is gone");
    }
}
