//! What tests and the simulation see of an ingester's parts.

use std::sync::Arc;

use cluster::RoutingTableWatch;
use cluster::overview::Overview;
use model::storage::StateStore;
use model::{Failure, PartitionId};

use super::Ingester;
use crate::archiving::Archiver;
use crate::control_plane::admin::AdminCommand;
use crate::control_plane::host::Host;
use crate::coordination::scrapers::EnlistedGateways;
use crate::data_path::retention_agreement::RetentionAgreement;
use crate::local_node::LocalNode;
use crate::meta::access::MetaAccess;
use crate::partitions::LocalPartition;

impl Ingester {
    pub(crate) fn node(&self) -> &LocalNode {
        &self.node
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    pub(crate) fn archiver(&self) -> &Arc<Archiver> {
        &self.archiver
    }

    pub(crate) fn gateways(&self) -> &EnlistedGateways {
        &self.gateways
    }

    pub(crate) fn retention_agreement(&self) -> &RetentionAgreement {
        &self.retention
    }

    pub(crate) fn meta(&self) -> &MetaAccess {
        &self.node.meta
    }

    pub(crate) fn routes(&self) -> &RoutingTableWatch {
        &self.node.routes
    }

    pub(crate) fn state(&self) -> &dyn StateStore {
        &**self.node.raft.storage().state()
    }

    pub(crate) fn partitions(&self) -> Vec<LocalPartition> {
        self.node.partitions.all()
    }

    pub(crate) fn partition(&self, id: PartitionId) -> Option<LocalPartition> {
        self.node.partitions.get(id)
    }

    pub(crate) async fn overview(&self) -> Overview {
        self.node.status.overview().await
    }

    pub(crate) async fn execute(&self, order: AdminCommand) -> Result<bool, Failure> {
        order.execute(&self.node.status).await
    }

    /// Lets go of what serves other nodes, as the end of the process would.
    pub(crate) fn forget_callers(&self) {
        if let Some(membership) = &self.membership {
            membership.forget_callers();
        }
    }

    /// Has the node report this feature level.
    pub(crate) fn set_level(&self, level: u32) {
        let membership = self.membership.as_ref().expect("there are others");
        membership.service.set_level(level);
    }
}
