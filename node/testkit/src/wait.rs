//! Polling with a deadline.

use std::time::Duration;

use crate::clock::{Stopwatch, pause};

/// Between two looks at something that is waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// Looks again and again until `look` finds something; none after `timeout`.
///
/// # Errors
/// Those of `look`.
pub fn await_some<T, E>(
    timeout: Duration,
    mut look: impl FnMut() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let watch = Stopwatch::start();
    loop {
        let found = look()?;
        if found.is_some() || watch.elapsed() > timeout {
            return Ok(found);
        }
        pause(POLL_INTERVAL);
    }
}

/// Polls until `look` sees something. None after `timeout`.
pub fn await_for<T>(
    what: &str,
    timeout: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> Option<T> {
    let watch = Stopwatch::start();
    while watch.elapsed() < timeout {
        let seen = look();
        if seen.is_some() {
            return seen;
        }
        pause(POLL_PAUSE);
    }
    eprintln!("waited {timeout:?} in vain for {what}");
    None
}
