//! Whether and when a call that failed is made again.
//!
//! Two things keep repeated calls from making an outage worse: a client may repeat only a part of what
//! it calls ([`RetryBudget`]), and a node that was lost is left alone for a while ([`CircuitBreaker`]).

use std::sync::Arc;
use std::time::Duration;

use chassis::Backoff;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::topology::{PartitionReplicas, Topology};

/// Repeated calls that may come at once, without any call that succeeded before.
const RETRIES_MAX: f64 = 64.0;
/// Repeated calls that one successful call earns.
const RETRIES_EARNED: f64 = 0.1;

/// How long the breaker of a node stays open after it was lost once; each further time twice as long.
const OPEN_MIN: Duration = Duration::from_millis(50);
/// The longest that it stays open, after which one call finds out whether the node is back.
const OPEN_MAX: Duration = Duration::from_secs(2);

/// Calls that may be repeated. Where most calls fail, repeating all of them would only add load.
#[derive(Debug)]
pub(super) struct RetryBudget(Mutex<f64>);

/// Keeps calls away from a node that was lost, longer each time.
#[derive(Debug, Default)]
pub(super) struct CircuitBreaker(Mutex<Option<Tripped>>);

/// A node that was lost.
#[derive(Debug)]
struct Tripped {
    backoff: Backoff,
    open_for: Duration,
    open_until: Instant,
    /// What was known of the cluster then.
    topology: Arc<Topology>,
}

impl RetryBudget {
    /// A full one.
    pub(super) const fn new() -> Self {
        Self(Mutex::new(RETRIES_MAX))
    }

    /// Notes a call that succeeded.
    pub(super) fn earn(&self) {
        let mut left = self.0.lock();
        *left = (*left + RETRIES_EARNED).min(RETRIES_MAX);
    }

    /// Whether one more call may be repeated.
    pub(super) fn spend(&self) -> bool {
        let mut left = self.0.lock();
        let is_enough = *left >= 1.0;
        if is_enough {
            *left -= 1.0;
        }
        is_enough
    }
}

impl CircuitBreaker {
    /// Whether the node is worth a call again.
    pub(super) fn lets_through(&self, now: Instant) -> bool {
        self.0.lock().as_ref().is_none_or(|tripped| tripped.open_until <= now)
    }

    /// Whether whoever leads the partition of `place` has come to do so since the node was lost. If that
    /// is the node itself, it is back.
    pub(super) fn tripped_before_election(&self, place: &PartitionReplicas) -> bool {
        let tripped = self.0.lock();
        let before = tripped.as_ref().and_then(|tripped| tripped.topology.partition(place.id));
        before.is_some_and(|before| place.has_elected_since(before))
    }

    /// Notes that the node was lost while the cluster looked like `topology`. Calls that are lost together count once, and
    /// it rests from the last of them: a node that is silent may lose its partitions one after the other, and is not to
    /// be asked who leads the last of them before those have been who answer.
    pub(super) fn trip(&self, now: Instant, topology: Arc<Topology>) {
        let mut breaker = self.0.lock();
        let (mut backoff, still_open_for) = match breaker.take() {
            Some(tripped) => {
                (tripped.backoff, (now < tripped.open_until).then_some(tripped.open_for))
            }
            None => (Backoff::new(OPEN_MIN, OPEN_MAX), None),
        };
        let open_for = still_open_for.unwrap_or_else(|| backoff.next_delay());
        *breaker = Some(Tripped { backoff, open_for, open_until: now + open_for, topology });
    }

    /// Notes that the node has answered.
    pub(super) fn reset(&self) {
        self.0.lock().take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_call_in_ten_may_be_repeated() {
        let budget = RetryBudget::new();
        let repeated = (0..1_000).filter(|_| budget.spend()).count();
        assert_eq!(repeated, 64);
        let mut repeated = 0;
        for _ in 0..1_000 {
            budget.earn();
            repeated += usize::from(budget.spend());
        }
        assert!((95..=100).contains(&repeated), "{repeated}");
    }

    #[test]
    fn a_node_rests_longer_each_time_it_is_lost() {
        let (breaker, mut now) = (CircuitBreaker::default(), Instant::now());
        assert!(breaker.lets_through(now));
        let length = |now: &mut Instant| {
            // Several calls were on their way.
            (0..9).for_each(|_| breaker.trip(*now, Arc::default()));
            let begun = *now;
            while !breaker.lets_through(*now) {
                *now += Duration::from_millis(10);
            }
            now.duration_since(begun).as_millis()
        };
        let lengths: Vec<u128> = (0..8).map(|_| length(&mut now)).collect();
        assert_eq!(lengths, [50, 100, 200, 400, 800, 1600, 2000, 2000]);
        breaker.reset();
        breaker.trip(now, Arc::default());
        assert!(breaker.lets_through(now + OPEN_MIN));
    }

    #[test]
    fn a_node_rests_from_the_last_call_that_was_lost() {
        let (breaker, first) = (CircuitBreaker::default(), Instant::now());
        let last = first + OPEN_MIN / 2;
        for tripped in [first, last] {
            breaker.trip(tripped, Arc::default());
        }
        assert!(!breaker.lets_through(first + OPEN_MIN));
        assert!(breaker.lets_through(last + OPEN_MIN), "they count once");
    }
}
