//! Exponential backoff: the delays between attempts.
//!
//! `backon` computes the delays. Jitter comes from [`crate::jitter`] instead, which a simulation can seed.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

use crate::jitter;

/// An endless sequence of growing delays. The caller limits the number of attempts, or their time.
#[derive(Debug)]
pub struct Backoff {
    schedule: ExponentialBuilder,
    /// `None` until the first delay is needed.
    delays: Option<ExponentialBackoff>,
}

impl Backoff {
    /// Delays that start at `min` and double up to `max`.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        let schedule = ExponentialBuilder::new().with_min_delay(min).with_max_delay(max);
        Self { schedule: schedule.without_max_times(), delays: None }
    }

    /// Multiplies delays by `factor` instead of doubling them.
    #[must_use]
    pub const fn with_factor(mut self, factor: f32) -> Self {
        self.schedule = self.schedule.with_factor(factor);
        self
    }

    /// The next delay, without jitter, in whole milliseconds.
    pub fn next_delay(&mut self) -> Duration {
        let delays = self.delays.get_or_insert_with(|| self.schedule.build());
        let delay = delays.next().unwrap_or_default();
        // `backon` multiplies in `f32`, and timers would round its errors up to another millisecond.
        let millis = (delay.as_micros() + 500) / 1_000;
        Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
    }

    /// Sleeps for the next delay, with jitter.
    pub fn sleep(&mut self) -> tokio::time::Sleep {
        tokio::time::sleep(jitter::spread(self.next_delay()))
    }

    /// Starts again at the shortest delay.
    pub fn reset(&mut self) {
        self.delays = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays<const N: usize>(backoff: &mut Backoff) -> [Duration; N] {
        std::array::from_fn(|_| backoff.next_delay())
    }

    #[test]
    fn delays_are_exact_and_grow_up_to_the_limit_until_a_reset() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(50), ms(1_000));
        assert_eq!(delays(&mut backoff), [50, 100, 200, 400, 800, 1_000, 1_000].map(ms));
        backoff.reset();
        assert_eq!(delays(&mut backoff), [50, 100].map(ms));

        let mut backoff = Backoff::new(ms(200), ms(1_000)).with_factor(1.5);
        assert_eq!(delays(&mut backoff), [200, 300, 450, 675, 1_000].map(ms));
    }
}
