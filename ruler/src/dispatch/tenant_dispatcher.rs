//! Notifies people of one tenant's alerts, for as long as this process owns that.
//!
//! ```text
//!  group due ─► lease fresh? ─► all silences here? ─► decide ─► deliver ─► write the notice
//!                  └─ no, for a while: go on from memory
//! ```
//!
//! A message is repeated only if this process ends between its arrival and its notice. It has the same number then, by which
//! receivers can tell.
//!
//! **Without a quorum**, nobody knows who owns the tenant. A duplicate notification is better than none, so the last owner
//! goes on, and records later what it has sent. Other rulers [stand in](super::stand_in) for it, since it may be gone.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::batch::Batch;
use bytes::Bytes;
use chassis::jitter;
use cluster::clock::ClockVerdict;
use cluster::records::{Condition, RecordWriteError};
use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use model::TimestampMs;
use parking_lot::RwLockWriteGuard;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::debug;

use super::cleaning::tidy_records;
use super::flush::{Flush, FlushTerms, Withheld};
use super::group_timers::{DueGroup, GroupTimers};
use super::held_alert::CLOCK_SKEW_MS;
use super::notifier::{FlushEnd, LATE_MS, Notifier};
use super::store::RecordKind;
use super::tenant_alerts::{GroupId, TenantAlerts};
use crate::outages::{Outages, outage_until};
use crate::records::packed::pack;
use crate::records::split_writes;
use crate::routing::Routing;

/// How long an owner that has a lease waits for the silences before it goes on alone.
const ALONE_AFTER: Duration = Duration::from_secs(30);

/// How long a new owner waits for stand-ins to record what they have sent, which it would otherwise send again.
const HAND_BACK_MS: i64 = 4_000;

/// It waits if its term begins within this time after an outage.
const AFTER_OUTAGE_MS: i64 = 10_000;

/// Until it looks again whether it may send.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The longest sleep: the machine's clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(10);

/// From one look for records that nobody needs to the next.
const CLEAN_INTERVAL: Duration = Duration::from_secs(60);

/// The notifications of a tenant in one term.
#[derive(Debug)]
pub(super) struct TenantDispatcher {
    notifier: Notifier,
    timers: GroupTimers,
    /// That by which the timers are set.
    routing: Option<Arc<Routing>>,
    /// Since when something waits because it is not known who owns the tenant.
    unsure_since: Option<Instant>,
    /// When it may look again. An instant, so that a stream of changes cannot postpone it.
    retry_at: Instant,
    /// The groups that it takes over are not flushed before this time. New groups do not wait.
    resumes_ms: TimestampMs,
    /// The time of the last look at the groups.
    followed_ms: TimestampMs,
    /// What has to be written about groups; `None` for those that have ended.
    pending: BTreeMap<Arc<str>, Option<Bytes>>,
}

/// Who may tell people.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// This process.
    Owner,
    /// Perhaps somebody else.
    Unsure,
    /// Nobody is known, and this process was the last or stands in.
    Alone,
}

/// Flushes that go on.
type Flushes = FuturesUnordered<BoxFuture<'static, FlushEnd>>;

impl TenantDispatcher {
    pub(super) fn new(notifier: Notifier) -> Self {
        let now_ms = notifier.now_ms();
        let is_recent =
            |it: &Outages| now_ms - it.last(&notifier.tenant.id).until_ms < AFTER_OUTAGE_MS;
        let waits = notifier.fence.is_some() && notifier.outages.as_deref().is_some_and(is_recent);
        Self {
            notifier,
            timers: GroupTimers::default(),
            routing: None,
            unsure_since: None,
            retry_at: Instant::now(),
            resumes_ms: if waits { now_ms + HAND_BACK_MS } else { 0 },
            followed_ms: now_ms,
            pending: BTreeMap::new(),
        }
    }

    /// Notifies people, and never completes. Whatever is on its way ends when this is dropped.
    pub(super) async fn run(mut self) {
        let tenant = Arc::clone(&self.notifier.tenant);
        let (mut flushes, mut writes) = (Flushes::new(), FuturesUnordered::new());
        let mut cleaning = FuturesUnordered::new();
        let mut clean = tokio::time::interval(jitter::spread(CLEAN_INTERVAL));
        let is_owner = self.notifier.fence.is_some();
        clean.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if self.follow_groups() {
                // They go by an earlier configuration.
                flushes.clear();
            }
            if is_owner && writes.is_empty() && !self.pending.is_empty() {
                writes.push(self.write_pending());
            }
            let pause = self.pause();
            tokio::select! {
                Some(FlushEnd { id, is_cut_off }) = flushes.next() => match is_cut_off {
                    true => self.timers.put_back(&id),
                    false => self.finish(&id),
                },
                // If it fails, the next ruler takes these groups for new ones, and notifies nobody twice all the same.
                Some(written) = writes.next() => {
                    if let Err(error) = written {
                        debug!(%error, "failed to write start times of alert groups");
                    }
                }
                () = tenant.changed.notified() => {}
                () = tokio::time::sleep(pause) => self.begin_flushes(&mut flushes).await,
                Some(()) = cleaning.next() => {}
                _ = clean.tick(), if is_owner && cleaning.is_empty() && self.unsure_since.is_none() => {
                    cleaning.push(tidy_records(self.notifier.clone(), self.expired()).boxed());
                }
            }
        }
    }

    /// The records to delete. There are none unless the cluster has confirmed the clock.
    fn expired(&self) -> Vec<Condition> {
        let Notifier { lease, outages, tenant, .. } = &self.notifier;
        // Read before the lease is checked, which notices a step of the clock.
        let now_ms = self.notifier.now_ms();
        if !lease.is_fresh() || lease.clock() != ClockVerdict::Right {
            return Vec::new();
        }
        let outage = outages.as_deref().map(|it| it.last(&tenant.id));
        tenant.alerts.read().over(&self.timers.keys(), outage, now_ms)
    }

    /// How long nothing is due.
    fn pause(&self) -> Duration {
        let Some(due_ms) = self.timers.next_due_ms() else { return SLEEP_MAX };
        let left = Duration::from_millis((due_ms - self.notifier.now_ms()).max(0).unsigned_abs());
        left.max(self.retry_at.saturating_duration_since(Instant::now())).min(SLEEP_MAX)
    }

    /// Begins with groups that are new. Plans all groups again if the configuration has changed or the clock was set back,
    /// and returns whether it has.
    fn follow_groups(&mut self) -> bool {
        let now_ms = self.notifier.now_ms();
        if now_ms < std::mem::replace(&mut self.followed_ms, now_ms) - CLOCK_SKEW_MS {
            self.routing = None;
            self.resumes_ms = 0;
        }
        let mut alerts = self.notifier.tenant.alerts.write();
        let touched = alerts.take_touched();
        let is_same = |known: &Arc<Routing>| Arc::ptr_eq(known, &alerts.routing);
        if self.routing.as_ref().is_some_and(is_same) {
            let new = touched.iter().filter(|id| !self.timers.has(id)).cloned().collect::<Vec<_>>();
            drop(alerts);
            self.open_all(&new, Some(&HashSet::new()), now_ms);
            return false;
        }
        let before = self.routing.replace(Arc::clone(&alerts.routing));
        let all: Vec<_> = alerts.groups().map(|(id, _)| id.clone()).collect();
        drop(alerts);
        let undone = self.timers.clear(now_ms);
        // Whoever takes over makes up for what the former owner may have missed.
        let undone = (before.is_some() && now_ms > self.resumes_ms).then_some(&undone);
        self.open_all(&all, undone, now_ms);
        true
    }

    /// Opens the groups, and lets rules and requests use the alerts in between.
    fn open_all(
        &mut self,
        ids: &[GroupId],
        undone: Option<&HashSet<Arc<str>>>,
        now_ms: TimestampMs,
    ) {
        let tenant = Arc::clone(&self.notifier.tenant);
        for id in ids {
            let mut alerts = tenant.alerts.write();
            self.open(&mut alerts, id, undone, now_ms);
            RwLockWriteGuard::unlock_fair(alerts);
        }
    }

    /// Begins with a group of which somebody has to be told. The last flush of a group that is known already is made up for if
    /// it is `undone`; `None` stands for all.
    fn open(
        &mut self,
        alerts: &mut TenantAlerts,
        id: &GroupId,
        undone: Option<&HashSet<Arc<str>>>,
        now_ms: TimestampMs,
    ) {
        let Some(group) = alerts.group(id) else { return };
        let key = RecordKind::Batch.key(&self.notifier.tenant.id, &[&group.id_hash]);
        let key: Arc<str> = key.into();
        if let Some(batch) = alerts.batches.get(&key).copied().filter(|_| undone.is_none()) {
            alerts.delay_missed(id, batch, now_ms);
        }
        let Some(first) = alerts.first_to_tell(id, now_ms) else { return };
        let Some((route, _)) = alerts.routing.route(id.route) else { return };
        let timings = route.timings;
        let is_done = undone.is_some_and(|undone| !undone.contains(&key));
        let (batch, due_ms) = match alerts.batches.get(&key) {
            Some(batch) if batch.is_too_far_ahead(&timings, now_ms) => {
                let batch = Batch { first_flush_ms: now_ms };
                self.pending.insert(Arc::clone(&key), Some(pack(&batch)));
                (batch, now_ms)
            }
            Some(batch) if is_done => (*batch, batch.next_flush_ms(Some(now_ms), &timings)),
            Some(batch) => {
                let last_ms = batch.last_flush_ms(&timings, now_ms);
                (*batch, last_ms.unwrap_or(batch.first_flush_ms).max(self.resumes_ms))
            }
            None => {
                let is_delayed = first.delay.contains(&now_ms);
                let arrived_ms = if is_delayed { first.delay.start } else { now_ms };
                let mut batch = Batch::begin(&first.alert, &timings, arrived_ms);
                // An alert that was recorded late has spent a part of `group_wait` in the ruler that accepted it.
                let posted_ms = first.alert.updated_at_ms;
                if first.is_posted() && now_ms - posted_ms >= CLOCK_SKEW_MS {
                    let due_ms = posted_ms.saturating_add(timings.group_wait_ms).max(now_ms);
                    batch.first_flush_ms = batch.first_flush_ms.min(due_ms);
                }
                self.pending.insert(Arc::clone(&key), Some(pack(&batch)));
                (batch, batch.first_flush_ms)
            }
        };
        alerts.batches.insert(Arc::clone(&key), batch);
        self.timers.open(id, key, batch, due_ms);
    }

    /// Flushes the groups that are due, if it is this process that may.
    async fn begin_flushes(&mut self, flushes: &mut Flushes) {
        let is_due = |due_ms| due_ms <= self.notifier.now_ms();
        if !self.timers.next_due_ms().is_some_and(is_due) {
            return;
        }
        let is_alone = match self.standing().await {
            Standing::Unsure => {
                self.retry_at = Instant::now() + jitter::spread(RETRY_INTERVAL);
                return;
            }
            Standing::Owner => false,
            Standing::Alone => true,
        };
        let now_ms = self.notifier.now_ms();
        let outages = self.notifier.outages.as_deref();
        let is_ongoing = outages.is_some_and(|it| it.is_ongoing(&self.notifier.tenant.id));
        // A ruler that is alone misses renewals, even before the interruption counts as an outage.
        let outage = is_alone.then(|| outage_until(&self.notifier.store.config, now_ms));
        let outage = outage.or_else(|| outages.map(|it| it.last(&self.notifier.tenant.id)));
        let is_copy = self.notifier.context.conditions.current().is_copy;
        let withheld = match is_alone || is_ongoing {
            _ if self.notifier.topology.current().archive.is_drill => Withheld::All,
            _ if is_copy => Withheld::AllOfCopy,
            true => Withheld::Watchdog,
            false => Withheld::Nothing,
        };
        let is_owner_unknown = self.notifier.stand_in.lacks_lease();
        for DueGroup { id, due_ms, first_flush_ms } in self.timers.take_due(now_ms) {
            let is_late = now_ms - due_ms >= LATE_MS;
            if is_late || due_ms == self.resumes_ms {
                let batch = Batch { first_flush_ms };
                self.notifier.tenant.alerts.write().delay_missed(&id, batch, now_ms);
            }
            let at_ms = if is_late { now_ms } else { due_ms };
            let terms =
                FlushTerms { at_ms, first_flush_ms, firing_only: is_copy, withheld, outage };
            let alerts = self.notifier.tenant.alerts.read();
            let is_own = self.notifier.fence.is_some() || alerts.has_unrecorded(&id);
            let flush = match is_own {
                true => alerts.flush(&id, terms),
                false if is_owner_unknown => alerts.flush(&id, terms).map(Flush::only_changes),
                false => None,
            };
            drop(alerts);
            match flush.filter(|flush| !flush.messages.is_empty()) {
                Some(flush) => flushes.push(self.notifier.tell_all(id, flush, is_alone)),
                None => self.finish(&id),
            }
        }
    }

    /// Whether this process owns the tenant, and knows all silences that somebody has an answer for.
    async fn standing(&mut self) -> Standing {
        let Notifier { store, tenant, stand_in, fence, .. } = &self.notifier;
        let is_current = tokio::select! {
            biased;
            () = self.notifier.lease_lost() => false,
            read = store.caught_up(RecordKind::Silence, &tenant.id) => read.is_ok(),
        };
        if is_current && self.notifier.may_tell() {
            self.unsure_since = None;
            return Standing::Owner;
        }
        let since = *self.unsure_since.get_or_insert_with(Instant::now);
        let stands_in = fence.is_none() || stand_in.is_active(&tenant.id);
        let is_alone = stands_in || stand_in.is_isolated() || since.elapsed() >= ALONE_AFTER;
        if is_alone { Standing::Alone } else { Standing::Unsure }
    }

    /// A flush is over, and the group as well if nobody has to hear of it again.
    fn finish(&mut self, id: &GroupId) {
        let now_ms = self.notifier.now_ms();
        let mut alerts = self.notifier.tenant.alerts.write();
        let goes_on = alerts.first_to_tell(id, now_ms).is_some();
        match alerts.routing.route(id.route) {
            Some((route, _)) if goes_on => self.timers.finish(id, &route.timings, now_ms),
            _ => {
                if let Some(key) = self.timers.close(id) {
                    alerts.batches.remove(&key);
                    self.pending.insert(key, None);
                }
            }
        }
    }

    /// Writes when groups have begun, and which have ended.
    fn write_pending(&mut self) -> BoxFuture<'static, Result<Vec<u64>, RecordWriteError>> {
        let pending = std::mem::take(&mut self.pending).into_iter();
        let writes = split_writes(pending.map(|(key, value)| (key.to_string(), value, None)));
        try_join_all(writes.into_iter().map(|write| self.notifier.clone().write(write))).boxed()
    }
}
