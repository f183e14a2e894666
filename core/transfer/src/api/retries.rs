//! When a request is sent again, and for how long.

use std::time::Duration;

use chassis::{Backoff, jitter};
use tokio::time::{Instant, sleep_until};

/// From the start of one attempt to the next, since a server may have waited before it responded.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));

/// A request fails once it has reached both limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryLimit {
    /// Since the start of the first attempt. `Retry-After` is followed only within this time.
    pub time: Duration,
    /// Above 1, a request is also repeated if it fails after a long time, and `time` starts at its first failure.
    pub attempts: u32,
    /// Whether each 429 starts `time` again, so that a busy server is awaited indefinitely.
    pub waits_while_busy: bool,
}

/// The remaining attempts of one request.
#[derive(Debug)]
pub struct Retries {
    time: Duration,
    /// `None` if the time starts at the next failure.
    deadline: Option<Instant>,
    attempts_left: u32,
    backoff: Backoff,
    attempt_start: Instant,
}

impl RetryLimit {
    /// One attempt.
    pub const NONE: Self = Self::seconds(0);
    /// Outlasts a leader election, but does not keep a user waiting.
    pub const INTERACTIVE: Self = Self::seconds(3);
    /// Outlasts the restart of a node.
    pub const TRANSFER: Self = Self { attempts: 8, ..Self::seconds(30) };

    /// A limit on time only.
    #[must_use]
    pub const fn seconds(seconds: u64) -> Self {
        Self { time: Duration::from_secs(seconds), attempts: 1, waits_while_busy: false }
    }
}

impl Retries {
    /// For a request whose first attempt starts now.
    #[must_use]
    pub fn new(RetryLimit { time, attempts, .. }: RetryLimit) -> Self {
        let now = Instant::now();
        let deadline = (attempts <= 1).then_some(now + time);
        Self { time, deadline, attempts_left: attempts, backoff: BACKOFF, attempt_start: now }
    }

    pub(super) const fn restart_time(&mut self) {
        self.deadline = None;
    }

    /// After a failed attempt, waits for the next one. Returns `false` at once if none is left.
    pub async fn wait(&mut self, retry_after: Duration) -> bool {
        let Some(start) = self.next_attempt(Instant::now(), retry_after) else { return false };
        sleep_until(start).await;
        true
    }

    fn next_attempt(&mut self, now: Instant, retry_after: Duration) -> Option<Instant> {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        let deadline = *self.deadline.get_or_insert(now + self.time);
        if self.attempts_left == 0 && now >= deadline {
            return None;
        }
        let requested = (now + retry_after).min(deadline).max(now);
        let scheduled = self.attempt_start + jitter::spread(self.backoff.next_delay());
        self.attempt_start = scheduled.max(requested);
        Some(self.attempt_start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The starts of all retries, in seconds, if each attempt fails after `duration_s`.
    fn starts(limit: RetryLimit, duration_s: u64, retry_after_s: u64) -> Vec<u64> {
        let [duration, retry_after] = [duration_s, retry_after_s].map(Duration::from_secs);
        let mut retries = Retries::new(limit);
        let first = retries.attempt_start;
        let next = |start: &Instant| retries.next_attempt(*start + duration, retry_after);
        let starts = std::iter::successors(Some(first), next).skip(1);
        starts.map(|start| (start - first).as_secs()).collect()
    }

    #[test]
    fn retry_after_delays_attempts_but_does_not_extend_the_limit() {
        assert_eq!(starts(RetryLimit::seconds(30), 0, 12), [12, 24, 30]);
        assert_eq!(starts(RetryLimit::INTERACTIVE, 0, 600), [3]);
        assert!(starts(RetryLimit::NONE, 0, 1).is_empty());
    }

    #[test]
    fn only_transfers_repeat_a_request_that_failed_after_a_long_time() {
        assert!(starts(RetryLimit::INTERACTIVE, 100, 1).is_empty());
        assert_eq!(starts(RetryLimit::TRANSFER, 100, 1), [101, 201, 301, 401, 501, 601, 701]);
    }

    #[test]
    fn a_restarted_time_counts_from_the_next_failure() {
        let mut retries = Retries::new(RetryLimit::seconds(600));
        let first = retries.attempt_start;
        retries.restart_time();
        let is_retried = [700, 1_299, 1_300].map(|seconds| {
            retries.next_attempt(first + Duration::from_secs(seconds), Duration::ZERO).is_some()
        });
        assert_eq!(is_retried, [true, true, false]);
    }
}
