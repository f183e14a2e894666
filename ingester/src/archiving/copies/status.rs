//! How recent a node's recovery copies are, for its metrics, its log and `/api/v1/status/archive`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::{Clock, Failure, PartitionId};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use serde::Serialize;
use tracing::{info, warn};

use super::state::HOME;

/// Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct CopyStatus {
    clock: Arc<dyn Clock>,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Debug, Default)]
struct Progress {
    /// Zero while the node is not supposed to copy.
    interval: Duration,
    /// While the node is supposed to copy but may not write to the archive: since when nothing was copied.
    paused_ms: Option<i64>,
    /// Up to when each subject is copied; until that is known, since when this node is responsible for it.
    copied_ms: BTreeMap<Subject, i64>,
    failures: BTreeMap<Subject, Failure>,
    secrets: Option<Secrets>,
    bytes: u64,
}

/// What is copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Samples(PartitionId),
    State,
}

/// What the last copy of the state has of Alertmanager configurations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Secrets {
    /// The cluster has none.
    None,
    Encrypted,
    LeftOut,
}

/// The status as the API shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct CopyReport {
    pub(crate) interval_seconds: i64,
    pub(crate) age_seconds: i64,
    /// Only on the node that copies the state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secrets: Option<Secrets>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl Progress {
    fn oldest_ms(&self, now_ms: i64) -> i64 {
        self.copied_ms.values().copied().chain(self.paused_ms).fold(now_ms, i64::min)
    }
}

impl CopyStatus {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, progress: Arc::default() }
    }

    /// `None` while the node is not supposed to copy.
    pub(crate) fn report(&self) -> Option<CopyReport> {
        let (now_ms, progress) = (self.clock.now_ms(), self.progress.lock());
        let oldest_ms = progress.oldest_ms(now_ms);
        (!progress.interval.is_zero()).then(|| CopyReport {
            interval_seconds: progress.interval.as_secs().cast_signed(),
            age_seconds: now_ms.saturating_sub(oldest_ms) / 1_000,
            secrets: progress.secrets,
            error: progress.failures.values().next().map(Failure::to_string),
        })
    }

    pub(crate) fn reset(&self, interval: Duration) {
        let mut progress = self.progress.lock();
        *progress = Progress { interval, bytes: progress.bytes, ..Progress::default() };
    }

    /// Lets the age grow until the next [`Self::reset`].
    pub(crate) fn pause(&self) {
        let (now_ms, mut progress) = (self.clock.now_ms(), self.progress.lock());
        progress.paused_ms = Some(progress.oldest_ms(now_ms));
    }

    /// Limits the status to the partitions that this node leads.
    pub(super) fn set_led(&self, led: &[PartitionId]) {
        let state = led.contains(&HOME).then_some(Subject::State);
        let subjects: Vec<_> = led.iter().copied().map(Subject::Samples).chain(state).collect();
        let (now_ms, mut progress) = (self.clock.now_ms(), self.progress.lock());
        progress.copied_ms.retain(|subject, _| subjects.contains(subject));
        progress.failures.retain(|subject, _| subjects.contains(subject));
        progress.secrets.take_if(|_| state.is_none());
        for subject in subjects {
            progress.copied_ms.entry(subject).or_insert(now_ms);
        }
    }

    pub(super) fn set_copied(&self, subject: Subject, copied_ms: i64) {
        self.progress.lock().copied_ms.insert(subject, copied_ms);
    }

    /// As [`Self::set_copied`], but never lowers the age.
    pub(super) fn set_uncopied(&self, subject: Subject, since_ms: i64) {
        let mut progress = self.progress.lock();
        let copied_ms = progress.copied_ms.entry(subject).or_insert(since_ms);
        *copied_ms = since_ms.min(*copied_ms);
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        self.progress.lock().bytes += bytes;
    }

    pub(super) fn set_secrets(&self, secrets: Secrets) {
        let previous = self.progress.lock().secrets.replace(secrets);
        if secrets == Secrets::LeftOut && previous != Some(secrets) {
            info!(
                "recovery copies leave out Alertmanager configurations, which may contain passwords; set \
                 --archive.secrets-key-file to include them encrypted"
            );
        }
    }

    /// Logs only the first failure, and the end of the last one.
    pub(super) fn set_failure(&self, subject: Subject, failure: Option<Failure>) {
        let mut progress = self.progress.lock();
        if let Some(failure) = failure {
            if progress.failures.is_empty() {
                warn!(
                    error_id = failure.id,
                    "failed to write a recovery copy, will retry: {failure}"
                );
            }
            progress.failures.insert(subject, failure);
        } else if progress.failures.remove(&subject).is_some() && progress.failures.is_empty() {
            info!("recovery copies resumed");
        }
    }
}

impl Collector for CopyStatus {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let report = self.report().unwrap_or_default();
        for (name, help, value) in [
            (
                "varve_archive_copy_age_seconds",
                "Age of the oldest data without a recovery copy in the partitions that this node leads",
                report.age_seconds,
            ),
            (
                "varve_archive_copy_interval_seconds",
                "Time between two recovery copies; 0 if they are disabled on this node",
                report.interval_seconds,
            ),
        ] {
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let bytes = ConstCounter::new(self.progress.lock().bytes);
        let help = "Size of the recovery copies that this node has written";
        bytes.encode(encoder.encode_descriptor(
            "varve_archive_copied_bytes",
            help,
            None,
            bytes.metric_type(),
        )?)
    }
}
