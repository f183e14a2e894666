//! Copies a backup into a location that has lost its archive. The cluster's nodes may have written there since.

use std::collections::BTreeSet;

use model::Failure;
use object_store::path::Path;

use super::{Backup, parent, rejected, sizes, top};
use crate::store::ArchiveStore;

const COPIES: &str = "copies";
/// What running nodes may write before they notice that the archive is gone.
const OF_NODES: [&str; 7] = [COPIES, "inbox", "leases", "nodes", "claims", "claims.now", "probe"];

impl Backup {
    /// As [`Self::copy_to`], but keeps what nodes have written since `to` was emptied.
    ///
    /// # Errors
    /// When `to` has an archive or other objects, its recovery copies are of another cluster, or a store fails.
    #[chassis::boxed]
    pub async fn refill(&self, to: &ArchiveStore) -> Result<Vec<Path>, Failure> {
        if let Some(owner) = to.owner().await? {
            return Err(rejected(format!(
                "{to} is not empty: it has the archive of cluster {owner}; to replace single files, copy them from the \
                 backup to the same paths"
            )));
        }
        let present = sizes(to).await?;
        let written: Vec<&Path> = self.unlisted(&present).collect();
        if let Some(path) = written.iter().find(|path| !OF_NODES.contains(&top(path))) {
            return Err(rejected(format!(
                "{to} is not empty: it contains {path}, which the backup does not have; check --archive.url, or move \
                 what is left of the archive elsewhere"
            )));
        }
        let ours = self.manifest.objects.iter().filter_map(|it| lineage_of(&it.path)).max();
        let theirs = written.iter().copied().filter_map(lineage_of).max();
        if ours.zip(theirs).is_some_and(|(ours, theirs)| ours != theirs) {
            return Err(rejected(format!(
                "the recovery copies in {to} are of another cluster than the backup, since a restore creates a new \
                 cluster; use a backup of the current one, or run varve archive accept-loss and then varve import backup"
            )));
        }
        // Numbers start again in an emptied directory, so the backup's older copies would supersede the new ones.
        let copies = written.into_iter().filter(|path| top(path) == COPIES);
        let newer: BTreeSet<&str> = copies.map(parent).collect();
        self.copy_objects(to, &present, &newer).await
    }
}

/// The lineage of a recovery copy, which is in `copies/samples/<lineage>_<partition>` or `copies/state/<lineage>`.
fn lineage_of(path: &Path) -> Option<u32> {
    let directory = path.as_ref().split('/').nth(2).filter(|_| top(path) == COPIES)?;
    directory.split('_').next()?.parse().ok()
}
