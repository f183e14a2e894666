//! Decides whether small frames wait briefly for those of the next request.
//!
//! A log entry costs syncs and messages regardless of its size, so small frames are much cheaper when they share one.
//! Waiting pays only if another batch is likely to arrive in time, which is predicted from the last arrivals. Clients that
//! wait for each response cannot send while their batches are unanswered. So nothing waits once as many batches are
//! unanswered as at any recent time, and a single such client is never delayed.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The longest wait. Timers round up by a millisecond at most.
pub(super) const LINGER: Duration = Duration::from_millis(9);
/// The average size up to which the frames of a batch are small: about 200 samples.
const SMALL_FRAME_BYTES: usize = 2 << 10;
/// Arrivals that are remembered.
const HISTORY: usize = 16;
/// How many of them must have been close to their predecessor.
const CLOSE_MIN: usize = HISTORY / 4;
/// With this many unanswered batches, the limit on entries in flight combines enough frames.
const UNANSWERED_MAX: usize = 16;

/// The recent arrivals of batches at a node.
#[derive(Debug, Default)]
pub(super) struct Linger(VecDeque<Arrival>);

#[derive(Debug)]
struct Arrival {
    at: Instant,
    /// Unanswered batches, this one included.
    unanswered: usize,
    /// It came within [`LINGER`] of the previous one, and while another batch was unanswered.
    is_close: bool,
}

impl Linger {
    /// Records a batch whose frames have `frame_bytes` on average, and returns whether it should wait. `unanswered`
    /// includes the batch.
    pub(super) fn arrive(&mut self, at: Instant, frame_bytes: usize, unanswered: usize) -> bool {
        let is_close = unanswered > 1 && self.0.back().is_some_and(|last| at <= last.at + LINGER);
        if self.0.len() == HISTORY {
            self.0.pop_front();
        }
        self.0.push_back(Arrival { at, unanswered, is_close });
        frame_bytes <= SMALL_FRAME_BYTES
            && unanswered < UNANSWERED_MAX
            && self.0.iter().any(|arrival| arrival.unanswered > unanswered)
            && self.0.iter().filter(|arrival| arrival.is_close).count() >= CLOSE_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The decisions in the last of many repetitions of `arrivals`: milliseconds since the last one, and unanswered batches.
    fn decisions(frame_bytes: usize, arrivals: &[(u64, usize)]) -> Vec<bool> {
        let (mut linger, mut now) = (Linger::default(), Instant::now());
        let mut decisions = Vec::new();
        for _ in 0..HISTORY {
            decisions.clear();
            for (gap_ms, unanswered) in arrivals {
                now += Duration::from_millis(*gap_ms);
                decisions.push(linger.arrive(now, frame_bytes, *unanswered));
            }
        }
        decisions
    }

    #[test]
    fn small_frames_wait_until_the_usual_number_of_batches_has_arrived() {
        let bursts = [(40, 1), (3, 2), (3, 3)];
        assert_eq!(decisions(SMALL_FRAME_BYTES, &bursts), [true, true, false]);
        assert_eq!(decisions(SMALL_FRAME_BYTES + 1, &bursts), [false; 3]);
    }

    #[test]
    fn a_single_client_that_waits_for_each_response_is_not_delayed() {
        assert_eq!(decisions(100, &[(1, 1)]), [false]);
    }

    #[test]
    fn nothing_waits_if_the_next_batch_would_come_too_late() {
        assert_eq!(decisions(100, &[(17, 1), (17, 2)]), [false; 2]);
    }

    #[test]
    fn a_busy_node_does_not_wait() {
        assert_eq!(decisions(100, &[(1, UNANSWERED_MAX), (1, UNANSWERED_MAX + 1)]), [false; 2]);
    }
}
