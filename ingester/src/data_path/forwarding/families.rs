//! Metadata for what is forwarded.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use forward::FamilySource;
use head::select;
use model::TenantId;
use model::metadata::FamilyMetadata;

use crate::data_path::node_service::NodeService;

/// The families that this node's partitions have, or all of the cluster.
#[derive(Debug)]
pub(super) struct IngesterFamilies(pub(super) Weak<NodeService>);

#[async_trait]
impl FamilySource for IngesterFamilies {
    fn own(&self) -> Vec<(TenantId, Vec<FamilyMetadata>)> {
        let Some(service) = self.0.upgrade() else { return Vec::new() };
        let led = service.node.partitions.led().into_iter();
        let heads: Vec<_> = led.map(|local| Arc::clone(local.group.machine())).collect();
        let mut tenants: Vec<TenantId> = heads.iter().flat_map(|head| head.tenants()).collect();
        tenants.sort();
        tenants.dedup();
        let families = |tenant: TenantId| {
            let families = select::metadata(&heads, &tenant, None);
            (tenant, families)
        };
        tenants.into_iter().map(families).collect()
    }

    async fn all(&self, tenant: &TenantId) -> Option<Vec<FamilyMetadata>> {
        let client = self.0.upgrade()?.client();
        client.metadata(tenant, None).await.ok()
    }
}
