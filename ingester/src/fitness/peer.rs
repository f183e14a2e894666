//! The results and the schedule of the probes of one suspected peer.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// A verdict needs so many equal results among the last [`ROUNDS_KEPT`].
const VOTES_MIN: usize = 3;
const ROUNDS_KEPT: usize = 10;
/// The time between the starts of two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval of the costly rounds of a lasting failure.
const SETTLED_INTERVAL: Duration = Duration::from_secs(10);
/// The time for which probes must pass until a suspicion without a verdict ends.
const SUSPICION: Duration = Duration::from_secs(10);
/// The time for which probes must pass until a first verdict ends. Each relapse doubles it.
pub(super) const HOLD_MIN: Duration = Duration::from_secs(20);
/// Leaves a minute of the promised 15 for the work to move.
pub(super) const HOLD_MAX: Duration = Duration::from_mins(14);
/// A later verdict is not a relapse.
pub(super) const RELAPSE_MEMORY: Duration = Duration::from_mins(30);
/// The time for which a sign of life counts.
const RUNNING_FOR: Duration = Duration::from_secs(30);

/// The cause of a failed probe. Of causes with equally many votes, the last one here counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Blame {
    /// This process and the peer both reach the witness quickly.
    Link,
    /// The witness reaches the peer quickly, but this process' probe of the witness fails too.
    Own,
    /// This process reaches the witness quickly, whose probe of the peer fails too.
    Peer,
}

/// The result of one round of probes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Round {
    /// The peer's process has run for so long. Older versions report zero.
    Passed { uptime: Duration },
    /// There is no blame without a witness, or if nobody is clearly better. A witness may know that the peer runs.
    Failed { blame: Option<Blame>, is_running: bool },
}

/// The history of one peer's probes.
#[derive(Debug, Default)]
pub(crate) struct PeerRecord {
    episode: Option<Episode>,
    /// The end of the last verdict, and its hold.
    released: Option<(Instant, Duration)>,
}

/// The time from a suspicion until probes have passed for long enough.
#[derive(Debug)]
struct Episode {
    began: Instant,
    failed_at: Instant,
    failures: usize,
    failures_in_a_row: usize,
    witnessed_at: Instant,
    votes: VecDeque<Option<Blame>>,
    verdict: Option<Blame>,
    hold: Duration,
    called_at: Option<Instant>,
    /// The last proof that the process whose probes fail is running.
    running_at: Option<Instant>,
    /// The last round with [`Blame::Own`].
    own_fault_at: Option<Instant>,
}

impl PeerRecord {
    /// Begins an episode.
    pub(crate) fn suspect(&mut self, now: Instant) {
        let relapse = self.released.filter(|(at, _)| now - *at < RELAPSE_MEMORY);
        self.episode = Some(Episode {
            began: now,
            failed_at: now,
            failures: 0,
            failures_in_a_row: 0,
            witnessed_at: now,
            votes: VecDeque::new(),
            verdict: None,
            hold: relapse.map_or(HOLD_MIN, |(_, hold)| HOLD_MAX.min(2 * hold)),
            called_at: None,
            running_at: None,
            own_fault_at: None,
        });
    }

    pub(super) const fn note_call(&mut self, now: Instant) {
        if let Some(episode) = &mut self.episode {
            episode.called_at = Some(now);
        }
    }

    /// Whether a round that begins `now` should have a witness.
    pub(crate) fn needs_witness(&self, now: Instant) -> bool {
        self.episode.as_ref().is_some_and(|episode| {
            let is_due = now - episode.witnessed_at >= SETTLED_INTERVAL;
            match episode.failures_in_a_row {
                _ if !episode.is_settled() => episode.failures > 0,
                0 => false,
                1 => true,
                _ => is_due,
            }
        })
    }

    /// Notes a `round` that ran from `began` until `now`. Returns when the next one is due, unless the episode has ended.
    pub(crate) fn note(&mut self, round: Round, began: Instant, now: Instant) -> Option<Instant> {
        let has_witness = self.needs_witness(began);
        let episode = self.episode.as_mut()?;
        match round {
            // The failures were those of another process.
            Round::Passed { uptime } if uptime < now - episode.began => *self = Self::default(),
            Round::Passed { .. } => {
                episode.failures_in_a_row = 0;
                episode.running_at = Some(now);
                episode.vote(None);
                let needed = if episode.verdict.is_some() { episode.hold } else { SUSPICION };
                if now - episode.failed_at >= needed {
                    self.released = episode.verdict.map(|_| (now, needed)).or(self.released);
                    self.episode = None;
                }
            }
            Round::Failed { blame, is_running } => {
                // In an overload, probes fail without blame, which must not prolong a verdict.
                if blame.is_some() || episode.verdict.is_none() {
                    episode.failed_at = now;
                }
                if blame == Some(Blame::Own) {
                    episode.own_fault_at = Some(now);
                }
                episode.failures += 1;
                episode.failures_in_a_row += 1;
                let called_at = episode.called_at.filter(|at| *at < began);
                episode.running_at =
                    episode.running_at.max(called_at).max(is_running.then_some(now));
                if has_witness {
                    episode.witnessed_at = began;
                    episode.vote(blame);
                }
            }
        }
        let episode = self.episode.as_ref()?;
        // A refused connection costs nothing, but a probe that times out may fill a slow link.
        let is_costly = episode.failures_in_a_row > 1 && now - began >= INTERVAL;
        Some(began + if is_costly && episode.is_settled() { SETTLED_INTERVAL } else { INTERVAL })
    }

    /// Whether a witness has recently shown that the fault is on this side.
    pub(super) fn has_blamed_own_link(&self, now: Instant) -> bool {
        let at = self.episode.as_ref().and_then(|episode| episode.own_fault_at);
        at.is_some_and(|at| now - at < RUNNING_FOR)
    }

    /// The verdict that others should know. A peer that is simply down has none.
    pub(super) fn verdict(&self, now: Instant) -> Option<Blame> {
        let episode = self.episode.as_ref()?;
        let is_running = episode.running_at.is_some_and(|at| now - at < RUNNING_FOR);
        episode.verdict.filter(|blame| *blame != Blame::Peer || is_running)
    }
}

impl Episode {
    const fn is_settled(&self) -> bool {
        self.verdict.is_some() || self.failures >= ROUNDS_KEPT
    }

    fn vote(&mut self, blame: Option<Blame>) {
        self.votes.push_front(blame);
        self.votes.truncate(ROUNDS_KEPT);
        let Some(blame) = blame else { return };
        let rank = |blame| (self.votes.iter().filter(|vote| **vote == Some(blame)).count(), blame);
        if rank(blame).0 >= VOTES_MIN && self.verdict.is_none_or(|it| rank(blame) > rank(it)) {
            self.verdict = Some(blame);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: Round = Round::Passed { uptime: Duration::MAX };

    /// A suspected peer, whose rounds take no time.
    struct Probed {
        record: PeerRecord,
        now: Instant,
    }

    impl Probed {
        fn new() -> Self {
            let mut probed = Self { record: PeerRecord::default(), now: Instant::now() };
            probed.record.suspect(probed.now);
            probed
        }

        /// Returns whether the episode goes on.
        fn note(&mut self, round: Round) -> bool {
            let next = self.record.note(round, self.now, self.now);
            self.now = next.unwrap_or(self.now);
            next.is_some()
        }

        fn fail(&mut self, blame: Option<Blame>, count: usize) -> Option<Blame> {
            for _ in 0..count {
                assert!(self.note(Round::Failed { blame, is_running: false }));
            }
            self.record.verdict(self.now)
        }

        fn seconds_to_recover(&mut self) -> usize {
            (1..1_000).find(|_| !self.note(PASSED)).unwrap()
        }
    }

    #[test]
    fn a_verdict_needs_three_failures_with_the_same_cause() {
        let mut peer = Probed::new();
        assert_eq!(peer.fail(None, 2), None);
        assert_eq!(peer.fail(Some(Blame::Own), 1), None);
        assert_eq!(peer.fail(Some(Blame::Link), 2), None);
        assert!(peer.note(PASSED));
        assert_eq!(peer.fail(Some(Blame::Link), 1), Some(Blame::Link));
    }

    #[test]
    fn a_peer_that_is_down_is_not_sick_and_its_next_process_starts_anew() {
        let mut peer = Probed::new();
        assert_eq!(peer.fail(Some(Blame::Peer), 60), None);
        peer.record.note_call(peer.now);
        assert_eq!(peer.record.verdict(peer.now), None, "it may have restarted");
        assert_eq!(peer.fail(Some(Blame::Peer), 2), Some(Blame::Peer));
        assert!(!peer.note(Round::Passed { uptime: Duration::from_secs(2) }));
        assert_eq!(peer.record.verdict(peer.now), None);
    }

    #[test]
    fn each_relapse_doubles_the_wait_up_to_a_limit() {
        let mut peer = Probed::new();
        for expected in [20, 40, 80, 160, 320, 640, 840, 840] {
            peer.fail(Some(Blame::Link), 4);
            assert_eq!(peer.seconds_to_recover(), expected);
            peer.record.suspect(peer.now);
        }
        peer.fail(None, 3);
        assert_eq!(peer.seconds_to_recover(), 10, "nobody was clearly better");
        peer.now += RELAPSE_MEMORY;
        peer.record.suspect(peer.now);
        peer.fail(Some(Blame::Link), 4);
        peer.fail(None, 5);
        assert_eq!(peer.seconds_to_recover(), 15, "failures without blame do not prolong the wait");
    }
}
