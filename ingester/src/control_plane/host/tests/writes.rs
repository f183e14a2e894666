//! Who writes the raft log of a node that runs.

use std::collections::BTreeSet;

use consensus::simulation::LogLayer;
use consensus::storage::log::LogOp;
use parking_lot::Mutex;

use super::*;

/// Notes the threads that write.
#[derive(Debug, Default)]
struct Watched {
    inner: MemoryLog,
    writers: Mutex<BTreeSet<String>>,
}

impl LogLayer for Watched {
    fn inner(&self) -> &dyn LogStore {
        &self.inner
    }
}

impl LogStore for Watched {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        self.writers.lock().insert(thread);
        self.inner.write(ops)
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.inner.sync()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.inner.flush()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_has_one_writer_while_replicas_are_founded_and_opened() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let log = Arc::new(Watched::default());
    let ingester = ingester_on(Arc::<Watched>::clone(&log), &state, &context).await;
    ingester.drain().await.unwrap();
    let writers = log.writers.lock().clone();
    assert_eq!(writers.len(), 1, "{writers:?}");
}
