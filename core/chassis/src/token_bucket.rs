//! A token bucket for rate limits.
//!
//! It counts the tokens that are missing, so the caller applies rate and capacity, and may change both at any time. A
//! caller may also take more than there is: a write of any size is admitted, and delays the next one.

use tokio::time::Instant;

/// A bucket that refills at a steady rate.
#[derive(Debug, Clone, Copy)]
pub struct TokenBucket {
    missing: f64,
    at: Instant,
}

impl TokenBucket {
    /// A full bucket.
    #[must_use]
    pub const fn full(now: Instant) -> Self {
        Self { missing: 0.0, at: now }
    }

    /// The tokens that the bucket lacks to be full, if it refills at `rate` tokens per second.
    #[must_use]
    pub fn missing(self, rate: f64, now: Instant) -> f64 {
        let refilled = rate * now.saturating_duration_since(self.at).as_secs_f64();
        (self.missing - refilled).max(0.0)
    }

    /// Takes `tokens`, even if the bucket has fewer.
    pub fn take(&mut self, tokens: f64, rate: f64, now: Instant) {
        *self = Self { missing: self.missing(rate, now) + tokens, at: now };
    }
}
