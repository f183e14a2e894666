//! The reads that this process has not stored yet.
//!
//! A flush copies them, and subtracts the copy once it is stored, so a failed or canceled flush loses nothing. Entries stay
//! for a while with a count of zero: repeating a stored query is no reason for the next flush to write.

use std::collections::HashMap;

use model::{TenantId, TimestampMs};

use super::entry::{ENTRIES_MAX, EntryKey, ReadCount, TENANT_BYTES_MAX, TenantEntries};

/// The most memory of the entries of all tenants.
const BYTES_MAX: usize = 64 << 20;

/// The most tenants with entries. A client may be free to invent their names.
const TENANTS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct PendingUsage {
    tenants: HashMap<TenantId, PendingTenant>,
    bytes: usize,
    /// The first read after an idle period; `None` while the process is idle and everything is stored.
    pub(super) active_since_ms: Option<TimestampMs>,
    /// Whether anything was read since the last flush began.
    pub(super) has_reads: bool,
    /// The last read that was discarded without a record of its tenant.
    pub(super) lost_ms: Option<TimestampMs>,
}

#[derive(Debug, Default)]
struct PendingTenant {
    entries: HashMap<EntryKey, PendingEntry>,
    bytes: usize,
    lost_ms: Option<TimestampMs>,
}

#[derive(Debug)]
struct PendingEntry {
    count: ReadCount,
    /// Whether this process has yet to store it for the first time.
    is_new: bool,
}

impl PendingUsage {
    pub(super) fn add(&mut self, tenant: &TenantId, key: &EntryKey, now_ms: TimestampMs) {
        self.has_reads = true;
        if self.tenants.len() >= TENANTS_MAX && !self.tenants.contains_key(tenant) {
            self.lost_ms = Some(now_ms);
            return;
        }
        let own = self.tenants.entry(tenant.clone()).or_default();
        let count = ReadCount { reads: 1, last_ms: now_ms };
        if let Some(entry) = own.entries.get_mut(key) {
            entry.count.add(count);
            return;
        }
        let bytes = key.bytes();
        if own.entries.len() >= ENTRIES_MAX
            || own.bytes + bytes > TENANT_BYTES_MAX
            || self.bytes + bytes > BYTES_MAX
        {
            own.lost_ms = Some(now_ms);
            return;
        }
        own.entries.insert(key.clone(), PendingEntry { count, is_new: true });
        own.bytes += bytes;
        self.bytes += bytes;
    }

    /// A copy of what is pending for `tenant`.
    pub(super) fn of(&self, tenant: &TenantId) -> TenantEntries {
        let Some(own) = self.tenants.get(tenant) else { return TenantEntries::default() };
        let read = own.entries.iter().filter(|(_, entry)| entry.count.reads > 0);
        let entries = read.map(|(key, entry)| (key.clone(), entry.count)).collect();
        TenantEntries { entries, since_ms: None, lost_ms: own.lost_ms }
    }

    /// The tenants with new or lost entries, and if `with_counts`, those that have only repeated stored ones.
    pub(super) fn tenants_to_flush(&self, with_counts: bool) -> Vec<TenantId> {
        let is_due = |entry: &PendingEntry| entry.is_new || with_counts && entry.count.reads > 0;
        let due = self
            .tenants
            .iter()
            .filter(|(_, own)| own.lost_ms.is_some() || own.entries.values().any(is_due));
        due.map(|(tenant, _)| tenant.clone()).collect()
    }

    pub(super) fn subtract(&mut self, tenant: &TenantId, stored: &TenantEntries) {
        let Some(own) = self.tenants.get_mut(tenant) else { return };
        own.lost_ms = own.lost_ms.filter(|lost_ms| Some(*lost_ms) != stored.lost_ms);
        for (key, count) in &stored.entries {
            if let Some(entry) = own.entries.get_mut(key) {
                entry.count.reads -= count.reads;
                entry.is_new = false;
            }
        }
    }

    /// Frees the entries that were not read since they were stored.
    pub(super) fn remove_stored(&mut self) {
        self.tenants.retain(|_, own| {
            own.entries.retain(|_, entry| entry.count.reads > 0);
            own.entries.shrink_to_fit();
            own.bytes = own.entries.keys().map(EntryKey::bytes).sum();
            !own.entries.is_empty() || own.lost_ms.is_some()
        });
        self.bytes = self.tenants.values().map(|own| own.bytes).sum();
    }
}
