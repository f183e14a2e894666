//! Purges and erases deletes, in steps that each take the place of a merge.
//!
//! ```text
//!  purging   fence the tables ─► one step for each month ─► report
//!  ended     one step that erases replaced files, shipments and recovery copies
//! ```
//!
//! So no merge, import or move runs beside a step, and shipments are merged between two steps. The record of a step names a
//! stored list of deletes. All later merges filter their inputs by it, and what earlier ones have added is purged.
//!
//! A step that fails still ends its merge. Its delete stays in its state, and is retried later.

mod erase;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use archive::Path;
use archive::claims::Claimed;
use archive::deletes::{PurgeStep, edge_days};
use archive::hand_over::{ArchiveStep, FinishedMerge, MERGE_TRIES_MAX, PurgedStep};
use archive::merges::MergePlan;
use model::deletes::{Delete, DeleteState};
use model::{Day, Failure, FailureKind, Tier, TimeRange};
use tokio::time::Instant;
use tracing::{error, info};

use crate::archive::Archive;
use crate::backlog::days_in;
use crate::history::History;
use crate::part::{TablePurge, purged_days};

/// The longest time until a delete is considered again, after a failure or while its erasure is not due.
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The purges that follow a history of merges.
#[derive(Debug)]
pub(crate) struct Purges<'a> {
    pub(crate) archive: &'a Archive,
    pub(crate) history: &'a History,
    /// Until when this compactor skips some deletes, by id.
    pub(crate) postponed: &'a mut BTreeMap<u64, Instant>,
}

const fn days_of(delete: &Delete) -> RangeInclusive<Day> {
    Day::of(delete.range.start_ms)..=Day::of(delete.range.end_ms)
}

impl Purges<'_> {
    /// Reports completed purges, and returns the plan of the next step.
    pub(crate) async fn next(&mut self) -> Result<Option<MergePlan>, Failure> {
        let stored = self.archive.deletes.newest_stored().await?;
        self.postponed.retain(|_, until| *until > Instant::now());
        let mut deletes = stored.list.deletes.clone();
        deletes.retain(|delete| !self.postponed.contains_key(&delete.id));
        // Records have the progress of one delete, so that one continues.
        deletes.sort_by_key(|delete| self.progress(delete).is_none());
        for delete in deletes {
            let before = match delete.state {
                DeleteState::Ended => self.next_erasure(&delete).await,
                _ if delete.awaits_tables() => self.next_purge(&delete).await,
                _ => continue,
            };
            let Some(before) = self.postpone_on_failure(&delete, before)?.flatten() else {
                continue;
            };
            return Ok(Some(MergePlan::Purge {
                number: self.history.next_number(),
                archived: self.history.archived(),
                step: PurgeStep { list: stored.number, delete: delete.id, before },
            }));
        }
        Ok(None)
    }

    /// Whether late samples of `day` have to wait in their partitions. Without raw samples, they could extend a rollup across
    /// the edge of an open delete, whose purge would then remove all of it.
    pub(crate) async fn holds(&self, day: Day) -> Result<bool, Failure> {
        if day > self.history.archived() {
            return Ok(false);
        }
        let archive = self.archive;
        let list = archive.deletes.newest().await?;
        for delete in list.open().filter(|delete| edge_days(delete.range).contains(&day)) {
            for tables in archive.tables.of_tenant(&delete.tenant).chunks(Tier::ALL.len()) {
                let has_raw =
                    days_in(&tables[0]).await?.get(&day).is_some_and(|of| of.kept.is_none());
                if !has_raw && days_in(&tables[Tier::OneDay as usize]).await?.contains_key(&day) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn progress(&self, delete: &Delete) -> Option<Day> {
        self.history.newest()?.purge.filter(|step| step.delete == delete.id).map(|step| step.before)
    }

    /// The [`PurgeStep::before`] of the next step, if there is one to take now.
    async fn next_purge(&self, delete: &Delete) -> Result<Option<Day>, Failure> {
        let (archive, tenant, days) = (self.archive, &delete.tenant, days_of(delete));
        if archive.deletes.purged(delete.id).await?.is_some() {
            return Ok(None);
        }
        let Some(before) = self.progress(delete) else { return Ok(Some(Day::NONE)) };
        let mut firsts = Vec::new();
        for table in archive.tables.of_tenant(tenant) {
            firsts.extend(
                days_in(&table)
                    .await?
                    .into_keys()
                    .find(|day| *day >= before && purged_days(delete).contains(day)),
            );
        }
        if let Some(first) = firsts.into_iter().min() {
            return Ok(Some(Day(first.first_of_month().0 + 31).first_of_month()));
        }
        // These may be older than the delete, and are checked against it only while it is open.
        if archive
            .imports
            .waiting()
            .await?
            .iter()
            .any(|it| it.tenant == *tenant && days.contains(&it.day))
        {
            return Ok(None);
        }
        let report = archive.deletes.set_purged(delete.id).await?;
        info!(%tenant, delete = delete.id, files = report.file_count, "purged a delete from the archive's tables");
        Ok(None)
    }

    /// The same for a delete that has ended.
    async fn next_erasure(&mut self, delete: &Delete) -> Result<Option<Day>, Failure> {
        let archive = self.archive;
        let Some(request) = archive.deletes.erase_request(delete.id).await? else {
            return Ok(None);
        };
        let left_ms = request.due_ms.saturating_sub(archive.claims.now_ms().await?);
        if left_ms <= 0 {
            return Ok(Some(Day::NONE));
        }
        let pause = Duration::from_millis(left_ms.unsigned_abs()).min(PAUSE_MAX);
        self.postponed.insert(delete.id, Instant::now() + pause);
        Ok(None)
    }

    /// Returns `None` for an error that a retry would repeat. It must not block other work.
    fn postpone_on_failure<T>(
        &mut self,
        delete: &Delete,
        result: Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        match result {
            Err(error) if !error.is_retryable() => {
                error!(
                    tenant = %delete.tenant, delete = delete.id, %error,
                    "failed to remove deleted samples from the archive; they stay hidden, and this will be retried"
                );
                self.postponed.insert(delete.id, Instant::now() + PAUSE_MAX);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Takes the step of the open merge, and ends it. Returns `None` while another compactor has claimed it.
    pub(crate) async fn take(&mut self, step: PurgeStep) -> Result<Option<FinishedMerge>, Failure> {
        let work = Path::from_iter(["merges", &self.history.next_number().to_string(), "purge"]);
        let Claimed::Ours(claim) = self.archive.claims.take(&work).await? else {
            return Ok(None);
        };
        let finished = claim.hold(Box::pin(self.finish(step, claim.failures))).await;
        claim.give_back().await;
        finished.map(Some)
    }

    async fn finish(&mut self, step: PurgeStep, failures: u32) -> Result<FinishedMerge, Failure> {
        let list = self.archive.deletes.list(step.list).await?;
        let mut purged = None;
        if let Some(delete) = list.get(step.delete) {
            let result = Box::pin(self.purge(delete, step, failures)).await;
            purged = self.postpone_on_failure(delete, result)?;
        }
        let step = purged.map_or(ArchiveStep::AbandonPurge(step), ArchiveStep::Purge);
        Ok(self.archive.merges.append(self.history.newest(), step).await?.merge)
    }

    async fn purge(
        &self,
        delete: &Delete,
        step: PurgeStep,
        failures: u32,
    ) -> Result<PurgedStep, Failure> {
        Box::pin(self.run(delete, step, failures)).await?;
        let tenant = delete.tenant.clone();
        let is_recorded = self.history.newest().is_some_and(|it| it.tables.contains_key(&tenant));
        let mut tables = None;
        if is_recorded && step.before != Day::NONE {
            tables = Some(self.archive.gaps.table_merges(&tenant).await?);
        }
        let is_whole_tenant =
            delete.is_whole_tenant() && delete.range == TimeRange::ALL && delete.awaits_tables();
        Ok(PurgedStep { step, tenant, tables, is_whole_tenant })
    }

    async fn run(&self, delete: &Delete, step: PurgeStep, failures: u32) -> Result<(), Failure> {
        if failures >= MERGE_TRIES_MAX {
            let text =
                "compactors stopped repeatedly during this step; check their logs and memory";
            return Err(Failure::new(FailureKind::Internal, "err-varve-internal", text));
        }
        let (archive, history) = (self.archive, self.history);
        let _turn = archive.workers.turns.take().await;
        archive.check_is_open(history.next_number()).await?;
        let tables = TablePurge { archive, history, delete };
        match delete.state {
            DeleteState::Ended => Box::pin(erase::erase(archive, history, delete)).await,
            _ if step.before == Day::NONE => {
                Box::pin(tables.fence()).await?;
                Box::pin(tables.check_late_edges()).await
            }
            _ => Box::pin(tables.purge_month(step.before.previous().first_of_month())).await,
        }
    }
}
