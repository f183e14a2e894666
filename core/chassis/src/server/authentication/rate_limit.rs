//! The request limit `rate_limit`, which counts as Go's `golang.org/x/time/rate` does.

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::TokenBucket;
use crate::server::web_config::{GoDuration, RateLimit};

/// Each request takes a token, and each interval adds one.
#[derive(Debug)]
pub(super) struct RateLimiter {
    /// Tokens per second.
    rate: f64,
    burst: f64,
    bucket: Mutex<TokenBucket>,
}

impl RateLimiter {
    /// `None` if the settings set no limit. The bucket is full at first.
    pub(super) fn new(settings: RateLimit) -> Option<Self> {
        let GoDuration(interval) = settings.interval.unwrap_or_default();
        let burst = f64::from(settings.burst.unwrap_or_default());
        let bucket = Mutex::new(TokenBucket::full(Instant::now()));
        (!interval.is_zero()).then_some(Self {
            rate: interval.as_secs_f64().recip(),
            burst,
            bucket,
        })
    }

    /// Takes a token, if one is left.
    pub(super) fn allows(&self) -> bool {
        let (mut bucket, now) = (self.bucket.lock(), Instant::now());
        let is_allowed = bucket.missing(self.rate, now) + 1.0 <= self.burst;
        if is_allowed {
            bucket.take(1.0, self.rate, now);
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn limiter(interval_ms: u64, burst: u32) -> Option<RateLimiter> {
        let interval = Some(GoDuration(Duration::from_millis(interval_ms)));
        RateLimiter::new(RateLimit { interval, burst: Some(burst) })
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_taken_at_once_and_the_rest_at_its_pace() {
        let limiter = limiter(100, 3).unwrap();
        let taken = || (0..10).filter(|_| limiter.allows()).count();
        assert_eq!(taken(), 3);
        for (pause_ms, expected) in [(99, 0), (1, 1), (250, 2), (50, 1), (60_000, 3)] {
            tokio::time::advance(Duration::from_millis(pause_ms)).await;
            assert_eq!(taken(), expected, "{pause_ms}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_interval_is_no_limit_and_no_burst_lets_nobody_through() {
        assert!(limiter(0, 0).is_none());
        let limiter = limiter(1_000, 0).unwrap();
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(!limiter.allows());
    }
}
