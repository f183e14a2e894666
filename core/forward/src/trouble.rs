//! Why a remote storage takes no samples for now, and what it has refused: told to people, and not too often.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{error, info, warn};

/// Between two lines of the same kind in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The troubles with one storage.
#[derive(Debug)]
pub(crate) struct Trouble {
    /// The storage.
    name: String,
    state: Mutex<State>,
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
    pub(crate) fn new(name: String) -> Self {
        Self { name, state: Mutex::default() }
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

    /// The waiting samples were left to a new owner. This node may never send again, which would otherwise clear the reason.
    pub(crate) fn forget_reason(&self) {
        self.state.lock().reason = None;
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
    async fn lines_of_a_kind_are_a_minute_apart() {
        let mut told = None;
        assert!(is_due(&mut told) && !is_due(&mut told));
        tokio::time::advance(LOG_INTERVAL - Duration::from_millis(1)).await;
        assert!(!is_due(&mut told));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(is_due(&mut told));
    }
}
