//! A split of the first partition.

use cluster::RoutingTable;
use cluster::routing_table::PartitionRoute;
use model::shard::position_of;
use model::{Cut, PartitionId, RegionMap, TenantId};

use super::{MemoryIngesters, Partition};

impl MemoryIngesters {
    /// Gives the part of partition 0 above `cut` to a new partition, and publishes the routes.
    pub(crate) fn split(&self, cut: Cut) {
        let (routes, mut partitions) = (self.routes.current(), self.partitions.lock());
        let (old, id) = (PartitionId(0), PartitionId(u32::try_from(partitions.len()).unwrap()));
        let (lower, upper) = routes.regions.region(old).split(cut).unwrap();
        let mut new = Partition::default();
        for series in std::mem::take(&mut partitions[0].source.0) {
            let moves = upper.contains(position_of(&TenantId::anonymous(), series.labels.iter()));
            let owner = if moves { &mut new } else { &mut partitions[0] };
            owner.source.0.push(series);
        }
        // As in a head, no answer from before the split is continued.
        partitions[0].written_ms.push(0);
        partitions.push(new);
        let mut regions = routes.regions.regions().clone();
        regions.extend([(old, lower), (id, upper)]);
        let regions = RegionMap::new(routes.regions.epoch() + 1, regions).unwrap();
        let mut listed = routes.partitions.clone();
        listed.push(PartitionRoute { id, generation: 1 });
        self.routes.publish(RoutingTable { regions, partitions: listed });
    }
}
