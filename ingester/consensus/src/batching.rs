//! Lets the entries of one request form one batch.
//!
//! A request has an entry for each partition. They reach the log writer and the transport from different tasks, microseconds
//! apart, so a consumer that starts on the first one would pay a sync or a message for each. Consumers therefore let runnable
//! tasks go first, and then wait for entries that are known to be coming. They never wait for entries that might come.

use std::time::Duration;

use tokio::time::Instant;

/// How long a batch waits for entries that are known to be coming. They need tens of microseconds, unless their group has
/// stopped or its task finds no core.
pub(crate) const GATHER_MAX: Duration = Duration::from_millis(1);
/// Bounds [`yield_while_growing`] where the clock is paused.
const YIELDS_MAX: usize = 16;

/// Lets other tasks run for as long as they add to a queue, and for at most [`GATHER_MAX`]. Needs no timer: tokio resumes a
/// task that yields once its worker finds nothing else to run or to steal.
pub(crate) async fn yield_while_growing(queued: impl Fn() -> usize + Send) {
    let deadline = Instant::now() + GATHER_MAX;
    for _ in 0..YIELDS_MAX {
        let before = queued();
        tokio::task::yield_now().await;
        if queued() <= before || Instant::now() >= deadline {
            return;
        }
    }
}
