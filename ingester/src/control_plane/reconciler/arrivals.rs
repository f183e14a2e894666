//! Delays the first placement of a new cluster until its nodes have joined.
//!
//! They join within a moment of each other. Partitions that were placed on the first few would all have to move again.

use std::time::Duration;

use tokio::time::Instant;

/// How long after the last node the next one is waited for.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The most nodes that have been ready so far, and since when.
#[derive(Debug, Default)]
pub(super) struct Arrivals(Option<(usize, Instant)>);

impl Arrivals {
    /// Whether to wait, now that `ready` of the `expected` nodes can take replicas.
    pub(super) fn are_awaited(&mut self, ready: usize, expected: usize, now: Instant) -> bool {
        let last = self.0.filter(|(most, _)| *most >= ready).unwrap_or((ready, now));
        self.0 = Some(last);
        ready < expected && now - last.1 < ARRIVAL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_awaited_until_all_are_there_or_no_more_come() {
        let (mut arrivals, start) = (Arrivals::default(), Instant::now());
        let mut are_awaited =
            |ready, at_s| arrivals.are_awaited(ready, 12, start + Duration::from_secs(at_s));
        assert!(are_awaited(3, 0));
        assert!(are_awaited(11, 4));
        assert!(!are_awaited(12, 4));
        assert!(are_awaited(11, 8));
        assert!(!are_awaited(11, 9));
    }
}
