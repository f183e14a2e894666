//! What tests and simulations of whole nodes put in the place of disks, threads and chance. A running node has none of it.
//!
//! | instead of | |
//! |---|---|
//! | a raft log on disk | [`MemoryLog`] forgets in a crash what was not synced |
//! | a state store on disk | [`MemoryState`](model::storage::memory::MemoryState), the same for what was not flushed |
//! | slow and failing disks | [`SlowSync`], [`HeldState`], [`Stalls`]; others of a test's own, as [`LogLayer`] |
//! | random election timeouts | [`seed`] has them follow from a number |
//! | the log writer's thread | [`Storage::simulated`] writes on the runtime, where time can be simulated, too |

mod held_state;
mod log_layer;
mod logs;
mod memory_log;
mod slow_sync;
mod stalls;

use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use model::storage::{StateStore, StorageError};
use tokio::time::Instant;

use crate::log_writer::{DiskLatency, LogWriter, OnFatal};
use crate::metrics::LogMetrics;
use crate::storage::Storage;
use crate::storage::log::{LogOp, LogStore};

pub use crate::log_writer::simulated::SyncTime;
pub use crate::random::{SimulatedRng, seed};
pub use held_state::HeldState;
pub use log_layer::LogLayer;
pub use logs::{
    Content, LogEntry, last_vote, log_of, read_entries, replica_record, stored_last_index,
};
pub use memory_log::MemoryLog;
pub use slow_sync::SlowSync;
pub use stalls::{Stall, Stalls};

impl Storage {
    /// Storage on stores of a test's own. When the log fails, the test does.
    ///
    /// # Panics
    /// When a store cannot be read, or there is no thread left.
    #[must_use]
    pub fn for_test(log: Arc<dyn LogStore>, state: Arc<dyn StateStore>, tasks: &Tasks) -> Self {
        let writer =
            LogWriter::start(Arc::clone(&log), tasks, LogMetrics::unregistered(), fail_test());
        let writer = writer.expect("a test has threads to spare");
        Self::written_by(writer, log, state).expect("a test's stores can be read")
    }

    /// The same without a thread: each sync of the log takes as long as `sync_time` says.
    ///
    /// # Panics
    /// When a store cannot be read.
    #[must_use]
    pub fn simulated(
        log: Arc<dyn LogStore>,
        state: Arc<dyn StateStore>,
        tasks: &Tasks,
        sync_time: SyncTime,
    ) -> Self {
        Self::simulated_with_stalls(log, state, tasks, sync_time, Stalls::default())
    }

    /// The same, with a log that waits for `stalls`.
    ///
    /// # Panics
    /// When a store cannot be read.
    #[must_use]
    pub fn simulated_with_stalls(
        log: Arc<dyn LogStore>,
        state: Arc<dyn StateStore>,
        tasks: &Tasks,
        sync_time: SyncTime,
        stalls: Stalls,
    ) -> Self {
        let writer =
            LogWriter::start_simulated(Arc::clone(&log), tasks, fail_test(), sync_time, stalls);
        Self::written_by(writer, log, state).expect("a test's stores can be read")
    }

    /// Changes the log behind the back of its writer, as a disk does that loses what it has.
    ///
    /// # Errors
    /// When the store refuses.
    pub fn damage_log(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        let log = self.writer().store_to_damage();
        log.write(ops)?;
        log.sync()
    }
}

impl DiskLatency {
    /// Has a disk seem slow: `count` syncs took so long, one after the other.
    pub fn simulate(&self, count: u32, took: Duration) {
        let start = Instant::now();
        for sync in 0..count {
            self.begin(start + took * sync);
            self.end(start + took * (sync + 1));
        }
    }
}

#[expect(clippy::panic, reason = "a test whose log fails has failed")]
fn fail_test() -> OnFatal {
    Box::new(|failure| panic!("the raft log has failed: {failure}"))
}
