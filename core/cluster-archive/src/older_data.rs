//! Detects a start from older data, so that queries warn from the first request on.
//!
//! The follower ends the warning when the node gets its lease. By then, a recovery has begun if there is anything to merge,
//! and queries warn until that ends.

use std::path::PathBuf;
use std::time::Duration;

use archive::incomplete::IncompleteReason;
use archive::leases::NodeLease;
use archive::store::{self, ArchiveStore, Member};
use cluster::ArchiveLocation;
use tokio::time::timeout;

use crate::lease::LeaseKeeper;
use crate::{ArchiveNode, ProcessArchive};

/// How long an unreachable store delays the start. The follower repeats the check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

impl ProcessArchive {
    /// Returns a reason only if the store shows that `ingester` may lack samples. Writes nothing.
    #[chassis::boxed]
    pub async fn check_older_data(&self, ingester: &ArchiveNode) -> Option<IncompleteReason> {
        let location = ingester.topology.current().archive.location.clone();
        let Some(ArchiveLocation::Url(url)) = location else { return None };
        let store = self.stores.at(&url).ok()?;
        let check = async {
            let keeper = self.lease_keeper(ingester, &store).await;
            if keeper.is_outdated().await {
                return Some(IncompleteReason::OutdatedCopy);
            }
            let member = ingester.member();
            is_recovered(&store, &member).await.ok()?.then_some(IncompleteReason::Restoring)
        };
        timeout(CHECK_TIMEOUT, Box::pin(check)).await.ok().flatten()
    }

    /// Reads the lease in the data folder of `ingester`.
    pub(crate) async fn lease_keeper(
        &self,
        ingester: &ArchiveNode,
        store: &ArchiveStore,
    ) -> LeaseKeeper {
        let folder: PathBuf = self.stores.own_place().into();
        let lease =
            NodeLease::new(store.clone(), ingester.id).in_lineage(ingester.writer.lineage());
        LeaseKeeper::open(lease, folder.parent().unwrap_or(&folder)).await
    }
}

/// Whether `store` still belongs to a cluster from which that of `member` was recovered.
pub(crate) async fn is_recovered(
    store: &ArchiveStore,
    member: &Member,
) -> Result<bool, store::Error> {
    Ok(!member.former_clusters.is_empty()
        && store.owner().await?.is_some_and(|owner| member.former_clusters.contains(&owner)))
}
