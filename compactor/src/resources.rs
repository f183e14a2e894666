//! The archive, threads, settings and metrics that merges of shipments and of imports share.

use std::sync::Arc;

use crate::archive::Archive;
use crate::metrics::CompactorMetrics;
use crate::progress::Progress;
use crate::retention::{Retention, StoredRetention};

/// The input of one range, in bytes: about 20 seconds of work.
pub(crate) const RANGE_BYTES: u64 = 256 << 20;

/// The resources of every merge.
#[derive(Debug, Clone)]
pub(crate) struct MergeResources {
    pub(crate) archive: Archive,
    pub(crate) metrics: CompactorMetrics,
    pub(crate) progress: Progress,
    /// Decides which series have distributions. Unless there is a `stored` one, it also decides which tiers get imports.
    pub(crate) retention: Retention,
    pub(crate) stored: Option<StoredRetention>,
    /// The input of one range of metrics.
    pub(crate) range_bytes: u64,
}

impl MergeResources {
    /// Works on `archive`. Nobody looks at its metrics yet.
    pub(crate) fn new(archive: Archive) -> Self {
        let progress = Progress::new(Arc::clone(&archive.clock));
        Self {
            archive,
            metrics: CompactorMetrics::default(),
            progress,
            retention: Retention::default(),
            stored: None,
            range_bytes: RANGE_BYTES,
        }
    }
}
