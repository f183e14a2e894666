//! Reports what the archive lacks, as the problem `archive_incomplete`.
//!
//! Every ingester lists the recorded gaps, which takes one request. Reading the logs and listing the files of all tables takes
//! many, so only the leader of the meta group does that, and less often the longer it takes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::gaps::{ArchiveGap, ArchiveGaps};
use archive::merges::Merges;
use archive::restore::RestoreLosses;
use archive::store::{ArchiveStore, IDLE_PAUSE_MAX};
use chassis::jitter;
use chassis::problems::ProblemHandle;
use model::{Failure, FailureKind, TimestampMs};
use tokio::time::Instant;
use tracing::{debug, error, info};

use crate::ArchiveNode;

/// Between two lists of the recorded gaps.
const LIST_INTERVAL: Duration = Duration::from_secs(15);

/// The same in the leader of the meta group while the archive is idle. Objects that are lost write no notice.
const LEADER_IDLE_INTERVAL: Duration = Duration::from_secs(300);

/// The same while the end of a restore is awaited.
const RESTORE_INTERVAL: Duration = Duration::from_secs(3);

/// The pause after reading all tables is this many times as long as that took, and at least [`LIST_INTERVAL`].
const TABLES_PAUSE_FACTOR: u32 = 1_000;

/// The longest pause. While tables lack something it is shorter, so that a repair is noticed.
const TABLES_PAUSE_MAX: Duration = Duration::from_secs(3_600);
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(300);

/// Compares one archive with what it should have.
struct Audit<'a> {
    ingester: &'a ArchiveNode,
    store: ArchiveStore,
    gaps: ArchiveGaps,
    recorded: BTreeSet<ArchiveGap>,
    /// What is wrong according to the last reading of the tables.
    of_tables: Option<String>,
    tables_due: Instant,
}

/// Keeps the problem up to date for the archive in `store`. It never ends.
///
/// While it `records_gaps`, it also stores which merges the archive has lost. `varve archive` sees only the store, and not the
/// receipts of the partitions.
pub(crate) async fn run(
    ingester: &ArchiveNode,
    store: ArchiveStore,
    incomplete: &ProblemHandle,
    records_gaps: impl Fn() -> bool + Send + Sync,
) {
    let context = &ingester.context;
    let gaps = ArchiveGaps::new(store.clone(), Arc::clone(&context.clock));
    let (recorded, tables_due) = (BTreeSet::new(), Instant::now());
    let mut audit = Audit { ingester, store, gaps, recorded, of_tables: None, tables_due };
    loop {
        if records_gaps() {
            let handed_over = ingester.writer.handed_over();
            if let Err(error) = Box::pin(audit.gaps.catch_up(&handed_over)).await {
                debug!(%error, "failed to record lost merges of the archive");
            }
        }
        match audit.check().await {
            Ok(problem) => {
                let before = incomplete.message();
                match &problem {
                    _ if problem == before => {}
                    Some(text) => error!("{text}"),
                    None => info!("the archive is complete again"),
                }
                incomplete.report(problem);
            }
            // A store that does not answer is no evidence either way, and hand-over reports it.
            Err(error) => debug!(%error, "failed to check the archive for missing days"),
        }
        if ingester.awaits_restore()
            && let Err(error) = Box::pin(ingester.end_restore(&audit.store)).await
        {
            debug!(%error, "failed to check whether the restore is complete");
        }
        let (pause, longest) = if ingester.awaits_restore() {
            (RESTORE_INTERVAL, Duration::ZERO)
        } else if incomplete.is_set() {
            // A repair with other tools writes no notice.
            (LIST_INTERVAL, Duration::ZERO)
        } else if ingester.meta.leads() {
            (LIST_INTERVAL, LEADER_IDLE_INTERVAL)
        } else {
            (LIST_INTERVAL, IDLE_PAUSE_MAX)
        };
        audit.store.pause(jitter::sleep(pause), longest).await;
    }
}

impl Audit<'_> {
    /// What is wrong now.
    async fn check(&mut self) -> Result<Option<String>, Failure> {
        let recorded = self.gaps.recorded().await?;
        if recorded != self.recorded {
            self.store.check_is_there().await?;
            (self.recorded, self.tables_due) = (recorded, Instant::now());
        }
        if !self.ingester.meta.leads() {
            self.of_tables = None;
        } else if Instant::now() >= self.tables_due {
            let began = Instant::now();
            self.of_tables = match Box::pin(self.check_tables()).await {
                Err(damage) if damage.kind == FailureKind::Corrupt => Some(damage.to_string()),
                found => found?,
            };
            let longest =
                if self.of_tables.is_some() { REPAIR_PAUSE_MAX } else { TABLES_PAUSE_MAX };
            self.tables_due = Instant::now() + longest.min(began.elapsed() * TABLES_PAUSE_FACTOR);
        }
        let of_recorded = || ArchiveGap::failure(&self.recorded).map(|it| it.to_string());
        let problem = self.of_tables.clone().or_else(of_recorded);
        let may_be_restored = self.ingester.writer.lineage() > 0
            || self.ingester.writer.handed_over().reach_ms > TimestampMs::MIN;
        if problem.is_some() || !may_be_restored {
            return Ok(problem);
        }
        Ok(RestoreLosses::new(self.store.clone()).problem().await?)
    }

    async fn check_tables(&self) -> Result<Option<String>, Failure> {
        // These may not be recorded: a node on an outdated copy of its data folder writes nothing to the archive.
        let handed_over = self.ingester.writer.handed_over();
        let mut gaps = handed_over.gaps(Merges::new(self.store.clone()).newest().await?.as_ref());
        gaps.extend(self.gaps.find().await?);
        if let Some(failure) = ArchiveGap::failure(&gaps) {
            return Ok(Some(failure.to_string()));
        }
        let missing = self.gaps.of_missing_files().await?;
        Ok(missing.first().map(|first| {
            let more = if missing.len() > 1 { " and of more days" } else { "" };
            format!(
                "the archive lacks files of {first}{more}, and queries that need them fail; `varve archive verify` lists \
                 them; copy them from the same paths in a backup, or else run `varve archive accept-loss`"
            )
        }))
    }
}
