//! The log writer as a task, for simulations: a thread would make what comes first depend on the machine.

use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use tokio::sync::Notify;

use super::{Handle, LogWriter, OnFatal, Shared};
use crate::metrics::LogMetrics;
use crate::simulation::Stalls;
use crate::storage::log::LogStore;

/// How long the next sync takes.
pub type SyncTime = Box<dyn FnMut() -> Duration + Send>;

impl LogWriter {
    /// As [`LogWriter::start`], but writes on the runtime; each sync takes as long as `sync_time` says.
    pub(crate) fn start_simulated(
        store: Arc<dyn LogStore>,
        tasks: &Tasks,
        on_fatal: OnFatal,
        sync_time: SyncTime,
        stalls: Stalls,
    ) -> Self {
        let mut shared = Shared::new(store, LogMetrics::unregistered(), on_fatal, Duration::ZERO);
        let submitted = Arc::new(Notify::new());
        shared.task_wakes = Some(Arc::clone(&submitted));
        shared.stalls = Some(stalls);
        let shared = Arc::new(shared);
        tasks.spawn("log", Arc::clone(&shared).run_simulated(sync_time, submitted));
        Self { handle: Arc::new(Handle { shared, thread: None }) }
    }
}

impl Shared {
    async fn run_simulated(self: Arc<Self>, mut sync_time: SyncTime, submitted: Arc<Notify>) {
        loop {
            let submissions = {
                let mut writes = self.writes.lock();
                if writes.items.is_empty() && writes.end.is_some() {
                    return;
                }
                writes.take()
            };
            if submissions.is_empty() {
                submitted.notified().await;
                continue;
            }
            let written = self.write(submissions);
            // What nobody waits for is synced with the next batch: a crash undoes more than on a real disk.
            if written.done.is_empty() && written.outcome.is_ok() {
                continue;
            }
            // It finds the batch written, and not synced.
            self.disk_latency.begin(tokio::time::Instant::now());
            tokio::time::sleep(sync_time()).await;
            if let Some(stalls) = &self.stalls {
                stalls.before_sync().await;
            }
            self.make_durable(written);
        }
    }
}
