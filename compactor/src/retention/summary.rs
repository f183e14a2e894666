//! The stored retention for operators: what applies, what is pending, and how much that will delete.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use archive::leases::NodeLease;
use archive::retention::{PendingPolicies, RetentionRecord};
use archive::store::ArchiveStore;
use config::RETENTION_DELAY_MS;
use model::calendar::rfc3339;
use model::size::{format_size, short};
use model::{Clock, Failure, FailureKind, TimestampMs};

use super::Config;
use super::change;
use super::inventory::Inventory;
use crate::archive::Archive;

/// Within this time, a running process with a longer setting cancels a pending retention, even if the archive was idle.
const OBJECTION_TIME: Duration = Duration::from_secs(30);

/// A request of this age has been seen by every process, even if the caller's clock is off by minutes.
const SETTLED_MS: i64 = 3_600_000;

/// The retention of an archive.
#[derive(Debug, Clone)]
pub struct RetentionSummary {
    record: RetentionRecord,
    read_ms: TimestampMs,
    /// What applies.
    pub current: Config,
    /// A shorter retention that has been requested.
    pub pending: Option<PendingRetention>,
}

/// A shorter retention that does not apply yet.
#[derive(Debug, Clone)]
pub struct PendingRetention {
    /// What will apply.
    pub config: Config,
    /// When.
    pub due_ms: TimestampMs,
    /// The size of the files that would be deleted now, completely or in part.
    pub bytes: u64,
}

impl PendingRetention {
    /// Whether it applies by itself when it is due. Otherwise it waits for a confirmation.
    #[must_use]
    pub const fn is_scheduled(&self) -> bool {
        self.due_ms != PendingPolicies::UNCONFIRMED_MS
    }
}

impl RetentionSummary {
    /// Reads it; `None` if no process has stored one yet.
    ///
    /// # Errors
    /// When the store does not answer, or the record is damaged.
    pub async fn read(
        store: &ArchiveStore,
        clock: Arc<dyn Clock>,
    ) -> Result<Option<Self>, Failure> {
        let Some(record) = RetentionRecord::newest(store, None).await? else { return Ok(None) };
        Self::of(record, &Archive::new(store.clone(), clock)).await.map(Some)
    }

    pub(super) async fn of(record: RetentionRecord, archive: &Archive) -> Result<Self, Failure> {
        let current = Config::of_policies(&record.policies)?;
        let mut pending = None;
        if let Some(planned) = &record.pending {
            let config = Config::of_policies(&planned.policies)?;
            let bytes = Inventory::current(archive).await?.bytes_lost(&current, &config);
            pending = Some(PendingRetention { config, due_ms: planned.due_ms, bytes });
        }
        Ok(Self { record, read_ms: archive.clock.now_ms(), current, pending })
    }

    /// Applies the pending retention, if there is one. If it is new, other nodes first get the time to cancel it.
    /// `is_node` says whether this process is one of the archive's nodes, and so has compared its own settings already.
    ///
    /// # Errors
    /// When the store does not answer, or the retention has changed since it was read.
    pub async fn apply(&self, store: &ArchiveStore, is_node: bool) -> Result<(), Failure> {
        let Some(next) = change::applied(&self.record) else { return Ok(()) };
        if !self.is_settled() && NodeLease::all(store).await?.len() > usize::from(is_node) {
            tokio::time::sleep(OBJECTION_TIME).await;
        }
        next.create(store).await?;
        match RetentionRecord::newest(store, None).await? {
            Some(newest) if newest.policies == next.policies => Ok(()),
            _ => Err(changed_meanwhile()),
        }
    }

    /// False if the record does not show when the request was made.
    fn is_settled(&self) -> bool {
        let due_ms = self.pending.as_ref().map_or(0, |pending| pending.due_ms);
        self.read_ms.saturating_sub(due_ms.saturating_sub(RETENTION_DELAY_MS)) >= SETTLED_MS
    }
}

pub(super) fn changed_meanwhile() -> Failure {
    let text = "another process has changed the archive's retention at the same time; check that all processes have the \
                same retention settings";
    Failure::new(FailureKind::Unavailable, "err-varve-archive-conflict", text)
}

/// As [`super::Retention`], and a line for the size limit.
impl fmt::Display for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.retention)?;
        self.bytes_max.map_or(Ok(()), |bytes| write!(f, "\nat most {}", format_size(bytes)))
    }
}

/// When, and how much.
impl fmt::Display for PendingRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (when, size) = (when(self.due_ms), short(self.bytes));
        write!(f, "a shorter retention {when}, and deletes up to {size}B of the archive")
    }
}

pub(super) fn when(due_ms: TimestampMs) -> String {
    if due_ms == PendingPolicies::UNCONFIRMED_MS {
        let why = "an earlier version ignored storage.tsdb.retention, or a configuration file is missing or invalid";
        return format!("waits for confirmation, because {why}");
    }
    format!("takes effect at {}", rfc3339(due_ms))
}

#[cfg(test)]
mod tests {
    use archive::leases::{Lease, LeaseRole};
    use archive::testing::empty_archive;
    use chassis::Context;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// An archive of `nodes` nodes, whose retention was shortened `age_ms` ago.
    async fn shortened(nodes: u64, age_ms: i64) -> (ArchiveStore, RetentionSummary) {
        let (store, clock) = (empty_archive(), Context::system().clock);
        for node in 1..=nodes {
            let lease = Lease::new(1, String::new(), String::new());
            NodeLease::new(store.clone(), node).write(LeaseRole::Holder, &lease).await.unwrap();
        }
        let [long, short] = [30, 3].map(|days| RetentionRecord::of_raw(Some(days * 86_400_000)));
        let due_ms = clock.now_ms() + RETENTION_DELAY_MS - age_ms;
        let pending = Some(PendingPolicies { policies: short.policies, due_ms });
        RetentionRecord { pending, ..long }.create(&store).await.unwrap();
        let summary = RetentionSummary::read(&store, clock).await.unwrap().unwrap();
        (store, summary)
    }

    #[tokio::test(start_paused = true)]
    async fn another_node_can_cancel_a_new_retention_while_it_is_being_applied() {
        // A cluster, a command beside a single node, and a caller whose clock is five minutes ahead.
        for (nodes, is_node, age_ms) in [(3, true, 0), (1, false, 0), (3, true, 300_000)] {
            let (store, summary) = shortened(nodes, age_ms).await;
            let canceled = RetentionRecord { number: 2, pending: None, ..summary.record.clone() };
            let cancel = async {
                sleep(Duration::from_secs(12)).await;
                canceled.create(&store).await.unwrap();
            };
            let (applied, ()) = tokio::join!(summary.apply(&store, is_node), cancel);
            assert_eq!(applied.unwrap_err().id, "err-varve-archive-conflict");
            assert_eq!(RetentionRecord::newest(&store, None).await.unwrap(), Some(canceled));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_node_and_an_older_request_do_not_wait() {
        for (nodes, age_ms) in [(1, 0), (3, SETTLED_MS)] {
            let ((store, summary), began) = (shortened(nodes, age_ms).await, Instant::now());
            summary.apply(&store, true).await.unwrap();
            assert_eq!(began.elapsed().as_secs(), 0);
        }
    }
}
