//! Where a query runs: light ones in the task of their connection, heavy ones on a thread of their own.
//!
//! Waking another thread takes longer than a small query does. But a long one must neither block a worker thread of
//! the runtime, which others need, nor its own connection, which has to notice that the client has gone.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::future::BoxFuture;
use model::{Failure, FailureKind};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::Span;

use crate::query::limiter::canceled;

/// The number of series above which matching their labels takes longer than waking another thread.
pub(crate) const LIGHT_SERIES_MAX: usize = 2_000;

/// The same threshold for the number of values that a query reads.
pub(crate) const LIGHT_LOOKS_MAX: usize = 1 << 16;

/// By this a query that turns out to be heavy asks for a thread of its own.
#[derive(Debug, Clone, Default)]
pub(crate) struct Offload(Arc<AtomicBool>);

impl Offload {
    /// Continues on a thread of its own. Does nothing when the query is there already.
    pub(crate) async fn begin(&self) {
        if self.0.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut has_moved = false;
        // There is nothing to wake up for: `run_offloadable` looks at the flag whenever the query is pending.
        poll_fn(|_| match std::mem::replace(&mut has_moved, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Runs `work` in this task until it asks for a thread by `offload`. On that thread it ends at `stop`, since nobody
/// may be polling this future any more.
pub(crate) fn run_offloadable<T: Send + 'static>(
    work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    offload: Offload,
    stop: CancellationToken,
) -> impl Future<Output = Result<T, Failure>> + Send {
    // Boxed before anything holds it: whoever awaits it is moved several times on its way to the runtime.
    run_boxed(Box::pin(work), offload, stop)
}

async fn run_boxed<T: Send + 'static>(
    mut work: BoxFuture<'static, Result<T, Failure>>,
    offload: Offload,
    stop: CancellationToken,
) -> Result<T, Failure> {
    let light = poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending if offload.has_begun() => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    });
    if let Some(result) = light.await {
        return result;
    }
    let runtime = Handle::current();
    let span = Span::current();
    let thread = tokio::task::spawn_blocking(move || {
        let _entered = span.enter();
        runtime.block_on(async {
            tokio::select! {
                result = work => result,
                () = stop.cancelled() => Err(canceled().failure),
            }
        })
    });
    match thread.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        // As if it had happened here.
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => Err(Failure::new(
            FailureKind::Unavailable,
            "err-varve-stopping",
            "the node is stopping; please retry",
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{self, ThreadId};

    use super::*;

    /// The threads on which work begins and ends.
    async fn threads(is_heavy: bool, offload: Offload) -> Result<[ThreadId; 2], Failure> {
        let before = thread::current().id();
        tokio::task::yield_now().await;
        for _ in 0..if is_heavy { 2 } else { 0 } {
            offload.begin().await;
        }
        tokio::task::yield_now().await;
        Ok([before, thread::current().id()])
    }

    #[tokio::test]
    async fn light_work_stays_and_heavy_work_goes() {
        let here = thread::current().id();
        for is_heavy in [false, true] {
            let offload = Offload::default();
            let work = threads(is_heavy, offload.clone());
            let threads = run_offloadable(work, offload, CancellationToken::new()).await.unwrap();
            assert_eq!(threads.map(|thread| thread == here), [true, !is_heavy]);
        }
    }

    #[tokio::test]
    async fn heavy_work_can_be_stopped() {
        let (offload, stop) = (Offload::default(), CancellationToken::new());
        let (own_offload, stopping) = (offload.clone(), stop.clone());
        let work = async move {
            own_offload.begin().await;
            stopping.cancel();
            std::future::pending::<Result<(), Failure>>().await
        };
        let failure = run_offloadable(work, offload, stop).await.unwrap_err();
        assert_eq!(failure.id, "err-varve-query-canceled");
    }
}
