//! The feature level of a new cluster. It has no downgrade to protect, so it starts at the lowest level of its founders.

use consensus::{FIRST_NODE, Group, GroupError};
use tracing::warn;

use crate::control_plane::host::Host;
use crate::control_plane::membership::ClusterMembership;
use crate::level::{FIRST, FOUNDERS, KEY_RANGES, NEWEST};
use crate::meta::scrapers::ClusterFeature;
use crate::meta::table::{Duty, Table};
use crate::meta::{Meta, MetaCommand};

/// Raises a cluster that this node has just created to the lowest level of this node and its peers.
///
/// # Errors
/// When the meta group has stopped.
pub(crate) async fn start_at_founders(
    group: &Group<Meta>,
    membership: Option<&ClusterMembership>,
) -> Result<(), GroupError> {
    let peers = match membership {
        Some(membership) => membership.peers.ask().await,
        None => Vec::new(),
    };
    let level = peers.iter().flatten().map(|peer| peer.level).fold(NEWEST, u32::min);
    if level > FIRST {
        group.execute(MetaCommand::Raise { level, nodes: vec![FIRST_NODE] }.encode()).await?;
    }
    Ok(())
}

/// Enables scaling in a cluster that was founded with it and has its level. This node leads the meta group.
///
/// # Errors
/// When the meta group has stopped.
pub(crate) async fn enable_scaling(group: &Group<Meta>) -> Result<(), GroupError> {
    let feature = ClusterFeature::Scaling;
    let is_due = |table: &Table| {
        table.is_founded_with(feature) && table.level >= KEY_RANGES && !table.scales()
    };
    if group.machine().with_table(is_due) {
        group.execute(MetaCommand::Enable { feature }.encode()).await?;
    }
    Ok(())
}

/// Sets the level before the first placement, for founders older than [`FOUNDERS`]: they report their levels only as members.
pub(crate) async fn start_at_older_founders(table: &Table, host: &Host) {
    // A recovered cluster is placed again, too.
    let is_new =
        table.founder_level >= FOUNDERS && table.nodes.iter().all(|it| it.duty == Duty::Serves);
    if !is_new || table.level >= FOUNDERS || !host.config.cluster.starts_at_founders_level {
        return;
    }
    let overview = host.status.overview().await;
    if overview.nodes.len() >= host.config.cluster.peers.len()
        && let Err(error) = host.status.raise(overview.level, &overview).await
    {
        warn!(%error, "failed to set the feature level of the new cluster; it rises when features are used");
    }
    if let Err(error) = enable_scaling(&host.status.meta.group).await {
        warn!(%error, "failed to enable scaling in the new cluster; run `varve cluster enable scaling`");
    }
}
