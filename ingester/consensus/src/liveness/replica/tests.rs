//! The decisions of one replica in a group of three, round by round.

use futures::FutureExt;

use super::*;
use crate::term::ElectionTerm;

const LEADER: LeaderId = LeaderId { term: ElectionTerm(3), node_id: 1 };
const QUIESCENT: Decision = Decision { is_listed: true, is_quiescent: true };
const TICKING: Decision = Decision { is_listed: true, is_quiescent: false };
const UNLISTED: Decision = Decision { is_listed: false, is_quiescent: false };

/// Replica 1, which leads.
struct Leader {
    liveness: ReplicaLiveness,
    now: Instant,
    committed: u64,
    acknowledged: Option<Instant>,
    down: Option<u64>,
    disk_hangs: bool,
}

impl Leader {
    fn quiescent() -> Self {
        let mut leader = Self {
            liveness: ReplicaLiveness::new(ElectionTimeout::default()),
            now: Instant::now(),
            committed: 9,
            acknowledged: None,
            down: None,
            disk_hangs: false,
        };
        assert_eq!(leader.round(&[]), UNLISTED, "no quorum has responded yet");
        leader.acknowledged = Some(leader.now);
        assert_eq!(leader.round(&[]), TICKING);
        assert_eq!(leader.round(&[2, 3]), QUIESCENT);
        leader
    }

    /// The next round, after heartbeats of `followers` that know of 9 committed entries.
    fn round(&mut self, followers: &[u64]) -> Decision {
        for follower in followers {
            self.liveness.confirm_follower(LEADER, *follower, 9, self.now + INTERVAL * 3 / 4);
        }
        self.now += INTERVAL;
        let view = LeaderView {
            leader: LEADER,
            voters: &[BTreeSet::from([1, 2, 3])],
            followers: [2, 3].map(|follower| (follower, self.down != Some(follower))).into(),
            committed: self.committed,
            acknowledged: self.acknowledged,
            disk_hangs: self.disk_hangs,
        };
        let decision = self.liveness.lead(&view, self.now);
        self.liveness.set_quiescent(decision.is_quiescent);
        decision
    }

    fn rounds<const N: usize>(&mut self, followers: &[u64]) -> [Decision; N] {
        [(); N].map(|()| self.round(followers))
    }
}

#[test]
fn a_follower_rejects_votes_and_then_wakes_when_heartbeats_no_longer_list_its_leader() {
    let (follower, start) = (ReplicaLiveness::new(ElectionTimeout::default()), Instant::now());
    assert_eq!(follower.follow(LEADER, start), UNLISTED);
    follower.confirm_leader(LEADER, start, || false);
    let after = |ms| {
        let now = start + Duration::from_millis(ms);
        let Decision { is_listed, is_quiescent } = follower.follow(LEADER, now);
        [is_listed, follower.has_leader(LEADER, now), is_quiescent]
    };
    assert_eq!(after(499), [true, true, true]);
    assert_eq!(after(599), [false, true, true]);
    assert_eq!(after(799), [false, false, true]);
    assert_eq!(after(800), [false, false, false]);
}

#[test]
fn heartbeats_of_a_former_leader_or_of_one_that_has_left_confirm_nothing() {
    let (follower, now) = (ReplicaLiveness::new(ElectionTimeout::default()), Instant::now());
    let next = LeaderId { term: ElectionTerm(4), node_id: 2 };
    follower.confirm_leader(LEADER, now, || false);
    assert_eq!(follower.follow(next, now), UNLISTED);
    follower.confirm_leader(LEADER, now, || false);
    follower.confirm_leader(next, now, || true);
    assert_eq!(follower.follow(next, now), UNLISTED);
    follower.confirm_leader(next, now, || false);
    assert_eq!(follower.follow(next, now), QUIESCENT);
    let later = now + MEMBER_CHECK_INTERVAL;
    follower.confirm_leader(next, later, || true);
    assert_eq!(follower.follow(next, later), UNLISTED);
}

#[test]
fn a_connected_follower_that_sends_no_heartbeats_gets_those_of_openraft() {
    let mut leader = Leader::quiescent();
    assert_eq!(leader.rounds(&[2]), [QUIESCENT, QUIESCENT, TICKING, TICKING]);
    assert_eq!(leader.round(&[2, 3]), QUIESCENT);
}

#[test]
fn a_leader_with_only_older_followers_keeps_its_quorum() {
    let mut leader = Leader::quiescent();
    leader.rounds::<3>(&[]);
    for _ in 0..20 {
        leader.acknowledged = Some(leader.now);
        assert_eq!(leader.round(&[]), TICKING);
        assert!(!leader.liveness.has_lost_quorum(LEADER));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_down_wakes_no_leader_and_is_retried_when_it_is_back() {
    let mut leader = Leader::quiescent();
    leader.down = Some(3);
    assert_eq!(leader.rounds(&[2]), [QUIESCENT; 20]);
    let liveness = leader.liveness.clone();
    assert_eq!(liveness.await_connection(2).now_or_never(), Some(()));
    let mut retry = Box::pin(liveness.await_connection(3));
    assert_eq!((&mut retry).now_or_never(), None);
    leader.down = None;
    assert_eq!(leader.round(&[2]), TICKING);
    assert_eq!(retry.now_or_never(), Some(()));
}

#[test]
fn only_the_last_commit_of_a_busy_group_needs_a_heartbeat() {
    let mut leader = Leader::quiescent();
    for _ in 0..5 {
        leader.committed += 1;
        assert_eq!(leader.round(&[2, 3]), QUIESCENT);
    }
    assert_eq!(leader.round(&[2, 3]), TICKING);
}

#[test]
fn a_leader_that_hears_nobody_is_silent_so_that_another_is_elected() {
    let mut leader = Leader::quiescent();
    assert_eq!(leader.rounds(&[]), [QUIESCENT, QUIESCENT, TICKING]);
    assert!(!leader.liveness.has_lost_quorum(LEADER));
    let muted = [(); 25].map(|()| {
        assert_eq!(leader.round(&[]), UNLISTED);
        assert!(!leader.liveness.has_leader(LEADER, leader.now));
        leader.liveness.is_muted(LEADER)
    });
    assert_eq!(muted[..], [&[true; 12][..], &[false; 12], &[true]].concat()[..]);
    assert_eq!(leader.round(&[2, 3]), QUIESCENT);
    assert!(!leader.liveness.has_lost_quorum(LEADER));
}

#[test]
fn a_leader_is_not_listed_while_its_disk_hangs_or_after_it_began_a_transfer() {
    let mut leader = Leader::quiescent();
    leader.disk_hangs = true;
    assert_eq!(leader.round(&[2, 3]), UNLISTED);
    leader.disk_hangs = false;
    assert_eq!(leader.round(&[2, 3]), QUIESCENT);
    leader.liveness.begin_transfer(LEADER);
    assert_eq!(leader.rounds(&[2, 3]), [UNLISTED; 5]);
}

#[test]
fn a_leader_is_not_listed_while_its_raft_core_leaves_a_write_unanswered() {
    let mut leader = Leader::quiescent();
    let (first, second) = (leader.now + INTERVAL / 4, leader.now + INTERVAL / 2);
    leader.liveness.expect_response(LEADER, first);
    leader.liveness.expect_response(LEADER, second);
    leader.acknowledged = Some(first);
    assert_eq!(leader.rounds(&[2, 3]), [QUIESCENT, UNLISTED, UNLISTED]);
    leader.acknowledged = Some(second);
    assert_eq!(leader.round(&[2, 3]), QUIESCENT);
}

#[test]
fn a_change_of_members_needs_a_majority_of_both_sets() {
    let now = Instant::now();
    let view = LeaderView {
        leader: LEADER,
        voters: &[BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 4])],
        followers: Vec::new(),
        committed: 0,
        acknowledged: None,
        disk_hangs: false,
    };
    let hears = |voters: &[u64]| view.quorum_time(now, |it| voters.contains(&it).then_some(now));
    assert_eq!([hears(&[2, 3]), hears(&[4]), hears(&[3, 4])], [None, None, Some(now)]);
}
