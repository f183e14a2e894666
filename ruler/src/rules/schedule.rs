//! When groups are evaluated: one task waits for the next instant of all groups that this process owns.
//!
//! Each group has fixed instants, the same on every ruler. An evaluation that takes longer than the interval skips instants:
//! these are counted as missed, and never made up. Whoever takes a group over begins with the first instant after that, so
//! none is evaluated twice.

use std::collections::{BTreeMap, HashSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind};
use futures::future::select;
use model::labels::METRIC_NAME;
use model::{Labels, TimestampMs};
use parking_lot::Mutex;
use promql::grid::Grid;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::book::{HeldGroup, HeldGroups, RuleBook};
use crate::rules::RuleRunner;
use crate::rules::owned_group::OwnedGroup;

/// The longest sleep. The clock may be set meanwhile, and a lease may be fresh again.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// How long a group is remembered that this process no longer owns. If it is gone from the cluster, too, that is heard of
/// separately.
const LOST_KEPT_MS: i64 = 5_000;

/// How many intervals after a group has gone its series end. A group that was only renamed goes on with them by then.
const END_INTERVALS: u32 = 2;

/// How long a group may skip evaluations before that is a problem. A failover makes single evaluations slow.
const SKIPPING_GRACE: Duration = Duration::from_secs(60);

/// Has groups evaluated when it is time.
#[derive(Debug)]
pub(crate) struct Schedule {
    runner: Arc<RuleRunner>,
    book: RuleBook,
    groups: Mutex<BTreeMap<Arc<str>, Scheduled>>,
    /// How many evaluations run.
    running: watch::Sender<usize>,
    /// Told when one has ended whose group is due again.
    is_late: Notify,
    skipping: ProblemHandle,
}

/// A group of this process.
#[derive(Debug, Clone)]
struct Scheduled {
    owned: Arc<OwnedGroup>,
    /// As it holds.
    group: Arc<HeldGroup>,
    /// When it is evaluated next.
    next_ms: TimestampMs,
    /// When the evaluation began that is running.
    running_since: Option<Instant>,
    /// How long the last evaluation took.
    last_duration: Duration,
    /// Since when it is no longer this process'.
    lost_ms: Option<TimestampMs>,
}

impl Scheduled {
    /// Whether its current or last evaluation has taken so long that a whole interval has none.
    fn is_skipping(&self) -> bool {
        let running = self.running_since.map_or(Duration::ZERO, |since| since.elapsed());
        self.lost_ms.is_none() && running.max(self.last_duration) >= 2 * self.group.interval
    }
}

impl Schedule {
    pub(crate) fn new(runner: &Arc<RuleRunner>, book: &RuleBook) -> Arc<Self> {
        let skipping = runner.context.problems.handle(ProblemKind::EvaluationsSkipped);
        Arc::new(Self {
            runner: Arc::clone(runner),
            book: book.clone(),
            groups: Mutex::default(),
            running: watch::Sender::new(0),
            is_late: Notify::new(),
            skipping: skipping.with_grace(SKIPPING_GRACE).logged(),
        })
    }

    /// The groups that this process evaluates, each as it holds and with what is known of it.
    pub(crate) fn owned(&self) -> Vec<(Arc<HeldGroup>, Arc<OwnedGroup>)> {
        let groups = self.groups.lock();
        let own = groups.values().filter(|it| it.lost_ms.is_none());
        own.map(|it| (Arc::clone(&it.group), Arc::clone(&it.owned))).collect()
    }

    /// Begins evaluations until `stopping`.
    pub(crate) async fn run(self: Arc<Self>, stopping: impl Future<Output = ()>) {
        let (mut units, mut groups) = (self.runner.lease.units(), self.book.subscribe());
        let mut stopping = pin!(stopping);
        // With many groups, one is due every few milliseconds. What they are is looked at less often.
        let mut adopted: Option<Instant> = None;
        loop {
            if adopted.is_none_or(|adopted| adopted.elapsed() >= LOOK_AGAIN) {
                let owned = Arc::clone(&units.borrow_and_update());
                let held = groups.borrow_and_update().clone();
                if let Some(held) = held {
                    self.adopt(&owned, &held);
                }
                adopted = Some(Instant::now());
                self.resend_overdue();
                self.report_skipping();
            }
            let wait = self.begin_due();
            tokio::select! {
                biased;
                () = &mut stopping => return,
                () = self.is_late.notified() => {}
                Ok(()) = units.changed() => adopted = None,
                Ok(()) = groups.changed() => adopted = None,
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// The Alertmanagers of `alerting` resolve what they do not receive again, also if a group is not evaluated because the
    /// lease is lost or a query hangs.
    fn resend_overdue(&self) {
        if self.runner.alertmanagers.has_any() {
            self.owned().iter().for_each(|(_, owned)| owned.resend_if_overdue(&self.runner));
        }
    }

    /// Without a lease nothing is evaluated, which other problems explain. The message names no group, because all tenants
    /// can read it.
    fn report_skipping(&self) {
        let is_skipping = self.groups.lock().values().any(Scheduled::is_skipping);
        let message = "rule evaluations are skipped, because a group takes more than twice its interval; see \
                       evaluationTime in /api/v1/rules, and simplify the rules, raise the interval or add CPU";
        let is_problem = is_skipping && self.runner.lease.is_fresh();
        self.skipping.report(is_problem.then(|| message.to_owned()));
    }

    /// Completes when no evaluation runs.
    pub(crate) async fn idle(&self) {
        // The sender is here.
        drop(self.running.subscribe().wait_for(|running| *running == 0).await);
    }

    /// Takes up what this process owns by now, and forgets the rest.
    fn adopt(self: &Arc<Self>, owned: &BTreeMap<Arc<str>, u64>, held: &HeldGroups) {
        let now_ms = self.runner.now_ms();
        let mut groups = self.groups.lock();
        let mut gone = Vec::new();
        groups.retain(|unit, it| match owned.get(unit) {
            _ if !held.contains_key(unit) => {
                gone.push(Arc::clone(&it.owned));
                false
            }
            Some(term) => *term == it.owned.fence.term,
            None => now_ms - *it.lost_ms.get_or_insert(now_ms) < LOST_KEPT_MS,
        });
        for (unit, group) in held {
            let Some(term) = owned.get(unit) else { continue };
            let next_ms = group.id.next_slot(group.interval, now_ms);
            let scheduled = groups.entry(Arc::clone(unit)).or_insert_with(|| {
                debug!(group = %group.id, term, "this node evaluates the group");
                let owned = Arc::new(OwnedGroup::new(group, *term));
                let group = Arc::clone(group);
                Scheduled {
                    owned,
                    group,
                    next_ms,
                    running_since: None,
                    last_duration: Duration::ZERO,
                    lost_ms: None,
                }
            });
            if scheduled.group.interval != group.interval {
                scheduled.next_ms = next_ms;
            }
            (scheduled.group, scheduled.lost_ms) = (Arc::clone(group), None);
        }
        drop(groups);
        gone.into_iter().for_each(|group| self.end_later(group));
    }

    /// Begins what is due. Returns how long to wait for the next one.
    fn begin_due(self: &Arc<Self>) -> Duration {
        let now_ms = self.runner.now_ms();
        let is_fresh = self.runner.lease.is_fresh();
        let (mut groups, mut wait) = (self.groups.lock(), LOOK_AGAIN);
        let idle = |it: &Scheduled| it.running_since.is_none() && it.lost_ms.is_none();
        for (unit, scheduled) in groups.iter_mut().filter(|(_, it)| idle(it)) {
            let interval_ms = scheduled.group.interval_ms();
            // The clock was set back.
            if scheduled.next_ms > now_ms + interval_ms {
                scheduled.next_ms = scheduled.group.id.next_slot(scheduled.group.interval, now_ms);
            }
            let late_ms = now_ms - scheduled.next_ms;
            if late_ms < 0 {
                wait = wait.min(Duration::from_millis(late_ms.unsigned_abs()));
            } else if is_fresh {
                let missed = late_ms / interval_ms;
                let at_ms = scheduled.next_ms + missed * interval_ms;
                scheduled.owned.counters.note_slots(missed.unsigned_abs());
                scheduled.next_ms = at_ms + interval_ms;
                scheduled.running_since = Some(Instant::now());
                self.begin(unit, scheduled, at_ms);
            }
        }
        wait
    }

    fn begin(self: &Arc<Self>, unit: &Arc<str>, scheduled: &Scheduled, at_ms: TimestampMs) {
        let (schedule, unit) = (Arc::clone(self), Arc::clone(unit));
        let Scheduled { owned, group, .. } = scheduled.clone();
        self.running.send_modify(|running| *running += 1);
        let tasks = &self.runner.context.tasks;
        let stopping = tasks.stopping();
        tasks.spawn("rule-group", async move {
            let evaluating = owned.evaluate(&schedule.runner, &group, at_ms);
            select(pin!(evaluating), pin!(stopping)).await;
            // Meanwhile the group may have gone and come back.
            if let Some(scheduled) = schedule.groups.lock().get_mut(&unit)
                && Arc::ptr_eq(&scheduled.owned, &owned)
            {
                let began = scheduled.running_since.take();
                scheduled.last_duration = began.map_or(Duration::ZERO, |began| began.elapsed());
                if scheduled.next_ms <= schedule.runner.now_ms() {
                    schedule.is_late.notify_one();
                }
            }
            schedule.running.send_modify(|running| *running -= 1);
        });
    }

    /// Marks the series of a removed group as stale, except those that another group continues.
    fn end_later(self: &Arc<Self>, owned: Arc<OwnedGroup>) {
        let (schedule, gone_ms) = (Arc::clone(self), self.runner.now_ms());
        self.runner.context.tasks.spawn_until_stopping("rule-group-end", async move {
            let interval = owned.state().group.interval;
            tokio::time::sleep(interval * END_INTERVALS).await;
            schedule.end_series(&owned, gone_ms).await;
        });
    }

    async fn end_series(&self, owned: &OwnedGroup, gone_ms: TimestampMs) {
        let state = owned.state();
        let series = state.series();
        let tenant = &state.group.id.tenant;
        let end_ms = gone_ms - state.group.query_offset_ms;
        let names: HashSet<&str> = series.iter().map(Labels::metric_name).collect();
        let mut renewed = HashSet::new();
        for name in names {
            let selector = Labels::from_pairs([(METRIC_NAME, name)]);
            let now_ms = self.runner.now_ms();
            // A later sample shows that another group continues the series, with the same or a smaller query offset.
            let text = format!("last_over_time({selector}[{}ms])", (now_ms - end_ms).max(1));
            match self.runner.select(tenant, text, Grid::instant(now_ms)).await {
                Ok(found) => renewed.extend(found.into_iter().map(|series| series.labels)),
                // Without a marker, the series become stale after five minutes.
                Err(_) => return,
            }
        }
        let ended: Vec<Labels> = series.difference(&renewed).cloned().collect();
        info!(group = %state.group.id, series = ended.len(), "marking series of a removed group as stale");
        self.runner.end_series(tenant, &ended, end_ms).await;
    }
}
