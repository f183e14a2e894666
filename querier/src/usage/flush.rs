//! Moves pending usage to the store, and makes a crash visible.
//!
//! With its first read, a querier stores a deadline, and each flush extends it. After an interval without reads, or at
//! shutdown, the querier removes the deadline and sets no more timers. So a deadline in the past means that reads are
//! missing, and an idle querier needs no heartbeat.

use std::sync::Arc;
use std::time::Duration;

use chassis::{Tasks, jitter};
use cluster::records::Records;
use futures::future::join_all;
use model::calendar::rfc3339;
use model::failure::FailureCause;
use model::{Clock, Failure, TenantId, TimestampMs};
use parking_lot::Mutex;
use tracing::info;

use super::entry::{RETENTION_MS, TenantEntries};
use super::pending::PendingUsage;
use super::store::{RecordingState, UsageStore};
use super::{RecordedUsage, UsageRecorder};

/// Reads of known entries are stored with one in this many flushes.
const FLUSHES_PER_COUNT: u64 = 10;

const CONCURRENT_TENANTS_MAX: usize = 8;

/// Added to two intervals for a deadline: for a leader election, and for clock skew.
const DEADLINE_SLACK_MS: i64 = 10_000;

/// The most deadlines. Those of the oldest crashes are removed first.
const DEADLINES_MAX: usize = 1_000;

const SWEEP_INTERVAL_MS: i64 = 86_400_000;

/// How long the last flush may delay a shutdown. The last node of a cluster has no quorum.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Flusher {
    store: UsageStore,
    clock: Arc<dyn Clock>,
    interval_ms: i64,
    id: u64,
    has_deadline: bool,
    flushes: u64,
    /// Of the last attempt.
    failure: Option<Failure>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FlushKind {
    /// Stores only a deadline, if there is none.
    Opening,
    Periodic,
    /// Stores everything, and removes the deadline.
    Closing,
}

impl UsageRecorder {
    /// Stores usage in `records` from now on.
    pub(crate) fn start(
        self: Arc<Self>,
        records: Arc<dyn Records>,
        interval_ms: i64,
        tasks: &Tasks,
    ) {
        self.connect(records, interval_ms);
        let flushing = self.run(Duration::from_millis(interval_ms.unsigned_abs()));
        tasks.spawn_until_stopping("flush-usage", flushing);
    }

    /// Stores what is pending before a shutdown.
    pub(crate) async fn close(&self) {
        if tokio::time::timeout(CLOSE_TIMEOUT, self.flush(FlushKind::Closing)).await.is_err() {
            info!("stopping without storing the usage of the last queries");
        }
    }

    pub(super) fn connect(&self, records: Arc<dyn Records>, interval_ms: i64) {
        let Some(clock) = self.clock.get().cloned() else { return };
        let (store, id) = (UsageStore(records), jitter::number());
        let flusher = Flusher {
            store,
            clock,
            interval_ms,
            id,
            has_deadline: false,
            flushes: 0,
            failure: None,
        };
        self.flusher.get_or_init(|| tokio::sync::Mutex::new(flusher));
    }

    async fn run(self: Arc<Self>, interval: Duration) {
        loop {
            while self.active_since_ms().is_some() {
                self.flush(FlushKind::Opening).await;
                tokio::time::sleep(interval).await;
                self.flush(FlushKind::Periodic).await;
            }
            self.activated.notified().await;
        }
    }

    pub(super) fn active_since_ms(&self) -> Option<TimestampMs> {
        self.pending.lock().active_since_ms
    }

    pub(super) async fn flush(&self, kind: FlushKind) {
        let Some(flusher) = self.flusher.get() else { return };
        let mut flusher = flusher.lock().await;
        if self.active_since_ms().is_none() || kind == FlushKind::Opening && flusher.has_deadline {
            return;
        }
        let failure = Box::pin(flusher.flush(&self.pending, kind)).await.err();
        if let (Some(failure), None) = (&failure, &flusher.failure) {
            info!(%failure, "query usage cannot be stored yet, and is kept in memory");
        }
        flusher.failure = failure;
    }
}

impl Flusher {
    /// The stored entries of `tenant`. Sets in `usage` how complete they are from `since_ms` on.
    pub(super) async fn read(
        &self,
        tenant: &TenantId,
        since_ms: TimestampMs,
        usage: &mut RecordedUsage,
    ) -> Result<TenantEntries, Failure> {
        let now_ms = self.clock.now_ms();
        // The state first: it claims only what was stored before it.
        let mut state = self.store.state().await?;
        let mut stored = self.store.tenant(tenant).await?;
        stored.lost_ms = stored.lost_ms.max(state.lost_ms);
        usage.recorded_since_ms = Some(stored.since_ms.unwrap_or(now_ms));
        state.due_ms.remove(&self.id);
        let missed =
            state.due_ms.into_values().filter(|due_ms| (since_ms..now_ms).contains(due_ms));
        if let Some(due_ms) = missed.max() {
            usage.gaps.push(format!(
                "some queries may be missing: a querier crashed or lost contact with the cluster before it stored its \
                 last ones, most recently around {}",
                rfc3339(due_ms)
            ));
        }
        if let Some(failure) = &self.failure {
            usage.gaps.push(format!(
                "queries of other nodes may be missing, because usage cannot be stored: {failure}"
            ));
        }
        Ok(stored)
    }

    async fn flush(
        &mut self,
        pending: &Mutex<PendingUsage>,
        kind: FlushKind,
    ) -> Result<(), Failure> {
        if !self.has_deadline {
            self.store_state(pending, true).await?;
        }
        if kind == FlushKind::Opening {
            return Ok(());
        }
        let has_reads = std::mem::take(&mut pending.lock().has_reads);
        let stays_active = has_reads && kind == FlushKind::Periodic;
        self.flushes += 1;
        let with_counts = !stays_active || self.flushes.is_multiple_of(FLUSHES_PER_COUNT);
        if with_counts {
            pending.lock().remove_stored();
        }
        self.store_tenants(pending, with_counts).await?;
        self.store_state(pending, stays_active).await?;
        let mut pending = pending.lock();
        if !stays_active && !pending.has_reads {
            *pending = PendingUsage::default();
        }
        Ok(())
    }

    async fn store_tenants(
        &self,
        pending: &Mutex<PendingUsage>,
        with_counts: bool,
    ) -> Result<(), Failure> {
        let tenants = pending.lock().tenants_to_flush(with_counts);
        for batch in tenants.chunks(CONCURRENT_TENANTS_MAX) {
            let writes: Vec<_> = batch.iter().map(|it| self.store_tenant(pending, it)).collect();
            join_all(writes).await.into_iter().collect::<Result<(), Failure>>()?;
        }
        Ok(())
    }

    async fn store_tenant(
        &self,
        pending: &Mutex<PendingUsage>,
        tenant: &TenantId,
    ) -> Result<(), Failure> {
        let (added, now_ms) = (Arc::new(pending.lock().of(tenant)), self.clock.now_ms());
        match self.store.add(tenant, Arc::clone(&added), now_ms).await {
            Err(failure) if failure.is(FailureCause::RecordLimit) => {
                pending.lock().lost_ms = Some(now_ms);
            }
            stored => stored?,
        }
        pending.lock().subtract(tenant, &added);
        Ok(())
    }

    /// Extends or removes this querier's deadline. Once a day, one querier also deletes expired documents.
    async fn store_state(
        &mut self,
        pending: &Mutex<PendingUsage>,
        is_active: bool,
    ) -> Result<(), Failure> {
        let (id, now_ms, lost_ms) = (self.id, self.clock.now_ms(), pending.lock().lost_ms);
        let due_ms = is_active.then_some(now_ms + 2 * self.interval_ms + DEADLINE_SLACK_MS);
        let change = move |state: &mut RecordingState| {
            state.lost_ms = state.lost_ms.max(lost_ms);
            let is_full = state.due_ms.len() >= DEADLINES_MAX;
            let oldest_ms = state.due_ms.values().copied().min().filter(|_| is_full);
            let expired_ms = oldest_ms.unwrap_or(now_ms - RETENTION_MS);
            state.due_ms.retain(|other, due_ms| *other != id && *due_ms > expired_ms);
            state.due_ms.extend(due_ms.map(|due_ms| (id, due_ms)));
            let last_sweep = state.swept_ms.take_if(|at_ms| *at_ms < now_ms - SWEEP_INTERVAL_MS);
            state.swept_ms.get_or_insert(now_ms);
            last_sweep.is_some()
        };
        // A removal that seems to have failed may have succeeded.
        self.has_deadline &= is_active;
        let sweeps = self.store.update_state(now_ms, change).await?;
        self.has_deadline = is_active;
        if sweeps {
            self.store.sweep(now_ms).await?;
        }
        Ok(())
    }
}
