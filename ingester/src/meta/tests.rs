//! The meta table as a function of its commands, and through a restart.

use model::machine::ReplicaLocation;
use model::storage::memory::MemoryState;
use model::{Key, KeyRange, PartitionId};

use super::*;

fn restore(state_id: u64, store: &Arc<MemoryState>) -> Meta {
    let topology = TopologyWatch::new(Topology::default());
    Meta::restore(state_id, Arc::<MemoryState>::clone(store), topology).unwrap()
}

fn new() -> Meta {
    restore(1, &Arc::default())
}

fn bootstrap() -> MetaCommand {
    let (cluster, placement) = ([7; 16], vec![vec![1]; 4]);
    MetaCommand::Bootstrap { cluster, placement, level: level::FIRST }
}

fn apply(meta: &Meta, command: &MetaCommand) -> MetaReply {
    meta.apply(1, &command.encode())
}

#[test]
fn a_cluster_is_founded_once() {
    let meta = new();
    let routes = meta.routes();
    assert_eq!(apply(&meta, &bootstrap()), MetaReply::Changed);
    let table = meta.table();
    assert_eq!(apply(&meta, &bootstrap()), MetaReply::Unchanged);
    assert_eq!(meta.table(), table);
    let replicas: Vec<u64> = table
        .partitions
        .iter()
        .flat_map(|known| &known.replicas)
        .map(|replica| replica.id)
        .collect();
    assert_eq!(replicas, [2, 3, 4, 5]);
    let routes = routes.current();
    assert_eq!(routes.regions.regions(), RegionMap::even(1, 4).regions());
    assert_eq!(routes.partitions.len(), 4);
}

#[test]
fn a_generation_only_grows_and_is_published() {
    let meta = new();
    apply(&meta, &bootstrap());
    let raise = MetaCommand::RaiseGeneration { partition: PartitionId(2) };
    assert_eq!(apply(&meta, &raise), MetaReply::Changed);
    let generations: Vec<u64> =
        meta.routes().current().partitions.iter().map(|route| route.generation).collect();
    assert_eq!(generations, [1, 1, 2, 1]);
    let from = |from| MetaCommand::RaiseGenerationFrom { partition: PartitionId(2), from };
    assert_eq!(apply(&meta, &from(1)), MetaReply::Unchanged);
    assert_eq!(apply(&meta, &from(2)), MetaReply::Changed);
    assert_eq!(meta.routes().current().partitions[2].generation, 3);
    let nobody = MetaCommand::RaiseGeneration { partition: PartitionId(9) };
    assert_eq!(apply(&meta, &nobody), MetaReply::Unchanged);
    assert_eq!(meta.apply(1, &[1, 99]), MetaReply::Unknown);
}

#[test]
fn what_is_restored_is_what_was_written() {
    let store = Arc::new(MemoryState::default());
    let meta = restore(1, &store);
    apply(&meta, &bootstrap());
    let mut batch = store.batch();
    meta.checkpoint(&mut batch).complete(&mut batch).unwrap();
    store.write(batch).unwrap();
    let restored = restore(1, &store);
    assert_eq!(restored.table(), meta.table());
    assert_eq!(restored.routes().current(), meta.routes().current());
    assert_eq!(restore(2, &store).table(), Table::default());
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<char> = hex.trim_end().chars().collect();
    digits
        .chunks(2)
        .map(|pair| u8::from_str_radix(&pair.iter().collect::<String>(), 16).unwrap())
        .collect()
}

/// The golden files were made from `docs/internals/formats` by other code, and later versions must read them.
#[test]
fn the_table_is_the_golden_bytes() {
    let meta = new();
    apply(&meta, &bootstrap());
    apply(&meta, &MetaCommand::RaiseGeneration { partition: PartitionId(2) });
    let key = table_key(1);
    let alone = Table::decode(&key, &bytes(include_str!("golden_v1.txt")));
    assert_eq!(alone.unwrap(), meta.table());
    let (address, zone) = ("a:9095".to_owned(), "z".to_owned());
    apply(&meta, &MetaCommand::Locate { node: 1, address, zone });
    assert_eq!(apply(&meta, &enrol(9, "b:9095")), MetaReply::Enrolled { node: 2, replica: 6 });
    apply(&meta, &MetaCommand::Place { partition: PartitionId(0), nodes: vec![2] });
    let written = meta.table().encode(&key);
    assert_eq!(written, bytes(include_str!("golden_v2.txt")));
    assert_eq!(Table::decode(&table_key(7), &written).unwrap(), meta.table(), "as sent to others");
}

fn enrol(ident: u8, address: &str) -> MetaCommand {
    enrol_of(level::FIRST, ident, address)
}

fn enrol_of(level: u32, ident: u8, address: &str) -> MetaCommand {
    let (address, zone) = (address.to_owned(), String::new());
    MetaCommand::Enrol { ident: [ident; 16], address, zone, level }
}

#[test]
fn the_level_rises_once_all_nodes_have_it_and_then_no_older_one_is_taken_in() {
    let meta = new();
    apply(&meta, &bootstrap());
    apply(&meta, &enrol(1, "b:9095"));
    apply(&meta, &enrol(2, "c:9095"));
    let raise = |nodes: &[u64]| MetaCommand::Raise { level: level::SPLITS, nodes: nodes.to_vec() };
    assert_eq!(apply(&meta, &raise(&[1, 2])), MetaReply::Unchanged, "node 3 was not asked");
    apply(&meta, &MetaCommand::Assign { node: 3, duty: Duty::Gone });
    assert_eq!(apply(&meta, &raise(&[1, 2])), MetaReply::Changed);
    assert_eq!(apply(&meta, &raise(&[1, 2])), MetaReply::Unchanged);
    assert_eq!(apply(&meta, &enrol(3, "d:9095")), MetaReply::Unchanged);
    let known = MetaReply::Enrolled { node: 2, replica: 6 };
    assert_eq!(apply(&meta, &enrol(1, "b:9095")), known, "its answer was lost");
    let new = apply(&meta, &enrol_of(level::SPLITS, 3, "d:9095"));
    assert_eq!(new, MetaReply::Enrolled { node: 4, replica: 8 });
}

#[test]
fn a_table_is_read_by_whoever_has_its_level() {
    let key = table_key(1);
    for level in level::FIRST..=level::NEWEST {
        let table = Table { level, ..Table::default() };
        assert_eq!(Table::decode(&key, &table.encode(&key)).unwrap(), table);
    }
    let store = MemoryState::default();
    let mut newer = Table { level: level::NEWEST + 1, ..Table::default() }.encode(&key);
    let read = |record: &[u8]| {
        let mut batch = store.batch();
        batch.put(Column::Meta, &key, record);
        store.write(batch).unwrap();
        read_table(1, &store).unwrap_err().to_string()
    };
    let (text, level) = (read(&newer), level::NEWEST);
    let expected = format!("the cluster has feature level {} and the node has {level},", level + 1);
    assert!(text.starts_with(&expected), "{text}");
    newer[0] += 1;
    let text = read(&newer);
    assert!(text.starts_with("the meta group's table is damaged: its checksum"), "{text}");
}

/// What nodes write that are older than levels.
#[test]
fn at_the_first_level_a_node_is_enrolled_as_ever() {
    let before = [&[1, 3][..], &[7; 16], &[3, 0], b"b:1", &[0, 0]].concat();
    assert_eq!(enrol(7, "b:1").encode(), before);
    let later = enrol_of(level::SPLITS, 7, "b:1");
    assert_eq!(later.encode(), [&before[..], &[2, 0, 0, 0]].concat());
    assert_eq!(MetaCommand::decode(&later.encode()), Ok(later));
}

#[test]
fn a_node_gets_its_ids_once_and_one_that_lost_its_disk_gets_others() {
    let meta = new();
    apply(&meta, &bootstrap());
    let first = apply(&meta, &enrol(1, "b:9095"));
    assert_eq!(first, MetaReply::Enrolled { node: 2, replica: 6 });
    assert_eq!(apply(&meta, &enrol(1, "b:9095")), first);
    assert_eq!(apply(&meta, &enrol(2, "b:9095")), MetaReply::Enrolled { node: 3, replica: 7 });
    let duties: Vec<Duty> = meta.table().nodes.iter().map(|node| node.duty).collect();
    assert_eq!(duties, [Duty::Gone, Duty::Serves]);
}

#[test]
fn a_replica_is_listed_until_its_group_has_let_it_go() {
    let meta = new();
    apply(&meta, &bootstrap());
    let place =
        |nodes: &[u64]| MetaCommand::Place { partition: PartitionId(1), nodes: nodes.to_vec() };
    let confirm_replicas = |replicas: &[u64]| MetaCommand::ConfirmReplicas {
        partition: PartitionId(1),
        replicas: replicas.to_vec(),
    };
    assert_eq!(apply(&meta, &place(&[2, 3])), MetaReply::Changed);
    let partition = meta.table().partitions[1].clone();
    assert_eq!((partition.replica_on(1), partition.replica_on(2)), (Some(3), Some(6)));
    assert_eq!(apply(&meta, &place(&[2])), MetaReply::Unchanged, "one move at a time");
    assert_eq!(apply(&meta, &confirm_replicas(&[3, 6, 7])), MetaReply::Unchanged);
    assert_eq!(apply(&meta, &confirm_replicas(&[6, 7])), MetaReply::Changed);
    assert_eq!(meta.table().partitions[1].replica_on(1), None);
    assert_eq!(apply(&meta, &place(&[2, 1])), MetaReply::Changed);
    assert_eq!(meta.table().partitions[1].replica_on(1), Some(8), "an id is never given again");
}

#[test]
fn a_replica_is_replaced_on_its_node_unless_it_is_the_only_one() {
    let meta = new();
    apply(&meta, &bootstrap());
    let partition = PartitionId(1);
    let replace = |replica| MetaCommand::Replace { partition, replica };
    assert_eq!(apply(&meta, &replace(3)), MetaReply::Unchanged, "the last copy stays");
    apply(&meta, &MetaCommand::Place { partition, nodes: vec![1, 2, 3] });
    assert_eq!(apply(&meta, &replace(7)), MetaReply::Changed);
    let replicas = |replicas: &[ReplicaLocation]| {
        replicas.iter().map(|replica| (replica.id, replica.node)).collect::<Vec<_>>()
    };
    let known = meta.table().partitions[1].clone();
    assert_eq!(replicas(&known.replicas), [(3, 1), (6, 2), (8, 3)]);
    assert_eq!(replicas(&known.leaving), [(7, 3)]);
    assert_eq!(known.replica_on(3), Some(8));
    assert_eq!(apply(&meta, &replace(6)), MetaReply::Unchanged, "one at a time");
    apply(&meta, &MetaCommand::ConfirmReplicas { partition, replicas: vec![3, 6, 8] });
    assert_eq!(apply(&meta, &replace(7)), MetaReply::Unchanged, "it has gone");
}

#[test]
fn a_plan_holds_until_its_partition_or_a_node_is_another() {
    let meta = new();
    apply(&meta, &bootstrap());
    apply(&meta, &enrol(1, "b:9095"));
    let planned = meta.table();
    let place = |id| MetaCommand::Place { partition: PartitionId(id), nodes: vec![1, 2] };
    apply(&meta, &place(0));
    let holds = |id| meta.table().is_as_planned(PartitionId(id), &planned);
    assert_eq!([0, 1].map(holds), [false, true]);
    apply(&meta, &MetaCommand::Assign { node: 2, duty: Duty::Drains });
    assert!(!holds(1), "it would get what it is to give away");
}

#[test]
fn what_is_left_of_a_cluster_is_one_node_with_all_partitions() {
    let meta = new();
    apply(&meta, &bootstrap());
    apply(&meta, &enrol(1, "b:9095"));
    apply(&meta, &enrol(2, "c:9095"));
    apply(&meta, &MetaCommand::Place { partition: PartitionId(1), nodes: vec![1, 2] });
    let before = meta.table();
    apply(&meta, &MetaCommand::Survive { cluster: [8; 16], node: 2 });
    let table = meta.table();
    assert_eq!((table.cluster, table.route_epoch), ([8; 16], before.epoch + 1));
    let duties: Vec<Duty> = table.nodes.iter().map(|node| node.duty).collect();
    assert_eq!(duties, [Duty::Serves, Duty::Gone]);
    let own = before.partitions[1].replica_on(2);
    assert_eq!(table.partitions[1].replica_on(2), own, "it keeps what it has");
    for partition in &table.partitions {
        assert_eq!(partition.all_replicas().count(), 1);
        assert!(partition.replica_on(2).is_some());
        assert_eq!(partition.generation, 2);
    }
}

#[test]
fn a_node_that_was_given_up_is_reached_until_its_replicas_have_left() {
    let topology = TopologyWatch::new(Topology::default());
    let meta = Meta::restore(1, Arc::new(MemoryState::default()), topology.clone()).unwrap();
    apply(&meta, &bootstrap());
    apply(&meta, &enrol(1, "b:9095"));
    let id = PartitionId(0);
    let place = |node| MetaCommand::Place { partition: id, nodes: vec![node] };
    apply(&meta, &place(2));
    apply(&meta, &confirm_replicas(id, &[7]));
    apply(&meta, &MetaCommand::Assign { node: 2, duty: Duty::Gone });
    let is_reached = || topology.current().nodes.contains_key(&2);
    assert!(is_reached(), "it may be alive, and leads the partition");
    apply(&meta, &place(1));
    assert!(is_reached());
    apply(&meta, &confirm_replicas(id, &[8]));
    assert!(!is_reached());
    apply(&meta, &enrol(2, "c:9095"));
    apply(&meta, &place(3));
    apply(&meta, &enrol(3, "c:9095"));
    let known: Vec<u64> = topology.current().nodes.keys().copied().collect();
    assert_eq!(known, [4], "another one is at its address");
}

fn split(nodes: &[u64]) -> MetaCommand {
    MetaCommand::Split { partition: PartitionId(1), nodes: nodes.to_vec() }
}

fn confirm_replicas(partition: PartitionId, replicas: &[u64]) -> MetaCommand {
    MetaCommand::ConfirmReplicas { partition, replicas: replicas.to_vec() }
}

#[test]
fn a_copy_begins_anew_with_other_replicas_also_when_one_of_them_is_damaged() {
    let (meta, new) = (new(), PartitionId(4));
    apply(&meta, &bootstrap());
    apply(&meta, &split(&[2, 1]));
    apply(&meta, &MetaCommand::Place { partition: new, nodes: vec![2, 1] });
    let replace = |replica| MetaCommand::Replace { partition: new, replica };
    assert_eq!(apply(&meta, &replace(7)), MetaReply::Unchanged, "it was given up");
    assert_eq!(apply(&meta, &replace(9)), MetaReply::Changed);
    for given_up in [[6, 7], [8, 9], [8, 11]] {
        assert_eq!(apply(&meta, &confirm_replicas(new, &given_up)), MetaReply::Unchanged);
    }
    assert_eq!(apply(&meta, &confirm_replicas(new, &[10, 11])), MetaReply::Changed);
}

#[test]
fn a_partition_that_is_split_has_a_successor_that_takes_half_of_its_slots_in_the_end() {
    let (meta, new) = (new(), PartitionId(4));
    apply(&meta, &bootstrap());
    let routes = meta.routes();
    let before = routes.current();
    assert_eq!(apply(&meta, &split(&[2, 1])), MetaReply::Changed);
    assert_eq!(apply(&meta, &split(&[2, 1])), MetaReply::Unchanged, "once at a time");
    assert_eq!(*routes.current(), *before, "nobody is told of a copy");
    let half = meta.table().region_of(new);
    assert_eq!(
        (half.slots().count(), meta.table().region_of(PartitionId(1)).slots().count()),
        (1 << 13, 1 << 14)
    );
    assert_eq!(apply(&meta, &MetaCommand::AssignSlots { partition: new }), MetaReply::Unchanged);
    assert_eq!(apply(&meta, &confirm_replicas(new, &[6, 7])), MetaReply::Changed);
    let table = meta.table();
    assert_eq!(routes.current().partitions.len(), 5);
    assert_eq!(routes.current().regions.regions(), before.regions.regions());
    assert_eq!(table.ownership_epoch(PartitionId(1)), table.route_epoch);
    assert!(table.ownership_epoch(new) < table.route_epoch);
    assert_eq!(table.region_of(PartitionId(1)).slots().count(), 1 << 13);
    assert_eq!(apply(&meta, &split(&[])), MetaReply::Unchanged, "there is no way back");
    assert_eq!(apply(&meta, &MetaCommand::AssignSlots { partition: new }), MetaReply::Changed);
    let table = meta.table();
    assert_eq!(
        (table.region_of(new), table.region_of(PartitionId(1)).slots().count()),
        (half, 1 << 13)
    );
    assert_eq!(apply(&meta, &MetaCommand::AssignSlots { partition: new }), MetaReply::Unchanged);
    assert_eq!(routes.current().regions.epoch(), table.route_epoch);
}

#[test]
fn a_split_is_called_off_without_a_trace_in_the_routes() {
    let meta = new();
    apply(&meta, &bootstrap());
    let before = meta.routes().current();
    assert_eq!(apply(&meta, &split(&[])), MetaReply::Unchanged);
    apply(&meta, &split(&[1]));
    assert_eq!(apply(&meta, &split(&[])), MetaReply::Changed);
    assert_eq!((meta.table().partitions.len(), meta.table().splits.len()), (4, 0));
    assert_eq!(*meta.routes().current(), *before);
    apply(&meta, &split(&[1]));
    apply(&meta, &MetaCommand::Survive { cluster: [8; 16], node: 1 });
    assert_eq!(meta.table().partitions.len(), 4, "nor does a copy survive the others");
}

#[test]
fn a_split_table_is_the_golden_bytes() {
    let meta = new();
    apply(&meta, &bootstrap());
    apply(&meta, &split(&[1]));
    let key = table_key(1);
    apply(&meta, &MetaCommand::ConfirmReplicas { partition: PartitionId(4), replicas: vec![6] });
    let written = meta.table().encode(&key);
    assert_eq!(written, bytes(include_str!("golden_v3.txt")));
    assert_eq!(Table::decode(&key, &written).unwrap(), meta.table());
}

fn split_at(partition: u32, key: u64) -> MetaCommand {
    MetaCommand::SplitAtKey { partition: PartitionId(partition), nodes: vec![1], key: Key(key) }
}

fn enable_scaling(meta: &Meta) {
    apply(meta, &MetaCommand::Raise { level: level::KEY_RANGES, nodes: vec![1] });
    apply(meta, &MetaCommand::Enable { feature: ClusterFeature::Scaling });
}

#[test]
fn keys_are_cut_only_with_scaling_and_only_inside_a_region() {
    let (meta, old, new) = (new(), PartitionId(0), PartitionId(4));
    apply(&meta, &bootstrap());
    assert_eq!(apply(&meta, &split_at(0, 1)), MetaReply::Unchanged);
    enable_scaling(&meta);
    assert_eq!(apply(&meta, &split_at(0, 0)), MetaReply::Unchanged);
    let whole = meta.table().region_of(old);
    assert_eq!(apply(&meta, &split_at(0, 1)), MetaReply::Changed);
    apply(&meta, &confirm_replicas(new, &[6]));
    let parts = [old, new].map(|id| meta.table().region_of(id));
    assert_eq!(parts[0].keys(), Some(KeyRange { first: Key(0), last: Key(0) }));
    assert_eq!(parts[0].union(&parts[1]), whole);
    assert_eq!(meta.routes().current().regions.region(old), whole, "writes move last");
    assert!(!meta.table().is_isolated(old));
    apply(&meta, &MetaCommand::AssignSlots { partition: new });
    assert_eq!([old, new].map(|id| meta.routes().current().regions.region(id)), parts);
    assert_eq!([old, new].map(|id| meta.table().is_isolated(id)), [true, false]);
    let halve = MetaCommand::Split { partition: old, nodes: vec![1] };
    assert_eq!(apply(&meta, &halve), MetaReply::Unchanged);
    assert_eq!(apply(&meta, &split_at(4, 1)), MetaReply::Unchanged);
}

#[test]
fn with_scaling_the_table_ends_with_regions_and_cuts() {
    let (meta, new, key) = (new(), PartitionId(1), table_key(1));
    let (cluster, placement) = ([7; 16], vec![vec![1]]);
    apply(&meta, &MetaCommand::Bootstrap { cluster, placement, level: level::FIRST });
    enable_scaling(&meta);
    assert_eq!(split_at(0, 9).encode(), bytes("011d00000000010001000000000000000900000000000000"));
    apply(&meta, &split_at(0, 9));
    apply(&meta, &confirm_replicas(new, &[3]));
    apply(&meta, &MetaCommand::AssignSlots { partition: new });
    apply(&meta, &split_at(0, 5));
    apply(&meta, &split(&[1]));
    let end = "0200 \
        00000000 ffff 01000000 0000000000000000 0800000000000000 0100 0000 ffff \
        01000000 ffff 01000000 0900000000000000 ffffffffffffffff 0100 0000 ffff \
        0500000000000000 0000000000000000";
    let written = meta.table().encode(&key);
    let fields = consensus::storage::unseal_version(17, &key[8..], &written).unwrap();
    assert!(fields.0.ends_with(&bytes(&end.replace(' ', ""))), "{written:02x?}");
    assert_eq!(Table::decode(&key, &written).unwrap(), meta.table());
}

#[test]
fn a_reclaim_gives_the_partition_routes_after_the_lost_ones() {
    let (meta, partition) = (new(), PartitionId(1));
    apply(&meta, &bootstrap());
    let reclaim = MetaCommand::Reclaim { partition, newest: 9 };
    assert_eq!(reclaim.encode(), bytes("011e010000000900000000000000"));
    assert_eq!(apply(&meta, &reclaim), MetaReply::Changed);
    let table = meta.table();
    assert_eq!([table.ownership_epoch(partition), table.route_epoch, table.next_replica], [10; 3]);
}

#[test]
fn commands_survive_their_encoding() {
    let text = || "n:1".to_owned();
    for command in [
        bootstrap(),
        enrol(3, "b:9095"),
        MetaCommand::RaiseGeneration { partition: PartitionId(2) },
        MetaCommand::RaiseGenerationFrom { partition: PartitionId(2), from: 7 },
        MetaCommand::Locate { node: 5, address: text(), zone: text() },
        MetaCommand::Place { partition: PartitionId(1), nodes: vec![3, 1] },
        MetaCommand::ConfirmReplicas { partition: PartitionId(1), replicas: vec![8] },
        MetaCommand::Assign { node: 4, duty: Duty::Drains },
        MetaCommand::Replicate { replication: 5 },
        MetaCommand::Survive { cluster: [6; 16], node: 3 },
        split(&[2, 3]),
        split_at(1, 7),
        MetaCommand::Reclaim { partition: PartitionId(1), newest: 9 },
        MetaCommand::AssignSlots { partition: PartitionId(4) },
        MetaCommand::Replace { partition: PartitionId(1), replica: 8 },
        MetaCommand::Raise { level: 2, nodes: vec![1, 2] },
    ] {
        let bytes = command.encode();
        assert_eq!(MetaCommand::decode(&bytes), Ok(command));
        for len in 0..bytes.len() {
            assert!(MetaCommand::decode(&bytes[..len]).is_err());
        }
    }
}
