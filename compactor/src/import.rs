//! Merges imported days ([`archive::imports`]): one piece per merge, newest day first, when no other merge is due.
//!
//! A piece that cannot be merged ends its merge with an error in the record. It is never set aside, because its source still
//! has the samples.

mod service;

use std::time::Duration;

use archive::Path;
use archive::claims::{Claim, Claimed};
use archive::hand_over::{ArchiveStep, FinishedMerge, ImportOutcome, ImportStep, MERGE_TRIES_MAX};
use archive::imports::{ImportCounts, PieceName, invalid};
use archive::merges::{ImportInput, ImportedDayPlan};
use chassis::Backoff;
use model::{Failure, FailureKind, TimestampMs};
use tracing::{info, warn};

pub use self::service::ImportService;
use crate::error::{of_upload, rejected};
use crate::history::History;
use crate::part::PieceMerge;
use crate::resources::MergeResources;

/// The first pause while waiting for another process during an import. It grows with each check.
pub(crate) const IMPORT_PAUSE: Duration = Duration::from_millis(20);

/// The longest pause while another compactor merges a piece.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The longest error in a merge record. It may quote labels.
const ERROR_BYTES_MAX: usize = 2_000;

/// The imports that follow a history of merges.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ImportQueue<'a> {
    pub(crate) resources: &'a MergeResources,
    pub(crate) history: &'a History,
}

impl ImportQueue<'_> {
    /// Removes the pieces that were merged from the queue, and returns the plan for the next one.
    pub(crate) async fn next(self) -> Result<Option<ImportedDayPlan>, Failure> {
        let imports = &self.resources.archive.imports;
        let mut next = Vec::new();
        for name in imports.waiting().await? {
            match self.history.import_of(&name) {
                Some(finished) => imports.finish(finished).await?,
                None => next.push(name),
            }
        }
        self.resources.metrics.imports_waiting.set(i64::try_from(next.len()).unwrap_or(i64::MAX));
        while let Some(name) = next.pop() {
            // A move of the archive copies manifests, and does not delete them after their merge.
            let finished = imports.finished(&name.tenant, Some(name.day)).await?;
            if let Some(finished) = finished.iter().find(|it| it.name == name) {
                imports.finish(finished).await?;
                continue;
            }
            return Ok(Some(ImportedDayPlan {
                number: self.history.next_number(),
                day: name.day,
                archived: self.history.archived(),
                input: name.to_input(),
            }));
        }
        Ok(None)
    }

    /// Merges the piece of `plan`, or waits until another compactor has. Fails only with retryable errors.
    pub(crate) async fn merge(self, plan: &ImportedDayPlan) -> Result<FinishedMerge, Failure> {
        let archive = &self.resources.archive;
        let work =
            Path::from_iter(["merges", &plan.number.to_string(), plan.input.tenant.as_str()]);
        let mut backoff = Backoff::new(IMPORT_PAUSE, PAUSE_MAX);
        loop {
            let claimed = archive.claims.take(&work).await?;
            let ended = archive.merges.finished(plan.number).await;
            let finished = match (claimed, ended) {
                (Claimed::Ours(claim), Ok(None)) => self.attempt(plan, claim).await?,
                (Claimed::Ours(claim), ended) => {
                    claim.give_back().await;
                    ended?
                }
                (Claimed::Others(_), ended) => ended?,
            };
            if let Some(finished) = finished {
                return Ok(finished);
            }
            backoff.sleep().await;
        }
    }

    /// Returns `None` after a failure that is worth another attempt.
    async fn attempt(
        self,
        plan: &ImportedDayPlan,
        claim: Claim,
    ) -> Result<Option<FinishedMerge>, Failure> {
        let mut newest_ms = None;
        let merged = self.merge_piece(plan, claim.failures, &mut newest_ms);
        let merged = claim.hold(Box::pin(merged)).await;
        let finished = match merged {
            Err(failure) if failure.is_retryable() => Err(failure),
            Err(failure)
                if failure.kind != FailureKind::Invalid && claim.failures + 1 < MERGE_TRIES_MAX =>
            {
                claim.fail().await?;
                return Ok(None);
            }
            merged => self.finish(plan, newest_ms, merged).await,
        };
        claim.give_back().await;
        finished.map(Some)
    }

    /// Sets `newest_ms` even if it fails, because some tables may have the samples.
    async fn merge_piece(
        self,
        plan: &ImportedDayPlan,
        failures: u32,
        newest_ms: &mut Option<TimestampMs>,
    ) -> Result<ImportCounts, Failure> {
        let Self { resources, history } = self;
        let progress = resources.progress.begin(plan.number, plan.day, &plan.input.tenant);
        let name = PieceName::parse(plan.input.tenant.clone(), plan.day, &plan.input.id);
        let name = name.ok_or_else(|| invalid("its id cannot be parsed"))?;
        let manifest = resources.archive.imports.manifest(&name).await;
        let manifest = manifest.map_err(|error| of_upload(error.into()))?;
        *newest_ms = manifest.newest_ms;
        if failures >= MERGE_TRIES_MAX {
            return Err(rejected(
                "compactors stopped repeatedly while merging it; check their logs and memory, and run the import again",
            ));
        }
        let retention = match &resources.stored {
            Some(stored) => stored.for_deleting(&resources.archive.store).await?.1.retention,
            None => resources.retention.clone(),
        };
        let _turn = resources.archive.workers.turns.take().await;
        let piece = PieceMerge::open(resources, history, name, manifest, retention, progress);
        Box::pin(Box::pin(piece).await?.run(resources)).await
    }

    async fn finish(
        self,
        plan: &ImportedDayPlan,
        newest_ms: Option<TimestampMs>,
        merged: Result<ImportCounts, Failure>,
    ) -> Result<FinishedMerge, Failure> {
        let Self { resources, history } = self;
        let ImportInput { tenant, id } = plan.input.clone();
        let mut reach_ms = TimestampMs::MIN;
        let mut tables = history.tables_after(&resources.archive, [tenant.clone()].into()).await?;
        if tables.get(&tenant).is_some_and(|merges| merges.contains(&plan.number)) {
            reach_ms = newest_ms.unwrap_or(TimestampMs::MIN);
        } else if !history.tables().is_empty() {
            // Without a commit, lost commits may not have been recorded as gaps.
            tables = history.tables();
        }
        let ImportCounts { added, dropped, expired } = merged.clone().unwrap_or_default();
        let error = merged.as_ref().err().map(|Failure { message, .. }| {
            message[..message.floor_char_boundary(ERROR_BYTES_MAX)].to_owned()
        });
        let outcome = ImportOutcome { tenant, id, taken: added, dropped, expired, error };
        let ImportedDayPlan { number: merge, day, .. } = *plan;
        let step = ArchiveStep::Import(ImportStep { day, outcome, reach_ms, tables });
        let appended = resources.archive.merges.append(history.newest(), step).await?;
        let tenant = &plan.input.tenant;
        match merged {
            _ if !appended.is_ours => {}
            Ok(_) => {
                resources.metrics.imported_days.inc();
                resources.metrics.imported_samples.inc_by(added);
                info!(%tenant, %day, merge, added, dropped, expired, "imported a day");
            }
            Err(error) => {
                resources.metrics.import_failures.inc();
                warn!(%tenant, %day, merge, %error, "failed to import a day");
            }
        }
        Ok(appended.merge)
    }
}
