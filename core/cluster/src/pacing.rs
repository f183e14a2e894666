//! Paces writes, so that concurrent requests share messages, log entries and syncs.
//!
//! ```text
//!  clock   ├──────────── round ────────────┤
//!  gateway  holds requests         ▲ sends them
//!  leader   holds frames                   ▲ proposes them
//! ```
//!
//! A request makes every leader commit an entry, whatever its size, so larger clusters have longer rounds. Rounds end at
//! multiples of their length on the wall clock: leaders then propose together, and a follower syncs once for all of them.
//! Waits are measured with the monotonic clock and last one round at most, so a wrong clock only costs that sharing.
//!
//! The gateway chooses the round, and sends it with each frame ([`Destination::round_ms`]). Frames that it has held get half a
//! round, which ends at the same instant unless they are late. So a write waits one and a half rounds at most.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::{Clock, TimestampMs};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::client::Destination;

/// What each node beyond the second adds to a round.
const ROUND_MS_PER_NODE: u64 = 8;
/// The longest round, whatever a flag or a peer says.
const ROUND_MS_MAX: u32 = 1_000;
/// A request of this size times the square of the nodes does not wait: about 1,300 samples on 3 nodes, and 20,000 on 12.
const LARGE_BYTES_PER_NODE_SQUARED: usize = 1_536;
/// A request of this size does not wait in any cluster.
const LARGE_BYTES_MAX: usize = 1 << 20;

/// Decides when writes leave a gateway or a leader.
#[derive(Debug, Default)]
pub struct Pacer {
    /// When the latest write has left, or will.
    last: Option<Instant>,
}

/// Paces the requests of one client.
#[derive(Debug)]
pub(crate) struct RequestPacer {
    clock: Arc<dyn Clock>,
    wait_ms_max: u64,
    pacer: Mutex<Pacer>,
}

impl Pacer {
    /// When a write that arrives at `clock_ms` leaves: at the next multiple of `round_ms`, or with writes that already wait.
    /// `None` is at once, if `round_ms` is 0 or no write has left for `quiet_rounds`.
    pub fn due(
        &mut self,
        clock_ms: TimestampMs,
        round_ms: u32,
        quiet_rounds: u32,
    ) -> Option<Instant> {
        if round_ms == 0 {
            return None;
        }
        let (now, round_ms) = (Instant::now(), round_ms.min(ROUND_MS_MAX));
        let round = Duration::from_millis(round_ms.into());
        let Some(last) = self.last.filter(|last| now < *last + round * quiet_rounds) else {
            self.last = Some(now);
            return None;
        };
        if last <= now || last > now + round {
            let past = Duration::from_millis(clock_ms.rem_euclid(round_ms.into()).unsigned_abs());
            self.last = Some(now + round.saturating_sub(past));
        }
        self.last
    }
}

impl RequestPacer {
    pub(crate) fn new(clock: Arc<dyn Clock>, wait_ms_max: u64) -> Self {
        Self { clock, wait_ms_max, pacer: Mutex::default() }
    }

    /// Waits until the frames of a request to a cluster of `nodes` are due, and sets their round. A request whose caller has
    /// set a round is left alone.
    pub(crate) async fn hold(&self, frames: &mut [(Destination, Bytes)], nodes: usize) {
        if frames.iter().any(|(to, _)| to.round_ms.is_some()) {
            return;
        }
        let bytes = frames.iter().map(|(_, frame)| frame.len()).sum();
        let mut round_ms = choose_round_ms(nodes, bytes, self.wait_ms_max);
        // A quarter of a round ahead of the leaders, for the network and for clock skew.
        let clock_ms = self.clock.now_ms().saturating_add((round_ms / 4).into());
        let due = self.pacer.lock().due(clock_ms, round_ms, 1);
        if let Some(due) = due {
            sleep_until(due).await;
            round_ms /= 2;
        }
        for (to, _) in frames {
            to.round_ms = Some(round_ms);
        }
    }
}

/// The round for a request of `bytes`: a multiple of 4, and 0 if it does not wait.
fn choose_round_ms(nodes: usize, bytes: usize, wait_ms_max: u64) -> u32 {
    let large_bytes = nodes.saturating_pow(2).saturating_mul(LARGE_BYTES_PER_NODE_SQUARED);
    if bytes >= large_bytes.min(LARGE_BYTES_MAX) {
        return 0;
    }
    let round_ms = (nodes.saturating_sub(2) as u64 * ROUND_MS_PER_NODE).min(wait_ms_max / 6 * 4);
    u32::try_from(round_ms).unwrap_or(ROUND_MS_MAX).min(ROUND_MS_MAX)
}

#[cfg(test)]
mod tests;
