//! Small records that are replicated as samples are: what rulers must not forget.
//!
//! ```text
//!  ruler ── writes, with its term ──► dyn Records ──► the leader of partition 0 ──► its log, on a majority of disks
//!        ◄── all changes, in order ──┘
//! ```
//!
//! Whoever writes for a unit (a rule group, a tenant's notifications) names the term in which it owns it. A unit that has
//! another owner since has a later term, and the write is refused whole. So a process that was frozen changes nothing.
//! [`model::records`] says what a write changes.

mod memory;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use model::records::limits::RecordLimit;
use model::{Failure, FailureKind};
use tokio::sync::watch;

use crate::clock::ClockVerdict;

pub use memory::MemoryRecords;
// What requests and answers are made of: the log speaks it as well.
pub use model::records::{
    Condition, Fence, Record, RecordEvent, RecordRefusal, RecordSet, RecordWrite,
};

/// The value of `unit/notify/TENANT` for a tenant without an Alertmanager configuration. It gives the tenant's alerts and
/// silences an owner.
pub const UNCONFIGURED_RECORD: &[u8] =
    br#"{"text":"route:\n  receiver: nobody\nreceivers:\n  - name: nobody\n"}"#;

/// Reads, writes and follows records.
#[async_trait]
pub trait Records: Debug + Send + Sync + 'static {
    /// All records whose keys begin with `prefix`, in the order of their keys, with every write that was acknowledged
    /// before.
    ///
    /// # Errors
    /// When no majority answers.
    async fn read(&self, prefix: &str) -> Result<RecordSet, Failure>;

    /// Changes records, all or none. Returns a revision that includes it.
    ///
    /// A write may be repeated on the way, if its answer is lost. One that finds everything as it wants it succeeds and
    /// changes nothing. So whoever writes without fence and conditions may undo what somebody else has written within the
    /// same seconds.
    ///
    /// # Errors
    /// When the write is out of date, or when it is not known whether it was done.
    async fn write(&self, write: RecordWrite) -> Result<u64, RecordWriteError>;

    /// Follows the records whose keys begin with `prefix`. The first event has all of them; so has one after a time
    /// without connection. Never ends.
    fn follow(&self, prefix: &str) -> BoxStream<'static, RecordEvent>;
}

/// Why nothing is known to be written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordWriteError {
    /// It is not written.
    #[error(transparent)]
    Refused(#[from] RecordRefusal),
    /// It may be written, or not.
    #[error(transparent)]
    Failed(#[from] Failure),
}

/// This process among the rulers: a lease that it renews, and what it owns meanwhile.
#[async_trait]
pub trait RulerLease: Debug + Send + Sync + 'static {
    /// The units of this process, with their terms. A unit is what has a record below `unit/`. While the lease cannot be
    /// renewed, these are the last ones that are known.
    fn units(&self) -> watch::Receiver<Arc<BTreeMap<Arc<str>, u64>>>;

    /// Whether nobody else can own these units yet. Without that, a ruler starts nothing: no evaluation, no notification.
    fn is_fresh(&self) -> bool;

    /// The cluster's verdict on the clock of this process. A ruler deletes by age only if its clock is right. With a wrong
    /// clock, it has units only if no ruler has been fit for three seconds.
    fn clock(&self) -> ClockVerdict {
        ClockVerdict::Right
    }

    /// Asks all other rulers of the cluster. Each answer has the ruler's name; one that does not answer has the reason.
    async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)>;
}

/// The error for a write that is beyond a limit.
#[must_use]
pub fn beyond_limit(limit: &RecordLimit) -> Failure {
    let kind = match limit {
        RecordLimit::Room { .. } | RecordLimit::TenantShare { .. } => FailureKind::Execution,
        _ => FailureKind::TooLarge,
    };
    Failure::new(kind, "err-varve-record-limit", limit.to_string())
}
