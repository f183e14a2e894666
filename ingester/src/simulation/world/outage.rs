//! Which tenants a lost partition affects.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use model::{KeyRange, TenantId};

use super::World;
use crate::control_plane::admin::AdminCommand;
use crate::meta::table::{Partition, Table};
use crate::simulation::site::peers;
use crate::simulation::small_tenants::SmallTenants;

/// Time for the other partitions' elections, for requests to them, and for a read that fails.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// Tenants that write and read during an outage.
const TRIED_MAX: usize = 8;

/// The tenants that an outage affects, and the others.
type Division = (Vec<TenantId>, Vec<TenantId>);

/// The largest share of `tenants` that have keys in one partition.
pub(super) fn affected_share(table: &Table, tenants: &[TenantId]) -> f64 {
    let affected = |partition: &Partition| {
        tenants.iter().filter(|tenant| has_keys_of(table, partition, tenant)).count()
    };
    table.partitions.iter().map(affected).max().unwrap_or_default() as f64 / tenants.len() as f64
}

fn has_keys_of(table: &Table, partition: &Partition, tenant: &TenantId) -> bool {
    let region = table.regions.get(&partition.id);
    region.is_some_and(|region| region.overlaps(KeyRange::of_tenant(tenant)))
}

/// The tenants that have keys in a partition which has no quorum without `nodes`, and the others.
fn divide(table: &Table, nodes: [u64; 2], tenants: &[TenantId]) -> Division {
    let is_lost = |partition: &&Partition| {
        let lost = partition.replicas.iter().filter(|replica| nodes.contains(&replica.node));
        2 * lost.count() >= partition.replicas.len()
    };
    let lost: Vec<&Partition> = table.partitions.iter().filter(is_lost).collect();
    let is_affected = |tenant: &TenantId| lost.iter().any(|it| has_keys_of(table, it, tenant));
    tenants.iter().cloned().partition(is_affected)
}

/// The two nodes of a partition whose loss affects the fewest `tenants`.
fn smallest_outage(table: &Table, tenants: &[TenantId]) -> Option<([u64; 2], Division)> {
    let pairs = table.partitions.iter().flat_map(|partition| partition.replicas.windows(2));
    let pairs: BTreeSet<[u64; 2]> = pairs.map(|pair| [pair[0].node, pair[1].node]).collect();
    let outages = pairs.into_iter().map(|nodes| (nodes, divide(table, nodes, tenants)));
    let outages = outages.filter(|(_, (affected, _))| !affected.is_empty());
    outages.min_by_key(|(_, (affected, _))| affected.len())
}

impl World<'_> {
    /// Moves a replica out of its copyset, whose partitions can otherwise only be lost together.
    fn separate_a_partition(&mut self) -> Result<(), String> {
        let table = self.table();
        let partition = table.partitions.last().ok_or("there is no partition")?;
        let (id, from) = (partition.id, partition.replicas[1].node);
        let zone = &table.node(from).ok_or("a replica has no node")?.zone;
        let mut others = table.nodes.iter().filter(|it| partition.replica_on(it.id).is_none());
        let to = others.find(|it| it.zone == *zone).ok_or("a zone has only one node")?.id;
        self.tell(Some(AdminCommand::Move { partition: id.0, from, to }));
        self.until("move a replica", |world| {
            let has_moved =
                world.table().partition(id).is_some_and(|it| it.replica_on(to).is_some());
            has_moved && world.is_whole()
        })
    }

    /// Kills the two nodes of a partition that share the fewest others. Reads of its tenants must fail, while the other
    /// `tenants` write and read. The nodes stay down.
    pub(super) fn lose_a_partition(&mut self, tenants: &[TenantId]) -> Result<(), String> {
        if smallest_outage(&self.table(), tenants).is_some_and(|(_, (_, others))| others.is_empty())
        {
            self.separate_a_partition()?;
        }
        let smallest = smallest_outage(&self.table(), tenants);
        let (nodes, (affected, mut others)) = smallest.ok_or("no partition has a tenant")?;
        if others.is_empty() {
            return Err("a lost partition affects all tenants".to_owned());
        }
        others.truncate(TRIED_MAX);
        let mut survivors = Vec::new();
        for (at, address) in peers(self.shape.nodes).into_iter().enumerate() {
            if self.id(at).is_some_and(|id| nodes.contains(&id)) {
                self.kill(at);
            } else {
                survivors.push(address);
            }
        }
        let history = Rc::clone(&self.history);
        let is_read = self.run_client("outage", OUTAGE_MAX, async move {
            let tenants = SmallTenants::connect(&survivors, history).await;
            tenants.write(&others).await;
            for tenant in &others {
                tenants.read_with_retries(tenant).await;
            }
            tenants.read(&affected[0]).await.is_ok()
        })?;
        if is_read { Err("a lost partition is read".to_owned()) } else { Ok(()) }
    }
}
