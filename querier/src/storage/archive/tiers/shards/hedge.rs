//! Decides when a peer is late, so that its shards also run in this process.
//!
//! All queriers have equal shares, so the time of the local shards is the estimate for the others. Keep-alive pings cannot
//! replace this: they start only after the TLS handshake, and a peer whose disk hangs still responds to them.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The least delay. It covers a new connection and a few requests to the object store.
const DELAY_MIN: Duration = Duration::from_secs(1);

/// The delay is at least the remaining time divided by this: a query with a long timeout can wait for a peer's cold cache.
const TIMEOUT_DIVISOR: u32 = 100;

/// The delay is at least this multiple of the time that the local shards took.
const LOCAL_TIME_FACTOR: u32 = 2;

/// The progress of the shards of one fragment that the others are compared with.
#[derive(Debug)]
pub(super) struct Hedge {
    /// Without local shards, the first shard that ends on any peer is the estimate.
    has_local: bool,
    /// How many shards have yet to end before there is an estimate.
    pending: watch::Sender<usize>,
}

impl Hedge {
    /// For a fragment of which `local` shards are assigned to this process.
    pub(super) fn new(local: usize) -> Self {
        Self { has_local: local > 0, pending: watch::Sender::new(local.max(1)) }
    }

    pub(super) fn shard_ended(&self, is_local: bool) {
        if is_local || !self.has_local {
            self.pending.send_modify(|pending| *pending = pending.saturating_sub(1));
        }
    }

    /// Returns when a shard that starts now is late, in a query that has `remaining` time.
    pub(super) async fn wait(&self, remaining: Duration) {
        let (started, mut pending) = (Instant::now(), self.pending.subscribe());
        // Cannot fail, because `self` holds the sender.
        drop(pending.wait_for(|pending| *pending == 0).await);
        let floor = DELAY_MIN.max(remaining / TIMEOUT_DIVISOR);
        sleep(floor.max(started.elapsed() * LOCAL_TIME_FACTOR)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many seconds a peer is late, if one remote shard ends at once and each of `local` shards takes `each_s`.
    async fn late_after_s(local: usize, each_s: u64, remaining_s: u64) -> u64 {
        let (hedge, started) = (Hedge::new(local), Instant::now());
        let shards = async {
            hedge.shard_ended(false);
            for _ in 0..local {
                tokio::time::advance(Duration::from_secs(each_s)).await;
                hedge.shard_ended(true);
            }
        };
        futures::future::join(hedge.wait(Duration::from_secs(remaining_s)), shards).await;
        started.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_follows_the_local_shards_and_has_a_floor() {
        assert_eq!(late_after_s(2, 5, 120).await, 30);
        assert_eq!(late_after_s(2, 0, 20).await, 1);
        assert_eq!(late_after_s(2, 0, 600).await, 6);
        assert_eq!(late_after_s(0, 0, 20).await, 1);
    }
}
