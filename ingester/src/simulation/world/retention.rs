//! Changes of the nodes' retention, and a model of the samples that they may delete.
//!
//! A tenant of its own has one sample a day. Retention counts from the newest sample, and its delay by the wall clock. So
//! clocks can skip the delay, and only a change of the retention expires any of these samples.
//!
//! Invariant: no partition is cut at an age unless a majority is set to at most that age, and one was a day earlier, too.

use std::collections::BTreeMap;
use std::time::Duration;

use config::RETENTION_DELAY_MS;
use head::testing::read_tenant;
use model::{Labels, TimeRange};
use rand::RngExt;
use tokio::task::JoinHandle;

use super::{Life, World};
use crate::data_path::retention_agreement::ClusterRetention;
use crate::simulation::schedule::{Event, Fault, RetentionEvent};
use crate::simulation::site::EPOCH_MS;
use crate::simulation::workload::{self, position, tenant};

/// The retention with which a cluster starts.
pub(super) const FIRST_DAYS: i64 = 15;
/// The longest retention that is set.
const LONG_DAYS: i64 = 20;
/// The retention with which a schedule ends. All others are longer.
const LAST_DAYS: i64 = 3;
const DAY_MS: i64 = 24 * 3_600_000;
/// The additional hour exceeds any clock skew.
const HALF_DELAY_MS: i64 = RETENTION_DELAY_MS / 2 + 3_600_000;
const DAILY_TENANT: &str = "daily";
const DAILY_SERIES: usize = 4;

/// The shortest retention that the settings so far can justify, whichever nodes have heard each other.
#[derive(Debug)]
pub(super) struct RetentionModel {
    skipped_ms: i64,
    /// The skipped time at which a majority may first have requested each age.
    requested_since_ms: BTreeMap<i64, i64>,
    /// Samples up to this age must never have been deleted.
    protected_ms: i64,
}

impl RetentionModel {
    const fn new() -> Self {
        Self {
            skipped_ms: 0,
            requested_since_ms: BTreeMap::new(),
            protected_ms: FIRST_DAYS * DAY_MS,
        }
    }

    /// Notes the current settings of all nodes. A node may date a request up to `backdated_ms` too early.
    fn observe(&mut self, mut settings_ms: Vec<i64>, backdated_ms: i64) {
        // Members come and go, so any two nodes count as a majority. The longer of their settings applies.
        settings_ms.sort_unstable();
        let target_ms = settings_ms[1];
        let since_ms = self.requested_since_ms.entry(target_ms).or_insert(i64::MAX);
        *since_ms = (self.skipped_ms - backdated_ms).min(*since_ms);
        // A canceled request still counts, because faults may have hidden the cancellation.
        let mut requests = self.requested_since_ms.iter();
        let due = requests.find(|(_, since_ms)| **since_ms + RETENTION_DELAY_MS <= self.skipped_ms);
        if let Some((age_ms, _)) = due {
            self.protected_ms = self.protected_ms.min(target_ms.max(*age_ms));
        }
    }
}

/// The series that were backfilled for so many `days`.
fn daily_series(days: i64) -> [Labels; DAILY_SERIES] {
    std::array::from_fn(|at| {
        workload::series((DAILY_TENANT, "daily"), ("id", &*format!("{days}-{at}")))
    })
}

/// The timestamps that a retention of `days` keeps, oldest first.
fn daily_times_ms(days: i64) -> Vec<i64> {
    (0..=days).rev().map(|age| EPOCH_MS - age * DAY_MS).collect()
}

impl World<'_> {
    /// Gives the nodes their first retention, and checks the invariant from now on. The cluster must not have formed yet.
    pub(super) fn model_retention(&mut self) {
        self.retention = Some(RetentionModel::new());
        self.change_retention(RetentionEvent::SetAll(FIRST_DAYS));
    }

    /// Writes the daily samples of so many `days` to new series.
    pub(super) fn backfill(&mut self, days: i64) -> turmoil::Result {
        self.until("know its routes", |world| world.knows_routes(world.table().partitions.len()))?;
        let probe = self.running_probe(0)?;
        let writes = daily_series(days).map(|labels| probe.backfill(labels, daily_times_ms(days)));
        Ok(self.until("accept old samples", |_| writes.iter().all(JoinHandle::is_finished))?)
    }

    /// Draws the changes within `length`. They are further apart than a round takes, so no round combines three settings.
    pub(super) fn draw_retention_events(&mut self, length: Duration) -> Vec<Event> {
        // Each shorter retention is new, so that it has samples to delete.
        let mut unused_days = (LAST_DAYS + 1..FIRST_DAYS).rev();
        let mut shorter_days = || unused_days.next().unwrap_or(LAST_DAYS + 1);
        let mut events = Vec::new();
        let mut begins = Duration::ZERO;
        while begins < length {
            let next = begins + Duration::from_millis(self.dice.random_range(2_000..6_000));
            let node = self.dice.random_range(0..self.shape.nodes);
            let event = match self.dice.random_range(0..10_u8) {
                _ if next >= length => RetentionEvent::SetAll(LAST_DAYS),
                0 | 1 => RetentionEvent::SetAll(shorter_days()),
                2 => RetentionEvent::SetAll(FIRST_DAYS),
                3 => RetentionEvent::SetAll(LONG_DAYS),
                4 => RetentionEvent::SetOne(node, shorter_days()),
                5 => RetentionEvent::SetOne(node, LONG_DAYS),
                _ => RetentionEvent::HalfDelay,
            };
            let ends = begins + Duration::from_millis(1);
            events.push(Event { fault: Fault::Retention(event), begins, ends });
            begins = next;
        }
        events
    }

    pub(super) fn change_retention(&mut self, event: RetentionEvent) {
        match event {
            RetentionEvent::SetAll(days) => {
                self.sites.iter().for_each(|site| site.set_retention_ms(days * DAY_MS));
            }
            RetentionEvent::SetOne(node, days) => self.sites[node].set_retention_ms(days * DAY_MS),
            RetentionEvent::HalfDelay => {
                self.skip_ms(HALF_DELAY_MS);
                // This stands for the periodic rounds of the skipped time.
                for ingester in self.sites.iter().filter_map(|site| site.ingester()) {
                    ingester.retention_agreement().request_round();
                }
            }
        }
        self.check_retention();
    }

    fn skip_ms(&mut self, length_ms: i64) {
        self.check_retention();
        self.sites.iter().for_each(|site| site.skip_ms(length_ms));
        self.retention.as_mut().expect("the retention is modeled").skipped_ms += length_ms;
    }

    /// Updates the model, if there is one, and compares all running replicas with it.
    pub(super) fn check_retention(&mut self) {
        let Some(model) = &mut self.retention else { return };
        // A node that compares clocks while they skip takes its own to be ahead.
        let running = self.sites.iter().filter_map(|site| site.ingester());
        let backdated_ms = running.map(|it| it.meta().clock.ahead_ms()).fold(0, i64::max);
        model.observe(
            self.sites.iter().filter_map(|site| site.retention_ms()).collect(),
            backdated_ms,
        );
        let protected_days = model.protected_ms / DAY_MS;
        if let Some(days) = self.shortest_cut_days().filter(|days| *days < protected_days) {
            let violation =
                format!("a replica keeps {days} days, but {protected_days} are protected");
            self.history.borrow_mut().violate(violation);
        }
    }

    /// The lowest age beyond which any running replica has dropped its samples.
    fn shortest_cut_days(&self) -> Option<i64> {
        let running = self.sites.iter().filter_map(|site| site.ingester());
        let replicas = running.flat_map(|ingester| ingester.partitions());
        let cut_ms = replicas.map(|it| it.group.machine().extent().dropped_before_ms).max()?;
        Some(EPOCH_MS.saturating_sub(cut_ms) / DAY_MS)
    }

    /// Checks that the protected samples have outlasted the faults, and that the last change takes effect by itself.
    pub(super) fn conclude_retention(&mut self) -> turmoil::Result {
        let model = self.retention.as_ref().expect("the retention is modeled");
        self.audit_daily(FIRST_DAYS, model.protected_ms / DAY_MS)?;
        let is_announced = |it: ClusterRetention| {
            it.pending.map_or(it.current, |pending| pending.limits).age_ms == LAST_DAYS * DAY_MS
        };
        self.until("announce the last retention", |world| world.all_nodes_show(is_announced))?;
        self.skip_ms(2 * HALF_DELAY_MS);
        self.await_expiry(LAST_DAYS)?;
        self.audit();
        Ok(())
    }

    fn all_nodes_show(&self, is_so: impl Fn(ClusterRetention) -> bool) -> bool {
        let mut running = (0..self.sites.len()).filter(|at| self.lives[*at] == Life::Runs);
        running.all(|at| {
            let shown = self.sites[at].ingester().map(|it| it.cluster_retention());
            shown.is_some_and(|shown| is_so(*shown.borrow()))
        })
    }

    /// Waits until all running nodes show this retention and this pending change.
    fn await_retention(&mut self, days: i64, pending_days: Option<i64>) -> turmoil::Result {
        let is_shown = |it: ClusterRetention| {
            it.current.age_ms == days * DAY_MS
                && it.pending.map(|pending| pending.limits.age_ms / DAY_MS) == pending_days
        };
        let what = format!("show a retention of {days} days, with {pending_days:?} pending");
        Ok(self.until(&what, |world| world.all_nodes_show(is_shown))?)
    }

    /// Waits until a retention of `days` applies, and every replica has exactly the daily samples within it.
    fn await_expiry(&mut self, days: i64) -> turmoil::Result {
        self.await_retention(days, None)?;
        let kept_ms = daily_times_ms(days);
        self.until("delete expired samples", |world| {
            world.stored_times_ms(FIRST_DAYS).iter().flatten().all(|t| kept_ms.contains(t))
        })?;
        self.audit_daily(FIRST_DAYS, days)
    }

    /// Checks that the replicas agree, and have the last `kept_days` of the series that were backfilled for `written_days`.
    fn audit_daily(&mut self, written_days: i64, kept_days: i64) -> turmoil::Result {
        self.until("agree", Self::agrees)?;
        let kept_ms = daily_times_ms(kept_days);
        let stored = self.stored_times_ms(written_days);
        match stored.iter().find(|times_ms| !times_ms.ends_with(&kept_ms)) {
            Some(times_ms) => {
                Err(format!("{kept_days} days are protected, but a replica has {times_ms:?}")
                    .into())
            }
            None => Ok(()),
        }
    }

    /// The timestamps of each series that was backfilled for `days`, on each replica of its partition.
    fn stored_times_ms(&self, days: i64) -> Vec<Vec<i64>> {
        let regions = self.regions();
        let tenant = tenant(DAILY_TENANT);
        let mut stored = Vec::new();
        for labels in daily_series(days) {
            for (_, local) in self.replicas(regions.owner(position(&labels))) {
                let mut found = read_tenant(local.group.machine(), &tenant, &[], TimeRange::ALL);
                stored.push(found.remove(&labels).unwrap_or_default().into_keys().collect());
            }
        }
        stored
    }
}

#[cfg(test)]
mod tests;
