//! Equal range queries that arrive together share one run: a hundred people look at one dashboard.
//!
//! Nobody joins a run that has begun, because it may not see a write that was acknowledged since. Whoever arrives
//! during a run waits for its end, and shares the next one with all who have waited. So however many ask at once, their
//! query runs twice, and the second run has the first one's steps from the result cache.
//!
//! A run belongs to the request that has begun it. If that is dropped, the next one in line runs the query. When a run
//! takes too long, the next one begins beside it, while there is still time for that.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// The questions that somebody waits for, by their key `K`. There are at most as many as requests.
#[derive(Debug)]
pub(super) struct SharedRuns<K, T> {
    lines: Mutex<HashMap<Arc<K>, Arc<Line<T>>>>,
}

/// Where an answer has come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunOwner {
    /// The caller has run the query.
    Caller,
    /// Another request has.
    Other,
}

/// The requests with one key.
#[derive(Debug)]
struct Line<T> {
    /// Held during a run, unless that began beside another.
    running: tokio::sync::Mutex<()>,
    /// The run that has not begun yet, which whoever arrives joins.
    next: Mutex<Arc<Run<T>>>,
}

/// The answer of a run, once it has one. Whoever holds the lock before that runs the query: first come, first served.
type Run<T> = tokio::sync::Mutex<Option<T>>;

/// A request in a line. The line ends with the last of them.
struct Waiter<'a, K: Eq + Hash, T> {
    runs: &'a SharedRuns<K, T>,
    key: Arc<K>,
    /// `None` only while this is dropped.
    line: Option<Arc<Line<T>>>,
}

/// The map's reference to a line, and that of one request.
const ALONE: usize = 2;

impl<K: Eq + Hash + Send + Sync, T: Clone + Send> SharedRuns<K, T> {
    /// The answer of a run that begins after this call: that of `run`, or of another caller with an equal key.
    /// `run` waits for an earlier run until `wait_until` at most. An answer that is not `for_all` stays with whoever has run.
    pub(super) async fn answer<F: Future<Output = T> + Send>(
        &self,
        key: K,
        wait_until: Instant,
        run: impl FnOnce() -> F + Send,
        for_all: fn(&T) -> bool,
    ) -> (T, RunOwner) {
        let waiter = self.enter(key);
        let line = waiter.line.as_ref().expect("it has its line until it is dropped");
        let joined = Arc::clone(&line.next.lock());
        let mut shared = joined.lock().await;
        if let Some(answer) = &*shared {
            return (answer.clone(), RunOwner::Other);
        }
        let _running = timeout_at(wait_until, line.running.lock()).await;
        line.begin(&joined);
        let answer = run().await;
        if Arc::strong_count(&joined) > 1 && for_all(&answer) {
            *shared = Some(answer.clone());
        }
        (answer, RunOwner::Caller)
    }

    /// Whether a request with this key would wait for another one.
    pub(super) fn has(&self, key: &K) -> bool {
        self.lines.lock().contains_key(key)
    }

    fn enter(&self, key: K) -> Waiter<'_, K, T> {
        let key = Arc::new(key);
        let new = || Arc::new(Line { running: ().into(), next: Mutex::default() });
        let line = Arc::clone(self.lines.lock().entry(Arc::clone(&key)).or_insert_with(new));
        Waiter { runs: self, key, line: Some(line) }
    }
}

impl<K, T> Default for SharedRuns<K, T> {
    fn default() -> Self {
        Self { lines: Mutex::default() }
    }
}

impl<T> Line<T> {
    /// Lets nobody join `run` any more. It may have begun before, for a request that gave up.
    fn begin(&self, run: &Arc<Run<T>>) {
        let mut next = self.next.lock();
        if Arc::ptr_eq(&next, run) {
            *next = Arc::default();
        }
    }
}

impl<K: Eq + Hash, T> Drop for Waiter<'_, K, T> {
    fn drop(&mut self) {
        // References are taken and given up under this lock, so the last request knows that it is the last.
        let mut lines = self.runs.lines.lock();
        if self.line.take().is_some_and(|line| Arc::strong_count(&line) == ALONE) {
            lines.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures::future::{join, join_all};
    use futures::poll;
    use tokio::sync::Semaphore;

    use super::*;

    const WAIT: Duration = Duration::from_secs(60);

    /// Each run answers with its number, as soon as the test lets it.
    struct Runs {
        shared: SharedRuns<&'static str, u64>,
        begun: AtomicU64,
        ends: Semaphore,
    }

    impl Runs {
        fn new() -> Self {
            Self { shared: SharedRuns::default(), begun: 0.into(), ends: Semaphore::new(0) }
        }

        async fn ask(&self, key: &'static str, for_all: fn(&u64) -> bool) -> u64 {
            let run = async || {
                let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
                self.ends.acquire().await.unwrap().forget();
                number
            };
            let wait_until = Instant::now() + WAIT;
            self.shared.answer(key, wait_until, run, for_all).await.0
        }

        /// The answers to `keys`, which all arrive while the first one runs.
        async fn ask_all(keys: &[&'static str], for_all: fn(&u64) -> bool) -> Vec<u64> {
            let runs = Self::new();
            let mut all = pin!(join_all(keys.iter().map(|key| runs.ask(key, for_all))));
            assert!(poll!(&mut all).is_pending());
            runs.ends.add_permits(keys.len());
            let answers = all.await;
            assert!(runs.shared.lines.lock().is_empty(), "nothing is kept");
            answers
        }
    }

    #[tokio::test]
    async fn those_who_arrive_during_a_run_share_the_next_one() {
        assert_eq!(Runs::ask_all(&["a", "a", "b", "a", "a"], |_| true).await, [1, 3, 2, 3, 3]);
    }

    #[tokio::test]
    async fn an_answer_that_is_not_for_all_is_computed_again() {
        assert_eq!(Runs::ask_all(&["a"; 4], |number| *number != 2).await, [1, 2, 3, 3]);
    }

    #[tokio::test]
    async fn the_next_in_line_runs_when_the_first_is_dropped() {
        let runs = Runs::new();
        let (mut first, mut second) =
            (Box::pin(runs.ask("a", |_| true)), pin!(runs.ask("a", |_| true)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        drop(first);
        runs.ends.add_permits(1);
        assert_eq!(second.await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn those_behind_a_slow_run_share_one_beside_it() {
        let runs = Runs::new();
        let mut slow = pin!(runs.ask("a", |_| true));
        assert!(poll!(&mut slow).is_pending());
        // The slow one is not polled any more, and so never ends. The others take longer than anybody waits for it.
        let end_late = async {
            tokio::time::sleep(WAIT * 3).await;
            runs.ends.add_permits(4);
        };
        let (answers, ()) =
            join(join_all(["a"; 3].map(|key| runs.ask(key, |_| true))), end_late).await;
        assert_eq!(answers, [2, 2, 2]);
    }
}
