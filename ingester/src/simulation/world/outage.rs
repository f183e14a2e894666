//! Which tenants a lost partition affects.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use model::{KeyRange, TenantId};

use super::World;
use crate::meta::table::{Partition, Table};
use crate::simulation::site::peers;
use crate::simulation::small_tenants::SmallTenants;

/// Time for the other partitions' elections, for requests to them, and for a read that fails.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// Tenants that write and read during an outage.
const TRIED_MAX: usize = 8;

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
fn divide(table: &Table, nodes: [u64; 2], tenants: &[TenantId]) -> (Vec<TenantId>, Vec<TenantId>) {
    let is_lost = |partition: &&Partition| {
        let lost = partition.replicas.iter().filter(|replica| nodes.contains(&replica.node));
        2 * lost.count() >= partition.replicas.len()
    };
    let lost: Vec<&Partition> = table.partitions.iter().filter(is_lost).collect();
    let is_affected = |tenant: &TenantId| lost.iter().any(|it| has_keys_of(table, it, tenant));
    tenants.iter().cloned().partition(is_affected)
}

impl World<'_> {
    /// Kills the two nodes of a partition that share the fewest others. Reads of its tenants must fail, while the other
    /// `tenants` write and read. The nodes stay down.
    pub(super) fn lose_a_partition(&mut self, tenants: &[TenantId]) -> Result<(), String> {
        let table = self.table();
        let pairs = table.partitions.iter().flat_map(|partition| partition.replicas.windows(2));
        let pairs: BTreeSet<[u64; 2]> = pairs.map(|pair| [pair[0].node, pair[1].node]).collect();
        let outages = pairs.into_iter().map(|nodes| (nodes, divide(&table, nodes, tenants)));
        let outages = outages.filter(|(_, (affected, _))| !affected.is_empty());
        let smallest = outages.min_by_key(|(_, (affected, _))| affected.len());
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
