//! How far the node is: starting, ready or stopping, with words and numbers for people.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

/// Where a node stands in its life.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Not serving yet; says what it is doing and how far it is.
    Starting {
        /// What is being done, e.g. `replaying the log`.
        doing: String,
        /// Units done so far.
        done: u64,
        /// Units in all; 0 while that is not known.
        total: u64,
    },
    /// Serving.
    Ready,
    /// Finishing what was begun; takes nothing new.
    Stopping,
}

/// How much of the start's longest step is done: the replay of the log, partition by partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Replay {
    /// Partitions that are replayed.
    pub done: u64,
    /// Partitions in all; 0 while that is not known.
    pub total: u64,
}

/// The shared state behind `/-/ready`. All clones are the same state.
#[derive(Debug, Clone)]
pub struct Readiness {
    phase: Arc<watch::Sender<Phase>>,
    replay: Arc<Mutex<Replay>>,
    worry: Arc<Mutex<Option<String>>>,
    withheld: Arc<Mutex<Option<String>>>,
    restart: Arc<watch::Sender<Option<String>>>,
}

impl Phase {
    /// One line for a person: `replaying the log (3/17)`.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::Starting { doing, total: 0, .. } => format!("starting: {doing}"),
            Self::Starting { doing, done, total } => format!("starting: {doing} ({done}/{total})"),
            Self::Ready => "ready".to_owned(),
            Self::Stopping => "stopping: finishing in-flight work".to_owned(),
        }
    }
}

impl Readiness {
    /// A node that has just begun to start.
    #[must_use]
    pub fn new() -> Self {
        let phase = Phase::Starting { doing: "opening".to_owned(), done: 0, total: 0 };
        let phase = Arc::new(watch::Sender::new(phase));
        let (replay, worry, withheld) = (Arc::default(), Arc::default(), Arc::default());
        Self { phase, replay, worry, withheld, restart: Arc::new(watch::Sender::new(None)) }
    }

    /// Tells what the start is at. Ignored once the node is ready or stopping, so that a late report
    /// of a background step cannot take a serving node out of service.
    pub fn starting(&self, doing: impl Into<String>, done: u64, total: u64) {
        self.advance_start(Phase::Starting { doing: doing.into(), done, total });
    }

    /// Tells how far the replay of the log is. It stays known after the start.
    pub fn replaying(&self, replay: Replay) {
        *self.replay.lock() = replay;
        self.starting("replaying the log of partitions", replay.done, replay.total);
    }

    /// How far the replay of the log is, or was at last.
    #[must_use]
    pub fn replay(&self) -> Replay {
        *self.replay.lock()
    }

    /// The node serves from now on, unless it is already stopping.
    pub fn ready(&self) {
        self.advance_start(Phase::Ready);
    }

    /// Has no effect once the node is ready or stopping.
    fn advance_start(&self, next: Phase) {
        self.phase.send_if_modified(|phase| {
            let is_starting = matches!(phase, Phase::Starting { .. });
            if is_starting {
                *phase = next;
            }
            is_starting
        });
    }

    /// What a person has to see to although the node serves, as in `ready, but …`; `None` once that is over.
    pub fn worry(&self, about: Option<String>) {
        *self.worry.lock() = about;
    }

    /// What [`Readiness::worry`] was told last.
    #[must_use]
    pub fn worries(&self) -> Option<String> {
        self.worry.lock().clone()
    }

    /// Has `/-/ready` answer 503 with `reason`, or ends that with `None`. The routes are served all the same: the cluster
    /// status and stale reads are most needed while there is no quorum.
    pub fn withhold(&self, reason: Option<String>) {
        *self.withheld.lock() = reason;
    }

    /// Why a node that serves its routes is not ready, if so.
    #[must_use]
    pub fn withheld(&self) -> Option<String> {
        self.withheld.lock().clone()
    }

    /// Asks the process to start over, for a `reason` that makes all its state in memory invalid.
    pub fn request_restart(&self, reason: String) {
        self.restart.send_replace(Some(reason));
    }

    /// Completes with the reason once a restart has been requested.
    pub async fn restart_requested(&self) -> String {
        let mut restart = self.restart.subscribe();
        let reason = restart.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| Option::clone(&reason)).unwrap_or_default()
    }

    /// The node is on its way out; there is no way back.
    pub fn stopping(&self) {
        self.phase.send_replace(Phase::Stopping);
    }

    /// The phase at this moment.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    /// Follows the phase as it changes.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }
}

impl Default for Readiness {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phase_only_moves_forward() {
        let readiness = Readiness::new();
        let replay = Replay { done: 3, total: 17 };
        readiness.replaying(replay);
        let text = "starting: replaying the log of partitions (3/17)";
        assert_eq!(readiness.phase().text(), text);
        readiness.ready();
        assert_eq!(readiness.replay(), replay);
        readiness.starting("late", 1, 2);
        assert_eq!(readiness.phase(), Phase::Ready);
        readiness.stopping();
        readiness.ready();
        assert_eq!(readiness.phase(), Phase::Stopping);
    }
}
