//! Transfers the archive of a lost cluster to a new one.
//!
//! ```text
//!  survey ─► record losses ─► an empty merge: new owner, next lineage, reach ─► varve.json
//! ```
//!
//! The merge record is the commit point. It is created once, so it orders concurrent restores, and older versions stop at its
//! format. All generations of the new cluster are in the next lineage, so no old receipt can release its samples. Shipments
//! and copies of lower lineages are *inherited*, and compactors merge them.
//!
//! Nothing is deleted here. An interrupted restore is repeated from the start, with yet another lineage.

mod losses;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures::future::try_join_all;
use model::failure::FailureCause;
use model::{Clock, Failure, FailureKind, TimeRange, TimestampMs};
use object_store::path::Path;
use uuid::Uuid;

pub use self::losses::{RestoreLosses, samples_of};
use crate::copies::{CopyGap, RecoveryCopies, lineage};
use crate::error::ArchiveError;
use crate::gaps::ArchiveGaps;
use crate::hand_over::{ArchiveStep, FinishedMerge, Merged};
use crate::inbox::Inbox;
use crate::leases::NodeLease;
use crate::merges::Merges;
use crate::store::{self, ArchiveStore};

/// A running cluster claims the clean-up once an hour, even if it has neither leases nor samples.
const SILENCE_MS: i64 = 70 * 60_000;

/// How far ahead of its clock a node accepts samples.
const FUTURE_MS_MAX: i64 = 10 * 60_000;

/// Attempts to end a merge before a running compactor does.
const ATTEMPTS_MAX: usize = 10;

/// What an archive has for a restore.
#[derive(Debug, Clone)]
pub struct RestoreSurvey {
    store: ArchiveStore,
    /// The cluster that it belongs to.
    pub owner: Uuid,
    /// Its newest merge, or the default.
    pub newest: FinishedMerge,
    /// When that cluster last wrote samples or a claim, by the store's clock.
    pub written_ms: Option<TimestampMs>,
    /// Everything that was acknowledged by then has a recovery copy. `None` if some position has none.
    pub copied_until_ms: Option<TimestampMs>,
    /// The times of each object that is left to merge.
    unmerged: Vec<TimeRange>,
    /// The size of the recovery copies, and of the shipments of days that are not archived.
    pub unmerged_bytes: u64,
    /// The samples of objects that should exist and do not, and the losses of earlier restores that are not accepted.
    pub missing: Vec<CopyGap>,
    /// Manifests of recovery copies that cannot be read.
    pub damaged: Vec<Path>,
    /// The highest lineage that any object names.
    lineage: u32,
}

/// Evidence that the owner of an archive is running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnerActivity {
    /// These processes have renewed their leases.
    Responds(Vec<String>),
    /// It has no leases, and last wrote so many milliseconds ago.
    WroteRecently(i64),
}

/// The generation with which the partitions of a lineage begin.
#[must_use]
pub fn first_generation(lineage: u32) -> u64 {
    (u64::from(lineage) << u32::BITS) + 1
}

/// The reach that samples in `range` need, which were written by `now_ms`.
///
/// Only a wrong clock lets a sample lie far in the future. The reach never falls, so all queries and rules would read the
/// store until then.
#[must_use]
pub fn reach_of(range: TimeRange, now_ms: TimestampMs) -> TimestampMs {
    let latest_ms = now_ms.saturating_add(FUTURE_MS_MAX);
    if range.start_ms > latest_ms { TimestampMs::MIN } else { range.end_ms.min(latest_ms) }
}

impl RestoreSurvey {
    /// Lists what `store` has. Writes nothing.
    ///
    /// # Errors
    /// When there is no archive, it has moved, the store fails, or the newest merge record is damaged.
    #[chassis::boxed]
    pub async fn read(store: &ArchiveStore) -> Result<Self, Failure> {
        let owner = store.owner().await?;
        let owner = owner.ok_or_else(|| store::Error::Gone { archive: store.to_string() })?;
        let merges = Merges::new(store.clone());
        let newest = merges.newest().await?.unwrap_or_default();
        let mut copies = RecoveryCopies::new(store.clone()).inventory().await?;
        let mut inbox = Inbox::new(store.clone()).list().await?;
        let generations = inbox.iter().map(|it| it.shipment.log.generation);
        let highest = lineage(generations.fold(copies.generation_max(), u64::max));
        let written_ms = inbox.iter().map(|it| it.written_ms).max().max(copies.written_ms);
        // What an earlier restore has merged may be partly deleted.
        let is_open = |generation| newest.is_restoring || lineage(generation) >= newest.lineage;
        copies.manifests.retain(|it| is_open(it.log.generation));
        let coverage = copies.coverage();
        let (copied_until_ms, mut missing) = (coverage.until_ms(), coverage.gaps);
        missing.extend(losses::uncopied(&copies, coverage.uncovered, newest.lineage));
        missing
            .extend(losses::missing_shipments(&merges, &newest, &inbox, &copies.manifests).await?);
        let mut missing: Vec<_> = missing.into_iter().flat_map(CopyGap::into_parts).collect();
        let mut recorded = RestoreLosses::new(store.clone()).recorded().await?;
        recorded.retain(|loss| !missing.contains(loss));
        missing.extend(recorded);
        inbox.retain(|it| is_open(it.shipment.log.generation) && it.shipment.day > newest.archived);
        inbox.extend(copies.objects.iter().map(crate::copies::CopyObject::as_shipment));
        Ok(Self {
            store: store.clone(),
            owner,
            written_ms: written_ms.max(last_claim_ms(store).await?),
            copied_until_ms,
            unmerged: inbox.iter().map(|it| samples_of(it).range()).collect(),
            unmerged_bytes: inbox.iter().map(|it| it.bytes).sum(),
            missing,
            damaged: copies.damaged,
            lineage: highest.max(newest.lineage),
            newest,
        })
    }

    /// Whether some samples are dated too far after `now_ms` for the reach to cover them.
    #[must_use]
    pub fn has_future_samples(&self, now_ms: TimestampMs) -> bool {
        self.unmerged.iter().any(|range| reach_of(*range, now_ms) < range.end_ms)
    }

    /// It includes what is missing, since only queries within the reach check for losses.
    fn reach_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        let missing = self.missing.iter().map(|it| reach_of(it.range(), now_ms).min(now_ms));
        let unmerged = self.unmerged.iter().map(|range| reach_of(*range, now_ms));
        unmerged.chain(missing).fold(self.newest.reach_ms, i64::max)
    }

    /// Whether a restore has taken the archive, and has merged nothing yet.
    fn is_only_prepared(&self) -> bool {
        self.newest.is_restoring && self.newest.merged == Merged::NoDay
    }

    /// Checks whether the owner is running. That takes 15 seconds if it has leases.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn activity(&self, now_ms: TimestampMs) -> Result<Option<OwnerActivity>, Failure> {
        let mut leases = NodeLease::all(&self.store).await?;
        leases.retain(|(_, lease)| lease.lineage() == self.newest.lineage);
        if leases.is_empty() {
            let age_ms = self.written_ms.map(|at_ms| now_ms.saturating_sub(at_ms).max(0));
            let age_ms = age_ms.filter(|age_ms| *age_ms < SILENCE_MS && !self.is_only_prepared());
            return Ok(age_ms.map(OwnerActivity::WroteRecently));
        }
        let holders = leases.iter().map(|(_, lease)| lease.running_holder("varve archive restore"));
        let holders: Vec<String> = try_join_all(holders).await?.into_iter().flatten().collect();
        Ok((!holders.is_empty()).then_some(OwnerActivity::Responds(holders)))
    }

    /// Makes `cluster` the owner, and returns the merge that says so.
    ///
    /// # Errors
    /// When the store fails, or another restore has taken the archive since the survey.
    #[chassis::boxed]
    pub async fn transfer(
        &self,
        cluster: Uuid,
        clock: Arc<dyn Clock>,
    ) -> Result<FinishedMerge, Failure> {
        let (store, merges) = (&self.store, Merges::new(self.store.clone()));
        RestoreLosses::new(store.clone()).record(&self.missing).await?;
        let reach_ms = self.reach_ms(clock.now_ms());
        // A move ends with the cluster that began it.
        merges.release(None).await?;
        // The next merge would hide what an older version has lost. An open merge does not keep that from being recorded.
        let gaps = ArchiveGaps::new(store.clone(), clock);
        match Box::pin(gaps.record_older(&self.newest)).await {
            Err(failure) if !failure.is(FailureCause::ArchiveConflict) => return Err(failure),
            _ => {}
        }
        let merge = self.record_owner(&merges, cluster, reach_ms).await?;
        store.replace_owner(cluster, merge.lineage).await?;
        // The write above may have replaced that of a later restore.
        let newest = merges.newest().await?.unwrap_or_default();
        let later = newest.owner.and_then(|owner| Uuid::parse_str(&owner).ok());
        if let Some(later) = later.filter(|owner| *owner != cluster) {
            store.replace_owner(later, newest.lineage).await?;
            return Err(self.contested());
        }
        Ok(merge)
    }

    /// A merge that is open ends without receipts, so its inputs are merged again.
    async fn record_owner(
        &self,
        merges: &Merges,
        cluster: Uuid,
        reach_ms: TimestampMs,
    ) -> Result<FinishedMerge, Failure> {
        let lineage = self.lineage.saturating_add(1);
        let step = ArchiveStep::Transfer { owner: cluster.to_string(), lineage, reach_ms };
        for _ in 0..ATTEMPTS_MAX {
            let newest = merges.newest().await?.unwrap_or_default();
            if newest.lineage != self.newest.lineage {
                break;
            }
            let appended = merges.append(Some(&newest), step.clone()).await?;
            if appended.is_ours {
                return Ok(appended.merge);
            }
        }
        Err(self.contested())
    }

    fn contested(&self) -> Failure {
        let text = format!(
            "another restore or a running cluster is changing the archive {}; stop it, and repeat this command",
            self.store
        );
        Failure::new(FailureKind::Unavailable, FailureCause::ArchiveConflict.id(), text)
    }
}

async fn last_claim_ms(store: &ArchiveStore) -> Result<Option<TimestampMs>, ArchiveError> {
    let claims = store.list(&crate::claims::folder(&Path::default())).await?;
    Ok(claims.iter().map(|it| it.last_modified.timestamp_millis()).max())
}
