//! Logs the progress of block compaction: during a long conversion and at its end, but at a limited rate.

use std::time::Duration;

use head::CompactionStep;
use tokio::time::Instant;
use tracing::info;

/// The minimum time between two lines.
const INTERVAL: Duration = Duration::from_secs(30);

/// The work since the last line.
#[derive(Debug, Default)]
pub(super) struct ProgressLog {
    samples: u64,
    chunk_bytes: u64,
    block_bytes: u64,
    /// When it began.
    since: Option<Instant>,
    logged: Option<Instant>,
}

impl ProgressLog {
    pub(super) fn add(&mut self, step: &CompactionStep) {
        self.since.get_or_insert_with(Instant::now);
        self.samples += step.samples;
        self.chunk_bytes += step.chunk_bytes;
        self.block_bytes += step.block_bytes;
    }

    /// Logs a line if one is due.
    pub(super) fn report(&mut self, pending_windows: usize) {
        let Self { samples, chunk_bytes, block_bytes, since, logged } = *self;
        let last = if pending_windows == 0 { logged } else { since };
        if since.is_some() && last.is_none_or(|last| last.elapsed() >= INTERVAL) {
            info!(
                samples,
                chunk_bytes, block_bytes, pending_windows, "compacted chunks into blocks"
            );
            *self = Self { logged: Some(Instant::now()), ..Self::default() };
        }
    }
}
