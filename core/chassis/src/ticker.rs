//! Common instants for the periodic checks of a process.
//!
//! Waking a thread costs more than most checks do. Checks that wait for a tick run in the same wake-up, however many there
//! are. Work that calls other nodes uses [`crate::jitter`] instead.

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Ticks at the multiples of a period, counted from the start of the process.
#[derive(Debug, Clone, Copy)]
pub struct Ticker {
    origin: Instant,
}

impl Ticker {
    pub(crate) fn start() -> Self {
        Self { origin: Instant::now() }
    }

    /// Completes at the next multiple of `period`, which is at most `period` from now.
    pub fn next(self, period: Duration) -> Sleep {
        let now = Instant::now();
        let past_ns = (now - self.origin).as_nanos() % period.as_nanos().max(1);
        sleep_until(now + (period - Duration::from_nanos(u64::try_from(past_ns).unwrap_or(0))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn checks_that_start_at_different_times_wake_together() {
        let ticker = Ticker::start();
        let wake_ups = async |start_ms, period_ms| {
            tokio::time::sleep(Duration::from_millis(start_ms)).await;
            let mut at_ms = Vec::new();
            while at_ms.len() < 3 {
                ticker.next(Duration::from_millis(period_ms)).await;
                at_ms.push(ticker.origin.elapsed().as_millis());
            }
            at_ms
        };
        let (often, seldom) = tokio::join!(wake_ups(130, 500), wake_ups(770, 1_000));
        assert_eq!((often, seldom), (vec![500, 1_000, 1_500], vec![1_000, 2_000, 3_000]));
    }
}
