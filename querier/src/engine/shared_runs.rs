//! Equal range queries that arrive together share one run: a hundred people look at one dashboard.
//!
//! Nobody joins a run that has begun, because it may not see a write that was acknowledged since. Whoever arrives
//! during a run waits for its end, and shares the next one with all who have waited. So however many ask at once, their
//! query runs twice, and the second run has the first one's steps from the result cache.
//!
//! A run belongs to the request that has begun it. If that is dropped, the next one in line runs the query. Whoever has
//! waited for too long runs it alone, while there is still time for that.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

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
    /// How many runs have begun.
    begun: AtomicU64,
    /// The newest answer that others have waited for, with the number of its run. Whoever holds the lock may run: this is
    /// the queue, first come, first served.
    turn: tokio::sync::Mutex<Option<(u64, T)>>,
}

/// A request in a line. The line ends with the last of them, and with it the answer that it has kept.
struct Waiter<'a, K: Eq + Hash, T> {
    runs: &'a SharedRuns<K, T>,
    key: Arc<K>,
    /// `None` only while this is dropped.
    line: Option<Arc<Line<T>>>,
}

/// The map's reference to a line, and that of one request.
const ALONE: usize = 2;

// === impl SharedRuns ===

impl<K: Eq + Hash + Send + Sync, T: Clone + Send> SharedRuns<K, T> {
    /// The answer of a run that begins after this call: that of `run`, or of another caller with an equal key.
    /// Without a turn by `wait_until`, it is that of `run`. An answer that is not `for_all` stays with whoever has run.
    pub(super) async fn answer<F: Future<Output = T> + Send>(
        &self,
        key: K,
        wait_until: Instant,
        run: impl FnOnce() -> F + Send,
        for_all: fn(&T) -> bool,
    ) -> (T, RunOwner) {
        let waiter = self.enter(key);
        let line = waiter.line.as_ref().expect("it has its line until it is dropped");
        let begun_before = line.begun.load(Ordering::SeqCst);
        let mut turn = timeout_at(wait_until, line.turn.lock()).await.ok();
        let newest = turn.as_deref().and_then(Option::as_ref);
        if let Some((_, answer)) = newest.filter(|(number, _)| *number > begun_before) {
            return (answer.clone(), RunOwner::Other);
        }
        if let Some(turn) = &mut turn {
            **turn = None;
        }
        let number = line.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let answer = run().await;
        if let Some(turn) = &mut turn
            && Arc::strong_count(line) > ALONE
            && for_all(&answer)
        {
            **turn = Some((number, answer.clone()));
        }
        (answer, RunOwner::Caller)
    }

    fn enter(&self, key: K) -> Waiter<'_, K, T> {
        let key = Arc::new(key);
        let new = || Arc::new(Line { begun: AtomicU64::new(0), turn: None.into() });
        let line = Arc::clone(self.lines.lock().entry(Arc::clone(&key)).or_insert_with(new));
        Waiter { runs: self, key, line: Some(line) }
    }
}

impl<K, T> Default for SharedRuns<K, T> {
    fn default() -> Self {
        Self { lines: Mutex::default() }
    }
}

impl<K: Eq + Hash, T> Drop for Waiter<'_, K, T> {
    fn drop(&mut self) {
        // References are taken and given up under this lock, so the last request knows that it is the last.
        let mut lines = self.runs.lines.lock();
        let is_last = self.line.take().is_some_and(|line| Arc::strong_count(&line) == ALONE);
        let ended = is_last.then(|| lines.remove(&self.key));
        drop(lines);
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::future::join_all;
    use futures::poll;
    use tokio::sync::Semaphore;

    use super::*;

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
            let wait_until = Instant::now() + Duration::from_secs(60);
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
    async fn who_has_waited_for_too_long_runs_alone() {
        let runs = Runs::new();
        let mut first = pin!(runs.ask("a", |_| true));
        assert!(poll!(&mut first).is_pending());
        // The first is not polled any more, and so keeps its turn.
        runs.ends.add_permits(2);
        assert_eq!(runs.ask("a", |_| true).await, 2);
    }
}
