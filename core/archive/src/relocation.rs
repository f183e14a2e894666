//! What a store already has of an archive, and so how the archive can move there, or begin again there.
//!
//! | the destination has | the move |
//! |---|---|
//! | no merges, or the first ones of the source | copies the rest |
//! | all merges of the source and later ones, or other merges while the source has no samples | uses it as it is |
//! | other merges | is refused: each store has samples that the other lacks |
//!
//! Merge records never change, so one store continues another if it has that one's last record.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Clock, Failure, FailureKind};
use object_store::path::Path;

use crate::error::ArchiveError;
use crate::gaps::{ArchiveGap, ArchiveGaps};
use crate::hand_over::FinishedMerge;
use crate::imports::Imports;
use crate::merges::Merges;
use crate::restore::RestoreLosses;
use crate::store::ArchiveStore;
use crate::tables::SampleTables;

/// Directories that say who uses a location. A move does not copy them.
const OF_USERS: [&str; 2] = ["nodes", "leases"];
/// Directories whose outdated objects would be taken for current ones.
const OF_WORK: [&str; 5] = ["inbox", "copies", "imports", "gaps", "unrestored"];
/// Written by `varve archive accept-loss` into a location without an archive.
const LOSS_ACCEPTED: &str = "accept-loss.json";
const DELETES_AT_ONCE: usize = 8;

/// A store as the source or the destination of a move.
#[derive(Debug, Clone)]
pub struct ArchiveSite {
    store: ArchiveStore,
    merges: Merges,
    clock: Arc<dyn Clock>,
}

/// How an archive gets to its destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveMethod {
    /// What the destination lacks is copied.
    Copy,
    /// The destination has everything, and is used as it is.
    Switch,
}

impl ArchiveSite {
    /// What is in `store`.
    #[must_use]
    pub fn new(store: ArchiveStore, clock: Arc<dyn Clock>) -> Self {
        Self { merges: Merges::new(store.clone()), store, clock }
    }

    /// Whether it has samples that no partition is sure to have: in a table, set aside, or waiting to be imported or restored.
    ///
    /// # Errors
    /// When the archive is not there, the store fails, or a log is damaged.
    pub async fn has_samples(&self) -> Result<bool, Failure> {
        self.store.check_is_there().await?;
        // Samples move from these to the tables, so they are read first.
        let last = self.merges.last_here().await?.0.unwrap_or_default();
        if last.is_restoring
            || !last.set_aside.is_empty()
            || !Imports::new(self.store.clone()).waiting().await?.is_empty()
        {
            return Ok(true);
        }
        let tables = SampleTables::new(self.store.clone(), Arc::clone(&self.clock));
        for tenant in tables.tenants().await? {
            for table in tables.of_tenant(&tenant) {
                if table.snapshot().await?.is_some_and(|it| it.files().next().is_some()) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether it has no samples, and has lost none either.
    ///
    /// # Errors
    /// As [`Self::has_samples`].
    #[chassis::boxed]
    pub async fn is_empty(&self) -> Result<bool, Failure> {
        Ok(!self.has_samples().await?
            && self.gaps().await?.is_empty()
            && RestoreLosses::new(self.store.clone()).recorded().await?.is_empty())
    }

    /// How the archive in `source` can move here.
    ///
    /// # Errors
    /// When that would lose samples of either store, or a store fails.
    #[chassis::boxed]
    pub async fn method_from(&self, source: &Self) -> Result<MoveMethod, Failure> {
        let (here, left_for) = self.merges.last_here().await?;
        let (there, _) = source.merges.last_here().await?;
        let (from, to) = (&source.store, &self.store);
        if source.continues(there.as_ref(), here.as_ref()).await? {
            // The logs of a previous location may name what the source has lost, and would be replaced.
            if left_for.is_some()
                && let Some(gap) = source.gaps().await?.first()
            {
                return Err(refusal(format!(
                    "the archive lacks samples of {gap}, which its previous location {to} may still have; copy them \
                     back, or run varve archive accept-loss"
                )));
            }
            return Ok(MoveMethod::Copy);
        }
        if self.continues(here.as_ref(), there.as_ref()).await? || !source.has_samples().await? {
            return Ok(MoveMethod::Switch);
        }
        Err(refusal(format!(
            "{to} has archived samples that {from} lacks, and the reverse, so keep both; specify another location with \
             varve archive move, or cancel with --undo"
        )))
    }

    /// Makes a location that the archive has left usable again. With a `source` that continues it, this also deletes what has
    /// left the source since, except table files, which the clean-up deletes. Returns whether the archive had left.
    ///
    /// # Errors
    /// When a store fails. Repeating the call continues the work.
    #[chassis::boxed]
    pub async fn reopen(&self, source: Option<&Self>) -> Result<bool, Failure> {
        if !self.is_left().await? {
            return Ok(false);
        }
        let mut outdated = self.paths().await?;
        let current = match source {
            Some(source) => Some(source.paths().await?),
            None => None,
        };
        outdated.retain(|path| {
            let is_in =
                |names: &[&str]| path.parts().next().is_some_and(|it| names.contains(&it.as_ref()));
            let is_log = path.parts().any(|part| part.as_ref() == "_delta_log");
            let is_gone = current.as_ref().is_some_and(|current| !current.contains(path));
            is_in(&OF_USERS) || (is_gone && (is_log || is_in(&OF_WORK)))
        });
        // If another node has reopened it meanwhile, the listing may have new objects.
        if self.is_left().await? {
            let deletes: Vec<_> = outdated.iter().map(|path| self.store.delete(path)).collect();
            stream::iter(deletes).buffer_unordered(DELETES_AT_ONCE).try_collect::<()>().await?;
            self.merges.release(None).await?;
        }
        Ok(true)
    }

    async fn is_left(&self) -> Result<bool, ArchiveError> {
        Ok(self.merges.last_here().await?.1.is_some())
    }

    /// Whether this archive, which ends with the merge `last`, has the merge `other`.
    async fn continues(
        &self,
        last: Option<&FinishedMerge>,
        other: Option<&FinishedMerge>,
    ) -> Result<bool, ArchiveError> {
        let Some(other) = other else { return Ok(true) };
        Ok(last.is_some_and(|last| last.number >= other.number)
            && self.merges.still_has(other).await?)
    }

    async fn gaps(&self) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let gaps = ArchiveGaps::new(self.store.clone(), Arc::clone(&self.clock));
        // The tables of an archive that was just left cannot be compared with its merges.
        if self.is_left().await? { Ok(gaps.recorded().await?) } else { Box::pin(gaps.find()).await }
    }

    async fn paths(&self) -> Result<BTreeSet<Path>, ArchiveError> {
        let paths = self.store.objects().list(None).map_ok(|object| object.location);
        paths.try_collect().await.map_err(ArchiveError::store("list", &Path::default()))
    }
}

impl ArchiveStore {
    /// Allows a cluster whose archive is lost to begin a new one in this empty location, or withdraws that.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn set_loss_accepted(&self, is_accepted: bool) -> Result<(), ArchiveError> {
        let path = Path::from(LOSS_ACCEPTED);
        if !is_accepted {
            return self.delete(&path).await;
        }
        self.put(&path, r#"{"format":1}"#.into()).await
    }

    /// Whether [`Self::set_loss_accepted`] is in effect.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn is_loss_accepted(&self) -> Result<bool, Failure> {
        Ok(self.read_if_there(&Path::from(LOSS_ACCEPTED)).await?.is_some())
    }
}

fn refusal(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-archive-move", text)
}

#[cfg(test)]
mod tests {
    use model::clock::ManualClock;
    use model::{Day, TenantId};
    use object_store::ObjectStoreExt as _;

    use super::*;
    use crate::testing::empty_archive;

    /// An archive with a merge for each of these days. A day that is set aside counts as samples.
    async fn site(days: &[i64], has_samples: bool) -> ArchiveSite {
        let site = ArchiveSite::new(empty_archive(), Arc::new(ManualClock::new(0)));
        for (number, day) in (1..).zip(days.iter().copied().map(Day)) {
            let set_aside = has_samples.then(|| (TenantId::anonymous(), day)).into_iter().collect();
            let merge = FinishedMerge { number, archived: day, set_aside, ..<_>::default() };
            site.merges.put(merge).await.unwrap();
        }
        site
    }

    async fn leave(site: &ArchiveSite) {
        let held = site.merges.hold("s3://b", 5).await.unwrap().unwrap();
        site.merges.leave(held.number, "s3://b", 5).await.unwrap();
    }

    #[tokio::test]
    async fn a_move_never_replaces_merges_that_only_the_destination_has() {
        let to = site(&[1, 2], true).await;
        leave(&to).await;
        for (days, has_samples, expected) in [
            (&[1, 2, 3][..], true, Some(MoveMethod::Copy)),
            (&[1, 2], true, Some(MoveMethod::Copy)),
            (&[1], true, Some(MoveMethod::Switch)),
            (&[7, 8, 9], false, Some(MoveMethod::Switch)),
            (&[7, 8, 9], true, None),
        ] {
            let method = to.method_from(&site(days, has_samples).await).await;
            assert_eq!(method.ok(), expected, "{days:?}");
        }
    }

    #[tokio::test]
    async fn a_previous_location_loses_only_outdated_work_and_no_table_file() {
        let (to, from) = (site(&[1], true).await, site(&[1, 2], true).await);
        let kept = ["inbox/current", "notes.txt", "tenants/a/raw/1.parquet"];
        for name in kept.into_iter().chain(["inbox/merged", "leases/1/holder.json", "nodes/all"]) {
            to.store.objects().put(&Path::from(name), "".into()).await.unwrap();
        }
        from.store.objects().put(&Path::from(kept[0]), "".into()).await.unwrap();
        assert!(!to.reopen(Some(&from)).await.unwrap(), "it is in use");
        leave(&to).await;
        assert!(to.reopen(Some(&from)).await.unwrap());
        let others = ["merges/00000000000000000001.done", "varve.json"];
        let expected: BTreeSet<_> = kept.into_iter().chain(others).map(Path::from).collect();
        assert_eq!(to.paths().await.unwrap(), expected);
    }
}
