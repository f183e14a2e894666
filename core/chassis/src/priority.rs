//! Work that gives way to everything else that the process does.
//!
//! The kernel shares the cores evenly among the threads that want one, so a query over everything gets as much as writes do.
//! Such work gets a thread with a lower priority: all of an idle core, and a twelfth of one that others want.
//!
//! The thread is made for the work and ends with it. Only root could raise its priority again, so it is of no use to a pool.

use std::cell::Cell;
use std::panic::resume_unwind;
use std::thread;

use parking_lot::Mutex;
use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_current_thread_priority,
    set_thread_priority_and_policy, thread_native_id,
};
use tokio::runtime::Handle;

use crate::blocking;

/// Of 99. On Linux it is the nice value 11.
const LOW: u8 = 20;

thread_local! {
    static IS_LOW: Cell<bool> = const { Cell::new(false) };
}

/// Does `work` with a low priority, and blocks until it is done. That costs a new thread. Call it inside the runtime.
///
/// The work MUST NOT start [blocking] work, nor threads that outlive it: these would inherit its priority.
pub fn run_low<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    if is_low() || blocking::is_in_turn() {
        return work();
    }
    let (runtime, work) = (Handle::current(), Mutex::new(Some(work)));
    let run = || {
        let work = work.lock().take();
        work.expect("it is taken by one thread, or else by its caller")()
    };
    let run_lowered = || {
        let _entered = runtime.enter();
        lower();
        run()
    };
    thread::scope(|scope| {
        match thread::Builder::new().name("varve-low".to_owned()).spawn_scoped(scope, run_lowered) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // The system has no thread left.
            Err(_) => run(),
        }
    })
}

/// Whether this is the thread of such work.
#[must_use]
pub fn is_low() -> bool {
    IS_LOW.get()
}

/// Restricts this thread to idle cores (`SCHED_IDLE`) until it ends. Unlike with a nice value, a thread that wakes up preempts it
/// at once. On a saturated machine it makes almost no progress.
///
/// As with [`run_low`], it MUST NOT start threads or blocking work afterwards.
pub fn lower_to_idle() {
    IS_LOW.set(true);
    let policy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    if let Err(error) =
        set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, policy)
    {
        tracing::debug!(%error, "failed to change the scheduling policy");
        lower();
    }
}

/// Gives this thread a low priority until it ends.
///
/// As with [`run_low`], it MUST NOT start threads or blocking work afterwards.
pub fn lower() {
    IS_LOW.set(true);
    let Ok(low) = LOW.try_into() else { return };
    // As when the whole process has a lower one.
    if let Err(error) = set_current_thread_priority(ThreadPriority::Crossplatform(low)) {
        tracing::debug!(%error, "failed to change thread priority");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nice value of this thread: the 19th field, and so the 17th behind its name (`proc_pid_stat(5)`).
    fn nice() -> i32 {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        stat.rsplit_once(')').unwrap().1.split_whitespace().nth(16).unwrap().parse().unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_work_has_a_low_priority_and_its_caller_keeps_its_own() {
        let before = nice();
        let here = || (thread::current().id(), nice());
        let (outer, inner) = run_low(|| (here(), run_low(here)));
        assert!(outer.1 >= 11, "{outer:?}");
        assert_eq!(inner, outer, "one thread is enough");
        assert_eq!((nice(), is_low()), (before, false));
    }

    #[tokio::test]
    async fn in_a_runtime_of_one_thread_it_is_done_in_turn() {
        assert_eq!(run_low(|| thread::current().id()), thread::current().id());
    }

    #[tokio::test(flavor = "multi_thread")]
    #[should_panic(expected = "a bug")]
    async fn its_panic_is_that_of_its_caller() {
        run_low(|| panic!("a bug"));
    }
}
