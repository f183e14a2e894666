//! Moves that need no command: from a node's directory to `--archive.url`, and out of `memory:`.

use archive::merges::Merges;
use archive::store::{Member, is_nested_place};
use cluster::ArchiveLocation;
use model::Failure;
use tracing::{info, warn};

use super::{Destination, Mover};
use crate::ABANDONED;

/// Version 0.3.0 accepted this as a location, so a cluster's table may have it.
const MEMORY: &str = "memory:";

pub(super) fn is_in_memory(location: &ArchiveLocation) -> bool {
    matches!(location, ArchiveLocation::Url(url) if is_memory(url))
}

fn is_memory(url: &str) -> bool {
    url.trim().get(..MEMORY.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(MEMORY))
}

impl Mover {
    /// Starts a move to `--archive.url` if the archive is in a node's directory or in memory. Returns whether it need not be
    /// tried again.
    pub(super) async fn move_to_configured(
        &self,
        location: &ArchiveLocation,
    ) -> Result<bool, Failure> {
        let Some(known) = self.stores.configured() else { return Ok(false) };
        match location {
            ArchiveLocation::Url(_) if is_in_memory(location) => {}
            // The cluster gets a new one once it has given this one up.
            ArchiveLocation::Node(_) if *location == ABANDONED => return Ok(false),
            ArchiveLocation::Node(_) if !is_nested_place(&known.url, &self.stores.own_place()) => {
                let member = Member { has_handed_over: false, ..self.ingester.member() };
                known.store.visit(&member).await?;
            }
            ArchiveLocation::Url(_) | ArchiveLocation::Node(_) => return Ok(false),
        }
        info!(to = %known.store, "moving the archive to --archive.url");
        self.ingester.move_archive(Some(known.url.clone())).await.map(|_| true)
    }

    /// Uses this node's directory again if the archive has left it for memory. Returns whether it does.
    pub(super) async fn return_from_memory(
        &self,
        location: &ArchiveLocation,
        version: u64,
    ) -> Result<bool, Failure> {
        let url = self.stores.own_place();
        if !is_in_memory(location) || !std::path::Path::new(&url).exists() {
            return Ok(false);
        }
        let (store, member) = (self.stores.own_folder()?, self.ingester.member());
        let is_ours = |owner| owner == member.cluster || member.former_clusters.contains(&owner);
        if !store.owner().await?.is_some_and(is_ours) {
            return Ok(false);
        }
        let site = self.ingester.archive_site(store.clone());
        let is_previous = match Merges::new(store.clone()).last_here().await?.1 {
            Some(left_for) => is_memory(&left_for),
            // An earlier attempt has reopened it.
            None => site.has_samples().await?,
        };
        if !is_previous {
            return Ok(false);
        }
        self.ingester.meta.allow_return().await?;
        site.reopen(None).await?;
        self.ingester.publish_deletes(&store).await?;
        warn!(archive = url, "the archive was moved to memory, and returns to its directory");
        self.switch(&Destination { store, url, is_own: true, version }).await
    }
}
