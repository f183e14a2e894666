//! Queries over both sides: the partitions, and the archive of what has left them.
//!
//! ```text
//!  fragment ─► client ─┬─ the partitions have all that it looks at ──► partitions run it, as without an archive
//!                      │
//!                      └─ days have left ─► 1. fetch the partitions' data        tiers/fetch, partition_answers
//!                                           2. plan the best tier for each day   tiers/plan, cover, cuts
//!                                           3. execute in this process           tiers/execute, scan, local_run
//! ```
//!
//! **Nothing is lost between the two.** A partition gives a day up only after a merge has brought it to the archive. So
//! whoever asks all partitions first, and looks at the archive when they have answered, finds each sample on one side at
//! least. Of two values for one timestamp the archive's counts. No boundary is agreed on, and none can be too old: each
//! roster says from when on its partition has every sample, and this is compared whenever a roster passes.
//!
//! **An attempt decides once what is complete** (`read_basis.rs`). The result cache and the stages use the same decision.
//!
//! **A warm query makes no request to a bucket.** Each roster names the partition's newest receipt and its list of deletes. A
//! cached catalog that is as new as all rosters has every sample that has left, and every acknowledged delete.
//!
//! After an import or a restore, partitions have every sample only after the newest one that it has added. What they have up
//! to the end of that day is joined like late samples, so no rollup counts a sample twice.
//!
//! An archive that lacks days which have left the partitions fails the queries of these days ([`::archive::gaps`]).
//!
//! A fragment is divided: its last steps, for which partitions have everything, run there, and their results are joined
//! with those of the others. So a long range takes of the partitions' samples only the few that older steps look at.
//!
//! A large read is divided into ranges of series, which run in parallel and on other queriers (`tiers/shards.rs`).
//!
//! The result cache keeps such answers, too: `client/resume.rs` describes how many of their steps stand.
//!
//! Deletes are applied on each side: by the partitions, and by [`::archive::select`] with the list in the store.
//!
//! # Limits
//! The archive is read a few hundred series at a time, ahead of the computation. Everything is charged to the query, and
//! ends with it.

mod client;
mod completeness;
mod cover;
mod cuts;
mod divided;
mod local_run;
pub(crate) mod merge;
mod partition_answers;
mod read_ahead;
mod read_basis;
mod read_cache;
mod scan;
mod series_union;
pub(crate) mod shares;
mod tiers;
mod widening;

use std::time::Duration;

use ::archive::incomplete::IncompleteReason;
use ::archive::select::{ArchiveReader, ArchiveSnapshot, CatalogProgress, TierTimeline};
use chassis::conditions::ProcessConditions;
use cluster::client::CatalogVersion;
use model::failure::FailureCause;
use model::{Day, Failure, FailureKind, TenantId, TimestampMs};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use self::completeness::Completeness;

pub(crate) use client::{
    ArchiveBasis, ArchiveClient, ClusterVersion, DeleteCounts, ResumableAnswer,
};
pub(crate) use divided::{DividedFragment, with_names, without_names};
pub(crate) use local_run::{LocalRuntime, pass_on};
pub(crate) use partition_answers::PartitionAnswers;
pub use read_cache::ArchiveCache;
pub(crate) use scan::BLOCK_SAMPLES_MAX;
pub(crate) use series_union::SeriesUnion;
pub(crate) use tiers::Thinned;
pub(crate) use tiers::shards::{Sharding, serve_shard};
pub(crate) use widening::is_function_of_samples;

/// How long a query waits for this process to open the archive: after a start, and when the archive has moved. Both take a
/// second or two.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// The archive of this process, once it is known to be the cluster's. Until then, queries that need it wait for a moment,
/// and fail with 503 then. All clones are the same archive.
#[derive(Debug, Clone)]
pub struct Archive {
    access: watch::Sender<ArchiveAccess>,
    completeness: Completeness,
    /// Why reads may lack samples, and the time before which they may.
    incomplete: watch::Sender<(Option<IncompleteReason>, TimestampMs)>,
    conditions: ProcessConditions,
    #[cfg(test)]
    snapshots: std::sync::Arc<std::sync::atomic::AtomicUsize>,
}

/// How a process reaches the archive of its cluster.
#[derive(Debug, Clone)]
enum ArchiveAccess {
    /// The cluster has none.
    Absent,
    /// It cannot be read, for this reason if one is known.
    Closed(Option<Failure>),
    Open(ArchiveReader),
}

impl Archive {
    /// Not open yet. Reads warn while `conditions` has a recovery, which begins before the partitions refer to the archive.
    #[must_use]
    pub fn new(conditions: ProcessConditions) -> Self {
        Self { conditions, ..Self::default() }
    }

    /// From now on queries read `reader`.
    pub fn set(&self, reader: ArchiveReader) {
        self.access.send_replace(ArchiveAccess::Open(reader));
    }

    /// The cluster has no archive: the partitions have all samples that there are.
    pub fn set_absent(&self) {
        self.access.send_replace(ArchiveAccess::Absent);
        self.completeness.reset();
    }

    /// Makes queries return only the samples of the partitions, even for days that have left them. Call it before the first
    /// query.
    pub fn ignore(&self) {
        self.completeness.assume();
        self.set_absent();
    }

    /// Sets or clears the warning for reads of times before `now_ms`. Repeating a reason keeps its first time.
    pub fn set_incomplete(&self, reason: Option<IncompleteReason>, now_ms: TimestampMs) {
        self.incomplete.send_modify(|known| {
            if reason.is_none() || known.0 != reason {
                *known = (reason, now_ms);
            }
        });
    }

    /// Why a read from `start_ms` on may lack samples, if it may.
    pub(crate) fn incomplete_reason(&self, start_ms: TimestampMs) -> Option<IncompleteReason> {
        let (reason, before_ms) = *self.incomplete.borrow();
        // A cluster gets an archive only after it has reached the store.
        let reason =
            reason.filter(|it| *it != IncompleteReason::ArchiveUnreached || self.is_absent());
        let conditions = self.conditions.current();
        let is_recovered = conditions.is_recovering || conditions.has_recovered_partition;
        reason
            .or_else(|| conditions.is_recovering.then_some(IncompleteReason::Restoring))
            // A copy lacks the newest samples, and so may a recovered partition.
            .filter(|reason| start_ms < before_ms || *reason == IncompleteReason::OutdatedCopy)
            .or_else(|| is_recovered.then_some(IncompleteReason::PartitionRecovered))
    }

    /// Queries that need the archive fail with this, until it can be read.
    pub fn set_failure(&self, failure: Failure) {
        self.access.send_replace(ArchiveAccess::Closed(Some(failure)));
    }

    /// What each tier has of a tenant; nothing if the cluster has no archive.
    ///
    /// # Errors
    /// When the archive cannot be read.
    pub(crate) async fn timeline(&self, tenant: &TenantId) -> Result<Vec<TierTimeline>, Failure> {
        if self.is_absent() {
            return Ok(vec![]);
        }
        self.snapshot().await?.timeline(tenant).await
    }

    /// Whether the partitions have all samples that there are, as far as this process has heard.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(*self.access.borrow(), ArchiveAccess::Absent)
    }

    /// Whether the archive is open, and in a bucket.
    fn is_remote(&self) -> bool {
        matches!(&*self.access.borrow(), ArchiveAccess::Open(reader) if reader.store().is_remote())
    }

    /// The cached snapshot if it is at `version` and has reached `day`; otherwise as [`Archive::snapshot`].
    async fn snapshot_at_least(
        &self,
        version: Option<CatalogVersion>,
        day: Day,
    ) -> Result<ArchiveSnapshot, Failure> {
        #[cfg(test)]
        self.snapshots.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        match version.and_then(|version| self.cached_snapshot(version, day)) {
            Some(snapshot) => Ok(snapshot),
            None => self.snapshot().await,
        }
    }

    fn cached_snapshot(&self, version: CatalogVersion, day: Day) -> Option<ArchiveSnapshot> {
        // During a recovery, partitions may have lost receipts and deletes.
        if self.incomplete_reason(TimestampMs::MIN).is_some() {
            return None;
        }
        let ArchiveAccess::Open(reader) = self.access.borrow().clone() else { return None };
        let CatalogVersion { merge, deletes } = version;
        reader.cached_snapshot(CatalogProgress { merge, deletes, day })
    }

    /// A snapshot for another process, which has read the catalog `version` with all days up to `archived`.
    async fn snapshot_with(
        &self,
        version: Option<CatalogVersion>,
        archived: Day,
    ) -> Result<ArchiveSnapshot, Failure> {
        let snapshot = self.snapshot_at_least(version, archived).await?;
        if snapshot.archived() >= archived { Ok(snapshot) } else { Err(unopened()) }
    }

    /// The archive as it is now, or as it is when this process has opened it.
    async fn snapshot(&self) -> Result<ArchiveSnapshot, Failure> {
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let mut access = self.access.subscribe();
        loop {
            let now = access.borrow_and_update().clone();
            let failure = match now {
                ArchiveAccess::Open(reader) => match reader.snapshot().await {
                    Err(failure) if failure.is(FailureCause::ArchiveMoved) => failure,
                    snapshot => return snapshot,
                },
                ArchiveAccess::Closed(Some(reason)) => {
                    let text = format!(
                        "some of the requested samples are in the archive, but this process cannot read it: {reason}"
                    );
                    return Err(Failure::new(FailureKind::Unavailable, reason.id, text));
                }
                ArchiveAccess::Absent | ArchiveAccess::Closed(None) => unopened(),
            };
            // Partitions have given samples up, so there is an archive, and this process is about to hear of its place.
            if !matches!(timeout_at(deadline, access.changed()).await, Ok(Ok(()))) {
                if self.is_absent() {
                    // A replica may have answered before it learned that the archive was given up.
                    self.completeness.reset();
                }
                return Err(failure);
            }
        }
    }
}

impl Default for Archive {
    /// Not open yet.
    fn default() -> Self {
        let access = watch::Sender::new(ArchiveAccess::Closed(None));
        let incomplete = watch::Sender::new((None, TimestampMs::MAX));
        Self {
            access,
            completeness: Completeness::default(),
            incomplete,
            conditions: ProcessConditions::default(),
            #[cfg(test)]
            snapshots: <_>::default(),
        }
    }
}

fn unopened() -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        "err-varve-archive-away",
        "some of the requested samples are in the archive, but this node has not opened it yet; check its log if this \
         persists; please retry",
    )
}

#[cfg(test)]
mod tests;
