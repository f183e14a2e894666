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

/// Enables scaling in a cluster that this node has founded with it, unless another node has joined.
///
/// # Errors
/// When the meta group has stopped.
pub(crate) async fn enable_scaling(group: &Group<Meta>) -> Result<(), GroupError> {
    if group.machine().with_table(starts_with_scaling) {
        group.execute(MetaCommand::Enable { feature: ClusterFeature::Scaling }.encode()).await?;
    }
    Ok(())
}

/// A cluster that was founded beside an older node reaches the level by an upgrade, after which an operator decides.
fn starts_with_scaling(table: &Table) -> bool {
    let is_new =
        table.is_founded_with(ClusterFeature::Scaling) && table.next_node == FIRST_NODE + 1;
    is_new && table.level >= KEY_RANGES && !table.scales()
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
    let enable = MetaCommand::Enable { feature: ClusterFeature::Scaling };
    let meta = &host.status.meta;
    if meta.group.machine().with_table(|now| now.level) >= KEY_RANGES
        && let Err(error) = meta.execute(&enable).await
    {
        warn!(%error, "failed to enable scaling in the new cluster; run `varve cluster enable scaling`");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_never_enables_scaling() {
        let scales = |founder_level, level, next_node| {
            starts_with_scaling(&Table { level, founder_level, next_node, ..Table::default() })
        };
        assert!(scales(16, 16, 2));
        assert!(!scales(15, 16, 2), "an older version founded it");
        assert!(!scales(16, 15, 2), "an older node is about to join");
        assert!(!scales(16, 16, 3), "that node has been upgraded");
    }
}
