//! The threads on which a compactor merges tenants, ranges of metrics and days at the same time.

use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use chassis::{Context, Tasks, priority};
use futures::future::{join, join_all};
use futures::{StreamExt as _, stream};
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

use crate::turns::Turns;

/// The most threads of one compactor. A tenant's day has at most about this many ranges.
const THREADS_MAX: usize = 64;

/// Starts threads. The default starts none, as simulations require.
#[derive(Debug, Clone, Default)]
pub(crate) struct Workers {
    /// Each rewrite of files may take a core and hundreds of megabytes, so it needs a turn.
    pub(crate) turns: Turns,
    tasks: Option<Tasks>,
    idle_threads_max: usize,
}

/// The most threads at normal priority: half of the cores. The others are left to writes and queries, unless they are idle.
fn threads_max(cores: usize) -> usize {
    cores.div_ceil(2).min(THREADS_MAX)
}

impl Workers {
    pub(crate) fn new(context: &Context) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let workers = Self::with_threads(context, threads_max(cores));
        // Threads of any priority use up a container's CPU limit, and then all threads are throttled.
        if allowed_cores() != Some(cores) {
            return workers;
        }
        Self { idle_threads_max: cores.min(THREADS_MAX), ..workers }
    }

    pub(crate) fn with_threads(context: &Context, threads_max: usize) -> Self {
        Self {
            turns: Turns::new(context.memory.clone(), threads_max),
            tasks: Some(context.tasks.clone()),
            idle_threads_max: threads_max,
        }
    }

    /// Workers that run several turns at a time on the caller's thread, so that a test runs the same way each time.
    #[cfg(test)]
    pub(crate) fn in_place(turns_max: usize) -> Self {
        Self { turns: Turns::new(<_>::default(), turns_max), ..Self::default() }
    }

    /// The number of threads that [`Self::run_when_idle`] uses, including that of the caller's turn.
    pub(crate) fn idle_threads(&self) -> usize {
        self.turns.spare_threads().min(self.idle_threads_max.saturating_sub(1)) + 1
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
        let threads = self.idle_threads();
        let _used = self.turns.use_threads(threads - 1);
        let mut running = running.buffer_unordered(threads);
        let mut results = Vec::new();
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

    /// Runs `work` in the caller's turn, on a thread of its own if several turns may run at a time. Dropping the future stops it.
    pub(crate) async fn run_on_thread<T, F>(
        &self,
        work: impl FnOnce() -> F + Clone + Send + 'static,
    ) -> T
    where
        T: Send + 'static,
        F: Future<Output = T>,
    {
        if let Some(tasks) = self.tasks.as_ref().filter(|_| self.turns.threads_max() > 1)
            && let Some(thread) = spawn(tasks, work.clone())
            && let Ok(result) = thread.await
        {
            return result;
        }
        work().await
    }

    /// Runs up to `wanted` copies of `work`: one in the caller's turn, and the others as turns become free. No copy starts after
    /// the caller's has ended. Returns all results. Dropping the future stops all copies.
    #[expect(clippy::future_not_send, reason = "each copy of the work stays on one thread")]
    pub(crate) async fn run<T, F>(
        &self,
        wanted: usize,
        work: impl Fn() -> F + Clone + Send + 'static,
    ) -> Vec<T>
    where
        T: Send + 'static,
        F: Future<Output = T>,
    {
        let (is_running, ended) = watch::channel(());
        let others = (1..wanted.min(self.turns.threads_max())).map(async |_| {
            let tasks = self.tasks.as_ref()?;
            let mut ended = ended.clone();
            let _turn = tokio::select! {
                biased;
                _ = ended.changed() => return None,
                turn = self.turns.take() => turn,
            };
            spawn(tasks, work.clone())?.await.ok()
        });
        let own = async {
            let result = work().await;
            drop(is_running);
            result
        };
        let (others, own) = join(join_all(others), own).await;
        others.into_iter().flatten().chain([own]).collect()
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
    let spawned = tasks.spawn_on_thread("compactor-work", move || async move {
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
    use std::pin::pin;
    use std::sync::Arc;

    use chassis::memory::ProcessMemory;
    use futures::poll;
    use model::clock::ManualClock;
    use tokio::sync::Barrier;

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

    #[test]
    fn half_of_the_cores_merge() {
        assert_eq!([1, 2, 3, 16, 64, 256].map(threads_max), [1, 1, 2, 8, 32, 64]);
    }

    #[tokio::test]
    async fn running_work_gets_the_turns_that_become_free() {
        let workers = Workers::with_threads(&Context::new(Arc::new(ManualClock::new(0))), 2);
        let _turn = workers.turns.take().await;
        let other = workers.turns.take().await;
        let both = Arc::new(Barrier::new(2));
        let work = move || {
            let both = Arc::clone(&both);
            async move { both.wait().await.is_leader() }
        };
        let mut running = pin!(workers.run(9, work));
        assert!(poll!(&mut running).is_pending());
        drop(other);
        assert_eq!(running.await.len(), 2);
    }

    #[tokio::test]
    async fn threads_are_limited_by_the_work_the_cores_and_the_memory() {
        for (wanted, limit_gib, expected) in [(9, 100, 4), (2, 100, 2), (9, 7, 3), (9, 1, 1)] {
            let mut context = Context::new(Arc::new(ManualClock::new(0)));
            context.memory = ProcessMemory::measured_by(limit_gib << 30, || Some(0));
            let workers = Workers::with_threads(&context, 4);
            let _turn = workers.turns.take().await;
            let threads = workers.run(wanted, || async { std::thread::current().id() }).await;
            assert_eq!(threads.into_iter().collect::<HashSet<_>>().len(), expected);
        }
    }
}
