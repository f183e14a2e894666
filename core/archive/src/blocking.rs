//! Work that blocks or computes for long, beside the runtime's own threads.
//!
//! A runtime of one thread is a test's or a simulation's, where it is done in turn: what happens next then never
//! depends on which thread is faster.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use chassis::blocking::{self, is_in_turn};
use futures::FutureExt;
use model::Failure;
use tokio::runtime::Handle;
use tokio::task::{self, JoinSet};

use crate::failure;

/// Does `work`, and waits for it.
pub(crate) async fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let done = blocking::run(|| catch_unwind(AssertUnwindSafe(work))).await;
    // A panic continues in the caller.
    Ok(done.map_err(|_| failure::stopping())?.unwrap_or_else(|panic| resume_unwind(panic)))
}

/// Has `work` done while the caller goes on. Nobody hears when it has ended.
pub(crate) fn behind(work: impl FnOnce() + Send + 'static) {
    if is_in_turn() {
        work();
    } else {
        blocking::start(work);
    }
}

/// Runs a request to the store on the runtime's threads. It may start a thread for the blocking pool, which would inherit the low
/// priority of a merging thread. Dropping the future cancels it.
pub(crate) async fn on_runtime<T: Send + 'static>(
    request: impl Future<Output = object_store::Result<T>> + Send + 'static,
) -> object_store::Result<T> {
    if task::try_id().is_some() || Handle::try_current().is_err() || is_in_turn() {
        return request.await;
    }
    let mut tasks = JoinSet::new();
    tasks.spawn(request.boxed());
    match tasks.join_next().await.expect("a task was spawned") {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        joined => joined?,
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_request_leaves_a_thread_that_is_not_of_the_runtime() {
        let polled_by = on_runtime(async { Ok(thread::current().id()) }).await.unwrap();
        assert_ne!(polled_by, thread::current().id());
    }
}
