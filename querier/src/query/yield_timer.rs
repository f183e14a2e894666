//! When a query that has been computing for a while lets others run.
//!
//! Everything that a query waits for may be there already, so it has to yield by itself. But a yield makes the
//! runtime wake another thread to look for work, which takes longer than most small queries. So it yields after
//! some time, not after each step.

use std::time::Duration;

use tokio::time::Instant;

/// How long a query computes before it yields.
const YIELD_AFTER: Duration = Duration::from_micros(100);

/// Measures the time since the last yield.
#[derive(Debug)]
pub(crate) struct YieldTimer(Instant);

impl YieldTimer {
    /// Starts to measure.
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// Call it between two steps of the work: it yields if that is due.
    pub(crate) async fn yield_if_due(&mut self) {
        if self.0.elapsed() >= YIELD_AFTER {
            tokio::task::yield_now().await;
            *self = Self::start();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_long_work_yields() {
        let mut timer = YieldTimer::start();
        assert!(timer.yield_if_due().now_or_never().is_some());
        tokio::time::advance(YIELD_AFTER).await;
        assert!(timer.yield_if_due().now_or_never().is_none());
        timer.yield_if_due().await;
        assert!(timer.yield_if_due().now_or_never().is_some());
    }
}
