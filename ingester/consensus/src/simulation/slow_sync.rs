//! A log store whose syncs take longer than they need, to show what waits for them.

use std::sync::Arc;
use std::time::Duration;

use model::storage::StorageError;

use super::LogLayer;
use crate::storage::log::{LogOp, LogStore};

/// Waits before each sync.
#[derive(Debug)]
pub struct SlowSync {
    inner: Arc<dyn LogStore>,
    delay: Duration,
}

impl SlowSync {
    /// Delays the syncs of `inner` by `delay`.
    #[must_use]
    pub fn new(inner: Arc<dyn LogStore>, delay: Duration) -> Self {
        Self { inner, delay }
    }
}

impl LogLayer for SlowSync {
    fn inner(&self) -> &dyn LogStore {
        &*self.inner
    }
}

impl LogStore for SlowSync {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        self.inner.write(ops)
    }

    #[expect(clippy::disallowed_methods, reason = "the syncing thread is no runtime worker")]
    fn sync(&self) -> Result<(), StorageError> {
        std::thread::sleep(self.delay);
        self.inner.sync()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.inner.flush()
    }
}
