//! Reports [`ProblemKind::ArchivePaused`]: the store works, but no samples are archived.

use std::time::Duration;

use chassis::problems::ProblemKind;
use model::Day;
use model::time::format_duration;
use tokio::time::Instant;

use super::ArchiveUse;
use super::follower::Follower;
use crate::archiving::hand_over::ArchiveLag;
use crate::role::Ingester;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Giving up an empty archive, an election and a failed upload all end sooner.
const GRACE: Duration = Duration::from_secs(30);
/// As in the bundled alert `VarveArchiveBehind`.
const BEHIND_MS_MAX: i64 = 6 * 3_600_000;

impl Follower {
    /// Keeps the problem up to date. It never ends.
    pub(super) async fn report_pause(&self) {
        let Some(ingester) = &self.ingester else { return std::future::pending().await };
        let (mut since, mut archived) = (Instant::now(), Day::NONE);
        loop {
            let (reason, newest) = (ingester.pause_reason(), ingester.host().hand_over.archived());
            if std::mem::replace(&mut archived, newest) != newest || reason.is_none() {
                since = Instant::now();
            }
            let problem = reason.filter(|_| since.elapsed() >= GRACE);
            self.archive.problems.set(ProblemKind::ArchivePaused, problem);
            ingester.host().context().tasks.ticker().next(CHECK_INTERVAL).await;
        }
    }
}

impl Ingester {
    fn pause_reason(&self) -> Option<String> {
        let host = self.host();
        if ArchiveUse::new(host.config(), self.topology()).is_holding() {
            return Some(self.hold_message());
        }
        // Both have problems of their own.
        if self.leaving.lock().is_none() || host.hand_over.store_failure().is_some() {
            return None;
        }
        if let Some(failure) = host.hand_over.failure() {
            return Some(format!("archiving is paused, and samples stay on the nodes: {failure}"));
        }
        let (archived, late_ms) = (host.hand_over.archived(), host.config().archive_late_ms());
        let mut lag = ArchiveLag::of(&host.partitions().view(), archived, late_ms);
        // A later sample was stored while a clock was wrong.
        lag.newest_ms = lag.newest_ms.min(host.context().clock.now_ms());
        (lag.behind_ms() > BEHIND_MS_MAX).then(|| {
            format!(
                "archiving is more than {} behind, and samples stay on the nodes; check that a compactor runs, and its log",
                format_duration(BEHIND_MS_MAX)
            )
        })
    }

    fn hold_message(&self) -> String {
        let known = self.handed_over();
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
