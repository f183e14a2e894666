//! Views of the cluster, and of who leads some partitions.
//!
//! A view with key ranges has no runs of slots. Versions without key ranges reject it, and keep their stale routes, by which
//! partitions refuse writes and any read that would be incomplete.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::codec::FieldReader;
use model::{PartitionId, Region, RegionMap};
use proto::ingester as pb;
use proto::ingester::cluster_archive::Location;

use super::{MessageError, wrong};
use crate::routing_table::{PartitionRoute, RoutingTable};
use crate::scrapers::{ScraperList, ScraperSchedule};
use crate::topology::{
    ArchiveLocation, ClusterArchive, Leader, NodeLocation, PartitionReplicas, Topology,
};

pub(crate) fn encode_view(routes: &RoutingTable, topology: &Topology) -> pb::LocateReply {
    let runs = routes.regions.slot_runs().unwrap_or_default();
    let slots = runs.iter().map(|(id, slots)| pb::SlotRun { partition: id.0, slots: *slots });
    let partitions = routes.partitions.iter().map(|PartitionRoute { id, generation }| {
        let (place, mut region) = (topology.partition(*id), Vec::new());
        if runs.is_empty() {
            routes.regions.region(*id).encode(&mut region);
        }
        pb::Partition {
            id: id.0,
            generation: *generation,
            leader: place.and_then(|place| place.leader),
            nodes: place.map(|place| place.nodes.clone()).unwrap_or_default(),
            term: place.map(|place| place.term).unwrap_or_default(),
            region: region.into(),
        }
    });
    let nodes = topology.nodes.iter().map(|(id, NodeLocation { address, zone })| pb::Node {
        id: *id,
        address: address.clone(),
        zone: zone.clone(),
    });
    pb::LocateReply {
        cluster: Bytes::copy_from_slice(&topology.cluster),
        route_epoch: routes.regions.epoch(),
        slots: slots.collect(),
        partitions: partitions.collect(),
        nodes: nodes.collect(),
        archive: (topology.archive.version > 0).then(|| encode_archive(&topology.archive)),
        scrapers: topology.scrapers.lists.iter().map(|list| encode_scrapers(list)).collect(),
        has_recovered_partition: topology.has_recovered_partition,
    }
}

fn encode_scrapers(list: &ScraperList) -> pb::ScraperList {
    let gateways = list.names().map(|name| name.to_string()).collect();
    pb::ScraperList { from_ms: list.from_ms, version: list.version, gateways }
}

fn decode_scrapers(list: pb::ScraperList) -> Arc<ScraperList> {
    let pb::ScraperList { from_ms, version, gateways } = list;
    let names = gateways.into_iter().map(Arc::from).collect();
    Arc::new(ScraperList::new(from_ms, names).of_version(version))
}

fn encode_archive(archive: &ClusterArchive) -> pb::ClusterArchive {
    let ClusterArchive {
        version,
        location,
        moves_to,
        former_clusters,
        is_restoring,
        is_released,
        is_drill,
    } = archive;
    pb::ClusterArchive {
        version: *version,
        location: location.as_ref().map(|location| match location {
            ArchiveLocation::Url(url) => Location::Url(url.clone()),
            ArchiveLocation::Node(node) => Location::Node(*node),
        }),
        moves_to: moves_to.clone().unwrap_or_default(),
        is_restoring: *is_restoring,
        is_released: *is_released,
        is_drill: *is_drill,
        former_clusters: former_clusters.iter().map(|id| Bytes::copy_from_slice(id)).collect(),
    }
}

fn decode_archive(archive: pb::ClusterArchive) -> Result<ClusterArchive, MessageError> {
    let pb::ClusterArchive {
        version,
        location,
        moves_to,
        former_clusters,
        is_restoring,
        is_released,
        is_drill,
    } = archive;
    let former = former_clusters.iter().map(|id| <[u8; 16]>::try_from(&**id));
    let former: Result<Vec<_>, _> = former.collect();
    Ok(ClusterArchive {
        version,
        location: location.map(|location| match location {
            Location::Url(url) => ArchiveLocation::Url(url),
            Location::Node(node) => ArchiveLocation::Node(node),
        }),
        moves_to: Some(moves_to).filter(|url| !url.is_empty()),
        is_restoring,
        is_released,
        is_drill,
        former_clusters: former.map_err(|_| wrong("a cluster ID must have 16 bytes"))?,
    })
}

pub(crate) fn decode_view(
    reply: pb::LocateReply,
) -> Result<(RoutingTable, Topology), MessageError> {
    let pb::LocateReply {
        cluster,
        route_epoch,
        slots,
        partitions,
        nodes,
        archive,
        scrapers,
        has_recovered_partition,
    } = reply;
    let cluster =
        <[u8; 16]>::try_from(&*cluster).map_err(|_| wrong("a cluster ID must have 16 bytes"))?;
    if !partitions.is_sorted_by(|left, right| left.id < right.id) {
        return Err(wrong("partitions are not in order"));
    }
    let route =
        |it: &pb::Partition| PartitionRoute { id: PartitionId(it.id), generation: it.generation };
    let routes = RoutingTable {
        regions: decode_regions(route_epoch, &slots, &partitions)
            .ok_or_else(|| wrong("some series have no owner, or several"))?,
        partitions: partitions.iter().map(route).collect(),
    };
    let place = |pb::Partition { id, leader, nodes, term, .. }| {
        let id = PartitionId(id);
        PartitionReplicas { id, leader, term, nodes }
    };
    let node = |pb::Node { id, address, zone }| (id, NodeLocation { address, zone });
    let partitions = partitions.into_iter().map(place).collect();
    let nodes = nodes.into_iter().map(node).collect();
    let archive = archive.map(decode_archive).transpose()?.unwrap_or_default();
    if !scrapers.is_sorted_by_key(|list| list.from_ms) {
        return Err(wrong("lists of gateways are not in order"));
    }
    let scrapers = ScraperSchedule { lists: scrapers.into_iter().map(decode_scrapers).collect() };
    Ok((
        routes,
        Topology { cluster, nodes, partitions, archive, scrapers, has_recovered_partition },
    ))
}

fn decode_regions(
    epoch: u64,
    runs: &[pb::SlotRun],
    partitions: &[pb::Partition],
) -> Option<RegionMap> {
    if !runs.is_empty() {
        let runs = runs.iter().map(|run| (PartitionId(run.partition), run.slots));
        return RegionMap::from_slot_runs(epoch, runs);
    }
    let region = |it: &pb::Partition| {
        Some((PartitionId(it.id), Region::decode(&mut FieldReader(&it.region)).ok()?))
    };
    RegionMap::new(epoch, partitions.iter().map(region).collect::<Option<_>>()?)
}

/// Who leads those of `partitions` that there are, and nothing else: no question makes the answer larger than a view.
pub(crate) fn encode_leaders(topology: &Topology, partitions: &[u32]) -> pb::LocateReply {
    let asked: BTreeSet<u32> = partitions.iter().copied().collect();
    let known = topology.partitions.iter().filter(|place| asked.contains(&place.id.0));
    let partitions = known.map(|place| pb::Partition {
        id: place.id.0,
        leader: place.leader,
        term: place.term,
        ..pb::Partition::default()
    });
    pb::LocateReply { partitions: partitions.collect(), ..pb::LocateReply::default() }
}

/// Those partitions of which a node knows who leads them.
pub(crate) fn decode_leaders(reply: pb::LocateReply) -> Vec<(PartitionId, Leader)> {
    let leader = |pb::Partition { id, leader, term, .. }| {
        Some((PartitionId(id), Leader { node: leader?, term }))
    };
    reply.partitions.into_iter().filter_map(leader).collect()
}

#[cfg(test)]
mod tests {
    use model::{Cut, Key};

    use super::*;

    /// Partition 2 serves reads, and has no region yet.
    fn routes(cut: Cut) -> RoutingTable {
        let (lower, upper) = Region::all().split(cut).unwrap();
        let regions = RegionMap::new(7, [(PartitionId(0), lower), (PartitionId(1), upper)].into());
        let partitions = (0..3).map(|id| PartitionRoute { id: PartitionId(id), generation: 1 });
        RoutingTable { regions: regions.unwrap(), partitions: partitions.collect() }
    }

    #[test]
    fn a_view_without_key_ranges_is_that_of_older_versions() {
        let view = encode_view(&routes(Cut::Slots), &Topology::default());
        assert_eq!(view.slots, [0, 1].map(|partition| pb::SlotRun { partition, slots: 32_768 }));
        assert!(view.partitions.iter().all(|partition| partition.region.is_empty()));
        assert_eq!(decode_view(view).unwrap().0, routes(Cut::Slots));
    }

    #[test]
    fn a_view_with_key_ranges_has_regions_instead_of_slots() {
        let routes = routes(Cut::Key(Key(1)));
        let mut view = encode_view(&routes, &Topology::default());
        assert!(view.slots.is_empty(), "older versions demand an owner for each slot");
        let first = [&[255_u8, 255, 1, 0, 0, 0][..], &[0; 16], &[1, 0, 0, 0, 255, 255]].concat();
        assert_eq!(view.partitions[0].region, first);
        assert_eq!(decode_view(view.clone()).unwrap().0, routes);
        view.partitions.remove(1);
        assert!(decode_view(view).is_err());
    }
}
