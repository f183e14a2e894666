//! The stored retention for operators: what applies, what is pending, and how much that will delete.

use std::fmt;
use std::sync::Arc;

use archive::retention::{PendingPolicies, RetentionRecord};
use archive::store::ArchiveStore;
use model::calendar::rfc3339;
use model::size::{format_size, short};
use model::{Clock, Failure, FailureKind, TimestampMs};

use super::change;
use crate::archive::Archive;
use crate::role::Config;
use crate::upkeep::inventory::Inventory;

/// The retention of an archive.
#[derive(Debug, Clone)]
pub struct RetentionSummary {
    record: RetentionRecord,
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
        Ok(Self { record, current, pending })
    }

    /// Applies the pending retention now, if there is one.
    ///
    /// # Errors
    /// When the store does not answer, or the retention has changed since it was read.
    pub async fn apply(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let Some(next) = change::applied(&self.record) else { return Ok(()) };
        next.create(store).await?;
        match RetentionRecord::newest(store, None).await? {
            Some(newest) if newest.policies == next.policies => Ok(()),
            _ => Err(changed_meanwhile()),
        }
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
