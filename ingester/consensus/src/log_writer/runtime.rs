//! The hand-overs between the runtime and the log writer's thread, once per batch in each direction.
//!
//! Waking a thread is a system call, and often a context switch. So the first entry of a batch starts a task that wakes the
//! writer once the other groups have run ([`crate::batching`]), and one task runs all callbacks of a batch.

use std::sync::Arc;

use chassis::Tasks;
use tokio::runtime::Handle;

use super::{OnDurable, Shared, complete};
use crate::batching::yield_while_growing;

/// Wakes the writer when dropped, also by a runtime that shuts down.
struct ScheduledWake(Arc<Shared>);

impl Shared {
    /// Wakes the writer once runnable tasks have stopped adding to its queue. The queue must not be locked.
    pub(super) fn wake_soon(self: &Arc<Self>, tasks: &Tasks) {
        let wake = ScheduledWake(Arc::clone(self));
        tasks.spawn("log-batch", async move {
            yield_while_growing(|| wake.0.writes.lock().items.len()).await;
            drop(wake);
        });
    }

    /// Runs the callbacks of a durable batch, in order.
    pub(super) fn complete_durable(&self, done: Vec<OnDurable>) {
        let runtime = self.writes.lock().runtime.clone().filter(|_| done.len() > 1);
        let _entered = runtime.as_ref().map(Handle::enter);
        match self.tasks.as_ref().filter(|_| runtime.is_some()) {
            Some(tasks) => drop(tasks.spawn("log-durable", async move { complete(done, &Ok(())) })),
            None => complete(done, &Ok(())),
        }
    }
}

impl Drop for ScheduledWake {
    fn drop(&mut self) {
        let mut writes = self.0.writes.lock();
        writes.is_wake_scheduled = false;
        if writes.gathers.is_none() && !writes.items.is_empty() {
            self.0.wake();
        }
    }
}
