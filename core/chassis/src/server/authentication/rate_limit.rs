//! How many requests are taken: `rate_limit`, as Go's `golang.org/x/time/rate` counts.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::server::web_config::{GoDuration, RateLimit};

/// A bucket of permits. A request takes one, and each interval brings one.
#[derive(Debug)]
pub(super) struct RateLimiter {
    interval: Duration,
    burst: f64,
    state: Mutex<Bucket>,
}

#[derive(Debug, Clone, Copy)]
struct Bucket {
    permits: f64,
    as_of: Instant,
}

impl RateLimiter {
    /// `None` if the settings set no limit. The bucket is full at first.
    pub(super) fn new(settings: RateLimit) -> Option<Self> {
        let GoDuration(interval) = settings.interval.unwrap_or_default();
        let burst = f64::from(settings.burst.unwrap_or_default());
        let state = Mutex::new(Bucket { permits: burst, as_of: Instant::now() });
        (!interval.is_zero()).then_some(Self { interval, burst, state })
    }

    /// Whether there is a permit left for a request, which takes it.
    pub(super) fn allows(&self) -> bool {
        let mut bucket = self.state.lock();
        let now = Instant::now();
        let new = (now - bucket.as_of).div_duration_f64(self.interval);
        bucket.permits = (bucket.permits + new).min(self.burst);
        bucket.as_of = now;
        let is_allowed = bucket.permits >= 1.0;
        if is_allowed {
            bucket.permits -= 1.0;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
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
