//! Polls the archive, chooses the next merge, and runs it.

use std::collections::BTreeMap;
use std::time::Duration;

use archive::hand_over::ArchiveStep;
use archive::merges::MergePlan;
use archive::shared_ranges::RANGE_WORK;
use archive::store::IDLE_PAUSE_MAX;
use chassis::{Backoff, jitter};
use model::failure::FailureCause;
use model::{Day, Failure};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::archive::Archive;
use crate::backlog::Backlog;
use crate::history::History;
use crate::import::{IMPORT_PAUSE, ImportQueue};
use crate::merge::Merger;
use crate::purge::Purges;
use crate::resources::MergeResources;
use crate::restore::{EarlierShipments, Inherited};
use crate::store_failure::StoreFailure;

/// The pause between two looks at the archive when there is nothing to do, or its store is away.
const PAUSE: Duration = Duration::from_secs(10);

/// The idle pauses after an import or a purge, whose next step may come from another process.
const SHORT_PAUSES: Backoff = Backoff::new(IMPORT_PAUSE, PAUSE).with_factor(1.25);

/// Looks at the archive again and again.
#[derive(Debug)]
pub(crate) struct Looker {
    resources: MergeResources,
    history: History,
    backlog: Backlog,
    earlier_shipments: EarlierShipments,
    /// The newest merge of an older version that was checked for gaps.
    checked: u64,
    idle_pauses: Backoff,
    /// Whether the last look found a merge that had not ended.
    has_open_merge: bool,
    /// As [`Purges::postponed`].
    postponed: BTreeMap<u64, Instant>,
}

impl Looker {
    pub(crate) fn new(resources: MergeResources) -> Self {
        Self {
            resources,
            history: History::default(),
            backlog: Backlog::default(),
            earlier_shipments: EarlierShipments::default(),
            checked: 0,
            idle_pauses: Backoff::new(PAUSE, PAUSE),
            has_open_merge: false,
            postponed: BTreeMap::new(),
        }
    }

    pub(crate) async fn run(mut self, mut store_failure: StoreFailure, queued: &Notify) {
        let mut is_waiting = false;
        loop {
            let began = Instant::now();
            let looked = store_failure.watch(Box::pin(self.look())).await;
            if let Err(failure) = &looked
                && !failure.is(FailureCause::ArchiveConflict)
                && !std::mem::replace(&mut is_waiting, true)
            {
                warn!(error = %failure, "compaction is paused until this error is resolved");
            }
            if looked.is_ok() && std::mem::take(&mut is_waiting) {
                info!("the archive is available again");
            }
            self.resources.metrics.waiting.set(i64::from(is_waiting));
            if !matches!(looked, Ok(true)) {
                let idle_pause = self.idle_pauses.next_delay();
                let pause = jitter::sleep(if is_waiting { PAUSE } else { idle_pause });
                // A claim that expires and a purge that becomes due change nothing in the store.
                let is_done = looked.is_ok() && !self.has_open_merge && self.postponed.is_empty();
                // A long look may have missed a change, although the store is idle again.
                let is_idle = is_done && self.resources.archive.store.is_idle_since(began);
                let longest = if is_idle { IDLE_PAUSE_MAX } else { Duration::ZERO };
                tokio::select! {
                    biased;
                    () = queued.notified() => {}
                    () = self.resources.archive.store.pause(pause, longest) => {}
                }
            }
        }
    }

    /// Records what the archive has lost before an upgrade. The next merge would hide that.
    async fn record_older_gaps(&mut self) -> Result<(), Failure> {
        let Archive { merges, gaps, .. } = &self.resources.archive;
        let newest = self.history.newest();
        let Some(newest) = newest.filter(|it| it.lacks_tables() && it.number != self.checked)
        else {
            return Ok(());
        };
        match Box::pin(gaps.record_older(newest)).await {
            // The gaps are recorded, and the merge that is under way makes them known.
            Err(failure) if failure.is(FailureCause::ArchiveConflict) => {}
            Err(failure) if failure.is_retryable() => return Err(failure),
            Err(error) => {
                warn!(%error, "the merges of an older version cannot be checked for gaps");
            }
            Ok(()) => {}
        }
        self.checked = newest.number;
        Ok(self.history.follow(merges).await?)
    }

    /// Deletes the merged shipments of a day at once if the archive is in the data directory, where no other compactor reads
    /// them.
    async fn delete_local_shipments(&self, day: Day) -> Result<(), Failure> {
        let Archive { store, inbox, .. } = &self.resources.archive;
        if store.is_shared() || self.history.is_set_aside(day) {
            return Ok(());
        }
        for object in inbox.list_day(day).await? {
            if self.history.merge_of(&object).is_some() {
                inbox.delete(&object).await?;
            }
        }
        Ok(())
    }

    const fn inherited(&self) -> Inherited<'_> {
        Inherited { archive: &self.resources.archive, history: &self.history }
    }

    const fn purges(&mut self) -> Purges<'_> {
        Purges {
            archive: &self.resources.archive,
            history: &self.history,
            postponed: &mut self.postponed,
        }
    }

    /// Shipments come first, then purges, then imported days, then days without rollups.
    async fn next_plan(&mut self) -> Result<Option<MergePlan>, Failure> {
        let mut objects = self.resources.archive.inbox.list().await?;
        self.history.retain(&objects);
        let mut plan = self.history.plan(&objects, None);
        while let Some(day) = plan.as_ref().map(|plan| plan.day) {
            match Box::pin(self.purges().holds(day)).await {
                Ok(false) => break,
                Err(failure) if failure.is_retryable() => return Err(failure),
                Ok(true) | Err(_) => objects.retain(|object| object.shipment.day != day),
            }
            plan = self.history.plan(&objects, None);
        }
        // This also reports the previous import as done, which must not wait for a long merge.
        let imports = ImportQueue { resources: &self.resources, history: &self.history };
        let import = Box::pin(imports.next()).await;
        if plan.is_none() {
            if let Some(purge) = Box::pin(self.purges().next()).await? {
                return Ok(Some(purge));
            }
            if let Some(import) = import? {
                return Ok(Some(MergePlan::Import(import)));
            }
            let day = self.backlog.next(&self.resources.archive).await?;
            plan = day.and_then(|day| self.history.plan(&objects, Some(day)));
        }
        let Some(plan) = plan else { return Ok(None) };
        Ok(Some(MergePlan::Day(self.inherited().with_kept_copies(plan).await?)))
    }

    /// Makes the next merge, if there is one to be made.
    pub(crate) async fn look(&mut self) -> Result<bool, Failure> {
        self.history.follow(&self.resources.archive.merges).await?;
        self.record_older_gaps().await?;
        let Archive { merges, claims, .. } = self.resources.archive.clone();
        let number = self.history.next_number();
        let plan = match merges.open(number).await? {
            Some(plan) => plan,
            None if self.inherited().is_pending() => {
                let inherited =
                    Inherited { archive: &self.resources.archive, history: &self.history };
                Box::pin(inherited.advance(&mut self.earlier_shipments)).await?;
                return Ok(true);
            }
            None => {
                self.has_open_merge = false;
                let Some(plan) = self.next_plan().await? else { return Ok(false) };
                merges.begin(plan).await?
            }
        };
        self.has_open_merge = true;
        let finished = match &plan {
            MergePlan::Purge { step, .. } => {
                let Some(finished) = Box::pin(self.purges().take(*step)).await? else {
                    return Ok(false);
                };
                self.idle_pauses = SHORT_PAUSES;
                finished
            }
            MergePlan::Import(plan) => {
                self.idle_pauses = SHORT_PAUSES;
                let imports = ImportQueue { resources: &self.resources, history: &self.history };
                Box::pin(imports.merge(plan)).await?
            }
            MergePlan::Day(plan) => {
                let finished =
                    Merger { resources: &self.resources }.merge(plan, &self.history).await?;
                if !plan.takes_samples() {
                    self.backlog.note(plan.day);
                }
                finished
            }
            // The process that has reserved the number may have ended. Otherwise it repeats its step.
            MergePlan::Reserved { archived, .. } => {
                let step = ArchiveStep::CatchUp { archived: *archived, reach_ms: i64::MIN };
                merges.append(self.history.newest(), step).await?.merge
            }
        };
        self.history.add(finished);
        if let Err(error) = self.delete_local_shipments(plan.day()).await {
            debug!(%error, "failed to delete merged shipments; a later clean-up will");
        }
        let set_aside = self.history.set_aside().len();
        self.resources.metrics.set_aside.set(i64::try_from(set_aside).unwrap_or(i64::MAX));
        // Whatever stays is forgotten after the next merge.
        let _ = claims.forget_before("merges", number + 1).await;
        let _ = claims.forget_before(RANGE_WORK, number + 1).await;
        Ok(true)
    }
}
