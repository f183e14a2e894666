//! What becomes of requests, and what is held of them.

use bytes::Bytes;
use cluster::ha_pairs::HaElection;
use model::TenantId;

use super::*;
use crate::remote_write::Version;

const TIMEOUTS: HaTimeouts =
    HaTimeouts { update: Duration::from_secs(15), failover: Duration::from_secs(30) };
const STORED: Decision = Decision::Stored { covered_ms: None };

fn pair() -> HaPair {
    HaPair { tenant: TenantId::anonymous(), cluster: "a".into() }
}

/// A gateway, and the time that it is.
struct Gateway {
    begun: Instant,
    known: KnownPairs,
}

impl Gateway {
    fn new() -> Self {
        Self { begun: Instant::now(), known: KnownPairs::new(TIMEOUTS, 10_000) }
    }

    fn at(&self, second: u64) -> Instant {
        self.begun + Duration::from_secs(second)
    }

    /// A request of a replica, whose clock shows the seconds since the gateway has begun.
    fn write(&mut self, second: u64, replica: &str) -> Decision {
        self.write_of(second, replica, i64::try_from(second).unwrap() * 1_000)
    }

    fn write_of(&mut self, second: u64, replica: &str, timestamp_ms: i64) -> Decision {
        let (now, replica, timestamp_ms) = (self.at(second), replica.into(), Some(timestamp_ms));
        let decision = self.known.decide(&pair(), &replica, timestamp_ms, now);
        if decision == Decision::Duplicate {
            let (version, body) = (Version::V1, Bytes::from(vec![7; 1_000]));
            let request = HeldRequest { replica, version, body, timestamp_ms, came_at: now };
            self.known.hold(&pair(), request, now);
        }
        decision
    }

    /// What is reported to the leader: replicas, and for how many seconds they have been silent.
    fn due(&mut self, second: u64) -> Vec<(String, u64)> {
        let sightings = self.known.take_due(self.at(second));
        let replicas = sightings.iter().flat_map(|sighting| &sighting.replicas);
        let mut due: Vec<_> =
            replicas.map(|replica| (replica.name.to_string(), replica.ago.as_secs())).collect();
        due.sort();
        due
    }

    /// Has the leader say that a replica is elected, which it has heard `silence` seconds ago. Returns the times of requests that
    /// have to be stored.
    fn learn(&mut self, second: u64, (replica, term): (&str, u64), silence: u64) -> Vec<i64> {
        let covered_ms = (term > 1).then_some(20_000);
        let election = HaElection { replica: replica.into(), term, since_ms: 0, covered_ms };
        let silence = Duration::from_secs(silence);
        let status = HaPairStatus { election, silence, newest_ms: None };
        let (sent_at, sightings) = (self.at(second), self.known.take_all(self.at(second)));
        let recoveries = self.known.learn(&sightings, vec![Some(status)], sent_at);
        let requests = recoveries.into_iter().flat_map(|recovery| recovery.requests);
        requests.filter_map(|request| request.timestamp_ms).collect()
    }
}

impl KnownPairs {
    /// A report of all pairs, due or not.
    fn take_all(&self, now: Instant) -> Vec<HaSighting> {
        self.pairs.iter().map(|(pair, known)| known.sighting(pair, now)).collect()
    }
}

#[test]
fn a_request_is_stored_as_long_as_its_replica_is_surely_elected() {
    let mut gateway = Gateway::new();
    assert_eq!(gateway.write(0, "r1"), Decision::Waits, "nobody knows the pair");
    assert_eq!(gateway.due(0), [("r1".to_owned(), 0)]);
    gateway.learn(0, ("r1", 1), 0);
    assert_eq!([gateway.write(1, "r1"), gateway.write(2, "r2")], [STORED, Decision::Duplicate]);
    assert_eq!(gateway.due(14), [], "that is early enough in a second");
    assert_eq!(gateway.due(15), [("r1".to_owned(), 14), ("r2".to_owned(), 13)]);
    // That report gets lost. The leader may elect another one soon.
    assert_eq!(gateway.write(22, "r1"), STORED);
    assert_eq!(gateway.write(23, "r1"), Decision::Waits);
    gateway.learn(23, ("r1", 1), 0);
    assert_eq!(gateway.write(23, "r1"), STORED);
    // The leader does not answer.
    gateway.known.learn_error(&HaPairsError::Away(String::new()), gateway.at(60));
    assert_eq!([gateway.write(99, "r1"), gateway.write(99, "r2")], [STORED, Decision::Duplicate]);
    gateway.learn(100, ("r2", 2), 0);
    assert_eq!(gateway.write(100, "r1"), Decision::Duplicate);
}

#[test]
fn the_leader_is_asked_every_second_once_the_silence_is_over() {
    let mut gateway = Gateway::new();
    gateway.write(0, "r2");
    gateway.learn(0, ("r1", 1), 12);
    gateway.write(1, "r2");
    assert_eq!([gateway.due(17), gateway.due(18)].map(|due| due.len()), [1, 1], "15 s have passed");
    gateway.learn(17, ("r1", 1), 29);
    gateway.write(17, "r2");
    assert_eq!([gateway.due(17).len(), gateway.due(18).len()], [0, 1]);
}

#[test]
fn what_is_missing_is_stored_when_another_replica_takes_over() {
    let mut gateway = Gateway::new();
    gateway.write(0, "r1");
    gateway.learn(0, ("r1", 1), 0);
    for second in 1..60 {
        gateway.write(second, "r2");
        gateway.write(second, "r3");
        // The first one falls silent.
        let newest_ms = i64::try_from(second.min(55)).unwrap() * 1_000;
        gateway.known.note_stored(&pair(), Some(newest_ms));
    }
    assert_eq!(gateway.known.held_bytes(), 10_000 / 1_128 * 1_128, "there is room for so many");
    let recovered = gateway.learn(60, ("r2", 2), 0);
    assert_eq!(recovered, [56_000, 57_000, 58_000, 59_000]);
    assert_eq!(gateway.write(61, "r2"), Decision::Waits, "samples come in order");
    gateway.known.end_recovery(&pair());
    assert_eq!(gateway.write(61, "r2"), Decision::Stored { covered_ms: Some(20_000) });
    assert_eq!(gateway.write(1_000, "r2"), Decision::Waits);
    gateway.learn(1_000, ("r2", 2), 0);
    assert_eq!(gateway.write(1_000, "r2"), STORED, "nothing can overlap any more");
}

#[test]
fn only_what_is_newer_than_the_stored_samples_is_held_whatever_clocks_show() {
    for (ahead_ms, held) in [(-60_000, 0), (0, 4), (60_000, 8)] {
        let mut gateway = Gateway::new();
        gateway.write(0, "r1");
        gateway.learn(0, ("r1", 1), 0);
        for second in 1..=100_u32 {
            let timestamp_ms = i64::from(second) * 1_000;
            gateway.known.note_stored(&pair(), Some(timestamp_ms - 5_000));
            if second % 4 == 0 {
                gateway.write_of(second.into(), "r2", timestamp_ms + ahead_ms);
            }
        }
        let count = gateway.known.held_bytes() / 1_128;
        assert_eq!(count, held, "{ahead_ms} ms ahead");
    }
}

#[test]
fn without_the_leader_the_last_election_holds() {
    let mut gateway = Gateway::new();
    let alone = |gateway: &Gateway, replica: &str| {
        gateway.known.decide_alone(&pair(), &replica.into(), None)
    };
    gateway.write(0, "r1");
    assert_eq!(alone(&gateway, "r1"), None);
    gateway.learn(0, ("r1", 1), 0);
    assert_eq!(
        [alone(&gateway, "r1"), alone(&gateway, "r2")],
        [Some(STORED), Some(Decision::Duplicate)]
    );
}

/// A gateway that has refused `r2`, because it has heard neither `r1` nor the leader for the failover timeout.
fn with_pending_failover() -> Gateway {
    let mut gateway = Gateway::new();
    gateway.write(0, "r2");
    gateway.learn(0, ("r1", 1), 0);
    gateway.known.learn_error(&HaPairsError::Away(String::new()), gateway.at(15));
    assert_eq!(gateway.write(29, "r2"), Decision::Duplicate);
    assert_eq!(gateway.write(30, "r2"), Decision::FailoverPending);
    gateway
}

#[test]
fn a_standby_retries_until_it_is_elected_and_its_acknowledged_requests_are_kept() {
    let mut gateway = with_pending_failover();
    for silence in [0, 10, 29] {
        gateway.learn(400 + silence, ("r1", 1), silence);
        assert_eq!(gateway.write(400 + silence, "r2"), Decision::FailoverPending);
    }
    assert_eq!(gateway.learn(430, ("r2", 2), 0), [29_000]);
    assert_eq!(gateway.write(431, "r1"), Decision::Duplicate);
}

#[test]
fn a_standby_is_acknowledged_again_once_any_gateway_hears_the_elected_replica() {
    let mut same = with_pending_failover();
    assert_eq!([same.write(40, "r1"), same.write(69, "r2")], [STORED, Decision::Duplicate]);
    assert_eq!(same.write(70, "r2"), Decision::FailoverPending);

    let mut other = with_pending_failover();
    other.learn(100, ("r1", 1), 0);
    other.learn(115, ("r1", 1), 1);
    assert_eq!(other.write(116, "r2"), Decision::Duplicate);
}

#[test]
fn a_cluster_that_does_not_know_pairs_stores_everything_as_it_is() {
    let mut gateway = Gateway::new();
    gateway.write(0, "r1");
    gateway.known.learn_error(&HaPairsError::Unsupported(String::new()), gateway.at(0));
    assert_eq!(gateway.write(1, "r1"), Decision::StoredUnchanged);
    assert_eq!(gateway.write(15, "r1"), Decision::Waits, "it may have been upgraded");
}

#[test]
fn there_is_room_for_so_many_pairs() {
    let mut gateway = Gateway::new();
    gateway.write(0, "r1");
    let sightings = gateway.known.take_due(gateway.at(0));
    gateway.known.learn(&sightings, vec![None], gateway.at(0));
    assert_eq!(
        [gateway.write(1, "r1"), gateway.write(15, "r1")],
        [Decision::Refused, Decision::Waits]
    );
    for cluster in 0..PAIRS_MAX {
        let pair = HaPair { tenant: TenantId::anonymous(), cluster: cluster.to_string().into() };
        gateway.known.decide(&pair, &"r1".into(), None, gateway.at(20));
    }
    assert_eq!(gateway.known.pairs.len(), PAIRS_MAX);
    assert_eq!(gateway.known.take_due(gateway.at(21)).len(), SIGHTINGS_MAX);
    let other = HaPair { tenant: TenantId::new("other").unwrap(), ..pair() };
    let other = |gateway: &mut Gateway, second| {
        gateway.known.decide(&other, &"r1".into(), None, gateway.at(second))
    };
    assert_eq!(other(&mut gateway, 21), Decision::Waits, "its samples are not refused for good");
    assert_eq!(gateway.known.pairs.len(), PAIRS_MAX);
    gateway.known.take_due(gateway.at(60));
    assert_eq!(other(&mut gateway, 60), Decision::Waits);
    assert_eq!(gateway.known.pairs.len(), 1, "nobody was elected for the others");
}
