//! Keeps the problem [`ProblemKind::WritesLost`] across restarts.
//!
//! Nothing brings the writes back, so only an operator ends the problem: it lasts while an empty file is in the data directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chassis::problems::{ProblemKind, Problems};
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
    problems: Problems,
    is_stored: bool,
}

/// Sets the problem if `folder` has the file, and keeps both in step until the node stops.
pub(crate) fn start(folder: &Path, context: &Context) {
    let (mut marker, stop) = (Marker::open(folder, &context.problems), context.tasks.stop_token());
    let ticker = context.tasks.ticker();
    context.tasks.spawn("lost-writes", async move {
        while !stop.is_cancelled() {
            stop.run_until_cancelled(ticker.next(POLL_INTERVAL)).await;
            if marker.problems.has(ProblemKind::WritesLost) {
                let Ok(followed) = blocking::run(move || marker.follow()).await else { return };
                marker = followed;
            }
        }
    });
}

impl Marker {
    fn open(folder: &Path, problems: &Problems) -> Self {
        let path = folder.join("writes-lost");
        let is_stored = path.exists();
        if is_stored {
            warn!("{MESSAGE}");
            problems.set(ProblemKind::WritesLost, Some(MESSAGE.to_owned()));
        }
        Self { path, problems: problems.clone(), is_stored }
    }

    /// Stores a problem that is new, or clears one whose file was deleted. On a full disk, the next call tries again.
    fn follow(mut self) -> Self {
        if !self.is_stored {
            self.is_stored = File::create(&self.path).and_then(|file| file.sync_all()).is_ok();
        } else if matches!(self.path.try_exists(), Ok(false)) {
            info!("the loss of writes was acknowledged");
            self.problems.set(ProblemKind::WritesLost, None);
            self.is_stored = false;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_lasts_across_restarts_until_its_file_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let restart = || Marker::open(folder.path(), &Problems::default());
        let is_set = |marker: &Marker| marker.problems.has(ProblemKind::WritesLost);
        let first = restart();
        assert!(!is_set(&first));
        first.problems.set(ProblemKind::WritesLost, Some(MESSAGE.to_owned()));
        first.follow();
        let second = restart().follow();
        assert!(is_set(&second));
        std::fs::remove_file(folder.path().join("writes-lost")).unwrap();
        assert!(!is_set(&second.follow()) && !is_set(&restart()));
    }
}
