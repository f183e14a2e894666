//! What the store says of the archive: the inbox, and which merges have finished.

use std::collections::{BTreeMap, BTreeSet};

use archive::ArchiveError;
use archive::hand_over::{FinishedMerge, PartitionLog, Shipment};
use archive::inbox::Inbox;
use archive::merges::{FINISHED_MAX, Merges};
use model::closed_days::ClosedSpan;
use model::{Day, TimestampMs};

/// The archive at the last look.
#[derive(Debug, Default)]
pub(super) struct ArchiveState {
    /// What is in the inbox.
    inbox: Vec<Shipment>,
    /// Merges that some partition of this node has not heard of, ascending.
    finished: Vec<FinishedMerge>,
    newest: Option<FinishedMerge>,
    /// By which merge the archive has got what is still in the inbox, as far as this node has seen it.
    received: BTreeMap<(PartitionLog, Day, ClosedSpan), u64>,
}

impl ArchiveState {
    /// Reads it anew, with the merges after `known`, which some partition knows last.
    ///
    /// # Errors
    /// When the store does not answer, or a record is damaged. Nothing is newer then.
    pub(super) async fn read(
        &mut self,
        inbox: &Inbox,
        merges: &Merges,
        known: Option<u64>,
    ) -> Result<(), ArchiveError> {
        if let Some(newest) = &self.newest
            && !merges.still_has(newest).await?
        {
            *self = Self::default();
        }
        // The inbox first. What a merge takes out of it meanwhile would look as if it had never been shipped.
        let objects = inbox.list().await?;
        let newest = match &self.newest {
            None => merges.newest().await?,
            known => known.clone(),
        };
        let number = newest.as_ref().map_or(0, |merge| merge.number);
        let mut finished = match known.filter(|known| *known < number) {
            Some(known) => merges.finished_after(known).await?,
            None => Vec::new(),
        };
        let newer = merges.finished_after(number).await?;
        self.newest = newer.last().or(newest.as_ref()).cloned();
        // Of more than that, the others come at the next look: none may be left out.
        if (finished.len() as u64) < FINISHED_MAX {
            finished.retain(|merge| merge.number <= number);
            if finished.is_empty() {
                // Older records may be gone.
                finished.extend(newest);
            }
            finished.extend(newer);
        }
        self.inbox = objects.into_iter().map(|object| object.shipment).collect();
        self.keep(finished);
        Ok(())
    }

    fn keep(&mut self, finished: Vec<FinishedMerge>) {
        for merge in &finished {
            for (log, span) in merge.merged.received() {
                self.received.insert((*log, merge.merged.day(), *span), merge.number);
            }
        }
        let there: BTreeSet<_> = self.inbox.iter().map(|it| (it.log, it.day, it.span)).collect();
        self.received.retain(|key, _| there.contains(key));
        self.finished = finished;
    }

    /// The newest merge.
    pub(super) const fn newest(&self) -> Option<&FinishedMerge> {
        self.newest.as_ref()
    }

    /// The newest day that the archive has.
    pub(super) fn archived(&self) -> Day {
        self.newest.as_ref().map_or(Day::NONE, |merge| merge.archived)
    }

    /// The merge that a partition hears of next, when it knows those up to `number`.
    pub(super) fn finished_after(&self, number: u64) -> Option<&FinishedMerge> {
        self.finished.iter().find(|merge| merge.number > number)
    }

    /// What the inbox has from a log that knows the merges up to `merge`, but for what these have taken.
    pub(super) fn shipments_of(&self, log: PartitionLog, merge: u64) -> Vec<Shipment> {
        let is_known = |it: &Shipment| {
            let taken = self.received.get(&(it.log, it.day, it.span));
            taken.is_some_and(|number| *number <= merge)
        };
        let own = self.inbox.iter().filter(|it| it.log == log && !is_known(it));
        own.cloned().collect()
    }

    /// The newest entry of a log of which the store has anything.
    pub(super) fn newest_entry(&self, log: PartitionLog) -> Option<u64> {
        let spans = self.spans().filter(|(known, _)| *known == log);
        spans.map(|(_, span)| span.to.entry).max()
    }

    /// Up to where any partition has closed.
    pub(super) fn closed_before(&self) -> TimestampMs {
        self.spans().map(|(_, span)| span.to.before_ms).max().unwrap_or(TimestampMs::MIN)
    }

    fn spans(&self) -> impl Iterator<Item = (PartitionLog, ClosedSpan)> {
        let merged =
            self.finished.iter().chain(&self.newest).flat_map(|merge| merge.merged.received());
        self.inbox.iter().map(|shipment| (shipment.log, shipment.span)).chain(merged.copied())
    }

    /// After these merges, with an empty inbox.
    #[cfg(test)]
    pub(super) fn of(finished: Vec<FinishedMerge>) -> Self {
        Self { newest: finished.last().cloned(), finished, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use archive::hand_over::{ArchiveStep, DayStep};
    use archive::store::ArchiveStore;

    use super::*;

    async fn finish(merges: &Merges, number: u64) {
        let newest = merges.finished(number - 1).await.unwrap();
        merges.append(newest.as_ref(), ArchiveStep::Day(DayStep::new(Day(0)))).await.unwrap();
    }

    #[tokio::test]
    async fn a_partition_hears_of_all_merges_that_it_has_missed_in_their_order() {
        let store = ArchiveStore::in_memory();
        let (inbox, merges) = (Inbox::new(store.clone()), Merges::new(store));
        let mut state = ArchiveState::default();
        let heard = async |state: &mut ArchiveState, known: Option<u64>| {
            state.read(&inbox, &merges, known).await.unwrap();
            let (mut last, mut heard) = (known.unwrap_or_default(), Vec::new());
            while let Some(merge) = state.finished_after(last) {
                last = merge.number;
                heard.push(last);
            }
            heard
        };
        assert_eq!(heard(&mut state, Some(0)).await, [0_u64; 0]);
        for number in 1..=3 {
            finish(&merges, number).await;
        }
        assert_eq!(heard(&mut state, Some(0)).await, [1, 2, 3]);
        assert_eq!(heard(&mut state, Some(1)).await, [2, 3]);
        finish(&merges, 4).await;
        assert_eq!(heard(&mut state, Some(1)).await, [2, 3, 4]);
        assert_eq!(heard(&mut state, Some(4)).await, [0_u64; 0]);
        assert_eq!(heard(&mut ArchiveState::default(), Some(2)).await, [3, 4]);
    }
}
