//! Reports a store that keeps failing the compactor, as the problem [`ProblemKind::ArchiveFailing`].
//!
//! Nothing else would notice a standalone compactor whose credentials allow it to read, but not to write.

use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems, archive_message};
use model::Failure;
use model::failure::FailureCause;

/// The errors that say something about the store, and not about one of its objects.
const CAUSES: [FailureCause; 3] =
    [FailureCause::ArchiveRefused, FailureCause::ArchiveAway, FailureCause::ArchiveGone];

/// An attempt that has not failed after this time shows that the store works. A merge may take hours, and a request
/// without a response takes a minute to fail.
const RECOVERY_TIME: Duration = Duration::from_secs(120);

/// Sets the problem from the second failure in a row, or at once if the archive is gone.
#[derive(Debug)]
pub(crate) struct StoreFailure {
    problem: ProblemHandle,
    failures: u32,
}

impl StoreFailure {
    pub(crate) fn new(problems: &Problems) -> Self {
        Self { problem: problems.handle(ProblemKind::ArchiveFailing), failures: 0 }
    }

    /// Awaits `attempt`, and notes how it ends.
    pub(crate) async fn watch(
        &mut self,
        mut attempt: impl Future<Output = Result<bool, Failure>> + Unpin,
    ) -> Result<bool, Failure> {
        let outcome = match tokio::time::timeout(RECOVERY_TIME, &mut attempt).await {
            Ok(outcome) => outcome,
            Err(_) => {
                self.clear();
                attempt.await
            }
        };
        match &outcome {
            Err(failure) if CAUSES.iter().any(|cause| failure.is(*cause)) => self.note(failure),
            _ => self.clear(),
        }
        outcome
    }

    /// Notes how an attempt has ended, of which only the loss of the whole archive counts.
    pub(crate) fn note_if_gone(&mut self, failure: Option<&Failure>) {
        match failure.filter(|failure| failure.is(FailureCause::ArchiveGone)) {
            Some(failure) => self.note(failure),
            None => self.clear(),
        }
    }

    fn note(&mut self, failure: &Failure) {
        self.failures =
            self.failures.saturating_add(if failure.is(FailureCause::ArchiveGone) { 2 } else { 1 });
        if self.failures > 1 {
            let text =
                archive_message("the archive cannot be used, so compaction is paused", failure);
            self.problem.report(Some(text));
        }
    }

    fn clear(&mut self) {
        self.failures = 0;
        self.problem.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use model::FailureKind;

    use super::*;

    async fn fail(watcher: &mut StoreFailure, id: &'static str) -> bool {
        let failure = Failure::new(FailureKind::Unavailable, id, "no");
        watcher.watch(ready(Err(failure))).await.unwrap_err();
        watcher.problem.is_set()
    }

    #[tokio::test(start_paused = true)]
    async fn the_recovery_of_the_compactor_leaves_the_problem_of_the_health_check() {
        let problems = Problems::default();
        let health_check = problems.handle(ProblemKind::ArchiveFailing);
        health_check.report(Some("uploads fail".to_owned()));
        let mut watcher = StoreFailure::new(&problems);
        assert!(fail(&mut watcher, FailureCause::ArchiveGone.id()).await);
        watcher.watch(ready(Ok(true))).await.unwrap();
        assert_eq!(problems.current()[&ProblemKind::ArchiveFailing], "uploads fail");
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_failures_of_the_store_are_a_problem_until_it_works() {
        let problems = Problems::default();
        let mut watcher = StoreFailure::new(&problems);
        for ending in ["success", "a long merge", "another store"] {
            assert!(!fail(&mut watcher, "err-varve-archive-conflict").await);
            assert!(!fail(&mut watcher, CAUSES[0].id()).await);
            assert!(fail(&mut watcher, CAUSES[0].id()).await);
            match ending {
                "success" => assert!(watcher.watch(ready(Ok(true))).await.unwrap()),
                "a long merge" => {
                    let merge = tokio::time::timeout(2 * RECOVERY_TIME, watcher.watch(pending()));
                    merge.await.unwrap_err();
                }
                _ => watcher = StoreFailure::new(&problems),
            }
            assert!(!problems.has(ProblemKind::ArchiveFailing), "{ending}");
        }
        assert!(fail(&mut watcher, FailureCause::ArchiveGone.id()).await);
        watcher.note_if_gone(None);
        assert!(!problems.has(ProblemKind::ArchiveFailing));
    }
}
