//! How much has come of a checkpoint that is on its way here, for whoever watches.
//!
//! A leader announces no size in advance. But it knows the size of its chunks and blocks, which are nearly all of a large
//! checkpoint, so those are counted.

use std::sync::Arc;

use super::Checkpoints;

/// A checkpoint on its way. Once this is dropped, it has been installed or given up.
#[derive(Debug)]
pub(crate) struct InstallProgress(Arc<Checkpoints>);

impl Checkpoints {
    /// Begins to count what comes.
    pub(crate) fn begin_install(self: &Arc<Self>) -> InstallProgress {
        *self.received_bytes.lock() = Some(0);
        InstallProgress(Arc::clone(self))
    }

    /// Bytes of chunks and blocks that were received, or confirmed from an earlier attempt. `None` while no checkpoint is on
    /// its way.
    pub(crate) fn received_bytes(&self) -> Option<u64> {
        *self.received_bytes.lock()
    }

    /// Notes that some have come.
    pub(super) fn count_received(&self, bytes: u64) {
        if let Some(received) = &mut *self.received_bytes.lock() {
            *received += bytes;
        }
    }
}

impl Drop for InstallProgress {
    fn drop(&mut self) {
        *self.0.received_bytes.lock() = None;
    }
}
