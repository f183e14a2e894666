//! Work that blocks or computes for long, kept away from whoever answers requests.
//!
//! A runtime of one thread is a test's or a simulation's. There the work is done in turn, before anything
//! else goes on: what happens next does not depend on which thread is faster, and a simulation goes the same
//! way each time.

use std::cell::Cell;
use std::num::NonZero;
use std::ops::ControlFlow;
use std::sync::LazyLock;

use model::matcher::RegexBudget;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tracing::Span;

/// Threads on which work may block at a time, beside one for each query. They are made when they are
/// needed; who blocks on them for long has a bound of his own that leaves some to others.
pub const THREADS_MAX: usize = 2_048;

/// The threads that compile a slow regular expression or wait to do so.
static COMPILING_THREADS: Semaphore = Semaphore::const_new(THREADS_MAX / 2);

/// Slow regular expressions get half of the cores, which also bounds the memory of the compiler.
static COMPILING_CORES: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2))
});

thread_local! {
    /// Whether a simulation runs on this thread.
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// The work did not end: the node is stopping, or the work panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the operation was canceled: the node is stopping")]
pub struct GivenUp;

/// Where work that goes on beside its taker puts what it has made.
#[derive(Debug)]
pub struct Outlet<T> {
    sender: mpsc::Sender<T>,
    is_in_turn: bool,
}

/// Does `work` where it may block, and waits for it.
///
/// # Errors
/// When the work did not end.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, GivenUp> {
    if is_in_turn() {
        return Ok(work());
    }
    let (sender, receiver) = oneshot::channel();
    spawn(Box::new(move || drop(sender.send(work()))));
    receiver.await.map_err(|_| GivenUp)
}

/// Starts `work` where it may block, and waits for nothing.
pub fn start(work: impl FnOnce() + Send + 'static) {
    if IS_SIMULATED.get() {
        work();
    } else {
        spawn(Box::new(work));
    }
}

/// The budget for the regular expressions of a request. While it compiles a slow one, another thread runs the other tasks
/// of this worker.
#[must_use]
pub fn regex_budget() -> RegexBudget {
    RegexBudget::new(|compile| {
        let runtime = Handle::try_current().ok().filter(|_| !is_in_turn());
        let (Some(runtime), Ok(_thread)) = (runtime, COMPILING_THREADS.try_acquire()) else {
            return compile();
        };
        tokio::task::block_in_place(|| {
            let _core = runtime.block_on(COMPILING_CORES.acquire());
            compile();
        });
    })
}

/// Not generic, so that the runtime's code for a task is compiled once.
fn spawn(work: Box<dyn FnOnce() + Send>) {
    let span = Span::current();
    drop(tokio::task::spawn_blocking(move || span.in_scope(work)));
}

/// Has also what is only [started](start) from this thread be done in turn. Such work must never wait for its taker.
pub fn simulate() {
    IS_SIMULATED.set(true);
}

/// What work puts into the outlet comes out of the receiver, at most `ahead` pieces later.
#[must_use]
pub fn outlet<T>(ahead: usize) -> (Outlet<T>, mpsc::Receiver<T>) {
    let is_in_turn = is_in_turn();
    // Work in turn has ended before anything is taken.
    let ahead = if is_in_turn { Semaphore::MAX_PERMITS } else { ahead };
    let (sender, receiver) = mpsc::channel(ahead);
    (Outlet { sender, is_in_turn }, receiver)
}

/// Whether work is done in turn, as in tests and simulations.
#[must_use]
pub fn is_in_turn() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

impl<T> Outlet<T> {
    /// Puts `piece` there, and waits for room if need be. `Break` when nobody takes it.
    pub fn put(&self, piece: T) -> ControlFlow<()> {
        let is_put = if self.is_in_turn {
            self.sender.try_send(piece).is_ok()
        } else {
            self.sender.blocking_send(piece).is_ok()
        };
        if is_put { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn count_through(ahead: usize) -> Vec<u32> {
        let (outlet, mut pieces) = outlet(ahead);
        let work =
            run(move || (0..10).map(|piece| outlet.put(piece)).all(|flow| flow.is_continue()));
        let take = async {
            let mut taken = Vec::new();
            while let Some(piece) = pieces.recv().await {
                taken.push(piece);
            }
            taken
        };
        let (all_put, taken) = tokio::join!(work, take);
        assert_eq!(all_put, Ok(true));
        taken
    }

    #[tokio::test]
    async fn in_turn_the_work_never_waits_for_whoever_takes_it() {
        assert_eq!(count_through(1).await, (0..10).collect::<Vec<_>>());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn beside_the_runtime_it_waits_for_room() {
        assert_eq!(count_through(1).await, (0..10).collect::<Vec<_>>());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_slow_regular_expression_leaves_the_worker_to_other_tasks() {
        // The compilation cannot begin before another task on the only worker has released the cores.
        let cores = u32::try_from(COMPILING_CORES.available_permits()).unwrap();
        let cores = COMPILING_CORES.acquire_many(cores).await.unwrap();
        let (started, has_started) = oneshot::channel();
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(async move {
            started.send(()).unwrap();
            assert!(regex_budget().matcher("l", model::MatchOp::Regex, ".{200}").is_ok());
        });
        has_started.await.unwrap();
        tasks.spawn(async move { drop(cores) });
        tasks.join_all().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn work_learns_that_nobody_takes_it() {
        let (outlet, pieces) = outlet(1);
        drop(pieces);
        assert_eq!(run(move || outlet.put(1)).await, Ok(ControlFlow::Break(())));
    }
}
