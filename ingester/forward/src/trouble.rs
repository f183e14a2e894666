//! Reports why samples for a remote storage wait or are dropped: in the status, and at a limited rate in the log.

use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{error, info, warn};

use crate::metrics::DropReason;

/// How long a dropped sample is a problem. With the default scrape interval, a lasting cause drops the next one sooner.
const DROP_EXPIRY: Duration = Duration::from_secs(75);

/// Between two lines of the same kind in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The troubles with one storage.
#[derive(Debug)]
pub(crate) struct Trouble {
    /// The storage.
    name: String,
    state: Mutex<State>,
    dropping: ProblemHandle,
}

#[derive(Debug, Default)]
struct State {
    reason: Option<String>,
    told: Option<Instant>,
    refusal_told: Option<Instant>,
    /// Samples that were refused since then.
    refused: u64,
    metadata_told: Option<Instant>,
    duplicates_told: Option<Instant>,
}

impl Trouble {
    pub(crate) fn new(name: String, problems: &Problems) -> Self {
        let dropping =
            problems.handle(ProblemKind::ForwardingDropsSamples).with_expiry(DROP_EXPIRY);
        Self { name, state: Mutex::default(), dropping }
    }

    /// Reports samples that are dropped without being sent.
    pub(crate) fn drops(&self, reason: DropReason) {
        let cause = match reason {
            DropReason::DroppedSeries => return,
            DropReason::TooOld => {
                "they were older than sample_age_limit; check why they were delayed, or raise that limit"
            }
            DropReason::LostSeries => {
                "their series had expired or been deleted; check why the storage was behind"
            }
            DropReason::CustomBuckets => {
                "remote write 1.0 has no histograms with custom buckets; use 2.0 (protobuf_message), or drop them in \
                 write_relabel_configs"
            }
        };
        self.report_drop(cause);
    }

    /// Reports log entries that were deleted before they were read.
    pub(crate) fn skips_entries(&self) {
        self.report_drop("it was behind for too long; check the storage, or raise --storage.remote.log-bytes-max");
    }

    fn report_drop(&self, cause: &str) {
        let name = &self.name;
        let message =
            format!("samples for the remote storage {name} were dropped, because {cause}");
        self.dropping.report(Some(message));
    }

    /// Whether samples were dropped recently.
    pub(crate) fn is_dropping(&self) -> bool {
        self.dropping.is_set()
    }

    /// Why the last samples wait, or are lost; `None` if the storage has taken them.
    pub(crate) fn reason(&self) -> Option<String> {
        self.state.lock().reason.clone()
    }

    /// Samples have to wait.
    pub(crate) fn waits(&self, reason: String) {
        let mut state = self.state.lock();
        if is_due(&mut state.told) {
            warn!(storage = self.name, %reason, "failed to send samples to remote storage; retrying");
        }
        state.reason = Some(reason);
    }

    /// The storage has taken samples.
    pub(crate) fn ends(&self) {
        let mut state = self.state.lock();
        if state.reason.take().is_some() && state.told.take().is_some() {
            info!(storage = self.name, "remote storage is accepting samples again");
        }
    }

    /// The storage does not take so many samples, however often they are sent.
    pub(crate) fn refuses(&self, samples: u64, reason: &str) {
        if samples > 0 {
            self.report_drop(&format!(
                "it rejected them ({reason}); if some are too old, raise the storage's out_of_order_time_window, or set \
                 sample_age_limit; otherwise correct that in the storage, or drop them in write_relabel_configs"
            ));
        }
        let mut state = self.state.lock();
        state.refused += samples;
        state.reason = Some(reason.to_owned());
        if is_due(&mut state.refusal_told) {
            let samples = std::mem::take(&mut state.refused);
            error!(
                storage = self.name,
                reason, samples, "remote storage rejected samples with a non-retryable error"
            );
        }
    }

    /// The storage has rejected samples that an earlier owner may have sent.
    pub(crate) fn has_duplicates(&self, reason: &str) {
        if is_due(&mut self.state.lock().duplicates_told) {
            info!(storage = self.name, reason, "skipping duplicate samples after a takeover");
        }
    }

    /// The storage has not taken the metadata of families.
    pub(crate) fn lacks_metadata(&self, reason: &str) {
        if is_due(&mut self.state.lock().metadata_told) {
            warn!(storage = self.name, reason, "failed to send metadata to remote storage");
        }
    }
}

/// Whether to tell something again; if so, the next time begins.
fn is_due(told: &mut Option<Instant>) -> bool {
    let now = Instant::now();
    let is_due = told.is_none_or(|told| now >= told + LOG_INTERVAL);
    if is_due {
        *told = Some(now);
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_drop_except_by_relabeling_is_a_problem_for_a_while() {
        let problems = Problems::default();
        let is_reported = || problems.has(ProblemKind::ForwardingDropsSamples);
        let trouble = Trouble::new("backup".to_owned(), &problems);
        let drops: [fn(&Trouble); 5] = [
            |it| it.refuses(1, "invalid"),
            |it| it.drops(DropReason::TooOld),
            |it| it.drops(DropReason::LostSeries),
            |it| it.drops(DropReason::CustomBuckets),
            Trouble::skips_entries,
        ];
        for drop_samples in drops {
            drop_samples(&trouble);
            trouble.ends();
            assert!(is_reported());
            tokio::time::advance(DROP_EXPIRY).await;
            trouble.drops(DropReason::DroppedSeries);
            assert!(!is_reported());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lines_of_a_kind_are_a_minute_apart() {
        let mut told = None;
        assert!(is_due(&mut told) && !is_due(&mut told));
        tokio::time::advance(LOG_INTERVAL - Duration::from_millis(1)).await;
        assert!(!is_due(&mut told));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(is_due(&mut told));
    }
}
