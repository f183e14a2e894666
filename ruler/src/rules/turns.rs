//! Limits the rules that are evaluated at a time, so that slow rules do not delay fast ones.
//!
//! A rule may hold a regular turn until its query times out. While it waits for one, it also tries a reserved turn, which has a
//! time limit. At that limit its queries are canceled, and it keeps its place in the regular queue. So a rule cannot occupy the
//! reserve for long even if it was never evaluated, or has just become slow.
//!
//! A group uses one reserved turn at a time, and only [`Turns::retries`] once it has been interrupted twice. The wait for a
//! reserved turn therefore depends on the number of groups that have just turned out to be slow, and not on their rules.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

/// Series and alerts of rules that wait for their writes without a turn. Enough for many rules to share one sync of the log.
pub(crate) const PENDING_RESULTS_MAX: usize = 256;

/// The longest usual duration of a fast rule. A reserved turn lasts this long, plus twice the usual duration.
const FAST_MAX: Duration = Duration::from_millis(250);

/// The longest usual duration that extends a reserved turn.
const MEDIUM_MAX: Duration = Duration::from_secs(5);

/// The first pause after an interruption, and the shortest time limit of a retry.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The wait before a rule that usually exceeds [`MEDIUM_MAX`] tries the reserve. The attempt is most likely wasted, and a ruler
/// that is merely busy has a regular turn by then.
const SLOW_PAUSE: Duration = Duration::from_secs(30);

/// Consecutive interruptions after which a group counts as slow. A single one may be due to a busy machine.
const INTERRUPTIONS_MAX: u32 = 2;

/// The turns of one ruler.
#[derive(Debug)]
pub(crate) struct Turns {
    regular: Semaphore,
    /// A rule that may read the archive or sources needs one of these in addition to a regular turn.
    remote: Semaphore,
    /// Reserved for rules that are fast, or have not been evaluated yet.
    fast: Semaphore,
    /// Reserved for rules that usually take up to [`MEDIUM_MAX`].
    medium: Semaphore,
    /// Reserved for slow rules, which may have been slow only because of an outage.
    retries: Semaphore,
    pending_results: Semaphore,
}

/// A rule may be evaluated for as long as this is held.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    _permit: SemaphorePermit<'a>,
    _remote: Option<SemaphorePermit<'a>>,
}

/// Counts the consecutive interruptions of rules that a group evaluates together. A rule locks it while it uses the reserve.
#[derive(Debug, Default)]
pub(crate) struct Interruptions(Mutex<u32>);

/// The durations of a rule's last two successful queries.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QueryDurations([Option<Duration>; 2]);

/// The properties of an evaluation that determine its turn.
#[derive(Debug)]
pub(crate) struct TurnRequest<'a> {
    pub(crate) interruptions: &'a Interruptions,
    /// Whether the rule may read the archive or sources.
    pub(crate) may_hang: bool,
    pub(crate) durations: QueryDurations,
    /// The start of the latest attempt.
    pub(crate) begun: Instant,
}

struct ReservedTurn<'a, 'group> {
    turn: Turn<'a>,
    interruptions: MutexGuard<'group, u32>,
    limit: Duration,
}

impl QueryDurations {
    /// The shorter duration, so that a single delay does not make a rule slow. Zero for a new rule.
    fn usual(self) -> Duration {
        self.0.into_iter().flatten().min().unwrap_or_default()
    }
}

impl Turns {
    pub(crate) fn new(evaluations_max: usize) -> Self {
        let half = (evaluations_max / 2).max(1);
        Self {
            regular: Semaphore::new(evaluations_max),
            remote: Semaphore::new(half),
            fast: Semaphore::new(evaluations_max),
            medium: Semaphore::new(half),
            retries: Semaphore::new(half),
            pending_results: Semaphore::new(PENDING_RESULTS_MAX),
        }
    }

    /// Runs `work` in a turn, and returns the turn with the result. The work may be canceled and repeated, so it must only read.
    ///
    /// `lacks_memory` recognizes a failure that other queries have caused. Since the reserve adds queries, the work is repeated then.
    pub(crate) async fn run<'a, T: Send, E: Send, F: Future<Output = Result<T, E>> + Send>(
        &'a self,
        request: &mut TurnRequest<'_>,
        work: impl Fn() -> F + Send + Sync,
        lacks_memory: fn(&E) -> bool,
    ) -> (Result<T, E>, Turn<'a>) {
        let usual = request.durations.usual();
        let mut regular = pin!(self.acquire_regular(request.may_hang));
        let mut pause = if usual > MEDIUM_MAX { SLOW_PAUSE } else { Duration::ZERO };
        let (mut result, turn) = loop {
            let mut reserved = tokio::select! {
                biased;
                turn = &mut regular => {
                    request.begun = Instant::now();
                    break (Box::pin(work()).await, turn);
                }
                reserved = self.acquire_reserved(request.interruptions, usual, pause) => reserved,
            };
            request.begun = Instant::now();
            let mut attempt = Box::pin(work());
            let limit = reserved.limit;
            tokio::select! {
                biased;
                result = &mut attempt => {
                    if !result.as_ref().is_err_and(lacks_memory) {
                        *reserved.interruptions = 0;
                        break (result, reserved.turn);
                    }
                }
                turn = &mut regular => {
                    drop(reserved);
                    break (attempt.await, turn);
                }
                () = sleep(limit) => {}
            }
            *reserved.interruptions += 1;
            pause = (pause * 2).max(usual).max(RETRY_TIME);
        };
        if result.as_ref().is_err_and(lacks_memory) {
            sleep(RETRY_TIME).await;
            request.begun = Instant::now();
            result = Box::pin(work()).await;
        }
        if result.is_ok() {
            request.durations.0 = [Some(request.begun.elapsed()), request.durations.0[0]];
        }
        (result, turn)
    }

    /// Rules that may read the archive or sources leave turns to the others, because a store may hang.
    async fn acquire_regular(&self, may_hang: bool) -> Turn<'_> {
        let remote = match may_hang {
            true => Some(acquire(&self.remote).await),
            false => None,
        };
        Turn { _permit: acquire(&self.regular).await, _remote: remote }
    }

    async fn acquire_reserved<'a, 'group>(
        &'a self,
        interruptions: &'group Interruptions,
        usual: Duration,
        pause: Duration,
    ) -> ReservedTurn<'a, 'group> {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let interruptions = interruptions.0.lock().await;
        let limit = FAST_MAX + usual * 2;
        let (turns, limit) = if usual > MEDIUM_MAX {
            (&self.retries, RETRY_TIME)
        } else if *interruptions >= INTERRUPTIONS_MAX {
            (&self.retries, limit.max(RETRY_TIME))
        } else if usual > FAST_MAX {
            (&self.medium, limit)
        } else {
            (&self.fast, limit)
        };
        let turn = Turn { _permit: acquire(turns).await, _remote: None };
        ReservedTurn { turn, interruptions, limit }
    }

    /// Frees the turn of a rule that only has to write `results` series or alerts. If too many are pending, the rule keeps
    /// it, which bounds their memory.
    pub(crate) fn free<'a>(&'a self, turn: &mut Turn<'a>, results: usize) {
        let permits = u32::try_from(results.max(1)).unwrap_or(u32::MAX);
        if let Ok(pending) = self.pending_results.try_acquire_many(permits) {
            *turn = Turn { _permit: pending, _remote: None };
        }
    }
}

async fn acquire(turns: &Semaphore) -> SemaphorePermit<'_> {
    turns.acquire().await.expect("it is never closed")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    /// The whole seconds until a rule has its result, if its query takes `takes_s` and last took `last_s`.
    async fn finished_s(turns: &Turns, takes_s: u64, last_s: Option<u64>) -> u64 {
        let begun = Instant::now();
        let interruptions = &Interruptions::default();
        let durations = QueryDurations([last_s.map(Duration::from_secs), None]);
        let mut request = TurnRequest { interruptions, may_hang: false, durations, begun };
        let work = move || async move {
            sleep(Duration::from_secs(takes_s)).await;
            Ok::<(), ()>(())
        };
        assert_eq!(turns.run(&mut request, work, |()| false).await.0, Ok(()));
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_rules_use_all_regular_turns_and_faster_ones_pass_them() {
        let turns = Turns::new(4);
        let mut rules = vec![(100, None); 8];
        // A new rule, a moderately slow one, and one that was slow during an outage.
        rules.extend([(0, None), (3, Some(3)), (0, Some(60))]);
        let rules = rules.into_iter().map(|(takes_s, last_s)| finished_s(&turns, takes_s, last_s));
        assert_eq!(join_all(rules).await, [100, 100, 100, 100, 200, 200, 200, 200, 0, 3, 30]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_ruler_repeats_no_query_that_takes_its_usual_time() {
        let turns = &Turns::new(4);
        let attempts = &AtomicUsize::new(0);
        let rules = [10, 200, 2_000, 6_000_u64].repeat(12).into_iter().map(|takes_ms| async move {
            let takes = Duration::from_millis(takes_ms);
            let interruptions = &Interruptions::default();
            let durations = QueryDurations([Some(takes); 2]);
            let mut request =
                TurnRequest { interruptions, may_hang: false, durations, begun: Instant::now() };
            let work = move || async move {
                attempts.fetch_add(1, Ordering::Relaxed);
                sleep(takes).await;
                Ok::<(), ()>(())
            };
            assert_eq!(turns.run(&mut request, work, |()| false).await.0, Ok(()));
        });
        join_all(rules).await;
        assert_eq!(attempts.load(Ordering::Relaxed), 48);
    }
}
