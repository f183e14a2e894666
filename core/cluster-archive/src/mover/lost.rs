//! Moves whose source cannot be read. The destination has to have the archive already, or the consent to begin a new one.

use archive::gaps::HandedOver;
use archive::merges::Merges;
use cluster::ArchiveLocation;
use model::{Day, Failure, FailureKind, TimestampMs};
use tracing::info;

use super::unasked::is_in_memory;
use super::{Destination, Mover};

/// Why the source cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    InMemory,
    NodeLeft,
    /// Its location is empty. It may only be unmounted.
    Emptied {
        /// Whether that is the directory of this node, which no other node can check.
        is_own: bool,
    },
}

impl Mover {
    pub(super) async fn loss(&self, location: &ArchiveLocation) -> Option<Loss> {
        let (store, is_own) = match location {
            ArchiveLocation::Url(_) if is_in_memory(location) => return Some(Loss::InMemory),
            ArchiveLocation::Url(url) => (self.stores.at(url), false),
            ArchiveLocation::Node(node) if *node == self.ingester.id => {
                (self.stores.own_folder(), true)
            }
            ArchiveLocation::Node(node) => {
                let is_there = self.ingester.topology.current().nodes.contains_key(node);
                return (!is_there).then_some(Loss::NodeLeft);
            }
        };
        let is_empty = store.ok()?.owner().await.ok()?.is_none();
        (is_empty && self.handed_over().await.merge > 0).then_some(Loss::Emptied { is_own })
    }

    /// What the partitions know of the archive. A node without receipts asks the others, because it may have no replica.
    async fn handed_over(&self) -> HandedOver {
        let own = self.ingester.writer.handed_over();
        if own.merge > 0 {
            return own;
        }
        let overview = self.ingester.meta.overview().await;
        with_left(own, overview.partitions.iter().filter_map(|it| it.left_ms).max())
    }

    /// Uses the destination as it is.
    pub(super) async fn replace(&self, loss: Loss, to: &Destination) -> Result<(), Failure> {
        let is_duty =
            loss == Loss::Emptied { is_own: true } || self.ingester.meta.ensure_leads().await?;
        let known = self.handed_over().await;
        // An empty destination stays unclaimed, so that `varve archive accept-loss` recognizes it.
        if to.store.owner().await?.is_none() {
            if !is_duty {
                return Ok(());
            }
            if known.merge > 0 && !self.ingester.begin_new_archive(&to.store).await? {
                return Err(loss.failure(to));
            }
        }
        let joined = self.join(&to.store).await?;
        if !is_duty {
            return Ok(());
        }
        let (last, left_for) = Merges::new(to.store.clone()).last_here().await?;
        let is_incomplete = match loss {
            // An unfinished copy must not replace a source that may come back.
            Loss::Emptied { .. } => left_for.is_none() && known.is_ahead_of(last.as_ref()),
            Loss::InMemory | Loss::NodeLeft => known.merge > 0 && last.is_none(),
        };
        if is_incomplete {
            return Err(loss.failure(to));
        }
        joined?;
        self.ingester.archive_site(to.store.clone()).reopen(None).await?;
        self.ingester.publish_deletes(&to.store).await?;
        if self.switch(to).await? {
            info!(archive = %to.store, "the archive was lost, and another copy replaces it");
        }
        Ok(())
    }
}

/// Adds that the days up to `left_ms` have left some partition, which takes at least one merge.
fn with_left(own: HandedOver, left_ms: Option<TimestampMs>) -> HandedOver {
    let Some(left_ms) = left_ms else { return own };
    HandedOver { merge: 1, left: Day::of(left_ms), ..own }
}

impl Loss {
    fn failure(self, to: &Destination) -> Failure {
        let cause = match self {
            Self::InMemory => "the archive was moved to memory",
            Self::NodeLeft => "the node that has the archive in its directory has left the cluster",
            Self::Emptied { .. } => "the archive's location is empty",
        };
        let text = format!(
            "{cause}, and {} lacks its samples; move the archive to a location that has them, such as its previous one \
             or a copy; to continue without them, run varve archive accept-loss on an empty destination",
            to.store
        );
        Failure::new(FailureKind::Unavailable, "err-varve-archive-move", text)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use archive::hand_over::{ArchiveStep, DayStep, FinishedMerge};

    use super::*;

    #[test]
    fn a_node_without_replicas_misses_the_days_that_have_left_other_nodes() {
        let known = |left_ms| {
            let (reach_ms, late_merges) = (TimestampMs::MIN, BTreeMap::new());
            with_left(HandedOver { merge: 0, left: Day::NONE, reach_ms, late_merges }, left_ms)
        };
        assert!(!known(None).is_ahead_of(None));
        for (archived, is_incomplete) in [(Day(6), true), (Day(7), false)] {
            let last = FinishedMerge::default().apply(ArchiveStep::Day(DayStep::new(archived)));
            assert_eq!(known(Some(Day(7).end_ms())).is_ahead_of(Some(&last)), is_incomplete);
        }
    }
}
