//! The log writer's thread, which the last handle waits for.
//!
//! The last owner of a store closes it. If that were this thread, it could still be closing the database while the process
//! exits. RocksDB has destroyed its static mutexes by then, and aborts the process.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, ThreadId};
use std::time::Duration;

use chassis::Tasks;
use parking_lot::Mutex;

/// Bounds the wait, so that a disk that hangs cannot keep the process from exiting.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// A running thread.
#[derive(Debug)]
pub(super) struct WriterThread {
    id: Arc<OnceLock<ThreadId>>,
    /// Disconnects once the thread has dropped everything that it owned.
    ended: Mutex<mpsc::Receiver<Infallible>>,
}

impl WriterThread {
    /// Runs `work` on a new thread.
    ///
    /// # Errors
    /// When the system cannot create a thread.
    pub(super) fn spawn(
        tasks: &Tasks,
        work: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<Self> {
        let (running, ended) = mpsc::sync_channel(0);
        let id = Arc::new(OnceLock::new());
        let own_id = Arc::clone(&id);
        tasks.spawn_thread("log", move || {
            own_id.get_or_init(|| thread::current().id());
            work();
            drop(running);
        })?;
        Ok(Self { id, ended: Mutex::new(ended) })
    }

    /// Blocks until the thread has ended. Returns at once on the thread itself, where a callback may drop the last handle.
    pub(super) fn wait(self) {
        if self.id.get() != Some(&thread::current().id()) {
            self.ended.into_inner().recv_timeout(END_TIMEOUT).ok();
        }
    }
}
