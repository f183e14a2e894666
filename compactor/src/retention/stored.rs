//! Keeps a process and the retention that is stored with the archive in step.
//!
//! Every process reads the record. One with an ingester or a compactor also changes it by its own settings
//! ([`super::change`]), if it may write to the archive.

use std::sync::Arc;
use std::time::Duration;

use archive::retention::{RetentionPolicy, RetentionRecord};
use archive::store::{ArchiveStore, IDLE_PAUSE_MAX};
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use chassis::{Context, jitter};
use model::{Clock, Failure, FailureKind};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Config;
use super::change::{self, Turn};
use super::first::{self, EarlierRetention};
use super::metrics::RetentionMetrics;
use super::policy::{RetentionSettings, without_redundant};
use super::summary::{RetentionSummary, changed_meanwhile};
use super::{AGE_MS_MAX, Retention, problem};
use crate::archive::Archive;
use crate::store_failure::StoreFailure;

/// Between two reads of the record.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Between two warnings of a pending change, and between two requests of a process that is overruled.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3_600);

/// Reads of the record in one refresh. Each but the last is followed by a change.
const READS_MAX: usize = 5;

/// The archive's retention, as one process follows it. Clones are the same.
#[derive(Debug, Clone)]
pub struct StoredRetention(Arc<Shared>);

/// The retention that a process works with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionInEffect {
    /// The stored one, extended at once by longer settings of this process.
    pub config: Config,
    /// Whether a stored one has been read. Until then it is that of the ingesters, or follows from the settings.
    pub is_stored: bool,
}

#[derive(Debug)]
struct Shared {
    clock: Arc<dyn Clock>,
    metrics: RetentionMetrics,
    problems: Problems,
    shortened: ProblemHandle,
    inputs: watch::Sender<Inputs>,
    in_effect: watch::Sender<RetentionInEffect>,
    /// The last record that was read, and from which store.
    last: Mutex<Option<(String, RetentionRecord)>>,
    /// Held during a refresh.
    requests: tokio::sync::Mutex<Requests>,
}

#[derive(Debug, Clone)]
struct Inputs {
    /// `None` in a process that only reads.
    settings: Option<RetentionSettings>,
    earlier: Option<EarlierRetention>,
    /// Whether the process has an ingester. Only such a process writes the first record.
    is_node: bool,
    store: Option<ArchiveStore>,
    may_write: bool,
}

/// What this process has requested.
#[derive(Debug, Default)]
struct Requests {
    /// The settings that the record has last been compared with.
    settings: Option<RetentionSettings>,
    shortened: Option<Instant>,
}

impl StoredRetention {
    /// Starts following the store that it will be given. Without `settings`, the process never changes the retention.
    #[must_use]
    pub fn start(settings: Option<RetentionSettings>, context: &Context) -> Self {
        let metrics = RetentionMetrics::default();
        metrics.register(&mut context.metrics.lock());
        let config = Config { retention: Retention::default(), bytes_max: None };
        let stored = Self(Arc::new(Shared {
            clock: Arc::clone(&context.clock),
            metrics,
            problems: context.problems.clone(),
            shortened: context.problems.handle(ProblemKind::RetentionShortened),
            inputs: watch::Sender::new(Inputs {
                settings,
                earlier: None,
                is_node: true,
                store: None,
                may_write: false,
            }),
            in_effect: watch::Sender::new(RetentionInEffect { config, is_stored: false }),
            last: Mutex::default(),
            requests: tokio::sync::Mutex::default(),
        }));
        stored.publish();
        let (following, stopping) = (stored.clone(), context.tasks.stopping());
        context.tasks.spawn("stored-retention", async move {
            tokio::select! {
                () = stopping => {}
                () = following.run() => {}
            }
        });
        stored
    }

    /// Replaces the settings of a process that has some.
    pub fn configure(&self, settings: RetentionSettings) {
        self.0.inputs.send_if_modified(|inputs| {
            let own = inputs.settings.as_mut().filter(|own| **own != settings);
            own.map(|own| *own = settings).is_some()
        });
        self.publish();
    }

    /// Sets what the ingesters apply without an archive. The archive's first record continues it.
    pub fn set_earlier(&self, earlier: EarlierRetention) {
        self.0.inputs.send_if_modified(|inputs| {
            inputs.earlier = Some(earlier);
            // That needs no request to the store.
            false
        });
        self.publish();
    }

    /// Leaves the archive's first record to the ingesters, because only they know the retention that it has to continue.
    pub fn leave_first_record(&self) {
        self.0.inputs.send_modify(|inputs| inputs.is_node = false);
    }

    /// Reads the stored retention, after storing the settings of this process; `None` without an archive or a record.
    ///
    /// # Errors
    /// When the store does not respond.
    pub async fn summary(&self) -> Result<Option<RetentionSummary>, Failure> {
        let Inputs { store, may_write, .. } = self.0.inputs.borrow().clone();
        let Some(store) = store else { return Ok(None) };
        let Some(record) = self.refresh(&store, may_write).await? else { return Ok(None) };
        RetentionSummary::of(record, &self.archive(&store)).await.map(Some)
    }

    /// Applies what is pending in `summary`.
    ///
    /// # Errors
    /// As [`RetentionSummary::apply`], and when this process may not write to the archive.
    pub async fn apply(&self, summary: &RetentionSummary) -> Result<(), Failure> {
        let Inputs { store, may_write, is_node, .. } = self.0.inputs.borrow().clone();
        let Some(store) = store.filter(|_| may_write) else {
            let text = "this node may not write to the archive; see /api/v1/status/archive, and use --url with a node that may";
            return Err(Failure::new(FailureKind::Invalid, "err-varve-order-refused", text));
        };
        summary.apply(&store, is_node).await?;
        self.refresh(&store, may_write).await?;
        // The log and the metrics follow at once.
        self.0.inputs.send_modify(|_| ());
        Ok(())
    }

    /// Reads the retention from `store` from now on.
    pub fn read_from(&self, store: ArchiveStore) {
        self.0.inputs.send_modify(|inputs| (inputs.store, inputs.may_write) = (Some(store), false));
    }

    /// The cluster has no archive, so only the settings apply from now on.
    pub fn forget_store(&self) {
        self.0.inputs.send_modify(|inputs| inputs.store = None);
        *self.0.last.lock() = None;
        self.0.metrics.set(None);
        self.0.shortened.clear();
        self.publish();
    }

    /// Whether this process may write to that store.
    pub fn allow_writes(&self, may_write: bool) {
        if !may_write {
            self.0.shortened.clear();
        }
        self.0.inputs.send_modify(|inputs| inputs.may_write = may_write);
    }

    /// The retention and its changes.
    #[must_use]
    pub fn in_effect(&self) -> watch::Receiver<RetentionInEffect> {
        self.0.in_effect.subscribe()
    }

    async fn run(self) {
        let mut changes = self.0.inputs.subscribe();
        let mut reported = None;
        loop {
            let inputs = changes.borrow_and_update().clone();
            tokio::select! {
                _ = changes.changed() => {}
                () = self.follow(&inputs, &mut reported) => {}
            }
        }
    }

    async fn follow(&self, inputs: &Inputs, reported: &mut Option<(RetentionRecord, Instant)>) {
        let Some(store) = &inputs.store else { return std::future::pending().await };
        let mut has_failed = false;
        // Between two shipments, this is the most frequent reader of the archive.
        let mut store_failure = StoreFailure::new(&self.0.problems);
        loop {
            let followed = match self.refresh(store, inputs.may_write).await {
                Ok(Some(record)) => self.report(store, record, reported).await,
                other => other.map(drop),
            };
            if let Err(error) = &followed
                && !has_failed
            {
                warn!(%error, "failed to read or update the archive's retention; will retry");
            }
            has_failed = followed.is_err();
            store_failure.note_if_gone(followed.as_ref().err());
            // A pending change becomes due without a change in the store.
            let is_pending = reported.as_ref().is_some_and(|(record, _)| record.pending.is_some());
            let longest = if has_failed || is_pending { 6 * POLL_INTERVAL } else { IDLE_PAUSE_MAX };
            store.pause(jitter::sleep(POLL_INTERVAL), longest).await;
        }
    }

    /// What a compactor may delete by, and its record's number. Longer settings of this process are stored first.
    pub(crate) async fn for_deleting(
        &self,
        store: &ArchiveStore,
    ) -> Result<(u64, Config), Failure> {
        let record = self.refresh(store, true).await?.ok_or_else(changed_meanwhile)?;
        Ok((record.number, Config::of_policies(&record.policies)?))
    }

    /// The retention in effect, after reading the record again.
    pub(crate) async fn current(&self, store: &ArchiveStore) -> Result<Config, Failure> {
        self.refresh(store, false).await?;
        Ok(self.0.in_effect.borrow().config.clone())
    }

    /// Reads the record, changes it if this process has to, and returns the one that applies then.
    async fn refresh(
        &self,
        store: &ArchiveStore,
        may_write: bool,
    ) -> Result<Option<RetentionRecord>, Failure> {
        let mut requests = self.0.requests.lock().await;
        let Inputs { settings, earlier, is_node, .. } = self.0.inputs.borrow().clone();
        let Some(mut settings) = settings.filter(|_| may_write) else {
            return self.read(store).await;
        };
        // A bucket takes no disk of ours.
        settings.bytes_max = settings.bytes_max.filter(|_| store.is_folder());
        let turn = match requests.shortened {
            _ if requests.settings.as_ref() != Some(&settings) => Turn::First,
            Some(at) if at.elapsed() < REPEAT_INTERVAL => Turn::Wait,
            _ => Turn::Repeat,
        };
        for _ in 0..READS_MAX {
            let record = self.read(store).await?;
            let next = match &record {
                Some(record) => change::next(record, &settings, self.0.clock.now_ms(), turn)?,
                None if !is_node => return Ok(None),
                None => Some(first::record(&self.archive(store), &settings, earlier).await?),
            };
            let Some(next) = next else {
                let message = record.as_ref().and_then(|record| problem::of(record, &settings));
                self.0.shortened.report(message);
                requests.settings = Some(settings);
                return Ok(record);
            };
            next.create(store).await?;
            if next.pending.is_some() {
                requests.shortened = Some(Instant::now());
            }
        }
        Err(changed_meanwhile())
    }

    async fn read(&self, store: &ArchiveStore) -> Result<Option<RetentionRecord>, Failure> {
        let (name, last) = (store.to_string(), self.0.last.lock().clone());
        let known = last.filter(|(from, _)| *from == name).map(|(_, record)| record);
        let record = RetentionRecord::newest(store, known.as_ref()).await?;
        if record.is_some() && record != known {
            *self.0.last.lock() = record.clone().map(|record| (name, record));
            self.publish();
        }
        Ok(record)
    }

    fn publish(&self) {
        // Held until the end, so that an older value does not replace a newer one.
        let last = self.0.last.lock();
        let Inputs { settings, earlier, .. } = self.0.inputs.borrow().clone();
        let settings = settings.unwrap_or_default();
        let policies = match (&*last, earlier) {
            (Some((_, record)), _) => {
                [record.policies.clone(), settings.applied_to_all(&record.policies)].concat()
            }
            (None, Some(earlier)) => vec![earlier.policy()],
            (None, None) => vec![settings.applied_to(&RetentionPolicy::default())],
        };
        // A record that cannot be used is reported by the refresh.
        let config = without_redundant(policies).and_then(|it| Config::of_policies(&it));
        let Ok(config) = config else { return };
        let new = RetentionInEffect { config, is_stored: last.is_some() };
        self.0.in_effect.send_if_modified(|old| std::mem::replace(old, new) != *old);
    }

    /// Logs what has changed, and warns of a pending change once an hour.
    async fn report(
        &self,
        store: &ArchiveStore,
        record: RetentionRecord,
        reported: &mut Option<(RetentionRecord, Instant)>,
    ) -> Result<(), Failure> {
        let is_fresh = |at: &Instant| record.pending.is_none() || at.elapsed() < REPEAT_INTERVAL;
        if reported.as_ref().is_some_and(|(before, at)| *before == record && is_fresh(at)) {
            return Ok(());
        }
        let summary = RetentionSummary::of(record.clone(), &self.archive(store)).await?;
        let line = |config: &Config| config.to_string().replace('\n', "; ");
        let before = reported.replace((record.clone(), Instant::now())).map(|(before, _)| before);
        if before.as_ref().is_none_or(|before| before.policies != record.policies) {
            info!(retention = line(&summary.current), "using the archive's stored retention");
            if summary.current.retention.ages.contains(&AGE_MS_MAX) {
                warn!(
                    "some tiers of the archive never expire; if that is not intended, set --storage.retention.time and \
                     storage.archive.retention"
                );
            }
        } else if before.is_some_and(|before| before.pending.is_some()) && record.pending.is_none()
        {
            warn!(
                "the pending shorter retention is canceled: a process has a longer setting, or none has the shorter one"
            );
        }
        if let Some(pending) = &summary.pending {
            warn!(
                current = line(&summary.current),
                requested = line(&pending.config),
                "{pending}; to cancel it, set the current value explicitly; to apply it now, run varve archive retention --apply"
            );
        }
        self.0.metrics.set(summary.pending.as_ref());
        Ok(())
    }

    fn archive(&self, store: &ArchiveStore) -> Archive {
        Archive::new(store.clone(), Arc::clone(&self.0.clock))
    }
}
