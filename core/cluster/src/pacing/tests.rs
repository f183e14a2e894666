//! When writes leave a gateway and a leader, on a paused clock.

use std::collections::BTreeSet;

use futures::future::join_all;
use model::PartitionId;
use proptest::prelude::{prop, prop_assert, proptest};

use super::*;

const TO: Destination = Destination {
    partition: PartitionId(0),
    generation: 1,
    epoch: 1,
    newest_ms: None,
    covered_ms: None,
    round_ms: None,
    uses_reserve: false,
    is_own: false,
};

/// Shows 0 at its instant, and follows the paused clock.
#[derive(Debug)]
struct Elapsed(Instant);

impl Clock for Elapsed {
    fn now_ms(&self) -> TimestampMs {
        self.0.elapsed().as_millis().try_into().unwrap()
    }
}

/// When requests that arrive at `arrivals_ms` leave the gateway and the leader, on 12 nodes. The leader's clock is ahead by
/// `skew_ms`.
fn departures(to: Destination, arrivals_ms: &[u64], skew_ms: i64) -> Vec<(i64, i64)> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let start = Instant::now();
        let (clock, leader) = (Elapsed(start), Mutex::new(Pacer::default()));
        let gateway = RequestPacer::new(Arc::new(Elapsed(start)), 150);
        let (clock, leader, gateway) = (&clock, &leader, &gateway);
        let write = |at_ms: u64| async move {
            sleep_until(start + Duration::from_millis(at_ms)).await;
            let mut frames = [(to, Bytes::new())];
            gateway.hold(&mut frames, 12).await;
            let sent_ms = clock.now_ms();
            let due = leader.lock().due(sent_ms + skew_ms, frames[0].0.round_ms.unwrap(), 2);
            if let Some(due) = due {
                sleep_until(due).await;
            }
            (sent_ms, clock.now_ms())
        };
        join_all(arrivals_ms.iter().copied().map(write)).await
    })
}

#[test]
fn rounds_grow_with_the_cluster_up_to_two_thirds_of_the_limit() {
    let rounds = |wait_ms_max| [1, 3, 12, 100].map(|nodes| choose_round_ms(nodes, 1, wait_ms_max));
    assert_eq!(rounds(150), [0, 8, 80, 100]);
    assert_eq!(rounds(20), [0, 8, 12, 12]);
    assert_eq!(rounds(0), [0; 4]);
}

#[test]
fn large_requests_do_not_wait() {
    let waits = |bytes| [3, 12, 100].map(|nodes| choose_round_ms(nodes, bytes, 150) > 0);
    assert_eq!(waits(2_000 * 8), [false, true, true]);
    assert_eq!(waits(25_000 * 10), [false, false, true]);
    assert_eq!(waits(LARGE_BYTES_MAX), [false; 3]);
}

#[test]
fn the_first_write_after_a_quiet_interval_leaves_at_once_and_others_share_a_round() {
    let expected = [(5, 5), (60, 80), (60, 80), (140, 160), (500, 500)];
    assert_eq!(departures(TO, &[5, 10, 50, 70, 500], 0), expected);
}

#[test]
fn urgent_writes_do_not_wait() {
    let urgent = Destination { round_ms: Some(0), ..TO };
    assert_eq!(departures(urgent, &[5, 6, 7], 0), [(5, 5), (6, 6), (7, 7)]);
}

#[test]
fn a_steady_load_has_one_proposal_per_round_despite_some_skew() {
    let arrivals_ms: Vec<u64> = (0..780).step_by(3).collect();
    for skew_ms in [-15, 0, 15] {
        let left = departures(TO, &arrivals_ms, skew_ms);
        let proposals: BTreeSet<i64> = left.into_iter().map(|(_, at_ms)| at_ms).collect();
        assert_eq!(proposals.len(), 11, "the first write and ten rounds: {proposals:?}");
    }
}

proptest! {
    #[test]
    fn no_write_waits_longer_than_one_and_a_half_rounds(
        arrivals_ms in prop::collection::vec(0..1_000_u64, 0..40),
        skew_ms in -5_000..5_000_i64,
    ) {
        let left = departures(TO, &arrivals_ms, skew_ms);
        for (at_ms, (_, proposed_ms)) in arrivals_ms.into_iter().zip(left) {
            prop_assert!(proposed_ms.unsigned_abs() - at_ms <= 120);
        }
    }
}
