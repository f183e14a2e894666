//! How many shards a storage needs: as many as the samples of the last seconds would have kept busy, and some for what has
//! piled up. Prometheus reckons the same way.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::metrics::StorageMetrics;
use crate::settings::QueueSettings;

/// Between two looks at the number of shards.
pub(crate) const SIZING_INTERVAL: Duration = Duration::from_secs(10);

/// What the last interval counts against all before it.
const WEIGHT: f64 = 0.2;
/// So much more or less than there are is no reason to change them.
const TOLERANCE: f64 = 0.3;
/// The part of what has piled up that is to be sent in a second.
const CATCH_UP: f64 = 0.05;
/// Nobody takes shards away from a storage that is so far behind.
const DELAY_MAX_S: f64 = 10.0;

/// What the shards of a storage have done since the last resizing.
#[derive(Debug, Default)]
pub(crate) struct Throughput {
    samples: AtomicU64,
    busy_ms: AtomicU64,
}

/// What was seen of one storage.
#[derive(Debug, Default)]
pub(crate) struct Sizing {
    shards_min: usize,
    shards_max: usize,
    queued: u64,
    queued_rate: Rate,
    sent_rate: Rate,
    busy_rate: Rate,
}

/// An average by the second, in which older intervals fade.
#[derive(Debug, Default)]
struct Rate(Option<f64>);

/// What a look at the number of shards goes by.
#[derive(Debug, Clone, Copy)]
struct Load {
    /// Samples that came in a second.
    queued: f64,
    /// Samples that left in a second.
    sent: f64,
    /// Time that requests took, by the second.
    busy: f64,
    /// How much older the last sample that was sent is than the last one that is there.
    delay_s: f64,
}

impl Sizing {
    pub(crate) fn new(queue: &QueueSettings) -> Self {
        Self { shards_min: queue.shards_min, shards_max: queue.shards_max, ..Self::default() }
    }

    pub(crate) fn count_queued(&mut self, samples: usize) {
        self.queued += samples as u64;
    }

    /// How many shards there should be from now on, instead of `shards`.
    pub(crate) fn next(
        &mut self,
        shards: usize,
        throughput: &Throughput,
        metrics: &StorageMetrics,
    ) -> usize {
        let sent = throughput.samples.swap(0, Ordering::Relaxed);
        let busy_ms = throughput.busy_ms.swap(0, Ordering::Relaxed);
        let load = Load {
            queued: self.queued_rate.add(std::mem::take(&mut self.queued)),
            sent: self.sent_rate.add(sent),
            busy: self.busy_rate.add(busy_ms) / 1e3,
            delay_s: metrics.delay_ms() as f64 / 1e3,
        };
        let (desired, next) = load.shards(shards, self.shards_min, self.shards_max);
        metrics.shards_desired.set(desired);
        next
    }
}

impl Throughput {
    /// A shard has taken so long for so many samples.
    pub(crate) fn add(&self, samples: usize, took: Duration) {
        self.samples.fetch_add(samples as u64, Ordering::Relaxed);
        let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.busy_ms.fetch_add(took_ms, Ordering::Relaxed);
    }
}

impl Load {
    /// How many shards are desired, and how many there should be: not every change is worth it.
    fn shards(&self, now: usize, min: usize, max: usize) -> (f64, usize) {
        if self.sent <= 0.0 {
            return (now as f64, now);
        }
        let piled_up = self.delay_s * self.queued;
        let desired = (self.busy / self.sent * (self.queued + CATCH_UP * piled_up)).ceil();
        let is_near = (desired - now as f64).abs() <= TOLERANCE * now as f64;
        let is_behind = self.delay_s > DELAY_MAX_S && desired < now as f64;
        if is_near || is_behind {
            return (desired, now);
        }
        let wanted = (min..=max).find(|count| *count as f64 >= desired);
        (desired, wanted.unwrap_or(max))
    }
}

impl Rate {
    /// Adds what has happened in one interval.
    fn add(&mut self, events: u64) -> f64 {
        let rate = events as f64 / SIZING_INTERVAL.as_secs_f64();
        let rate = self.0.map_or(rate, |before| before + WEIGHT * (rate - before));
        self.0 = Some(rate);
        rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_as_many_shards_as_the_samples_keep_busy() {
        let load = |queued: f64, busy: f64, delay_s| Load { queued, sent: 1_000.0, busy, delay_s };
        for (now, load, expected) in [
            // Each sample takes 3 ms, and 1,000 come in a second.
            (1, load(1_000.0, 3.0, 0.0), 3),
            (3, load(1_000.0, 3.0, 0.0), 3),
            (3, load(1_200.0, 3.0, 0.0), 4),
            // A fifth less is no reason to change.
            (10, load(1_000.0, 8.0, 0.0), 10),
            // What has piled up needs more for a while.
            (3, load(1_000.0, 3.0, 60.0), 12),
            (12, load(1_000.0, 3.0, 20.0), 12),
            (12, load(1_000.0, 3.0, 5.0), 4),
            (3, load(100_000.0, 3.0, 0.0), 50),
            (10, load(1.0, 0.1, 0.0), 2),
        ] {
            assert_eq!(load.shards(now, 2, 50).1, expected, "{now} {load:?}");
        }
        let idle = Load { queued: 5.0, sent: 0.0, busy: 0.0, delay_s: 0.0 };
        assert_eq!(idle.shards(7, 2, 50).1, 7);
    }

    #[test]
    fn older_intervals_fade() {
        let mut rate = Rate::default();
        let rates = [100, 100, 50, 40].map(|events| rate.add(events));
        assert_eq!(rates, [10.0, 10.0, 9.0, 8.0]);
    }
}
