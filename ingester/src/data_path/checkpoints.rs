//! Decides when each partition writes a checkpoint.
//!
//! A checkpoint rewrites every open chunk that has changed. So the interval and the log grow with its size, which keeps its
//! cost per sample constant. The log's size bounds what a restart replays.
//!
//! Checkpoints are spread over the interval, and written one at a time, because each is in memory twice until it is flushed.
//! One that fails is repeated, or the log would grow forever.

use std::collections::BTreeMap;
use std::time::Duration;

use chassis::Ticker;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::config::Config;
use crate::gate::Gate;
use crate::partitions::{LocalPartition, LocalPartitions};

/// The time between two checks of the logs' sizes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The same while no partition has logged anything since its last checkpoint.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The time after a failed checkpoint, which costs as much as a successful one.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Checkpoints are this much more frequent while disk or memory is short, because each frees some.
const PRESSURE_SPEEDUP: u32 = 4;
/// A checkpoint of new series takes up to this multiple of their log in memory, because RocksDB copies it.
const CHECKPOINT_COPIES: u64 = 4;
/// The interval grows in proportion to checkpoints above this size, which about 25,000 series reach.
const SMALL_BYTES: u64 = 4 << 20;
const INTERVAL_MAX: Duration = Duration::from_secs(10 * 60);
/// The log may grow to this multiple of the last checkpoint.
const LOG_PER_CHECKPOINT: u64 = 2;
/// A replica with other members keeps the log of two intervals.
const LOGS_KEPT: u64 = 2;

pub(crate) struct Checkpointing {
    partitions: LocalPartitions,
    gate: Gate,
    /// The pace of small partitions.
    base: Pace,
    /// Whether a flag sets the interval.
    is_interval_fixed: bool,
    /// Whether a flag sets the size of the log.
    is_log_fixed: bool,
}

/// A checkpoint is due when either limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pace {
    interval: Duration,
    log_bytes: u64,
}

/// The last attempt of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastAttempt {
    /// There was none. The first one is due at this time.
    None(Instant),
    Succeeded(Instant),
    Failed(Instant),
}

/// The last time at which a partition's log grew noticeably. When writes end, a long interval saves nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Activity {
    at: Instant,
    logged_bytes: u64,
}

impl Activity {
    /// Ignores growth by less than a 64th, such as from rules.
    fn after(last: Option<Self>, logged_bytes: u64, now: Instant) -> Self {
        let unchanged = last.filter(|it| logged_bytes <= it.logged_bytes + it.logged_bytes / 64);
        unchanged.unwrap_or(Self { at: now, logged_bytes })
    }
}

impl Checkpointing {
    pub(crate) fn new(config: &Config, partitions: LocalPartitions, gate: Gate) -> Self {
        Self {
            partitions,
            gate,
            base: Pace {
                interval: config.checkpoint_interval(),
                log_bytes: config.checkpoint_log_limit(),
            },
            is_interval_fixed: config.checkpoint_interval_ms != 0,
            is_log_fixed: config.checkpoint_log_bytes != 0,
        }
    }

    pub(crate) async fn run(self, ticker: Ticker) {
        let mut attempts = BTreeMap::new();
        loop {
            let partitions = self.partitions.all();
            attempts.retain(|id, _| partitions.iter().any(|local| local.id == *id));
            let count = u32::try_from(partitions.len()).unwrap_or(u32::MAX).max(1);
            let all_bytes = partitions.iter().map(|local| local.group.checkpoint_bytes()).sum();
            for (place, local) in (1..).zip(&partitions) {
                let pace = self.pace(local.group.checkpoint_bytes(), all_bytes);
                let first = || LastAttempt::None(Instant::now() + pace.interval / count * place);
                let (last, activity) = attempts.entry(local.id).or_insert_with(|| (first(), None));
                let now = Instant::now();
                let logged = local.group.logged_bytes();
                let current = Activity::after(*activity, logged, now);
                *activity = Some(current);
                let has_paused = logged > 0 && now - current.at >= self.base.interval;
                if last.is_due(now, pace.interval, has_paused || self.is_urgent(local, pace)) {
                    *last = checkpoint(local, *last).await;
                    *activity = None;
                }
            }
            let is_idle = partitions.into_iter().all(|local| local.group.logged_bytes() == 0);
            ticker.next(if is_idle { IDLE_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }

    /// The pace of a partition whose last checkpoint had `bytes`. Those of all partitions had `all_bytes`.
    fn pace(&self, bytes: u64, all_bytes: u64) -> Pace {
        let Pace { interval, log_bytes } = self.base;
        let smaller_log_bytes = log_bytes / u64::from(PRESSURE_SPEEDUP);
        if self.gate.is_near() {
            return Pace { interval: interval / PRESSURE_SPEEDUP, log_bytes: smaller_log_bytes };
        }
        // Smaller checkpoints have to begin while there is still room for one of the full size.
        if self.gate.lacks_memory_for(log_bytes.saturating_mul(CHECKPOINT_COPIES)) {
            return Pace { interval, log_bytes: smaller_log_bytes };
        }
        let (spare_memory_bytes, spare_disk_bytes) = self.gate.free_bytes();
        if spare_disk_bytes / (LOGS_KEPT * LOG_PER_CHECKPOINT) < all_bytes {
            return self.base;
        }
        let grown = self.grown(bytes);
        let affordable_bytes = spare_memory_bytes / CHECKPOINT_COPIES;
        Pace { log_bytes: affordable_bytes.clamp(log_bytes, grown.log_bytes), ..grown }
    }

    /// The pace for checkpoints of `bytes` on a node that has room.
    fn grown(&self, bytes: u64) -> Pace {
        let mut pace = self.base;
        if !self.is_interval_fixed {
            let factor = (bytes as f64 / SMALL_BYTES as f64).max(1.0);
            pace.interval = pace.interval.mul_f64(factor).min(INTERVAL_MAX);
        }
        if !self.is_log_fixed {
            pace.log_bytes = pace.log_bytes.max(bytes.saturating_mul(LOG_PER_CHECKPOINT));
        }
        pace
    }

    /// Whether a partition needs a checkpoint before its interval ends.
    fn is_urgent(&self, local: &LocalPartition, pace: Pace) -> bool {
        let logged = local.group.logged_bytes();
        let frees_disk = logged > 0 && local.group.machine().awaits_checkpoint();
        // Writes wait while a checkpoint copies the entries that a remote storage still needs.
        let has_unsent =
            logged >= self.base.log_bytes && unsent_bytes(local) >= self.base.log_bytes;
        logged >= pace.log_bytes || frees_disk || has_unsent
    }
}

/// An estimate of the log since the last checkpoint that the slowest remote storage has not received.
fn unsent_bytes(local: &LocalPartition) -> u64 {
    let head = local.group.machine();
    let Some(sent) = head.forward_positions().0.into_values().min() else { return 0 };
    let applied = head.applied();
    let entries = applied.saturating_sub(local.group.checkpointed_index().unwrap_or_default());
    local.group.logged_bytes() / entries.max(1) * applied.saturating_sub(sent).min(entries)
}

/// Writes a checkpoint if anything was logged since the last one.
async fn checkpoint(local: &LocalPartition, last: LastAttempt) -> LastAttempt {
    let began = Instant::now();
    let bytes = local.group.take_logged_bytes();
    if bytes == 0 {
        // The reconciler reports and restarts a replica that has stopped.
        local.group.purge_idle().await.ok();
        return LastAttempt::Succeeded(began);
    }
    let partition = local.id.0;
    let Err(error) = local.group.checkpoint().await else {
        if matches!(last, LastAttempt::Failed(_)) {
            info!(partition, "checkpointing resumed");
        }
        return LastAttempt::Succeeded(began);
    };
    warn!(partition, %error, "no checkpoint could be taken");
    local.group.return_logged_bytes(bytes);
    LastAttempt::Failed(Instant::now())
}

impl LastAttempt {
    fn is_due(self, now: Instant, interval: Duration, is_urgent: bool) -> bool {
        match self {
            Self::None(due_at) => is_urgent || now >= due_at,
            Self::Succeeded(at) => is_urgent || now >= at + interval,
            Self::Failed(at) => now >= at + RETRY_INTERVAL,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::{Disk, Measure};

    const MIB: u64 = 1 << 20;

    /// A node with four equal partitions.
    #[derive(Debug, Clone, Copy)]
    struct Node {
        free_memory_mib: u64,
        free_disk_mib: u64,
    }

    const ROOMY: Node = Node { free_memory_mib: 8_000, free_disk_mib: 50_000 };

    impl Measure for Node {
        fn disk(&self) -> Option<Disk> {
            Some(Disk { free_bytes: self.free_disk_mib * MIB, total_bytes: 50_000 * MIB })
        }

        fn memory_bytes(&self) -> Option<u64> {
            Some((16_000 - self.free_memory_mib) * MIB)
        }
    }

    /// The interval in seconds, and the size of the log in MiB.
    fn pace(config: &Config, node: Node, checkpoint_mib: u64) -> [u64; 2] {
        let gate = Gate::new(Box::new(node), 17_000 * MIB);
        gate.measure();
        let checkpointing = Checkpointing::new(config, LocalPartitions::default(), gate);
        let pace = checkpointing.pace(checkpoint_mib * MIB, 4 * checkpoint_mib * MIB);
        [pace.interval.as_secs(), pace.log_bytes / MIB]
    }

    #[test]
    fn checkpoints_become_rarer_as_they_grow_but_are_at_most_ten_minutes_apart() {
        let paces = [0, 4, 10, 40, 200].map(|mib| pace(&Config::default(), ROOMY, mib));
        assert_eq!(paces, [[60, 48], [60, 48], [150, 48], [600, 80], [600, 400]]);
    }

    #[test]
    fn a_trickle_after_many_writes_counts_as_a_pause() {
        let start = Instant::now();
        let later = start + Duration::from_secs(1);
        let last = Some(Activity::after(None, 6_400, start));
        assert_eq!(
            [6_500, 6_501].map(|bytes| Activity::after(last, bytes, later).at),
            [start, later]
        );
    }

    #[test]
    fn a_flag_that_is_set_wins() {
        let interval = Config { checkpoint_interval_ms: 60_000, ..Config::default() };
        assert_eq!(pace(&interval, ROOMY, 200), [60, 400]);
        let log = Config { checkpoint_log_bytes: 48 * MIB, ..Config::default() };
        assert_eq!(pace(&log, ROOMY, 200), [600, 48]);
    }

    #[test]
    fn checkpoints_get_smaller_while_there_is_still_memory_for_a_large_one() {
        let with =
            |free_memory_mib| pace(&Config::default(), Node { free_memory_mib, ..ROOMY }, 200);
        assert_eq!([1_700, 800, 190].map(with), [[600, 400], [600, 200], [60, 12]]);
    }

    #[test]
    fn the_log_grows_only_while_the_disk_has_room_for_it() {
        let with = |free_disk_mib| pace(&Config::default(), Node { free_disk_mib, ..ROOMY }, 200);
        assert_eq!([5_300, 5_100, 1_900].map(with), [[600, 400], [60, 48], [15, 12]]);
    }

    #[test]
    fn a_full_log_brings_a_checkpoint_forward_unless_the_last_one_has_failed() {
        let now = Instant::now();
        let interval = Duration::from_secs(60);
        assert!(!LastAttempt::Succeeded(now).is_due(now, interval, false));
        assert!(LastAttempt::Succeeded(now).is_due(now, interval, true));
        assert!(LastAttempt::Succeeded(now).is_due(now + interval, interval, false));
        assert!(!LastAttempt::Failed(now).is_due(now, interval, true));
        assert!(LastAttempt::Failed(now).is_due(now + RETRY_INTERVAL, interval, false));
    }
}
