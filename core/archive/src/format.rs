//! Raises the format of an archive before it gets objects that older versions would overlook.
//!
//! They skip names that they cannot parse, so they would restore, erase or merge a day again without objects that have a key
//! range.

use model::{Failure, Region};
use object_store::path::Path;
use uuid::Uuid;

use crate::merges::Merges;
use crate::store::{self, ArchiveStore};

/// The format of an archive with deletes.
pub(crate) const DELETES_FORMAT: u32 = 2;

/// The format of an archive with key ranges.
pub(crate) const KEY_RANGES_FORMAT: u32 = store::FORMAT;

/// Whether `path` is a shipment, a recovery copy or a recorded loss with a key range.
pub(crate) fn names_key_range(path: &Path) -> bool {
    let fields = path.filename().unwrap_or_default().split('_').filter(|it| it.contains('k'));
    fields.filter_map(Region::parse).any(|region| region.has_key_ranges())
}

impl ArchiveStore {
    /// Call it before writing objects of `region`. Takes one request if that has a key range, and none otherwise.
    ///
    /// The result is not cached: a move of the archive, or a concurrent write of the owner, can lower the format again.
    ///
    /// # Errors
    /// When the store fails, or has a newer format.
    #[chassis::boxed]
    pub async fn allow_region(&self, region: &Region) -> Result<(), Failure> {
        if !region.has_key_ranges() {
            return Ok(());
        }
        match self.raise_format(KEY_RANGES_FORMAT).await {
            // Recovery copies continue in a location that was emptied.
            Err(store::Error::Gone { .. }) => Ok(()),
            raised => self.keep_restored_owner(raised?).await,
        }
    }

    /// Makes versions without deletes reject the archive.
    pub(crate) async fn allow_deletes(&self) -> Result<(), Failure> {
        let raised = self.raise_format(DELETES_FORMAT).await?;
        self.keep_restored_owner(raised).await
    }

    /// A write of the owner with this `lineage` may have replaced the one of a concurrent restore.
    async fn keep_restored_owner(&self, lineage: Option<u32>) -> Result<(), Failure> {
        let Some(lineage) = lineage else { return Ok(()) };
        let newest = Merges::new(self.clone()).newest().await?.unwrap_or_default();
        let owner = newest.owner.and_then(|owner| Uuid::parse_str(&owner).ok());
        if let Some(owner) = owner.filter(|_| newest.lineage > lineage && newest.is_restoring) {
            self.replace_owner(owner, newest.lineage).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use model::{Cut, Day, Key};

    use super::*;
    use crate::hand_over::{ArchiveStep, DayStep, Shipment};
    use crate::inbox::Inbox;
    use crate::inbox::tests::shipment;
    use crate::merges::{DayPlan, MergeInput, MergePlan};
    use crate::testing::empty_archive;

    async fn has_format(store: &ArchiveStore, path: &str, format: u32) -> bool {
        let object = store.read_if_there(&Path::from(path)).await.unwrap().unwrap();
        object.starts_with(format!("{{\"format\":{format},").as_bytes())
    }

    #[tokio::test]
    async fn only_key_ranges_raise_the_formats_of_the_archive_and_of_merges() {
        for (cut, archive, merge) in [(Cut::Slots, 1, 1), (Cut::Key(Key(1)), 3, 4)] {
            let (store, (region, _)) = (empty_archive(), Region::all().split(cut).unwrap());
            store.allow_region(&region).await.unwrap();
            assert!(has_format(&store, "varve.json", archive).await);
            store.allow_deletes().await.unwrap();
            assert!(has_format(&store, "varve.json", archive.max(2)).await);

            let writer = Inbox::new(store.clone()).write(Shipment { region, ..shipment(0, 5) });
            let object = writer.unwrap().finish().await.unwrap();
            let Shipment { log, span, .. } = object.shipment;
            let inputs = vec![MergeInput { path: object.path, log, span }];
            let plan = DayPlan { inputs, ..DayPlan::new(1, Day(0)) };
            let step = DayStep { has_key_ranges: plan.has_key_ranges(), ..DayStep::new(Day(0)) };
            let merges = Merges::new(store.clone());
            merges.begin(MergePlan::Day(plan)).await.unwrap();
            let first = merges.append(None, ArchiveStep::Day(step)).await.unwrap().merge;
            merges.append(Some(&first), ArchiveStep::AnnounceGaps).await.unwrap();
            let path = Path::from("merges/00000000000000000001.done");
            let text = store.read_if_there(&path).await.unwrap().unwrap();
            let text = str::from_utf8(&text).unwrap();
            assert_eq!(text.contains(r#","key_ranges":true},"checksum""#), merge == 4, "{text}");
            for record in ["merges/00000000000000000001.json", "merges/00000000000000000002.done"] {
                assert!(has_format(&store, record, merge).await, "{record}");
            }
        }
    }
}
