//! Reports the data that a recovered node lacks, the nodes that have it, and the commands that import it.
//!
//! The paths on other machines are unknown, so a data directory is named by its node's ID and address.

use std::collections::BTreeSet;

use cluster::ArchiveLocation;
use consensus::GroupId;
use model::PartitionId;

use crate::meta::table::{Partition, Table};

/// `--archive.read-only` keeps the copy from taking the archive, even if it starts before the recovered node. Without
/// `--again`, a second directory at the same URL would count as imported.
const IMPORT_STEPS: [&str; 8] = [
    "do not delete these directories; after the recovery, import each of them:",
    "  cp -a DIR DIR.copy",
    "  varve cluster recover --storage.path=DIR.copy --apply",
    "  varve run --storage.path=DIR.copy --target=ingester,querier --archive.read-only \
     --web.listen-address=127.0.0.1:9019",
    "  varve import remote-read http://127.0.0.1:9019/api/v1/read --start=DATE --overlap=union --again --yes --url=URL",
    "DATE is any day before the oldest sample in DIR; URL is the recovered node, which needs --web.enable-admin-api",
    "with multi-tenancy, add --tenancy.enabled to varve run, and import each tenant with --source.tenant and --tenant",
    "if this directory is such a copy, start it only with the command above",
];

const NEEDS_ARCHIVE: &str = "an import needs an archive: start the recovered node with --archive.url on shared storage; \
                             if you have none, start it without --archive.url and --cluster.* until the imports are done";

const LACKS_RECORDS: &str = "partition 0 also stores the rule groups, silences and Alertmanager configurations, which cannot \
                             be imported; recover a node that has it if you can; otherwise, only recovery copies restore them";

/// A replica in the data directory that has received data.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredReplica {
    pub(super) group: GroupId,
    /// A replica becomes a voter once it has caught up with its leader.
    pub(super) is_voter: bool,
}

/// Describes the loss if the node `own` continues alone with its `stored` replicas.
pub(super) fn losses(table: &Table, own: u64, stored: &[StoredReplica]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut can_import = false;
    for partition in &table.partitions {
        let Some(loss) = loss_of(table, partition, own, stored) else { continue };
        let nodes = partition.all_replicas().map(|replica| replica.node);
        let others: BTreeSet<u64> = nodes.filter(|node| *node != own).collect();
        let names: Vec<String> = others.into_iter().map(|node| node_name(table, node)).collect();
        can_import |= !names.is_empty();
        lines.push(match names.as_slice() {
            [] => loss,
            [name] => format!("{loss}; its only copy is in the data directory of {name}"),
            all => {
                format!("{loss}; its only copies are in the data directories of {}", all.join(", "))
            }
        });
    }
    if table.partition(PartitionId(0)).is_some_and(|it| loss_of(table, it, own, stored).is_some()) {
        lines.push(LACKS_RECORDS.to_owned());
    }
    if can_import {
        lines.extend(IMPORT_STEPS.map(str::to_owned));
    }
    match table.archive.location {
        None if can_import => lines.push(NEEDS_ARCHIVE.to_owned()),
        Some(ArchiveLocation::Node(node)) if node != own && table.node(node).is_some() => {
            lines.push(format!(
                "the only copy of the archive is in the data directory of {}, so all archived days are missing; after \
                 the recovery and before any import, copy its subdirectory `archive` to shared storage, and run varve \
                 archive move with that location",
                node_name(table, node)
            ));
        }
        _ => {}
    }
    lines
}

/// Formats a node as `node 4 (host:port)`. A node that has always been alone has no address.
pub(super) fn node_name(table: &Table, id: u64) -> String {
    match table.node(id) {
        Some(node) if !node.address.is_empty() => format!("node {id} ({})", node.address),
        _ => format!("node {id}"),
    }
}

/// Describes the loss of one partition; `None` if the node has a complete replica of it.
fn loss_of(
    table: &Table,
    partition: &Partition,
    own: u64,
    stored: &[StoredReplica],
) -> Option<String> {
    let PartitionId(id) = partition.id;
    // During a split, a replica of the new partition is stored under the ID of the old one.
    let replica = stored.iter().find(|it| Some(it.group.replica) == partition.replica_on(own));
    if let Some(PartitionId(origin)) = table.copied_by(partition.id) {
        return replica.is_none_or(|it| it.group.partition != id).then(|| {
            format!(
                "partition {id} was being split from partition {origin}, and has no replica here; series that had \
                 moved to it may lose their earlier samples"
            )
        });
    }
    match replica {
        Some(replica) if replica.is_voter => None,
        Some(_) => {
            Some(format!("partition {id} was still being copied here, and may lack samples"))
        }
        None => Some(format!("partition {id} has no replica here, and starts empty")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::level;
    use crate::meta::MetaCommand;
    use crate::meta::change::change;
    use crate::meta::table::{Duty, Node};

    /// A cluster of three nodes, of which the third is forgotten.
    fn table(placement: Vec<Vec<u64>>) -> Table {
        let mut table = Table { level: level::SPLITS, ..Table::default() };
        change(
            &mut table,
            MetaCommand::Bootstrap { cluster: [7; 16], placement, level: level::SPLITS },
        );
        let node = |id: u64| Node {
            id,
            ident: [0; 16],
            meta_replica: 100 + id,
            duty: if id == 3 { Duty::Gone } else { Duty::Serves },
            address: format!("n{id}:9095"),
            zone: String::new(),
        };
        table.nodes = (1..=3).map(node).collect();
        table
    }

    /// The replica of `partition` on node 1.
    fn stored(table: &Table, partition: u32, is_voter: bool) -> StoredReplica {
        let replica = table.partition(PartitionId(partition)).unwrap().replica_on(1).unwrap();
        StoredReplica { group: GroupId { partition, replica }, is_voter }
    }

    #[test]
    fn missing_and_incomplete_partitions_name_the_directories_that_have_them() {
        let table = table(vec![vec![1, 2], vec![3, 2], vec![1, 2], vec![1]]);
        let lines = losses(&table, 1, &[stored(&table, 0, true), stored(&table, 2, false)]);
        let expected = [
            "partition 1 has no replica here, and starts empty; its only copies are in the data directories of node 2 \
             (n2:9095), node 3 (n3:9095)",
            "partition 2 was still being copied here, and may lack samples; its only copy is in the data directory of \
             node 2 (n2:9095)",
            "partition 3 has no replica here, and starts empty",
        ];
        let expected: Vec<&str> =
            expected.into_iter().chain(IMPORT_STEPS).chain([NEEDS_ARCHIVE]).collect();
        assert_eq!(lines, expected);
    }

    #[test]
    fn the_copy_of_an_unconfirmed_split_counts_for_neither_partition() {
        let mut table = table(vec![vec![2]]);
        change(&mut table, MetaCommand::Split { partition: PartitionId(0), nodes: vec![1] });
        let mut copy = stored(&table, 1, false);
        copy.group.partition = 0;
        let lines = losses(&table, 1, &[copy]);
        assert!(lines[0].starts_with("partition 0 has no replica here"), "{lines:?}");
        assert!(lines[1].starts_with("partition 1 was being split from partition 0"), "{lines:?}");
        assert!(lines[2].starts_with("partition 0 also stores the rule groups"), "{lines:?}");
    }

    #[test]
    fn a_node_with_all_partitions_lacks_only_an_archive_on_another_node() {
        let mut table = table(vec![vec![1, 2]]);
        let replicas = [stored(&table, 0, true)];
        for location in [None, Some(ArchiveLocation::Node(1)), Some(cluster_archive::ABANDONED)] {
            table.archive.location = location;
            assert_eq!(losses(&table, 1, &replicas), Vec::<String>::new());
        }
        table.archive.location = Some(ArchiveLocation::Node(2));
        let text = losses(&table, 1, &replicas).concat();
        assert!(
            text.starts_with("the only copy of the archive is in the data directory of node 2"),
            "{text}"
        );
    }
}
