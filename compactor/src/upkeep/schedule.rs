//! When the archive is cleaned up: once an hour and after each change of its retention, by the compactor that claims it.
//!
//! A compactor that fails tries again until it succeeds, and reports the problem meanwhile.

use std::time::Duration;

use archive::Path;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use chassis::{Backoff, jitter};
use model::failure::FailureCause;
use model::{Day, Failure};
use tracing::{debug, info, warn};

use super::{HOUR_MS, Upkeep};
use crate::archive::Archive;
use crate::metrics::CompactorMetrics;
use crate::retention::{Config, StoredRetention};

/// Between two checks whether an hour has passed.
const PAUSE: Duration = Duration::from_secs(60);

/// The pauses after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(600));

/// Runs the clean-ups of one compactor.
#[derive(Debug)]
pub(crate) struct Schedule {
    archive: Archive,
    metrics: CompactorMetrics,
    stuck: ProblemHandle,
    nearly_full: ProblemHandle,
    /// Replaces `config`, except in tests and simulations.
    stored: Option<StoredRetention>,
    config: Config,
    /// The hour of the last success, unless the retention has changed since.
    done_hour: Option<i64>,
    /// It has claimed a clean-up and not finished it.
    is_claimed: bool,
    /// Failures in a row while the store answered.
    failures: u32,
}

impl Schedule {
    pub(crate) fn new(
        config: Config,
        stored: Option<StoredRetention>,
        archive: Archive,
        metrics: CompactorMetrics,
        problems: &Problems,
    ) -> Self {
        let stuck = problems.handle(ProblemKind::RetentionStuck);
        Self {
            archive,
            metrics,
            stuck,
            nearly_full: problems.handle(ProblemKind::ArchiveTableNearlyFull).logged(),
            stored,
            config,
            done_hour: None,
            is_claimed: false,
            failures: 0,
        }
    }

    pub(crate) async fn run(mut self) {
        let Some(mut changes) = self.stored.as_ref().map(StoredRetention::in_effect) else {
            return self.repeat().await;
        };
        loop {
            // A clean-up may take hours, and must not continue by a retention that was raised meanwhile.
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = self.repeat() => {}
            }
            self.done_hour = None;
        }
    }

    async fn repeat(&mut self) {
        let mut backoff = BACKOFF;
        loop {
            let hour = self.archive.clock.now_ms().div_euclid(HOUR_MS);
            if self.done_hour == Some(hour) {
                jitter::sleep(PAUSE).await;
                continue;
            }
            if let Err(failure) = self.clean_up_in(hour).await {
                self.note_failure(&failure).await;
                backoff.sleep().await;
                continue;
            }
            if std::mem::take(&mut self.failures) > 1 {
                info!("deletion of expired data from the archive resumed");
            }
            self.stuck.clear();
            self.done_hour = Some(hour);
            backoff.reset();
        }
    }

    /// Cleans up, if no other compactor does it in this hour and by this retention.
    async fn clean_up_in(&mut self, hour: i64) -> Result<(), Failure> {
        let Archive { store, claims, clock, .. } = &self.archive;
        let mut works = vec![("upkeep", u64::try_from(hour).unwrap_or_default())];
        if let Some(stored) = &self.stored {
            let (number, config) = stored.for_deleting(store).await?;
            if self.done_hour.is_none() || config != self.config {
                works.push(("retention", number));
            }
            self.config = config;
        }
        store.probe_delete().await?;
        for (kind, number) in works {
            if claims.take_once(&[kind, &number.to_string()].into_iter().collect::<Path>()).await? {
                self.is_claimed = true;
                claims.forget_before(kind, number).await?;
            }
        }
        if self.is_claimed {
            // A bucket takes no disk of ours.
            let bytes_max = self.config.bytes_max.filter(|_| store.is_folder());
            let config = Config { bytes_max, ..self.config.clone() };
            let upkeep = Upkeep::new(config, self.archive.clone(), self.metrics.clone())
                .reporting(self.nearly_full.clone());
            if let Some(skipped) = upkeep.until(Day::of(clock.now_ms())).clean_up().await? {
                return Err(skipped);
            }
            self.is_claimed = false;
        } else {
            // The compactor that has claimed this clean-up reports what it finds.
            self.nearly_full.clear();
        }
        Ok(())
    }

    async fn note_failure(&mut self, error: &Failure) {
        // An archive that is unavailable or has moved is reported elsewhere.
        let is_there = !error.is(FailureCause::ArchiveMoved)
            && self.archive.store.check_is_there().await.is_ok();
        self.failures = self.failures.saturating_add(u32::from(is_there));
        // One failure may be a conflict with a merge.
        if !is_there || self.failures < 2 {
            debug!(%error, "failed to clean up the archive");
            return;
        }
        let text = format!(
            "expired data cannot be deleted, so the archive keeps growing: {error}; check that the store allows \
             deletes, and run varve archive verify"
        );
        warn!(error_id = error.id, "{text}");
        self.stuck.report(Some(text));
    }
}
