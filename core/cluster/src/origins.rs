//! Finds distinct inputs that write the same series through different gateways.
//!
//! Each gateway sends a small sample of its input to the leader of the meta group, as hashes. The leader compares them in
//! memory. Nothing is replicated: a new leader starts without samples, which only delays a warning.

use model::TimestampMs;
use model::recent_map::RecentMap;
pub use proto::ha_pairs::OriginSample;

/// The size of a generation of the table: about 100,000 keys.
const TABLE_BYTES_MAX: usize = 8 << 20;

/// The latest origin of each recent key, and the one before it.
#[derive(Debug, Default)]
pub struct OriginTable(RecentMap<(OriginSpan, Option<OriginSpan>), TABLE_BYTES_MAX>);

/// The time during which an origin is known to have written.
#[derive(Debug, Clone, Copy)]
struct OriginSpan {
    origin: u64,
    gateway: u64,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
}

impl OriginTable {
    /// Records the samples of a gateway. Returns the keys that another origin has written at the same time, through another
    /// gateway. An origin that follows another one, as after a restart, is no conflict.
    pub fn compare(&mut self, gateway: u64, samples: &[OriginSample]) -> Vec<u64> {
        samples.iter().filter(|sample| self.record(gateway, **sample)).map(|it| it.key).collect()
    }

    fn record(
        &mut self,
        gateway: u64,
        OriginSample { key, origin, timestamp_ms }: OriginSample,
    ) -> bool {
        let (latest, previous) = self.0.get(key).copied().unzip();
        let known = [latest, previous.flatten()].into_iter().flatten();
        let mut own = OriginSpan { origin, gateway, first_ms: timestamp_ms, last_ms: timestamp_ms };
        if let Some(span) = known.clone().find(|it| it.origin == origin) {
            own.first_ms = own.first_ms.min(span.first_ms);
            own.last_ms = own.last_ms.max(span.last_ms);
        }
        let other = known.clone().find(|it| it.origin != origin);
        self.0.insert(key, (own, other), 0);
        // Only a change of the origin counts, so that a conflict ends when one of them stops.
        latest.is_some_and(|it| {
            let overlaps = it.first_ms <= own.last_ms && own.first_ms <= it.last_ms;
            it.origin != origin && it.gateway != gateway && overlaps
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The positions of the conflicts among samples of one key, each with its gateway, origin and timestamp.
    fn conflicts(samples: &[(u64, u64, TimestampMs)]) -> Vec<usize> {
        let mut table = OriginTable::default();
        let conflicts = samples.iter().enumerate().filter(|(_, (gateway, origin, time))| {
            let sample = OriginSample { key: 7, origin: *origin, timestamp_ms: *time };
            table.compare(*gateway, &[sample]) == [7]
        });
        conflicts.map(|(position, _)| position).collect()
    }

    #[test]
    fn origins_conflict_while_they_write_at_the_same_time_through_different_gateways() {
        assert_eq!(conflicts(&[(1, 1, 10), (2, 2, 10)]), [1]);
        assert_eq!(
            conflicts(&[(1, 1, 10), (2, 2, 20), (1, 1, 30), (2, 2, 40), (2, 2, 50)]),
            [2, 3]
        );
    }

    #[test]
    fn restarts_late_retries_and_load_balancers_cause_no_conflict() {
        assert!(
            conflicts(&[(1, 1, 10), (1, 1, 20), (2, 2, 30), (1, 1, 20), (2, 2, 40)]).is_empty()
        );
        assert!(conflicts(&[(1, 1, 10), (2, 1, 10), (1, 1, 20)]).is_empty());
        assert!(conflicts(&[(1, 1, 10), (1, 2, 10)]).is_empty(), "the gateway sees both itself");
    }
}
