//! Which group of rules it is: its keys in the records, and the instants at which it is evaluated.

use std::fmt;
use std::time::Duration;

use model::time::millis;
use model::{TenantId, TimestampMs};
use xxhash_rust::xxh3::Xxh3;

use crate::posted_alert::Fingerprint;
use crate::record_key::{self, UNIT};

/// The kind of the records of groups, behind [`UNIT`].
const RULES: &str = "rules";

/// The kind of the records of alerts.
const ALERT: &str = "alert";

/// Identifies a group of rules in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RuleGroupId {
    /// Whose series it reads and writes.
    pub tenant: TenantId,
    /// The file that it is from, or the name that its author gave to a set of groups.
    pub namespace: String,
    /// The group's own name, unique in its namespace.
    pub name: String,
}

impl RuleGroupId {
    /// The key of the group's record, which is also the unit that a ruler owns.
    #[must_use]
    pub fn unit(&self) -> String {
        record_key::key(&format!("{UNIT}{RULES}"), &self.parts())
    }

    /// The group of a unit; `None` if the unit is no group of rules.
    #[must_use]
    pub fn from_unit(unit: &str) -> Option<Self> {
        let parts = record_key::parts(&format!("{UNIT}{RULES}"), unit)?;
        let [tenant, namespace, name] = <[String; 3]>::try_from(parts).ok()?;
        Some(Self { tenant: TenantId::new(&tenant).ok()?, namespace, name })
    }

    /// What the keys of all its alerts begin with.
    #[must_use]
    pub fn alerts(&self) -> String {
        record_key::prefix(ALERT, &self.parts())
    }

    /// The part that the keys of a rule's alerts have before their last slash.
    #[must_use]
    pub fn rule(&self, rule_key: &str) -> String {
        let [tenant, namespace, name] = self.parts();
        record_key::key(ALERT, &[tenant, namespace, name, rule_key])
    }

    /// The key of an alert of the rule with this key (`RuleGroup::rule_keys`).
    #[must_use]
    pub fn alert(&self, rule_key: &str, fingerprint: Fingerprint) -> String {
        let fingerprint = fingerprint.to_string();
        let [tenant, namespace, name] = self.parts();
        record_key::key(ALERT, &[tenant, namespace, name, rule_key, &fingerprint])
    }

    /// The first instant after `after_ms` at which the group is evaluated. The instants are `interval` apart, and the
    /// same on every node, so another owner keeps the rhythm. Those of different groups are spread over the interval.
    #[must_use]
    pub fn next_slot(&self, interval: Duration, after_ms: TimestampMs) -> TimestampMs {
        let interval_ms = millis(interval).max(1);
        let offset_ms = i64::try_from(self.slot_hash() % interval_ms.unsigned_abs())
            .expect("the remainder is less than the interval");
        let since_last_ms = after_ms.saturating_sub(offset_ms).rem_euclid(interval_ms);
        after_ms.saturating_sub(since_last_ms).saturating_add(interval_ms)
    }

    fn parts(&self) -> [&str; 3] {
        [self.tenant.as_str(), &self.namespace, &self.name]
    }

    fn slot_hash(&self) -> u64 {
        let mut hasher = Xxh3::new();
        for part in self.parts() {
            hasher.update(part.as_bytes());
            // No text has this byte.
            hasher.update(&[0xff]);
        }
        hasher.digest()
    }
}

impl fmt::Display for RuleGroupId {
    /// `FILE;GROUP`, as Prometheus labels its metrics.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{};{}", self.namespace, self.name)
    }
}
