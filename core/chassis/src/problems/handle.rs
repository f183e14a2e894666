//! The handle with which one owner reports one kind of problem.
//!
//! Each handle has its own slot, so an owner cannot clear the problem of another. The registry refers to the
//! slots weakly, so a problem cannot outlive the task or the configuration that owns it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};

use super::ProblemKind;

/// Reports one kind of problem for one owner. Clones share a slot, and dropping the last one clears it.
#[derive(Debug, Clone)]
#[must_use = "dropping a handle clears its problem"]
pub struct ProblemHandle {
    slot: Arc<Slot>,
    grace: Duration,
    expiry: Option<Duration>,
    is_logged: bool,
}

/// The slots of a process, in the order of their creation. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Slots(Arc<Mutex<Vec<Weak<Slot>>>>);

#[derive(Debug)]
struct Slot {
    kind: ProblemKind,
    cause: Mutex<Option<Cause>>,
}

/// The latest of an uninterrupted series of reports.
#[derive(Debug)]
pub(super) struct Cause {
    pub(super) message: String,
    since: Instant,
    until: Option<Instant>,
    has_outlasted_grace: bool,
}

impl Slots {
    pub(crate) fn add(&self, kind: ProblemKind) -> ProblemHandle {
        let slot = Arc::new(Slot { kind, cause: Mutex::default() });
        let mut slots = self.0.lock();
        slots.retain(|slot| slot.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        ProblemHandle { slot, grace: Duration::ZERO, expiry: None, is_logged: false }
    }

    /// Applies `read` to the cause in each slot that is set, and collects the results.
    pub(super) fn filter_map<T>(&self, read: impl Fn(ProblemKind, &Cause) -> Option<T>) -> Vec<T> {
        let slots = self.0.lock();
        let owned = slots.iter().filter_map(Weak::upgrade);
        owned.filter_map(|slot| slot.read(|cause| read(slot.kind, cause)).flatten()).collect()
    }
}

impl Slot {
    fn read<T>(&self, read: impl FnOnce(&Cause) -> T) -> Option<T> {
        let cause = self.cause.lock();
        cause.as_ref().filter(|it| it.has_outlasted_grace && it.is_current()).map(read)
    }
}

impl Cause {
    fn is_current(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() < until)
    }
}

impl ProblemHandle {
    /// Sets the problem only when its cause is still reported `grace` after the first report.
    pub fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Clears the problem `expiry` after the last report. This suits events, which have no observable end.
    pub fn with_expiry(self, expiry: Duration) -> Self {
        Self { expiry: Some(expiry), ..self }
    }

    /// Logs a line when a report sets or clears the problem.
    pub fn logged(self) -> Self {
        Self { is_logged: true, ..self }
    }

    /// Reports a cause, or its end with `None`. The message ends with the operator's next step.
    pub fn report(&self, message: Option<String>) {
        let now = Instant::now();
        let mut cause = self.slot.cause.lock();
        let previous = cause.take().filter(Cause::is_current);
        let since = previous.as_ref().map_or(now, |it| it.since);
        let was_set = previous.is_some_and(|it| it.has_outlasted_grace);
        let has_outlasted_grace = now.saturating_duration_since(since) >= self.grace;
        let until = self.expiry.map(|expiry| now + expiry);
        *cause = message.map(|message| Cause { message, since, until, has_outlasted_grace });
        drop(cause);
        if self.is_logged && was_set != self.is_set() {
            self.log_change();
        }
    }

    fn log_change(&self) {
        let problem = self.slot.kind.name();
        match self.message() {
            Some(message) => warn!(problem, "{message}"),
            None => info!(problem, "problem resolved"),
        }
    }

    /// Reports that the cause has ended.
    pub fn clear(&self) {
        self.report(None);
    }

    /// Whether this handle sets the problem.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.slot.read(|_| ()).is_some()
    }

    /// Whether a cause is reported, even within the grace period.
    #[must_use]
    pub fn has_cause(&self) -> bool {
        self.slot.cause.lock().as_ref().is_some_and(Cause::is_current)
    }

    /// The message, while this handle sets the problem.
    #[must_use]
    pub fn message(&self) -> Option<String> {
        self.slot.read(|cause| cause.message.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problems::Problems;

    const KIND: ProblemKind = ProblemKind::ArchiveFailing;
    const PERIOD: Duration = Duration::from_secs(10);

    #[test]
    fn a_kind_is_set_until_both_of_its_writers_have_cleared_it() {
        let messages = ["older", "newer"];
        for first in [0, 1] {
            let problems = Problems::default();
            let handles = [problems.handle(KIND), problems.handle(KIND)];
            for at in [first, 1 - first] {
                handles[at].report(Some(messages[at].to_owned()));
            }
            assert_eq!(problems.current()[&KIND], "newer");
            handles[first].clear();
            assert_eq!(problems.current()[&KIND], messages[1 - first]);
            handles[1 - first].clear();
            assert!(!problems.has(KIND));
        }
    }

    #[test]
    fn dropping_the_last_clone_clears_the_problem_and_frees_its_slot() {
        let problems = Problems::default();
        let handle = problems.handle(KIND);
        let clone = handle.clone();
        handle.report(Some("cause".to_owned()));
        drop(handle);
        assert!(problems.has(KIND));
        drop(clone);
        assert!(!problems.has(KIND));
        let count = problems.slots.0.lock().len();
        drop(problems.handle(KIND));
        assert_eq!(problems.slots.0.lock().len(), count);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_cause_that_is_confirmed_after_the_grace_period_is_a_problem() {
        let problems = Problems::default();
        let handle = problems.handle(KIND).with_grace(PERIOD);
        for (has_cause, is_set) in [(true, false), (false, false), (true, false), (true, true)] {
            handle.report(has_cause.then(String::new));
            tokio::time::advance(PERIOD).await;
            assert_eq!(handle.has_cause(), has_cause);
            assert_eq!(problems.has(KIND), is_set);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_is_a_problem_until_it_has_not_recurred_for_a_while() {
        let problems = Problems::default();
        let handle = problems.handle(KIND).with_expiry(PERIOD);
        for _ in 0..2 {
            handle.report(Some(String::new()));
            tokio::time::advance(PERIOD * 3 / 4).await;
            assert!(problems.has(KIND));
        }
        tokio::time::advance(PERIOD / 4).await;
        assert!(!problems.has(KIND));
    }
}
