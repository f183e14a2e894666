//! Who belongs to a group, as far as the table can tell: for whoever is spoken to by replicas that it does not
//! know.

use consensus::GroupId;

use super::Meta;
use super::table::{META_REPLICA, Partition, Table};

impl Table {
    /// Whether a replica has left its group for good, or has never belonged to it. Replica ids are given in order
    /// and none twice: one that the table has given out and does not list will never be listed again, however old
    /// the table is. All replicas of a lost node have left.
    pub(crate) fn has_left(&self, id: GroupId) -> bool {
        id.replica < self.next_replica && (!self.lists(id) || self.is_on_lost_node(id.replica))
    }

    fn is_on_lost_node(&self, replica: u64) -> bool {
        if self.lost_nodes.is_empty() {
            return false;
        }
        let mut listed = self.partitions.iter().flat_map(Partition::all_replicas);
        listed.any(|it| it.id == replica && self.is_lost(it.node))
            || self.nodes.iter().any(|it| it.meta_replica == replica && self.is_lost(it.id))
    }

    fn lists(&self, id: GroupId) -> bool {
        if id.partition == GroupId::META_PARTITION {
            // The founder is there before it is in the list.
            return id.replica == META_REPLICA
                || self.nodes.iter().any(|node| node.meta_replica == id.replica);
        }
        self.partitions.iter().any(|known| {
            // One that copies another partition listens under that one's name.
            let is_of = known.id.0 == id.partition
                || self.copied_by(known.id).is_some_and(|of| of.0 == id.partition);
            is_of && known.all_replicas().any(|each| each.id == id.replica)
        })
    }
}

impl Meta {
    /// As [`Table::has_left`], by the table of now.
    pub(crate) fn has_left(&self, id: GroupId) -> bool {
        self.table.read().has_left(id)
    }
}

#[cfg(test)]
mod tests {
    use model::PartitionId;

    use super::*;
    use crate::level;
    use crate::meta::change::change;
    use crate::meta::command::MetaCommand;
    use crate::meta::table::Duty;

    /// Which of `replicas` are strangers to a partition.
    fn strangers<const N: usize>(table: &Table, partition: u32, replicas: [u64; N]) -> [bool; N] {
        replicas.map(|replica| table.has_left(GroupId { partition, replica }))
    }

    #[test]
    fn a_replica_is_a_stranger_once_it_can_never_be_listed_again() {
        let mut table = Table::default();
        assert_eq!(strangers(&table, 0, [2]), [false], "it may be newer than the table");
        change(
            &mut table,
            MetaCommand::Bootstrap {
                cluster: [7; 16],
                placement: vec![vec![1]; 4],
                level: level::FIRST,
            },
        );
        assert_eq!(strangers(&table, 0, [2, 3, 6]), [false, true, false], "3 is of partition 1");
        let partition = PartitionId(0);
        change(&mut table, MetaCommand::Place { partition, nodes: vec![2] });
        assert_eq!(strangers(&table, 0, [2, 6]), [false, false], "the group has not let it go");
        change(&mut table, MetaCommand::ConfirmReplicas { partition, replicas: vec![6] });
        assert_eq!(strangers(&table, 0, [2, 6]), [true, false]);
    }

    #[test]
    fn a_copy_is_known_to_the_partition_that_it_listens_to() {
        let mut table = Table::default();
        change(
            &mut table,
            MetaCommand::Bootstrap {
                cluster: [7; 16],
                placement: vec![vec![1]; 4],
                level: level::FIRST,
            },
        );
        change(&mut table, MetaCommand::Split { partition: PartitionId(1), nodes: vec![2] });
        let known = [0, 1, 4].map(|partition| strangers(&table, partition, [6]));
        assert_eq!(known, [[true], [false], [false]]);
    }

    #[test]
    fn a_node_that_is_given_up_may_lead_the_meta_group_all_the_same() {
        let mut table = Table::default();
        let (address, zone, level) = ("b:9095".to_owned(), String::new(), level::FIRST);
        change(&mut table, MetaCommand::Enrol { ident: [1; 16], address, zone, level });
        change(&mut table, MetaCommand::Assign { node: 2, duty: Duty::Gone });
        assert_eq!(strangers(&table, GroupId::META_PARTITION, [1, 2, 3]), [false; 3]);
        table.next_replica = 9;
        assert_eq!(strangers(&table, GroupId::META_PARTITION, [2, 3]), [false, true]);
    }
}
