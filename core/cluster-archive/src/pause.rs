//! Reports [`ProblemKind::ArchivePaused`]: the store works, but no samples are archived.

use std::time::Duration;

use chassis::problems::ProblemKind;
use model::Day;

use crate::ArchiveNode;
use crate::follower::Follower;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Giving up an empty archive, an election and a failed upload all end sooner.
const GRACE: Duration = Duration::from_secs(30);

impl Follower {
    /// Keeps the problem up to date. It never ends.
    pub(crate) async fn report_pause(&self) {
        let Some(ingester) = &self.ingester else { return std::future::pending().await };
        let paused = ingester.context.problems.handle(ProblemKind::ArchivePaused).with_grace(GRACE);
        let mut archived = Day::NONE;
        loop {
            let newest = ingester.writer.archived();
            if std::mem::replace(&mut archived, newest) != newest {
                paused.clear();
            }
            paused.report(ingester.pause_reason());
            ingester.context.tasks.ticker().next(CHECK_INTERVAL).await;
        }
    }
}

impl ArchiveNode {
    fn pause_reason(&self) -> Option<String> {
        if self.archive_use.is_holding() {
            Some(self.hold_message())
        } else {
            self.writer.pause_reason()
        }
    }

    fn hold_message(&self) -> String {
        let known = self.writer.handed_over();
        // A day leaves the partitions when the next one is archived.
        let next = if known.left == Day::NONE { Day::NONE } else { Day(known.left.0 + 1) };
        let dropped = self.dropped_days(next.max(Day::of_newest(known.reach_ms)));
        let dropped =
            dropped.map(|days| format!("; samples of {days} were already deleted without rollups"));
        format!(
            "archiving is paused, so the nodes keep all unarchived samples up to --storage.retention.size{}; run varve \
             archive move URL, or varve archive release to let them expire without rollups",
            dropped.unwrap_or_default()
        )
    }
}
