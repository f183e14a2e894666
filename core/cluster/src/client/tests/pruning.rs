//! A read involves only the partitions that can have its series.

use model::{Cut, Key};

use super::*;
use crate::client::cluster_client::everything;

impl Cluster {
    /// Leaves the keys below `first` to partitions 0 to 2, and gives the others to partitions 3 to 5.
    fn cut_at(&self, first: Key) {
        let mut regions = BTreeMap::new();
        for (id, region) in RegionMap::even(1, 3).regions() {
            let (lower, upper) = region.split(Cut::Key(first)).unwrap();
            regions.extend([(*id, lower), (PartitionId(id.0 + 3), upper)]);
        }
        let partitions = self.routes.current().partitions.clone();
        let regions = RegionMap::new(6, regions).unwrap();
        self.routes.publish(RoutingTable { regions, partitions });
    }

    fn lose(&self, partition: usize) {
        self.topology.update(|topology| {
            let place = &mut topology.partitions[partition];
            (place.leader, place.nodes) = (None, vec![]);
        });
    }
}

#[tokio::test]
async fn a_lost_partition_fails_only_the_tenants_in_it() {
    let cluster = Cluster::start().await.impatient();
    let mut tenants = ["a", "b"].map(|id| TenantId::new(id).unwrap());
    tenants.sort_by_key(KeyRange::of_tenant);
    let [spared, affected] = tenants;
    cluster.cut_at(KeyRange::of_tenant(&affected).first);
    cluster.lose(5);
    let of = |tenant: &TenantId| Fragment { tenant: tenant.clone(), ..fragment() };
    Cluster::gather(cluster.client.run(of(&spared)).await.unwrap()).await.unwrap();
    assert_eq!(cluster.calls(), [[[0]], [[1]], [[2]]]);
    cluster.client.series(everything(&spared)).await.unwrap();
    assert_eq!(cluster.calls(), [[[0]], [[1]], [[2]]]);
    let failures = [
        cluster.client.run(of(&affected)).await.err(),
        cluster.client.series(everything(&affected)).await.err(),
    ];
    assert_eq!(failures.map(|it| it.unwrap().id), ["err-varve-no-leader"; 2]);
    cluster.stop().await;
}

#[tokio::test]
async fn states_and_metadata_come_from_the_partitions_of_the_metric() {
    let (cluster, tenant) = (Cluster::start().await, TenantId::anonymous());
    let key = Key::of(&tenant, "requests_total");
    let (fragment, keys) = (fragment(), [KeyRange { first: key, last: key }]);
    for (first, calls) in [(key, [[[3]], [[4]], [[5]]]), (Key(key.0 + 1), [[[0]], [[1]], [[2]]])] {
        cluster.cut_at(first);
        assert_eq!(cluster.client.partition_states(&fragment, &keys, None).await.unwrap().len(), 3);
        assert_eq!(cluster.calls(), calls);
        cluster.client.metadata(&tenant, Some("requests_total")).await.unwrap();
        assert_eq!(cluster.calls(), calls);
    }
    cluster.stop().await;
}
