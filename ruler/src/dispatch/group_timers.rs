//! When groups of alerts are flushed: `group_wait` after the first alert, then every `group_interval`. All of that follows
//! from when the group began, so it stays as it is when the configuration is read again or another ruler takes over.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use alerting::batch::Batch;
use alerting::route::RouteTimings;
use model::TimestampMs;

use super::tenant_alerts::GroupId;

/// The groups of a tenant, and who is next.
#[derive(Debug, Default)]
pub(super) struct GroupTimers {
    timers: BTreeMap<GroupId, GroupTimer>,
    /// Those that nobody flushes at this moment.
    queue: BTreeSet<(TimestampMs, GroupId)>,
}

#[derive(Debug)]
struct GroupTimer {
    /// That of the record with the batch.
    key: Arc<str>,
    batch: Batch,
    /// The instant of the next flush, or of the one that goes on.
    due_ms: TimestampMs,
    is_flushing: bool,
}

/// A group whose time has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DueGroup {
    pub(super) id: GroupId,
    pub(super) due_ms: TimestampMs,
    /// When it was due for the first time.
    pub(super) first_flush_ms: TimestampMs,
}

impl GroupTimers {
    pub(super) fn has(&self, id: &GroupId) -> bool {
        self.timers.contains_key(id)
    }

    /// Begins with a group, which is flushed next at `due_ms`.
    pub(super) fn open(&mut self, id: &GroupId, key: Arc<str>, batch: Batch, due_ms: TimestampMs) {
        self.queue.insert((due_ms, id.clone()));
        let timer = GroupTimer { key, batch, due_ms, is_flushing: false };
        self.timers.insert(id.clone(), timer);
    }

    /// When the next group is due.
    pub(super) fn next_due_ms(&self) -> Option<TimestampMs> {
        self.queue.first().map(|(due_ms, _)| *due_ms)
    }

    /// Takes the groups that are due. Each waits for [`Self::finish`] or [`Self::close`].
    pub(super) fn take_due(&mut self, now_ms: TimestampMs) -> Vec<DueGroup> {
        let mut due = Vec::new();
        while self.next_due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            let Some((due_ms, id)) = self.queue.pop_first() else { break };
            let Some(timer) = self.timers.get_mut(&id) else { continue };
            timer.is_flushing = true;
            due.push(DueGroup { id, due_ms, first_flush_ms: timer.batch.first_flush_ms });
        }
        due
    }

    /// A flush is over. If it took so long that other instants have passed, the last one of these is made up for at once.
    pub(super) fn finish(&mut self, id: &GroupId, timings: &RouteTimings, now_ms: TimestampMs) {
        let Some(timer) = self.timers.get_mut(id).filter(|timer| timer.is_flushing) else { return };
        let next_ms = timer.batch.next_flush_ms(Some(timer.due_ms), timings);
        let last_ms = timer.batch.last_flush_ms(timings, now_ms);
        timer.due_ms = last_ms.map_or(next_ms, |last_ms| last_ms.max(next_ms));
        timer.is_flushing = false;
        self.queue.insert((timer.due_ms, id.clone()));
    }

    /// A flush was cut off, and is due as before.
    pub(super) fn put_back(&mut self, id: &GroupId) {
        let Some(timer) = self.timers.get_mut(id).filter(|timer| timer.is_flushing) else { return };
        timer.is_flushing = false;
        self.queue.insert((timer.due_ms, id.clone()));
    }

    /// A group has ended. Returns the key of its record.
    pub(super) fn close(&mut self, id: &GroupId) -> Option<Arc<str>> {
        let timer = self.timers.remove(id)?;
        self.queue.remove(&(timer.due_ms, id.clone()));
        Some(timer.key)
    }

    /// Forgets all groups. Returns the keys of those whose flush is not done.
    pub(super) fn clear(&mut self, now_ms: TimestampMs) -> HashSet<Arc<str>> {
        self.queue.clear();
        let timers = std::mem::take(&mut self.timers).into_values();
        let undone = timers.filter(|timer| timer.is_flushing || timer.due_ms <= now_ms);
        undone.map(|timer| timer.key).collect()
    }

    /// The keys of the records of all groups.
    pub(super) fn keys(&self) -> HashSet<&Arc<str>> {
        self.timers.values().map(|timer| &timer.key).collect()
    }
}
