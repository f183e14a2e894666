//! Type, help and unit of metric families: the last writer of each wins.
//!
//! Retention forgets what nobody has sent for that long. The time is that of the partition's newest sample, as
//! everywhere in a head, so it stands still where there is no sample. What is sent meanwhile grows old from the
//! next sample on: senders mostly begin with metadata, and it may be for series of other partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use model::TimestampMs;
use model::frame::MetadataRecord;
use model::metadata::{FAMILY_KINDS, FamilyMetadata};

use crate::index::TenantNumber;

/// Senders repeat metadata every minute; noting once an hour that it is still sent is enough.
const SEEN_RESOLUTION_MS: i64 = 3_600_000;

/// The time while a partition has no sample to tell it by.
pub(crate) const NO_TIME_MS: TimestampMs = TimestampMs::MIN;

/// What is known about one family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Family {
    pub(crate) kind: u8,
    pub(crate) help: Box<str>,
    pub(crate) unit: Box<str>,
    /// The time when it was last sent, to within an hour; [`NO_TIME_MS`] until a sample tells it.
    pub(crate) seen_ms: TimestampMs,
}

/// A tenant's family by name.
pub(crate) type FamilyKey = (TenantNumber, Box<str>);

/// Metadata by tenant and family.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    families: BTreeMap<FamilyKey, Family>,
    /// Keys that changed, with the epoch of the last change.
    changed: BTreeMap<FamilyKey, u64>,
}

impl Metadata {
    /// Takes a record of a frame.
    pub(crate) fn set(
        &mut self,
        tenant: TenantNumber,
        record: &MetadataRecord<'_>,
        now_ms: TimestampMs,
        epoch: u64,
    ) {
        let key = (tenant, Box::from(record.family));
        let family = Family {
            kind: record.kind,
            help: record.help.into(),
            unit: record.unit.into(),
            seen_ms: now_ms,
        };
        let is_known = self.families.get(&key).is_some_and(|known| {
            // Without a time now, a family that had one loses it: it is older than every sample that is to come.
            let is_fresh = known.seen_ms <= now_ms
                && now_ms.saturating_sub(known.seen_ms) < SEEN_RESOLUTION_MS;
            is_fresh && Family { seen_ms: known.seen_ms, ..family.clone() } == *known
        });
        if !is_known {
            self.changed.insert(key.clone(), epoch);
            self.families.insert(key, family);
        }
    }

    /// Forgets families that were not sent since `before_ms`. Those that came without a time get `now_ms`.
    pub(crate) fn drop_before(&mut self, before_ms: TimestampMs, now_ms: TimestampMs, epoch: u64) {
        let changed = &mut self.changed;
        self.families.retain(|key, family| {
            let is_undated = family.seen_ms == NO_TIME_MS;
            if is_undated {
                family.seen_ms = now_ms;
            }
            let is_kept = is_undated || family.seen_ms >= before_ms;
            if is_undated || !is_kept {
                changed.insert(key.clone(), epoch);
            }
            is_kept
        });
    }

    /// Forgets families that `is_kept` does not want.
    pub(crate) fn retain(&mut self, epoch: u64, is_kept: impl Fn(TenantNumber, &str) -> bool) {
        let changed = &mut self.changed;
        self.families.retain(|key, _| {
            let stays = is_kept(key.0, &key.1);
            if !stays {
                changed.insert(key.clone(), epoch);
            }
            stays
        });
    }

    /// A tenant's families from the name `first` on, ascending.
    pub(crate) fn list(
        &self,
        tenant: TenantNumber,
        first: &str,
    ) -> impl Iterator<Item = FamilyMetadata> + use<'_> {
        let first: FamilyKey = (tenant, first.into());
        self.families
            .range((Bound::Included(first), Bound::Unbounded))
            .take_while(move |((of, _), _)| *of == tenant)
            .map(|((_, name), family)| FamilyMetadata {
                family: name.to_string(),
                kind: FAMILY_KINDS.get(usize::from(family.kind)).unwrap_or(&FAMILY_KINDS[0]),
                help: family.help.to_string(),
                unit: family.unit.to_string(),
            })
    }

    /// Families that changed after the epoch that is on disk; `None` for those that are gone.
    pub(crate) fn since(
        &self,
        durable: u64,
    ) -> impl Iterator<Item = (&FamilyKey, Option<&Family>)> {
        let newer = self.changed.iter().filter(move |(_, epoch)| **epoch > durable);
        newer.map(|(key, _)| (key, self.families.get(key)))
    }

    /// Forgets that anything changed up to `epoch`: it is on disk.
    pub(crate) fn persisted(&mut self, epoch: u64) {
        self.changed.retain(|_, changed| *changed > epoch);
    }

    /// Takes a family from a checkpoint.
    pub(crate) fn restore(&mut self, key: FamilyKey, family: Family) {
        self.families.insert(key, family);
    }

    /// All families, in order.
    pub(crate) const fn families(&self) -> &BTreeMap<FamilyKey, Family> {
        &self.families
    }

    /// Bytes on the heap.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let texts = |(key, family): (&FamilyKey, &Family)| {
            key.1.len() + family.help.len() + family.unit.len() + 96
        };
        self.families.iter().map(texts).sum()
    }
}

/// Families of several partitions as one sorted list: of equal names, the first stays.
pub(crate) fn merge(lists: impl IntoIterator<Item = Vec<FamilyMetadata>>) -> Vec<FamilyMetadata> {
    let mut seen = BTreeSet::new();
    let mut all: Vec<FamilyMetadata> = lists.into_iter().flatten().collect();
    all.retain(|family| seen.insert(family.family.clone()));
    all.sort();
    all
}
