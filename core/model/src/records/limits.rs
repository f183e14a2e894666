//! How many records there may be, and how large. Checked before a write gets into a log, and never behind it: what is there is
//! applied by every version alike.
//!
//! A tenant may add records only as long as it leaves as much room free as it uses. So one tenant gets half of the cluster's
//! limit, and however many large tenants there are, room remains for a smaller one. Within a tenant, an alert storm
//! cannot use the last records, so that other rules can still fire.

use std::collections::BTreeMap;

use super::{RecordMap, RecordWrite};
use crate::tenant::ANONYMOUS;

/// The longest key.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// The largest value.
pub const VALUE_BYTES_MAX: usize = 64 << 10;
/// The most keys and values that are written at once.
pub const WRITE_BYTES_MAX: usize = 2 << 20;
/// The most records of a cluster.
pub const RECORDS_MAX: usize = 250_000;
/// The most memory that their keys and values take in each replica.
pub const RECORDS_BYTES_MAX: usize = 512 << 20;

/// The records that count towards the share of the tenant whose name follows: rule groups, alerts, and the notifications
/// that these cause. Silences and renewals are left out, because a tenant in an alert storm must still be able to silence
/// alerts and to keep them firing. Silences have their own limits, and renewals expire.
const TENANT_PREFIXES: [&str; 5] = ["alert/", "posted/", "unit/rules/", "notice/", "batch/"];

/// How many times the free room a tenant may use by growing its existing records. It is more than for new records, so
/// that the alerts of a tenant at its share can still change their state.
const GROWTH_FACTOR: usize = 3;

/// The room that large sources must leave free. A source is a rule, or a tenant's posted alerts or notification state.
const RESERVE: Usage = Usage { records: RECORDS_MAX / 50, bytes: RECORDS_BYTES_MAX / 50 };

/// The most records of a source that may use the reserve.
const SMALL_SOURCE_RECORDS_MAX: usize = 100;

/// The room that records take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Usage {
    records: usize,
    bytes: usize,
}

/// The usage of each tenant that has records. It is derived from them, and not stored.
#[derive(Debug, Clone, Default)]
pub(super) struct TenantUsage(BTreeMap<String, Usage>);

/// A write that is beyond a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordLimit {
    /// A key.
    #[error("a record's key has {bytes} bytes, but must have 1 to {KEY_BYTES_MAX}")]
    Key {
        /// How long it is.
        bytes: usize,
    },
    /// A value.
    #[error("the record {key} has {bytes} bytes, the limit is {VALUE_BYTES_MAX}")]
    Value {
        /// The record.
        key: String,
        /// How large it is.
        bytes: usize,
    },
    /// Everything together.
    #[error("a write has {bytes} bytes of records, the limit is {WRITE_BYTES_MAX}")]
    Write {
        /// How large it is.
        bytes: usize,
    },
    /// There are too many.
    #[error(
        "the cluster has {records} records of {bytes} bytes, the limit is {RECORDS_MAX} records and \
         {RECORDS_BYTES_MAX} bytes, including a reserve for small rules: there are too many rules, alerts or silences"
    )]
    Room {
        /// How many there are.
        records: usize,
        /// Bytes of their keys and values.
        bytes: usize,
    },
    /// One tenant has too many.
    #[error(
        "tenant {tenant} has {records} records of {bytes} bytes, and must leave as much room free for other tenants as \
         it uses, out of the cluster's {RECORDS_MAX} records and {RECORDS_BYTES_MAX} bytes; delete unused rule groups, \
         or make alerting rules return fewer series"
    )]
    TenantShare {
        /// Its name, as in the keys.
        tenant: String,
        /// How many it has.
        records: usize,
        /// Bytes of their keys and values.
        bytes: usize,
    },
}

fn tenant_of(key: &str) -> Option<&str> {
    TENANT_PREFIXES.into_iter().find_map(|prefix| key.strip_prefix(prefix))?.split('/').next()
}

/// The prefix that a key shares with the other records of its source. `None` for records that an alert storm does not add.
fn source_of(key: &str) -> Option<&str> {
    let end = match key.split_once('/')? {
        ("alert", _) => key.rfind('/')?,
        (kind @ ("posted" | "notice" | "batch"), rest) => kind.len() + 1 + rest.find('/')?,
        _ => return None,
    };
    key.get(..=end)
}

impl TenantUsage {
    /// Counts a record whose key and value have `bytes`.
    pub(super) fn add(&mut self, key: &str, bytes: usize) {
        let Some(tenant) = tenant_of(key) else { return };
        let usage = self.0.entry(tenant.to_owned()).or_default();
        usage.records += 1;
        usage.bytes += bytes;
    }

    /// Stops counting a record.
    pub(super) fn remove(&mut self, key: &str, bytes: usize) {
        let Some(tenant) = tenant_of(key) else { return };
        let Some(usage) = self.0.get_mut(tenant) else { return };
        usage.records -= 1;
        usage.bytes -= bytes;
        if usage.records == 0 {
            self.0.remove(tenant);
        }
    }

    /// Checks that a tenant may use `added` more, if that leaves `free` to the cluster.
    fn check(&self, tenant: &str, added: Usage, free: Usage) -> Result<(), RecordLimit> {
        // A cluster without multi-tenancy has nobody to leave room for.
        if tenant == ANONYMOUS && self.0.keys().all(|name| name == ANONYMOUS) {
            return Ok(());
        }
        let Usage { records, bytes } = self.0.get(tenant).copied().unwrap_or_default();
        let is_too_much = match added.records {
            0 => added.bytes > 0 && bytes + added.bytes > GROWTH_FACTOR * free.bytes,
            _ => records + added.records > free.records || bytes + added.bytes > free.bytes,
        };
        if is_too_much {
            return Err(RecordLimit::TenantShare { tenant: tenant.to_owned(), records, bytes });
        }
        Ok(())
    }
}

impl RecordWrite {
    /// Refuses a write that is too large, whatever there is.
    ///
    /// # Errors
    /// With the limit.
    pub fn check_size(&self) -> Result<(), RecordLimit> {
        let fenced = self.fence.iter().map(|fence| &*fence.unit);
        let conditions = self.conditions.iter().map(|condition| &*condition.key);
        let puts = self.puts.iter().map(|(key, _)| &**key);
        let deletes = self.deletes.iter().map(|key| &**key);
        let mut bytes = 0;
        for key in fenced.chain(conditions).chain(puts).chain(deletes) {
            if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
                return Err(RecordLimit::Key { bytes: key.len() });
            }
            bytes += key.len();
        }
        for (key, value) in &self.puts {
            if value.len() > VALUE_BYTES_MAX {
                return Err(RecordLimit::Value { key: key.clone(), bytes: value.len() });
            }
            bytes += value.len();
        }
        if bytes > WRITE_BYTES_MAX {
            return Err(RecordLimit::Write { bytes });
        }
        Ok(())
    }
}

impl RecordMap {
    /// Refuses a write for which the cluster or its tenant has no room. One that adds nothing always has some.
    ///
    /// # Errors
    /// With what there is.
    pub fn check_room(&self, write: &RecordWrite) -> Result<(), RecordLimit> {
        match self.check_room_beside(write, RESERVE) {
            Err(_) if !self.adds_to_large_source(write) => {
                self.check_room_beside(write, Usage::default())
            }
            checked => checked,
        }
    }

    fn adds_to_large_source(&self, write: &RecordWrite) -> bool {
        let new = write.puts.iter().filter(|(key, _)| self.value_bytes(key).is_none());
        let mut added = BTreeMap::<&str, usize>::new();
        for source in new.filter_map(|(key, _)| source_of(key)) {
            *added.entry(source).or_default() += 1;
        }
        added.into_iter().any(|(source, added)| {
            let known = self.below(source).take(SMALL_SOURCE_RECORDS_MAX).count();
            known + added > SMALL_SOURCE_RECORDS_MAX
        })
    }

    /// Checks a write as if `reserved` was in use.
    fn check_room_beside(&self, write: &RecordWrite, reserved: Usage) -> Result<(), RecordLimit> {
        let mut records = self.len() + reserved.records;
        let mut bytes = self.bytes() + reserved.bytes;
        let mut added_by_tenant = BTreeMap::<&str, Usage>::new();
        for (key, value) in &write.puts {
            let added = match self.value_bytes(key) {
                Some(known) => Usage { records: 0, bytes: value.len().saturating_sub(known) },
                None => Usage { records: 1, bytes: key.len() + value.len() },
            };
            records += added.records;
            bytes += added.bytes;
            if let Some(tenant) = tenant_of(key) {
                let sum = added_by_tenant.entry(tenant).or_default();
                sum.records += added.records;
                sum.bytes += added.bytes;
            }
        }
        let is_too_much = records > self.len() && records > RECORDS_MAX
            || bytes > self.bytes() && bytes > RECORDS_BYTES_MAX;
        if is_too_much {
            return Err(RecordLimit::Room { records: self.len(), bytes: self.bytes() });
        }
        let free = Usage {
            records: RECORDS_MAX.saturating_sub(records),
            bytes: RECORDS_BYTES_MAX.saturating_sub(bytes),
        };
        let check = |(tenant, added): (&str, Usage)| self.tenants().check(tenant, added, free);
        added_by_tenant.into_iter().try_for_each(check)
    }
}
