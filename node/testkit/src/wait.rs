//! Polling with a deadline. The generic functions only adapt their closures to one loop.

use std::fmt::Debug;
use std::time::Duration;

use crate::clock::{Stopwatch, pause};

/// The longest wait for something that has to happen. Only a failing test reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(240);

/// The pause between two attempts, given the time since the first.
pub(crate) type Interval = fn(Duration) -> Duration;

/// For what is cheap to check, or lasts only a moment.
pub(crate) const SHORT: Interval = |_| Duration::from_millis(10);
/// Does not disturb a measurement.
const STEADY: Interval = |_| Duration::from_millis(100);
/// An attempt may start a process, so a long wait must not take CPU time from what it waits for.
pub(crate) const GROWING: Interval =
    |elapsed| (elapsed / 10).clamp(Duration::from_millis(10), Duration::from_millis(200));

/// Returns whether `is_done` became true within `timeout`.
pub(crate) fn poll(
    timeout: Duration,
    interval: Interval,
    is_done: &mut dyn FnMut() -> bool,
) -> bool {
    let watch = Stopwatch::start();
    while !is_done() {
        if watch.elapsed() > timeout {
            return false;
        }
        pause(interval(watch.elapsed()));
    }
    true
}

/// Polls ten times a second. Returns whether `is_true` was true within `timeout`.
pub fn await_true(timeout: Duration, mut is_true: impl FnMut() -> bool) -> bool {
    poll(timeout, STEADY, &mut is_true)
}

/// Polls ten times a second until `look` finds something or fails. Returns `None` after `timeout`.
///
/// # Errors
/// Those of `look`.
pub fn await_some<T, E>(
    timeout: Duration,
    mut look: impl FnMut() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let mut found = Ok(None);
    poll(timeout, STEADY, &mut || {
        found = look();
        !matches!(found, Ok(None))
    });
    found
}

/// Polls rapidly until `look` finds something. Returns `None` after `timeout`.
pub fn await_for<T>(
    what: &str,
    timeout: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> Option<T> {
    let mut found = None;
    let is_found = poll(timeout, SHORT, &mut || {
        found = look();
        found.is_some()
    });
    if !is_found {
        eprintln!("timed out after {timeout:?} waiting for {what}");
    }
    found
}

/// Retries `attempt` until it succeeds. Fails the test with its last error.
#[track_caller]
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let mut last = Err(String::new());
    poll(TIMEOUT, GROWING, &mut || {
        last = attempt();
        last.is_ok()
    });
    last.expect(what)
}

/// Waits until `read` returns `expected`. Fails the test with the last value.
#[track_caller]
pub fn await_eq<T: PartialEq + Debug>(what: &str, expected: &T, mut read: impl FnMut() -> T) {
    eventually(what, || match read() {
        found if found == *expected => Ok(()),
        found => Err(format!("{found:?} instead of {expected:?}")),
    });
}
