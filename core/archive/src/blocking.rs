//! Work that blocks or computes for long, beside the runtime's own threads.
//!
//! A runtime of one thread is a test's or a simulation's, where it is done in turn: what happens next then never
//! depends on which thread is faster.

use model::Failure;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{self, JoinError, JoinSet};

use crate::failure;

/// Does `work`, and waits for it.
pub(crate) async fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    if is_in_turn() {
        return Ok(work());
    }
    match task::spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(done) => Ok(done),
        // As if it had happened here.
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => Err(failure::stopping()),
    }
}

/// Has `work` done while the caller goes on. Nobody hears when it has ended.
pub(crate) fn behind(work: impl FnOnce() + Send + 'static) {
    if is_in_turn() {
        work();
    } else {
        drop(task::spawn_blocking(work));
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
    tasks.spawn(request);
    match tasks.join_next().await.expect("a task was spawned") {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        joined => joined?,
    }
}

fn is_in_turn() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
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
