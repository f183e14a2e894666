//! Keeps merges from beginning while an archive moves to another store, and tells everybody who looks here afterwards.
//!
//! The move takes the number of the next merge, as a compactor would: whoever is first has it. So no process has to be
//! told to stop, and none can be missed. Readers ask for the same record to learn of new merges.

use super::record::{Hold, Record};
use super::{MergePlan, Merges, path_of};
use crate::error::ArchiveError;
use crate::hand_over::FinishedMerge;
use crate::store::with_brief_retries;

/// Whether an object is no record of a merge, but holds the place of one.
pub(crate) fn is_hold(object: &[u8]) -> bool {
    Hold::read(object).is_some()
}

/// The merge whose place a move has taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldMerge {
    /// Its number. It is the next one in the new place.
    pub number: u64,
    /// Whether readers have already been notified that the archive has moved.
    pub is_left: bool,
}

impl Merges {
    /// Keeps merges from beginning, until the archive is at `to`. `version` tells this move from others. Returns `None`
    /// while a merge is under way; it is the last one.
    ///
    /// # Errors
    /// When the store does not answer, or a record is damaged.
    #[chassis::boxed]
    pub async fn hold(&self, to: &str, version: u64) -> Result<Option<HeldMerge>, ArchiveError> {
        self.release(Some(version)).await?;
        let hold = Hold { moves_to: to.to_owned(), version };
        let newest = self.newest_number().await?;
        if newest > 0 && self.read_hold::<FinishedMerge>(newest).await?.is_some() {
            return Ok(Some(HeldMerge { number: newest, is_left: true }));
        }
        let number = newest + 1;
        self.create_hold::<MergePlan>(number, &hold).await?;
        if self.read_hold::<MergePlan>(number).await?.as_ref() == Some(&hold) {
            return Ok(Some(HeldMerge { number, is_left: false }));
        }
        // A compactor was faster. It begins the next one at once, if it can.
        self.create_hold::<MergePlan>(number + 1, &hold).await?;
        Ok(None)
    }

    /// Tells all who read here that the archive is at `to` now.
    ///
    /// # Errors
    /// As [`Merges::hold`].
    #[chassis::boxed]
    pub async fn leave(&self, number: u64, to: &str, version: u64) -> Result<(), ArchiveError> {
        let hold = Hold { moves_to: to.to_owned(), version };
        self.create_hold::<FinishedMerge>(number, &hold).await
    }

    /// Lets merges go on that a move has held which was called off. `current` is the one that was not.
    ///
    /// # Errors
    /// As [`Merges::hold`].
    #[chassis::boxed]
    pub async fn release(&self, current: Option<u64>) -> Result<(), ArchiveError> {
        let newest = self.newest_number().await?;
        for number in newest..=newest + 2 {
            let is_old = |hold: Option<Hold>| hold.is_some_and(|it| Some(it.version) != current);
            // Readers first: they would wait for a place that the archive never gets to.
            if number > 0 && is_old(self.read_hold::<FinishedMerge>(number).await?) {
                self.delete_hold::<FinishedMerge>(number).await?;
            }
            if number > 0 && is_old(self.read_hold::<MergePlan>(number).await?) {
                self.delete_hold::<MergePlan>(number).await?;
            }
        }
        Ok(())
    }

    /// The last merge that has ended here, and the location that the archive has left for, if it has.
    ///
    /// # Errors
    /// As [`Merges::hold`].
    #[chassis::boxed]
    pub async fn last_here(&self) -> Result<(Option<FinishedMerge>, Option<String>), ArchiveError> {
        let newest = self.newest_number().await?;
        let hold = self.read_hold::<FinishedMerge>(newest).await?;
        let last = self.finished(newest.saturating_sub(u64::from(hold.is_some()))).await?;
        Ok((last, hold.map(|hold| hold.moves_to)))
    }

    /// A late retry could delete the record that a merge has created under the same name since.
    async fn delete_hold<R: Record>(&self, number: u64) -> Result<(), ArchiveError> {
        let path = path_of::<R>(number);
        with_brief_retries(self.store.delete(&path)).await
    }

    async fn create_hold<R: Record>(&self, number: u64, hold: &Hold) -> Result<(), ArchiveError> {
        let path = path_of::<R>(number);
        self.store.create(&path, hold.encode(&path)?.into()).await.map(drop)
    }

    async fn read_hold<R: Record>(&self, number: u64) -> Result<Option<Hold>, ArchiveError> {
        let object = self.read_object(&path_of::<R>(number)).await?;
        Ok(object.and_then(|object| Hold::read(&object)))
    }
}

#[cfg(test)]
mod tests {
    use model::Day;

    use super::*;
    use crate::hand_over::{ArchiveStep, DayStep};
    use crate::merges::DayPlan;
    use crate::store::ArchiveStore;

    fn merges() -> Merges {
        Merges::new(ArchiveStore::in_memory())
    }

    fn plan(number: u64) -> MergePlan {
        MergePlan::Day(DayPlan::new(number, Day(3)))
    }

    #[tokio::test]
    async fn no_merge_begins_while_the_archive_moves_and_readers_hear_when_it_has() {
        let merges = merges();
        merges.begin(plan(1)).await.unwrap();
        for _ in 0..2 {
            assert_eq!(merges.hold("s3://b", 5).await.unwrap(), None, "merge 1 is under way");
        }
        assert!(merges.begin(plan(2)).await.is_err(), "it is the last one");
        merges.append(None, ArchiveStep::Day(DayStep::new(Day(3)))).await.unwrap();
        let held = |is_left| Some(HeldMerge { number: 2, is_left });
        assert_eq!(merges.hold("s3://b", 5).await.unwrap(), held(false));
        let refused = merges.begin(plan(2)).await.unwrap_err().to_string();
        assert!(refused.contains("while the archive moves to s3://b"), "{refused}");
        assert_eq!(merges.finished_after(1).await.unwrap(), [], "it is still read here");
        merges.leave(2, "s3://b", 5).await.unwrap();
        for look in [merges.finished_after(1).await.err(), merges.newest().await.err()] {
            assert!(matches!(look, Some(ArchiveError::Moved { to }) if to == "s3://b"));
        }
        assert_eq!(merges.hold("s3://b", 5).await.unwrap(), held(true), "it was broken off there");
    }

    #[tokio::test]
    async fn merges_go_on_after_a_move_was_called_off() {
        let merges = merges();
        for is_left in [false, true] {
            merges.hold("s3://b", 5).await.unwrap().unwrap();
            if is_left {
                merges.leave(1, "s3://b", 5).await.unwrap();
            }
            merges.release(Some(5)).await.unwrap();
            assert!(merges.begin(plan(1)).await.is_err(), "that one goes on");
            merges.release(None).await.unwrap();
            assert_eq!(merges.newest().await.unwrap(), None);
            assert_eq!(merges.open(1).await.unwrap(), None);
        }
        assert_eq!(merges.begin(plan(1)).await.unwrap(), plan(1));
        assert_eq!(merges.hold("s3://b", 5).await.unwrap(), None);
        merges.release(None).await.unwrap();
        assert_eq!(merges.open(2).await.unwrap(), None);
        assert_eq!(merges.open(1).await.unwrap(), Some(plan(1)));
    }
}
