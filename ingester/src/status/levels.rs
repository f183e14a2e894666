//! Begins to use a feature level ([`crate::level`]) or a [`ClusterFeature`], once all nodes know it.

use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use cluster::overview::{NodeOverview, Overview};
use consensus::Group;
use model::{Failure, FailureKind};
use tracing::warn;

use super::NodeStatus;
use crate::level::{BLOCKS, KEY_RANGES, NotRaised};
use crate::meta::access::AccessError;
use crate::meta::scrapers::ClusterFeature;
use crate::meta::{Meta, MetaCommand, MetaReply};

/// How long a node waits to apply a committed feature level.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);

/// After a failure to store the level.
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why a cluster does not do what belongs to a feature.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FeatureError {
    /// The cluster was founded before there was such a thing.
    #[error(
        "this cluster predates {what}, so the feature must be enabled explicitly: {why}; run `varve cluster enable \
         {name}`",
        what = .0.what(),
        why = .0.caution(),
        name = .0.name()
    )]
    NotEnabled(ClusterFeature),
    /// Some node may not know it.
    #[error(transparent)]
    Level(#[from] NotRaised),
    /// The meta group has not heard of it.
    #[error(transparent)]
    Access(#[from] AccessError),
}

impl NodeStatus {
    /// Has the cluster use `level` from now on, once all nodes have it, and puts it on this node's disk, so that no older
    /// version opens what is written next.
    ///
    /// # Errors
    /// When some node may not know it, or that cannot be stored.
    pub(crate) async fn begin_level(&self, level: u32) -> Result<(), NotRaised> {
        let group = &self.meta.group;
        if group.machine().table().level < level {
            self.raise(level, &self.overview().await).await?;
        }
        if group.machine().stored_epoch() < group.machine().table().epoch {
            group.checkpoint().await?;
        }
        Ok(())
    }

    /// Has the cluster use `feature` if it was founded to do so.
    ///
    /// # Errors
    /// When it does not use it yet.
    pub(crate) async fn begin_feature(&self, feature: ClusterFeature) -> Result<(), FeatureError> {
        let (is_enabled, is_founded_with) = self.meta.group.machine().has_feature(feature);
        if is_enabled {
            return Ok(());
        }
        if !is_founded_with {
            return Err(FeatureError::NotEnabled(feature));
        }
        self.begin_level(feature.level()).await?;
        self.meta.execute(&MetaCommand::Enable { feature }).await?;
        Ok(())
    }

    /// Has the cluster, which is as it is `now`, begin to use what belongs to a feature level.
    ///
    /// # Errors
    /// When some node may not know it, or the meta group has no leader.
    pub(crate) async fn raise(&self, level: u32, now: &Overview) -> Result<(), Failure> {
        let meta = &self.meta;
        let is_raised = || meta.group.machine().table().level >= level;
        if is_raised() {
            return Ok(());
        }
        demand(now, level)?;
        let nodes = now.nodes.iter().map(|node| node.node).collect();
        let reply = meta.propose(&MetaCommand::Raise { level, nodes }).await?;
        // Only one of several concurrent requests changes the level, and a follower can get its reply before it applies that change.
        let mut epoch = meta.group.machine().epoch();
        let applied = async { while !is_raised() && epoch.changed().await.is_ok() {} };
        tokio::time::timeout(LEVEL_TIMEOUT, applied).await.ok();
        if reply == MetaReply::Changed || is_raised() {
            return Ok(());
        }
        Err(refused("the cluster was changed concurrently; please retry".to_owned()))
    }
}

/// Refuses what some node may not know.
pub(crate) fn demand(now: &Overview, level: u32) -> Result<(), Failure> {
    let why = |NodeOverview { node, level, answers, .. }: &NodeOverview| {
        if *answers {
            format!("node {node} has level {level}")
        } else {
            format!("node {node} does not respond")
        }
    };
    let old = now.nodes.iter().filter(|node| node.level < level);
    let old = old.map(why).collect::<Vec<_>>().join(", ");
    if old.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "all nodes need feature level {level} for that, but {old}; upgrade and start them first, or remove a lost \
         node with `varve cluster remove NODE`"
    )))
}

/// Stores [`BLOCKS`] on this node's disk as soon as any node has raised it. Until then, this node gets no snapshot that may
/// contain blocks ([`consensus::Environment::snapshot_level`]). Then does the same for [`KEY_RANGES`], so that an older
/// version refuses to start once scaling is enabled.
pub(crate) fn store_when_raised(meta: &Arc<Group<Meta>>, tasks: &Tasks) {
    let (mut epoch, meta) = (meta.machine().epoch(), Arc::downgrade(meta));
    let storing = async move {
        for level in [BLOCKS, KEY_RANGES] {
            while let Some(group) = meta.upgrade().filter(|it| it.machine().stored_level() < level)
            {
                if group.machine().with_table(|table| table.level) < level {
                    drop(group);
                    epoch.changed().await.ok();
                    continue;
                }
                if let Err(error) = group.checkpoint().await {
                    warn!(%error, "failed to store the feature level; will retry");
                }
                drop(group);
                tokio::time::sleep(STORE_RETRY_INTERVAL).await;
            }
        }
    };
    tasks.spawn_until_stopping("feature level", storing);
}

/// An admin command cannot be carried out.
pub(crate) fn refused(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-order-refused", text)
}
