//! When a request is sent again, and for how long.

use std::time::Duration;

use chassis::{Backoff, jitter};
use tokio::time::Instant;

/// From the start of one attempt to the next, since a server may have waited before it responded.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));

/// A `Retry-After` up to this is followed even if it ends after the deadline, so that a node's usual one does not shorten the limit.
const SHORT_DELAY: Duration = Duration::from_secs(1);

/// The user is notified of a request that takes longer.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A request fails once it has reached both limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryLimit {
    /// Since the start of the first attempt. A request fails at once if `Retry-After` asks for more.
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
    /// `None` once the user has been told.
    silent_until: Option<Instant>,
}

/// Why there is no further attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RetryEnd {
    LimitReached,
    DelayTooLong,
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
        Self {
            time,
            deadline,
            attempts_left: attempts,
            backoff: BACKOFF,
            attempt_start: now,
            silent_until: Some(now + SILENCE_MAX),
        }
    }

    pub(super) const fn restart_time(&mut self) {
        self.deadline = None;
    }

    /// Whether to tell the user about the wait for an attempt at `start`. True at most once.
    pub(super) fn ends_silence(&mut self, start: Instant) -> bool {
        self.silent_until.take_if(|until| start > *until).is_some()
    }

    /// When to start again after an attempt that has failed `now`.
    pub(super) fn next_attempt(
        &mut self,
        now: Instant,
        retry_after: Duration,
    ) -> Result<Instant, RetryEnd> {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        let deadline = *self.deadline.get_or_insert(now + self.time);
        let delay_max = match self.attempts_left {
            0 if now >= deadline => return Err(RetryEnd::LimitReached),
            0 => deadline - now,
            _ => self.time,
        };
        if retry_after > delay_max.max(SHORT_DELAY) {
            return Err(RetryEnd::DelayTooLong);
        }
        let scheduled = self.attempt_start + jitter::spread(self.backoff.next_delay());
        self.attempt_start = scheduled.max(now + retry_after);
        Ok(self.attempt_start)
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
        let next = |start: &Instant| retries.next_attempt(*start + duration, retry_after).ok();
        let starts = std::iter::successors(Some(first), next).skip(1);
        starts.map(|start| (start - first).as_secs()).collect()
    }

    #[test]
    fn retry_after_is_followed_in_full_or_ends_the_request() {
        assert_eq!(starts(RetryLimit::seconds(30), 0, 12), [12, 24]);
        assert_eq!(starts(RetryLimit::INTERACTIVE, 0, 1), [1, 2, 3]);
        assert!(starts(RetryLimit::INTERACTIVE, 0, 10).is_empty());
        assert_eq!(starts(RetryLimit::TRANSFER, 0, 20), [20, 40, 60, 80, 100, 120, 140]);
        assert!(starts(RetryLimit::TRANSFER, 0, 31).is_empty());
        assert!(starts(RetryLimit::NONE, 0, 1).is_empty());
    }

    #[test]
    fn only_transfers_repeat_a_request_that_failed_after_a_long_time() {
        assert!(starts(RetryLimit::INTERACTIVE, 100, 1).is_empty());
        assert_eq!(starts(RetryLimit::TRANSFER, 100, 1), [101, 202, 303, 404, 505, 606, 707]);
    }

    #[test]
    fn a_long_wait_is_reported_once() {
        let mut retries = Retries::new(RetryLimit::seconds(600));
        let first = retries.attempt_start;
        let is_reported = [3, 6, 9].map(|it| retries.ends_silence(first + Duration::from_secs(it)));
        assert_eq!(is_reported, [false, true, false]);
    }

    #[test]
    fn a_restarted_time_counts_from_the_next_failure() {
        let mut retries = Retries::new(RetryLimit::seconds(600));
        let first = retries.attempt_start;
        retries.restart_time();
        let is_retried = [700, 1_299, 1_300].map(|seconds| {
            retries.next_attempt(first + Duration::from_secs(seconds), Duration::ZERO).is_ok()
        });
        assert_eq!(is_retried, [true, true, false]);
    }
}
