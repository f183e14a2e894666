//! The archive in the directory of one of several nodes. It has one copy, so no samples are added to it.
//!
//! | the archive | the cluster |
//! |---|---|
//! | has a destination in `--archive.url` | moves it there ([`super::mover`]) |
//! | is empty, or was released after its node had left | gives it up: first each partition forgets its receipts, and then the table its location |
//! | has samples | keeps those that it lacks ([`super::ArchiveUse::is_holding`]), and reports that ([`super::pause`]) |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use archive::gaps::{ArchiveGap, ArchiveGaps};
use archive::merges::Merges;
use archive::relocation::ArchiveSite;
use archive::store::ArchiveStore;
use chassis::jitter;
use cluster::overview::PartitionOverview;
use model::{Day, Failure, FailureKind};
use tracing::{debug, info, warn};

use crate::follower::{Follower, RETRY_PAUSE, Situation};
use crate::status::ArchiveState;
use crate::{ABANDONED, ArchiveCommand, ArchiveNode};

/// Between two checks of an archive that has samples. They may expire.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Between two checks for partitions that have started empty. It is short because queries of their archived days fail meanwhile.
const RECEIPT_INTERVAL: Duration = Duration::from_millis(100);

impl Follower {
    /// Stops archiving to `store`.
    pub(crate) fn pause(&self, store: &ArchiveStore) {
        if let Some(ingester) = self.ingester.as_ref() {
            ingester.writer.stop();
        }
        let text = format!(
            "the archive {store} is in the directory of one of several nodes, so its data has only one copy and \
             archiving is paused; move it to a store that all nodes can reach: varve archive move URL"
        );
        let failure = Failure::new(FailureKind::Unavailable, "err-varve-archive-one-copy", text);
        warn!(error_id = failure.id, "{failure}");
        self.archive.status.note(&store.to_string(), ArchiveState::ReadOnly, Some(failure));
    }

    /// Gives partitions that start empty their first receipt while hand-over is paused. It never ends.
    pub(crate) async fn serve_first_receipts(&self, now: &Situation) {
        let paused = now.location.as_ref().filter(|it| now.has_one_copy && **it != ABANDONED);
        let Some((ingester, location)) = self.ingester.as_ref().zip(paused) else {
            return std::future::pending().await;
        };
        loop {
            jitter::sleep(RECEIPT_INTERVAL).await;
            if !ingester.writer.awaits_first_receipt() {
                continue;
            }
            let step = async { ingester.give_first_receipts(self.store(location)?).await };
            match Box::pin(step).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => debug!(%error, "failed to give a first receipt; will retry"),
            }
            jitter::sleep(RETRY_PAUSE).await;
        }
    }

    /// Does this node's part in giving up a paused archive, whenever that is empty. It never ends.
    pub(crate) async fn give_up_if_empty(&self, now: &Situation) {
        let paused = now.location.as_ref().filter(|_| now.has_one_copy);
        let Some((ingester, location)) = self.ingester.as_ref().zip(paused) else {
            return std::future::pending().await;
        };
        let mut pause = RETRY_PAUSE;
        loop {
            // A receipt that was under way has arrived by then.
            jitter::sleep(std::mem::replace(&mut pause, RETRY_PAUSE)).await;
            let archive = ingester.topology.current().archive.clone();
            if archive.location != now.location {
                continue;
            }
            let is_abandoned = *location == ABANDONED;
            let may_write = is_abandoned || self.archive.may_move.load(Ordering::Relaxed);
            if archive.moves_to.is_some() || archive.is_restoring || !may_write {
                continue;
            }
            let step = async {
                if !is_abandoned && !ingester.is_archive_empty(self.store(location)?).await? {
                    pause = RECHECK_INTERVAL;
                    return Ok(());
                }
                ingester.writer.forget_receipts().await?;
                let is_duty = is_abandoned || now.location == self.own_location();
                if is_duty && ingester.lacks_receipts().await {
                    ingester
                        .meta
                        .propose(ArchiveCommand::GiveUp { version: archive.version })
                        .await?;
                    info!("the local archive has no samples, so the cluster no longer uses it");
                }
                Ok::<_, Failure>(())
            };
            if let Err(error) = Box::pin(step).await {
                debug!(%error, "failed to give up the archive; will retry");
            }
        }
    }
}

impl ArchiveNode {
    pub(crate) fn archive_site(&self, store: ArchiveStore) -> ArchiveSite {
        ArchiveSite::new(store, Arc::clone(&self.context.clock))
    }

    pub(crate) fn archive_gaps(&self, store: ArchiveStore) -> ArchiveGaps {
        ArchiveGaps::new(store, Arc::clone(&self.context.clock))
    }

    async fn is_archive_empty(&self, store: ArchiveStore) -> Result<bool, Failure> {
        let handed_over = self.writer.handed_over();
        let newest = Merges::new(store.clone()).newest().await?;
        Ok(!handed_over.is_ahead_of(newest.as_ref()) && self.archive_site(store).is_empty().await?)
    }

    /// Returns `false` for an empty archive, which receipts would keep from being given up.
    async fn give_first_receipts(&self, store: ArchiveStore) -> Result<bool, Failure> {
        let Some(newest) = Merges::new(store.clone()).newest().await? else { return Ok(false) };
        if self.archive_site(store).is_empty().await? {
            return Ok(false);
        }
        self.writer.give_first_receipts(&newest).await?;
        Ok(true)
    }

    /// Whether no partition of the cluster depends on the archive.
    async fn lacks_receipts(&self) -> bool {
        let is_complete = |it: &PartitionOverview| it.has_quorum() && it.left_ms.is_none();
        !self.member().has_handed_over
            && self.meta.overview().await.partitions.iter().all(is_complete)
    }

    /// Lets the nodes delete expired samples that the paused archive lacks, or gives it up if its node has left. Returns
    /// whether that is a change.
    ///
    /// # Errors
    /// When the archive is not paused, some node is too old, or the meta group has no leader.
    #[chassis::boxed]
    pub async fn release_archive(&self) -> Result<bool, Failure> {
        if self.topology.current().lone_archive_node().is_none() {
            let text = "there is nothing to release: the archive is not in the directory of one of several nodes";
            return Err(Failure::new(FailureKind::Invalid, "err-varve-order-refused", text));
        }
        self.meta.propose(ArchiveCommand::Release).await
    }

    /// The days after `archived` of which retention has deleted samples. That happens only while archiving is paused.
    pub(crate) fn dropped_days(&self, archived: Day) -> Option<ArchiveGap> {
        let before_ms = self.writer.dropped_before_ms()?;
        let last = Day::of(before_ms.saturating_sub(1));
        ArchiveGap::between(archived, last).filter(|_| archived > Day::NONE)
    }

    /// Records these days in the archive before archiving resumes, since later days would hide the gap.
    pub(crate) async fn record_dropped_days(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let known = self.writer.handed_over();
        if self.dropped_days(known.left.max(Day::of_newest(known.reach_ms))).is_none() {
            return Ok(());
        }
        let (last, _) = Merges::new(store.clone()).last_here().await?;
        if let Some(gap) = self.dropped_days(last.unwrap_or_default().newest_day())
            && self.archive_site(store.clone()).has_samples().await?
        {
            self.archive_gaps(store.clone()).record(&[gap].into()).await?;
        }
        Ok(())
    }
}
