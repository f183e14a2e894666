//! The threads on which a compactor merges ranges of metrics at the same time.

use std::num::NonZero;
use std::thread::available_parallelism;

use chassis::memory::ProcessMemory;
use chassis::{Context, Tasks};
use futures::future::join_all;
use tokio::sync::oneshot;
use tracing::warn;

/// The most threads of one compactor.
const THREADS_MAX: usize = 8;

/// The most memory that merging one range takes.
const THREAD_BYTES: usize = 1 << 30;

/// Starts threads. The default starts none, as simulations require.
#[derive(Debug, Clone, Default)]
pub(crate) struct Workers {
    tasks: Option<Tasks>,
    memory: ProcessMemory,
    threads_max: usize,
}

impl Workers {
    /// Uses up to half of the cores. The others are left to writes and queries.
    pub(crate) fn new(context: &Context) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self::with_threads(context, cores.div_ceil(2).min(THREADS_MAX))
    }

    pub(crate) fn with_threads(context: &Context, threads_max: usize) -> Self {
        Self { tasks: Some(context.tasks.clone()), memory: context.memory.clone(), threads_max }
    }

    /// How many threads fit into half of the memory that the process has left; at least one.
    fn threads(&self, wanted: usize) -> usize {
        let fits = |threads: &usize| self.memory.lease().cover(threads * 2 * THREAD_BYTES).is_ok();
        (2..=wanted.min(self.threads_max)).take_while(fits).last().unwrap_or(1)
    }

    /// Runs `work` on up to `wanted` threads, this one among them, and returns their results. Dropping the future stops all.
    pub(crate) async fn run<T, F>(
        &self,
        wanted: usize,
        work: impl Fn() -> F + Clone + Send + 'static,
    ) -> Vec<T>
    where
        T: Send + 'static,
        F: Future<Output = T>,
    {
        let mut others = Vec::new();
        if let Some(tasks) = &self.tasks {
            others.extend((1..self.threads(wanted)).filter_map(|_| spawn(tasks, work.clone())));
        }
        let own = work().await;
        join_all(others).await.into_iter().flatten().chain([own]).collect()
    }
}

/// Runs `work` on a new thread, until it ends or the receiver is dropped.
fn spawn<T: Send + 'static, F: Future<Output = T>>(
    tasks: &Tasks,
    work: impl FnOnce() -> F + Send + 'static,
) -> Option<oneshot::Receiver<T>> {
    let (mut sender, receiver) = oneshot::channel();
    let spawned = tasks.spawn_on_thread("compactor-range", move || async move {
        let result = tokio::select! {
            () = sender.closed() => return,
            result = work() => result,
        };
        let _ = sender.send(result);
    });
    if let Err(error) = spawned {
        warn!(%error, "failed to start another thread; compaction will take longer");
        return None;
    }
    Some(receiver)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use model::clock::ManualClock;

    use super::*;

    #[tokio::test]
    async fn threads_are_limited_by_the_work_the_cores_and_the_memory() {
        for (wanted, limit_gib, expected) in [(9, 100, 4), (2, 100, 2), (9, 7, 3), (9, 1, 1)] {
            let mut context = Context::new(Arc::new(ManualClock::new(0)));
            context.memory = ProcessMemory::measured_by(limit_gib << 30, || Some(0));
            let workers = Workers::with_threads(&context, 4);
            let threads = workers.run(wanted, || async { std::thread::current().id() }).await;
            assert_eq!(threads.into_iter().collect::<HashSet<_>>().len(), expected);
        }
    }
}
