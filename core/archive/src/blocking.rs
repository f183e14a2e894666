//! Work that blocks or computes for long, beside the runtime's own threads.
//!
//! A runtime of one thread is a test's or a simulation's, where it is done in turn: what happens next then never
//! depends on which thread is faster.

use model::Failure;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{self, JoinError};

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

fn is_in_turn() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}
