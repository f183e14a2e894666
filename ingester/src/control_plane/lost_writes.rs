//! Keeps the problem [`ProblemKind::WritesLost`] across restarts.
//!
//! Nothing brings the writes back, so only an operator ends the problem: it lasts while an empty file is in the data directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Context, blocking};
use tracing::{info, warn};

/// The message of the problem.
pub(crate) const MESSAGE: &str = "acknowledged writes were lost: a leader has committed other log entries than this \
    node had, which happens after a volume is restored from an older snapshot. This node may have the only copy: stop it \
    and copy its data directory now, before its replicas are rebuilt. To clear this problem, delete the file writes-lost \
    there";

/// Between two checks. They use the disk only while there is a problem.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The file, and the problem that it stands for.
#[derive(Debug, Clone)]
struct Marker {
    path: PathBuf,
    problem: ProblemHandle,
    is_stored: bool,
}

/// Returns the problem, which is set if `folder` has the file. Keeps both in step until the node stops.
pub(crate) fn start(folder: Option<&Path>, context: &Context) -> ProblemHandle {
    let problem = context.problems.handle(ProblemKind::WritesLost);
    let Some(folder) = folder else { return problem };
    let mut marker = Marker::open(folder, problem.clone());
    let stop = context.tasks.stop_token();
    let ticker = context.tasks.ticker();
    context.tasks.spawn("lost-writes", async move {
        while !stop.is_cancelled() {
            stop.run_until_cancelled(ticker.next(POLL_INTERVAL)).await;
            if marker.problem.is_set() {
                let Ok(followed) = blocking::run(move || marker.follow()).await else { return };
                marker = followed;
            }
        }
    });
    problem
}

impl Marker {
    fn open(folder: &Path, problem: ProblemHandle) -> Self {
        let path = folder.join("writes-lost");
        let is_stored = path.exists();
        if is_stored {
            warn!("{MESSAGE}");
            problem.report(Some(MESSAGE.to_owned()));
        }
        Self { path, problem, is_stored }
    }

    /// Stores a problem that is new, or clears one whose file was deleted. On a full disk, the next call tries again.
    fn follow(mut self) -> Self {
        if !self.is_stored {
            self.is_stored = File::create(&self.path).and_then(|file| file.sync_all()).is_ok();
        } else if matches!(self.path.try_exists(), Ok(false)) {
            info!("the loss of writes was acknowledged");
            self.problem.clear();
            self.is_stored = false;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use chassis::problems::Problems;

    use super::*;

    #[test]
    fn the_problem_lasts_across_restarts_until_its_file_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let restart =
            || Marker::open(folder.path(), Problems::default().handle(ProblemKind::WritesLost));
        let is_set = |marker: &Marker| marker.problem.is_set();
        let first = restart();
        assert!(!is_set(&first));
        first.problem.report(Some(MESSAGE.to_owned()));
        first.follow();
        let second = restart().follow();
        assert!(is_set(&second));
        std::fs::remove_file(folder.path().join("writes-lost")).unwrap();
        assert!(!is_set(&second.follow()) && !is_set(&restart()));
    }
}
