//! The retention of the nodes, and how their settings change it. Pure: a function of their reports and the time.
//!
//! - The longest setting of any node that responds is the target. Where it is longer, it applies at once.
//! - Where it is shorter, it is pending for a day, or until an operator applies it.
//! - Every node stores the record, and the one with the highest number applies. So it survives restarts and replacements,
//!   and needs no feature level.

use config::{RETENTION_DELAY_MS, RequestedRetention, larger_size_limit};
use model::{Tier, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::partitions::retention::RetentionLimits;

/// One version of the nodes' retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodesRecord {
    /// 0 until the node has compared its record with a majority.
    pub(crate) number: u64,
    pub(crate) current: RetentionLimits,
    pub(crate) pending: Option<PendingLimits>,
    /// Whether `storage.tsdb.retention` may shorten it without a confirmation. Up to version 0.3.0, that key had no effect.
    pub(crate) honors_config_file: bool,
}

/// A shorter retention that does not apply yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingLimits {
    /// What will apply.
    pub limits: RetentionLimits,
    /// When; `None` if only an operator can apply it.
    pub due_ms: Option<TimestampMs>,
}

/// What a node reports of its retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetentionReport {
    pub(crate) requested: RequestedRetention,
    pub(crate) record: NodesRecord,
    /// The longest raw retention of the archive, once the node has read it.
    pub(crate) archive_age_ms: Option<i64>,
}

/// The answers of a majority of the nodes.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Round {
    /// With this node's.
    pub(crate) reports: Vec<RetentionReport>,
    /// Whether a node has answered that is too old to report its settings.
    pub(crate) has_older_node: bool,
    /// Whether a node has not answered. It may have the settings that the others lack.
    pub(crate) has_silent_node: bool,
    /// An archive has its own record and delay for the age, which the nodes only follow.
    pub(crate) has_archive: bool,
    pub(crate) now_ms: TimestampMs,
}

impl RetentionLimits {
    /// Keeps what both keep.
    fn shortest(self, other: Self) -> Self {
        let is_larger = larger_size_limit(self.bytes, other.bytes) == self.bytes;
        let bytes = if is_larger { other.bytes } else { self.bytes };
        Self { age_ms: self.age_ms.min(other.age_ms), bytes }
    }

    fn covers(self, other: Self) -> bool {
        self.longest(other) == self
    }
}

impl NodesRecord {
    /// The record of a node that has not met the others yet.
    pub(crate) const fn first(current: RetentionLimits, honors_config_file: bool) -> Self {
        Self { number: 0, current, pending: None, honors_config_file }
    }

    /// The record in which the pending change applies.
    pub(crate) fn applied(self) -> Option<Self> {
        let PendingLimits { limits, due_ms } = self.pending?;
        let honors_config_file = self.honors_config_file || due_ms.is_none();
        Some(Self { number: self.number + 1, current: limits, pending: None, honors_config_file })
    }

    /// The same, but keeps samples for at least `age_ms`.
    pub(crate) fn raised(self, age_ms: i64) -> Self {
        let current = RetentionLimits { age_ms: self.current.age_ms.max(age_ms), ..self.current };
        self.changed_to(Self { current, ..self })
    }

    fn changed_to(self, next: Self) -> Self {
        if next == self { self } else { Self { number: self.number + 1, ..next } }
    }

    /// The newer one. Of two concurrent changes, the one that deletes less or later applies.
    fn newest(self, other: Self) -> Self {
        if self.number != other.number {
            return if self.number > other.number { self } else { other };
        }
        let order = |it: &PendingLimits| {
            (it.due_ms.unwrap_or(TimestampMs::MAX), it.limits.age_ms, it.limits.bytes)
        };
        Self {
            number: self.number,
            current: self.current.longest(other.current),
            pending: self.pending.into_iter().chain(other.pending).max_by_key(order),
            honors_config_file: self.honors_config_file && other.honors_config_file,
        }
    }
}

impl Round {
    /// The record that follows `own`, the report of this node.
    pub(crate) fn next(&self, own: &RetentionReport) -> NodesRecord {
        let known = self.newest(own);
        let target = self.target(known.current, |requested| requested);
        let mut next =
            NodesRecord { current: known.current.longest(target), pending: None, ..known };
        if self.has_archive {
            next.current.age_ms = target.age_ms;
        }
        if next.current != target {
            let of_flags = self.target(known.current, RequestedRetention::without_file);
            let is_by_file = !target.covers(of_flags.shortest(next.current));
            let is_held = self.is_uncertain() || (is_by_file && !known.honors_config_file);
            // What deletes no more than was announced keeps its time.
            let announced = known.pending.filter(|pending| target.covers(pending.limits));
            let due_ms = announced.and_then(|pending| pending.due_ms);
            let due_ms = due_ms.unwrap_or(self.now_ms.saturating_add(RETENTION_DELAY_MS));
            if is_held || self.now_ms < due_ms {
                let due_ms = (!is_held).then_some(due_ms);
                next.pending = Some(PendingLimits { limits: target, due_ms });
            } else {
                next.current = target;
            }
        }
        let next = known.changed_to(next);
        NodesRecord { number: next.number.max(1), ..next }
    }

    /// Whether further rounds are of no use until a report changes. `own` is this node's report after the round.
    pub(crate) fn is_settled(&self, own: &RetentionReport) -> bool {
        !self.has_silent_node
            && !self.has_older_node
            && own.record.pending.is_none()
            && self.reports.iter().all(|report| report == own)
    }

    /// What the nodes request together, if the retention is `current`.
    pub(crate) fn target(
        &self,
        current: RetentionLimits,
        read: fn(RequestedRetention) -> RequestedRetention,
    ) -> RetentionLimits {
        let all = || self.reports.iter().map(|report| read(report.requested));
        let age_ms = all().filter_map(|requested| requested.age_ms).max();
        let age_ms = if self.has_archive {
            let stored_ms = self.reports.iter().filter_map(|report| report.archive_age_ms).max();
            stored_ms.unwrap_or(current.age_ms).max(age_ms.unwrap_or(0))
        } else {
            // A partition drops a window for all tenants at once.
            let tenants_ms = all().map(|requested| requested.tenants_age_ms).max().unwrap_or(0);
            let default_ms =
                if self.has_silent_node { 0 } else { Tier::Raw.retention_default_ms() };
            age_ms.unwrap_or(current.age_ms.max(default_ms)).max(tenants_ms)
        };
        let bytes = all().filter_map(|requested| requested.bytes).reduce(larger_size_limit);
        let unset_bytes =
            if self.has_silent_node || self.is_uncertain() { current.bytes } else { 0 };
        RetentionLimits { age_ms, bytes: bytes.unwrap_or(unset_bytes) }
    }

    fn is_uncertain(&self) -> bool {
        self.has_older_node || self.reports.iter().any(|report| report.requested.is_uncertain)
    }

    fn newest(&self, own: &RetentionReport) -> NodesRecord {
        let newest = self.reports.iter().fold(own.record, |all, it| all.newest(it.record));
        match newest.number {
            // The partitions of a new node may come from older nodes, which have applied only flags.
            0 if self.has_older_node => {
                let of_flags = RetentionLimits::of_new_node(&own.requested.without_file());
                newest.newest(NodesRecord::first(of_flags, false))
            }
            // Before its upgrade, this node may have kept samples longer than those that were upgraded first.
            _ if own.record.number == 0 && !own.record.honors_config_file => {
                newest.raised(own.record.current.age_ms)
            }
            _ => newest,
        }
    }
}

#[cfg(test)]
mod tests;
