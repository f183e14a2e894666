//! Features that a cluster has from the start, or after a person has enabled them: see [`ClusterFeature`].

use crate::level::{self, NotRaised};
use crate::meta::MetaCommand;
use crate::meta::access::AccessError;
use crate::meta::scrapers::ClusterFeature;
use crate::role::Ingester;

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

/// Has the cluster use `feature` if it was founded to do so.
///
/// # Errors
/// When it does not use it yet.
pub(crate) async fn begin(
    feature: ClusterFeature,
    ingester: &Ingester,
) -> Result<(), FeatureError> {
    let (is_enabled, is_founded_with) = ingester.meta().group.machine().has_feature(feature);
    if is_enabled {
        return Ok(());
    }
    if !is_founded_with {
        return Err(FeatureError::NotEnabled(feature));
    }
    level::begin(feature.level(), ingester).await?;
    ingester.meta().execute(&MetaCommand::Enable { feature }).await?;
    Ok(())
}
