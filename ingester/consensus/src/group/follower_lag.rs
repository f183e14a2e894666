//! Which followers do not keep up: how far behind they are in time, as their leader sees it.
//!
//! An index tells nothing of time. So the leader notes how much is committed, and how long a follower takes to have
//! as much; then it notes the next goal. Whoever takes too long lacks something that is as old, and is a *straggler*:
//! its copy is of little use, and the log is kept for it. Another node should have it.
//!
//! That costs a copy of everything. So only time counts in which the follower could have got there:
//!
//! - None in which it does not answer. How long a silent node is waited for is decided elsewhere. One that comes back
//!   soon has its old goal at once, and all the time for the next. One that ends again and again, and never gets
//!   there, is found out nevertheless.
//! - What is in no log any more comes as a checkpoint, which tells nothing before all of it is there. It takes as long
//!   as it is large and others wait for theirs, and another node would get it no sooner. So there is more time for it,
//!   counted anew, and once it is there all the time for the rest.
//! - A new leader knows nothing yet, and blames nobody for what was before.
//!
//! A follower without which there is no majority is never behind: nothing is committed that it lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use model::machine::Machine;
use model::storage::StorageError;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Group;

/// A follower that catches up through the log may take so many times as long as a silent node is waited for: by default
/// 10 minutes.
const LOG_TIMES: u32 = 2;
/// One that needs a checkpoint may take so many: an hour, in which a node can send 225 GiB.
const CHECKPOINT_TIMES: u32 = 12;
/// Whoever was silent for longer is away. A slow disk takes seconds to answer.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// How the followers of a leader get on; nothing for a replica that does not lead.
#[derive(Debug, Default)]
pub(super) struct FollowerLags {
    looked: Option<Instant>,
    followers: BTreeMap<u64, CatchUp>,
    stragglers: Vec<u64>,
}

/// A follower on its way to what was committed when it last had everything that was asked of it.
#[derive(Debug, Clone, Copy)]
struct CatchUp {
    /// So many entries it has to have.
    goal: u64,
    needs_checkpoint: bool,
    /// For how long it could have got there.
    lasts: Duration,
}

/// A follower at this moment.
#[derive(Debug, Clone, Copy)]
struct Follower {
    replica: u64,
    /// So many entries it has.
    entries: u64,
    /// Whether some of those that it lacks are in no log any more.
    needs_checkpoint: bool,
    answers: bool,
}

impl<M: Machine> Group<M> {
    /// Looks how the followers get on; whoever looks after the group does so all the time. A silent node is waited for
    /// `replace_after`.
    pub fn watch_followers(&self, replace_after: Duration) {
        let voters = self.members().voters;
        let count = |last: Option<u64>| last.map_or(0, |index| index + 1);
        let (committed, purged, progress) = {
            let metrics = self.metrics();
            let now = metrics.borrow_watched();
            let committed = count(now.cluster_committed.map(|last| last.index));
            let purged = count(now.purged.map(|last| last.index));
            (committed, purged, now.replication.clone().unwrap_or_default())
        };
        let is_follower =
            |replica: u64| replica != self.id.replica && voters.contains_key(&replica);
        let followers = progress.into_iter().filter(|(replica, _)| is_follower(*replica));
        let followers = followers.map(|(replica, matched)| {
            let entries = count(matched.map(|last| last.index));
            let answers = self.silence(replica) <= SILENCE_MAX;
            Follower { replica, entries, needs_checkpoint: entries < purged, answers }
        });
        let followers: Vec<Follower> = followers.collect();
        self.lags.lock().look(Instant::now(), committed, &followers, replace_after);
    }

    /// The voters that have long been behind although their nodes answer, as far as this replica leads. So is this one
    /// itself, whoever leads, when its node cannot store checkpoints any more: its log grows until the disk is full.
    pub fn stragglers(&self) -> Vec<u64> {
        let mut stragglers = self.lags.lock().stragglers.clone();
        if matches!(self.checkpoints.ended().borrow().last, Err(StorageError::Unreadable { .. })) {
            stragglers.push(self.id.replica);
        }
        stragglers
    }
}

impl FollowerLags {
    /// Takes note of all `followers`, now that so many entries are `committed`.
    fn look(
        &mut self,
        now: Instant,
        committed: u64,
        followers: &[Follower],
        replace_after: Duration,
    ) {
        let passed = self.looked.replace(now).map_or(Duration::ZERO, |before| now - before);
        let catch_up = |follower: &Follower| {
            let known = self.followers.get(&follower.replica);
            let catching_up = match known.filter(|known| known.goes_on(follower)) {
                Some(known) if follower.answers => {
                    CatchUp { lasts: known.lasts + passed, ..*known }
                }
                Some(known) => *known,
                None => {
                    let needs_checkpoint = follower.needs_checkpoint;
                    CatchUp { goal: committed, needs_checkpoint, lasts: Duration::ZERO }
                }
            };
            (follower.replica, catching_up)
        };
        self.followers = followers.iter().map(catch_up).collect();
        let late = self.followers.iter().filter(|(_, one)| one.is_late(replace_after));
        self.stragglers = late.map(|(replica, _)| *replica).collect();
    }
}

impl CatchUp {
    /// Whether the follower is not there yet, and gets what it lacks in the same way as before.
    const fn goes_on(&self, follower: &Follower) -> bool {
        follower.entries < self.goal && follower.needs_checkpoint == self.needs_checkpoint
    }

    fn is_late(&self, replace_after: Duration) -> bool {
        let times = if self.needs_checkpoint { CHECKPOINT_TIMES } else { LOG_TIMES };
        self.lasts >= replace_after * times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    /// Entries that are committed in a minute.
    const PACE: u64 = 100;

    const fn with(entries: u64) -> Follower {
        Follower { replica: 2, entries, needs_checkpoint: false, answers: true }
    }

    /// The minute in which a leader first calls a follower a straggler that gets on like this, if it does so within
    /// three hours.
    fn blamed_after(course: fn(u64) -> Follower) -> Option<u64> {
        let (mut lags, mut now) = (FollowerLags::default(), Instant::now());
        (0..180_u64).find(|minute| {
            now += MINUTE;
            lags.look(now, PACE * *minute, &[course(*minute)], 5 * MINUTE);
            lags.stragglers == [2]
        })
    }

    #[test]
    fn a_follower_is_a_straggler_when_it_lacks_what_was_there_ten_minutes_ago() {
        assert_eq!(blamed_after(|minute| with(PACE * minute)), None);
        assert_eq!(blamed_after(|minute| with(PACE * minute.saturating_sub(9))), None);
        // The first goal was set after a minute.
        assert_eq!(blamed_after(|minute| with(PACE * minute.saturating_sub(11))), Some(11));
        assert_eq!(blamed_after(|_| with(0)), Some(11));
        assert_eq!(blamed_after(|minute| with(PACE * minute / 2)), Some(26), "it loses ground");
    }

    #[test]
    fn only_time_counts_in_which_a_follower_answers() {
        let comes_back = |minute: u64| match minute {
            0..5 => with(PACE * minute),
            5..9 => Follower { answers: false, ..with(PACE * 5) },
            // It gets the entries of two minutes in one.
            _ => with(PACE * minute.min(2 * minute - 13)),
        };
        assert_eq!(blamed_after(comes_back), None);
        let comes_back_and_gets_nothing = |minute: u64| Follower {
            answers: !(5..90).contains(&minute),
            ..with(PACE * minute.min(5))
        };
        assert_eq!(blamed_after(comes_back_and_gets_nothing), Some(99));
        let ends_again_and_again =
            |minute: u64| Follower { answers: minute.is_multiple_of(2), ..with(0) };
        assert_eq!(blamed_after(ends_again_and_again), Some(20));
    }

    #[test]
    fn a_checkpoint_has_an_hour_and_the_log_behind_it_its_own_time() {
        let gets_one = |minute: u64| match minute {
            0..5 => with(0),
            5..60 => Follower { needs_checkpoint: true, ..with(0) },
            60..68 => with(PACE * 5),
            _ => with(PACE * minute),
        };
        assert_eq!(blamed_after(gets_one), None);
        let gets_none = |minute: u64| Follower { needs_checkpoint: minute >= 5, ..with(0) };
        assert_eq!(blamed_after(gets_none), Some(65));
    }

    #[test]
    fn who_leads_again_begins_anew() {
        let (mut lags, mut now) = (FollowerLags::default(), Instant::now());
        let mut blames = |followers: &[Follower]| {
            now += 6 * MINUTE;
            lags.look(now, PACE, followers, 5 * MINUTE);
            !lags.stragglers.is_empty()
        };
        let behind = [with(0)];
        assert_eq!([0; 3].map(|_| blames(&behind)), [false, false, true]);
        assert!(!blames(&[]));
        assert_eq!([0; 3].map(|_| blames(&behind)), [false, false, true]);
    }
}
