//! What a node reports to the others about its use of the archive.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use cluster::overview::LeaseState;
use parking_lot::Mutex;
use proto::meta::ArchiveCopy;
use tokio::time::Instant;

/// The tasks of this crate write it, and the ingester reads it for its reports. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct ArchiveReport {
    /// Whether the node holds its lease.
    pub lease: Arc<Mutex<LeaseState>>,
    /// Whether it is about to use a shared archive.
    pub awaits_archive: Arc<AtomicBool>,
    /// If it is a copy: until when its original counts as running. A store that hangs does not extend that.
    pub original_alive_until: Arc<Mutex<Option<Instant>>>,
    /// Whether it polls the archive for the cluster, and finds it idle.
    pub is_archive_idle: Arc<AtomicBool>,
    /// How far the move is that it performs, or why that does not continue.
    pub move_progress: Arc<Mutex<Option<ArchiveCopy>>>,
}
