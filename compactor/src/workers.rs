//! The threads on which a compactor merges ranges of metrics at the same time.

use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use chassis::memory::ProcessMemory;
use chassis::{Context, Tasks, priority};
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use tokio::sync::oneshot;
use tracing::{info, warn};

use crate::turns;

/// The most threads of one compactor.
const THREADS_MAX: usize = 8;

/// Starts threads. The default starts none, as simulations require.
#[derive(Debug, Clone, Default)]
pub(crate) struct Workers {
    tasks: Option<Tasks>,
    memory: ProcessMemory,
    threads_max: usize,
    idle_threads_max: usize,
}

impl Workers {
    /// Uses up to half of the cores. The others are left to writes and queries, unless they are idle.
    pub(crate) fn new(context: &Context) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let workers = Self::with_threads(context, cores.div_ceil(2).min(THREADS_MAX));
        // Threads of any priority use up a container's CPU limit, and then all threads are throttled.
        if allowed_cores() != Some(cores) {
            return workers;
        }
        Self { idle_threads_max: cores.min(THREADS_MAX), ..workers }
    }

    pub(crate) fn with_threads(context: &Context, threads_max: usize) -> Self {
        Self {
            tasks: Some(context.tasks.clone()),
            memory: context.memory.clone(),
            threads_max,
            idle_threads_max: threads_max,
        }
    }

    /// How many threads fit into half of the memory that the process has left; at least one.
    fn threads(&self, wanted: usize) -> usize {
        let fits =
            |threads: &usize| self.memory.lease().cover(threads * 2 * turns::BYTES_MAX).is_ok();
        (2..=wanted).take_while(fits).last().unwrap_or(1)
    }

    /// How many threads [`Self::run_when_idle`] uses.
    pub(crate) fn idle_threads(&self) -> usize {
        self.threads(self.idle_threads_max)
    }

    /// Runs `work` for each of `items` on idle cores, and removes those that are finished. Cancels the rest after an error, or
    /// when none finishes within `timeout`. `work` is restricted as [`priority::lower_to_idle`] describes.
    pub(crate) async fn run_when_idle<I, T, E, F>(
        &self,
        items: &mut Vec<I>,
        timeout: Duration,
        work: impl FnOnce(I) -> F + Clone + Send + Sync + 'static,
    ) -> Result<Vec<T>, E>
    where
        I: Clone + PartialEq + Send + 'static,
        T: Send + 'static,
        E: Send + 'static,
        F: Future<Output = Result<T, E>>,
    {
        let Some(tasks) = &self.tasks else { return Ok(Vec::new()) };
        let running = stream::iter(items.clone()).map(|item| {
            let work = work.clone();
            let thread = spawn(tasks, move || async move {
                priority::lower_to_idle();
                (item.clone(), work(item).await)
            });
            async move { thread?.await.ok() }
        });
        let (mut running, mut results) =
            (running.buffer_unordered(self.idle_threads()), Vec::new());
        while let Ok(Some(Some((item, result)))) =
            tokio::time::timeout(timeout, running.next()).await
        {
            results.push(result?);
            items.retain(|other| *other != item);
        }
        if !items.is_empty() {
            info!("merging on idle cores is too slow; continuing at normal priority");
        }
        Ok(results)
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
            others.extend(
                (1..self.threads(wanted.min(self.threads_max)))
                    .filter_map(|_| spawn(tasks, work.clone())),
            );
        }
        let own = work().await;
        join_all(others).await.into_iter().flatten().chain([own]).collect()
    }
}

/// The number of cores on which this process may run, regardless of a CPU limit.
fn allowed_cores() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    Some(mask.chars().filter_map(|it| it.to_digit(16)).map(|it| it.count_ones() as usize).sum())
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
    async fn idle_threads_return_results_and_leave_what_times_out() {
        const SCHED_IDLE: &str = "5";
        let workers = Workers::with_threads(&Context::new(Arc::new(ManualClock::new(0))), 2);
        let mut items = vec![1, 2, 3];
        let stalled = |_| std::future::pending::<Result<(), ()>>();
        assert_eq!(workers.run_when_idle(&mut items, Duration::ZERO, stalled).await, Ok(vec![]));
        let failing = |_| async { Err::<(), _>("damaged") };
        assert_eq!(workers.run_when_idle(&mut items, Duration::MAX, failing).await, Err("damaged"));
        assert_eq!(items, [1, 2, 3]);
        let stat = |_| async { std::fs::read_to_string("/proc/thread-self/stat") };
        let stats = workers.run_when_idle(&mut items, Duration::MAX, stat).await.unwrap();
        let policies: Vec<_> = stats.iter().filter_map(|it| it.split(' ').nth(40)).collect();
        assert_eq!((policies, items), (vec![SCHED_IDLE; 3], vec![]));
    }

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
