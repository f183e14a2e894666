//! The memory budget of alerts.
//!
//! Every ruler holds the alerts of the whole cluster, and may have to take over any group, so each counts all alert records. An
//! *owner* is a rule, or the posted alerts of one tenant, and is named by the common part of its record keys.
//!
//! An owner may grow to three quarters of the budget that the others leave. Several rulers can still exhaust the budget
//! at the same moment, so small owners have an additional reserve. An owner that does not grow is never refused.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Failure, FailureKind};
use parking_lot::Mutex;

/// The largest owner that may use the reserve: about a hundred typical alerts.
const SMALL_BYTES_MAX: usize = 1 << 20;

/// The budget divided by this is the reserve.
const RESERVE_DIVISOR: usize = 4;

/// The estimated memory of all alerts.
#[derive(Debug)]
pub(crate) struct AlertMemory {
    budget_bytes: usize,
    ledger: Arc<Mutex<Ledger>>,
}

/// Charges a local rule for its alerts, including those that are not recorded yet, until it is dropped or replaced.
#[derive(Debug)]
pub(crate) struct MemoryClaim {
    ledger: Arc<Mutex<Ledger>>,
    owner: String,
    id: u64,
}

/// The reason for which an owner needs more memory.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Growth {
    /// It has new alerts.
    Alerts,
    /// Only the annotations of its alerts change. They often contain a value, and another digit must not fail the rule. So
    /// they may grow by an eighth, while all alerts together stay within one and a half budgets.
    Texts,
}

#[derive(Debug, Default)]
struct Ledger {
    record_bytes: HashMap<Arc<str>, usize>,
    owners: HashMap<String, Usage>,
    total_bytes: usize,
    /// The part of the total that belongs to small owners.
    small_bytes: usize,
    last_claim_id: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    records: usize,
    recorded_bytes: usize,
    claimed_bytes: usize,
    claim_id: u64,
}

impl AlertMemory {
    pub(super) fn new(budget_bytes: Option<usize>) -> Self {
        Self { budget_bytes: budget_bytes.unwrap_or(usize::MAX), ledger: Arc::default() }
    }

    /// Sets the memory of a recorded alert; `None` if the record was deleted.
    pub(super) fn set_record(&self, key: &Arc<str>, bytes: Option<usize>) {
        let Some((owner, _)) = key.rsplit_once('/') else { return };
        let mut ledger = self.ledger.lock();
        let old = match bytes {
            Some(bytes) => ledger.record_bytes.insert(Arc::clone(key), bytes),
            None => ledger.record_bytes.remove(key),
        };
        ledger.update(owner, |usage| {
            usage.records += usize::from(bytes.is_some());
            usage.records -= usize::from(old.is_some());
            usage.recorded_bytes += bytes.unwrap_or(0);
            usage.recorded_bytes -= old.unwrap_or(0);
        });
    }

    /// The bytes that all alerts of an owner may take.
    pub(crate) fn allowance(&self, owner: &str, growth: Growth) -> usize {
        self.ledger.lock().allowance(owner, self.budget_bytes, growth)
    }

    /// Whether an owner uses less than its allowance.
    pub(super) fn has_room(&self, owner: &str) -> bool {
        let ledger = self.ledger.lock();
        ledger.usage(owner).bytes() < ledger.allowance(owner, self.budget_bytes, Growth::Alerts)
    }

    /// Counts the alerts of the owners below `prefix` that have at most `alerts_max` each.
    pub(super) fn count_of_small_owners(&self, prefix: &str, alerts_max: usize) -> usize {
        let ledger = self.ledger.lock();
        let owners = ledger.owners.iter().filter(|(owner, _)| owner.starts_with(prefix));
        owners.map(|(_, usage)| usage.records).filter(|records| *records <= alerts_max).sum()
    }

    /// Replaces the claim of an owner; `None` if `bytes` exceed its allowance.
    pub(crate) fn claim(&self, owner: &str, bytes: usize, growth: Growth) -> Option<MemoryClaim> {
        let mut ledger = self.ledger.lock();
        if bytes > ledger.allowance(owner, self.budget_bytes, growth) {
            return None;
        }
        ledger.last_claim_id += 1;
        let id = ledger.last_claim_id;
        ledger.update(owner, |usage| {
            usage.claimed_bytes = bytes;
            usage.claim_id = id;
        });
        Some(MemoryClaim { ledger: Arc::clone(&self.ledger), owner: owner.to_owned(), id })
    }

    /// The error for `count` alerts that do not fit.
    pub(crate) fn refusal(&self, owner: &str, count: usize) -> Failure {
        let text = format!(
            "{count} alerts do not fit into the {} MiB of the ruler's memory that are left for them; aggregate in the \
             rule's expression, shorten its annotations, or add memory (--limits.alerts-max replaces this protection)",
            self.allowance(owner, Growth::Alerts) >> 20
        );
        Failure::new(FailureKind::TooMany, "err-varve-too-many-alerts", text)
    }
}

impl Drop for MemoryClaim {
    fn drop(&mut self) {
        let mut ledger = self.ledger.lock();
        if ledger.usage(&self.owner).claim_id == self.id {
            ledger.update(&self.owner, |usage| usage.claimed_bytes = 0);
        }
    }
}

impl Ledger {
    fn usage(&self, owner: &str) -> Usage {
        self.owners.get(owner).copied().unwrap_or_default()
    }

    fn allowance(&self, owner: &str, budget_bytes: usize, growth: Growth) -> usize {
        let own = self.usage(owner);
        let share = budget_bytes.saturating_sub(self.total_bytes - own.bytes()) / 4 * 3;
        let reserve =
            (budget_bytes / RESERVE_DIVISOR).saturating_sub(self.small_bytes - own.small_bytes());
        let ceiling = budget_bytes.saturating_add(budget_bytes / 2);
        let margin = match growth {
            Growth::Alerts => 0,
            Growth::Texts => (own.bytes() / 8).min(ceiling.saturating_sub(self.total_bytes)),
        };
        (own.bytes() + margin).max(share).max(reserve.min(SMALL_BYTES_MAX))
    }

    fn update(&mut self, owner: &str, change: impl FnOnce(&mut Usage)) {
        let old = self.usage(owner);
        let mut new = old;
        change(&mut new);
        self.total_bytes = self.total_bytes + new.bytes() - old.bytes();
        self.small_bytes = self.small_bytes + new.small_bytes() - old.small_bytes();
        if new.bytes() == 0 {
            self.owners.remove(owner);
        } else {
            self.owners.insert(owner.to_owned(), new);
        }
    }
}

impl Usage {
    fn bytes(self) -> usize {
        self.recorded_bytes.max(self.claimed_bytes)
    }

    fn small_bytes(self) -> usize {
        if self.bytes() <= SMALL_BYTES_MAX { self.bytes() } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_rule_gets_three_quarters_of_the_free_budget() {
        let memory = AlertMemory::new(Some(100 * MIB));
        assert!(memory.claim("a", 76 * MIB, Growth::Alerts).is_none());
        let replaced = memory.claim("a", MIB, Growth::Alerts).unwrap();
        let claim = memory.claim("a", 60 * MIB, Growth::Alerts).unwrap();
        drop(replaced);
        assert_eq!(memory.allowance("b", Growth::Alerts), 30 * MIB);
        memory.set_record(&"a/1".into(), Some(20 * MIB));
        assert_eq!(memory.allowance("b", Growth::Alerts), 30 * MIB);
        drop(claim);
        assert_eq!(memory.allowance("b", Growth::Alerts), 60 * MIB);
        memory.set_record(&"a/1".into(), None);
        assert!(memory.ledger.lock().owners.is_empty());
    }

    #[test]
    fn an_exhausted_budget_admits_existing_alerts_and_a_bounded_number_of_small_rules() {
        let memory = AlertMemory::new(Some(100 * MIB));
        memory.set_record(&"a/1".into(), Some(200 * MIB));
        assert!(!memory.has_room("a"));
        assert!(memory.claim("a", 200 * MIB, Growth::Alerts).is_some());
        let claims: Vec<_> =
            (0..100).filter_map(|i| memory.claim(&i.to_string(), MIB, Growth::Alerts)).collect();
        assert_eq!(claims.len(), 25);
    }

    #[test]
    fn annotations_of_a_rule_beyond_its_share_may_grow_within_a_bound() {
        let memory = AlertMemory::new(Some(100 * MIB));
        for (used, allowed) in [(80, 90), (144, 150), (200, 200)] {
            memory.set_record(&"a/1".into(), Some(used * MIB));
            assert_eq!(memory.allowance("a", Growth::Alerts), used * MIB);
            assert_eq!(memory.allowance("a", Growth::Texts), allowed * MIB);
        }
    }
}
