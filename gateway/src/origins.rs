//! Detects distinct inputs that write the same series, by their *origin*: a hash of what distinguishes an input but is not stored.
//!
//! - A pushed series that the cache does not know is compared with the last origin of its labels. Known series cost nothing.
//!   A new origin displaces the last one from the cache, so each further change is noticed too.
//! - A bounded sample of the input goes to the leader of the meta group, which [compares](cluster::origins) it with those of
//!   other gateways.

use std::collections::HashSet;
use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU16;

use cluster::origins::OriginSample;
use model::TenantId;
use model::recent_map::RecentMap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::warnings::{Warning, WarningKind};

/// The size of a generation of series: about 250,000.
const SERIES_BYTES_MAX: usize = 8 << 20;
/// How long a change of origin causes warnings, so that the retry of a failed request gets one too.
const CHANGE_SECONDS: u32 = 300;
/// The samples of each subject between two comparisons.
const SAMPLES_MAX: usize = 1_024;
/// Senders that have not been warned of their conflict yet.
const CONFLICTS_MAX: usize = 4_096;

/// The fingerprint of an input in the series cache. As bytes, it needs no padding.
pub(crate) type CacheKey = [u8; 16];

/// The origins of recent input. One for the whole gateway.
#[derive(Debug)]
pub(crate) struct Origins {
    /// A random number that identifies this gateway.
    pub(crate) gateway: u64,
    started: Instant,
    series: Mutex<RecentMap<LastOrigin, SERIES_BYTES_MAX>>,
    /// By subject.
    pending: [Mutex<Vec<PendingSample>>; 5],
    conflicts: Mutex<HashSet<u64>>,
    /// Notified at the first pending sample of a subject.
    pub(crate) sampled: Notify,
}

/// The input that has last written a series without being in the cache.
#[derive(Debug, Clone, Copy)]
struct LastOrigin {
    origin: NonZeroU16,
    fingerprint: CacheKey,
    /// The second until which a change of the origin is reported.
    changed_until: u32,
}

/// What the origins of a sample are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    /// The names that a series had before translation.
    Spelling,
    /// OTLP resources or processes.
    Resource,
    /// Influx points of one millisecond.
    Point,
    /// Influx databases or buckets.
    Database,
    /// The replicas of an HA pair.
    Replica,
}

/// A sample that waits for the next comparison.
#[derive(Debug)]
pub(crate) struct PendingSample {
    pub(crate) sample: OriginSample,
    pub(crate) subject: Subject,
    pub(crate) tenant: TenantId,
    /// A hash that later requests of the sender have too.
    pub(crate) sender: u64,
    /// The series or metric that a warning names.
    pub(crate) example: String,
}

/// The hash of a tenant's text, which is the same on all gateways.
pub(crate) fn shared_hash(tenant: &TenantId, text: &[u8]) -> u64 {
    xxh3_64_with_seed(text, xxh3_64(tenant.as_str().as_bytes()))
}

/// The part of a hash that is kept for each series.
pub(crate) fn short_origin(hash: u64) -> NonZeroU16 {
    let [low, high, ..] = hash.to_le_bytes();
    NonZeroU16::new(u16::from_le_bytes([low, high])).unwrap_or(NonZeroU16::MIN)
}

impl Origins {
    pub(crate) fn new() -> Self {
        let (series, pending, conflicts, sampled) = Default::default();
        let gateway = RandomState::new().hash_one(());
        Self { gateway, started: Instant::now(), series, pending, conflicts, sampled }
    }

    /// Records the origin of a series that the cache does not know, and returns whether another one has written it before.
    /// If that was the last one, it is added to `displaced`, and the caller removes it from the cache.
    pub(crate) fn has_changed(
        &self,
        tenant: &TenantId,
        encoded: &[u8],
        (origin, fingerprint): (NonZeroU16, CacheKey),
        labels: &dyn Display,
        displaced: &mut Vec<CacheKey>,
    ) -> bool {
        let key = shared_hash(tenant, encoded);
        if self.has_room(Subject::Spelling) {
            self.add(PendingSample {
                sample: OriginSample { key, origin: origin.get().into(), timestamp_ms: 0 },
                subject: Subject::Spelling,
                tenant: tenant.clone(),
                sender: key,
                example: format!("{:.500}", labels.to_string()),
            });
        }
        let (now, mut series) = (self.second(), self.series.lock());
        let changed_until = match series.get(key) {
            Some(last) if last.origin == origin => last.changed_until,
            Some(last) => {
                displaced.push(last.fingerprint);
                now.saturating_add(CHANGE_SECONDS)
            }
            None => 0,
        };
        series.insert(key, LastOrigin { origin, fingerprint, changed_until }, 0);
        now < changed_until
    }

    /// Records that another gateway has a different origin for the series `key`. Its next write gets a warning, if the caller
    /// removes the result from the cache.
    pub(crate) fn mark_changed(&self, key: u64) -> Option<CacheKey> {
        let mut series = self.series.lock();
        let changed_until = self.second().saturating_add(CHANGE_SECONDS);
        let last = LastOrigin { changed_until, ..*series.get(key)? };
        series.insert(key, last, 0);
        Some(last.fingerprint)
    }

    fn second(&self) -> u32 {
        u32::try_from(self.started.elapsed().as_secs()).unwrap_or(u32::MAX)
    }

    /// Whether the next comparison takes further samples of `subject`.
    pub(crate) fn has_room(&self, subject: Subject) -> bool {
        self.pending[subject as usize].lock().len() < SAMPLES_MAX
    }

    /// Adds a sample if there is room. Returns whether its sender has had a conflict since its last sample.
    pub(crate) fn add(&self, sample: PendingSample) -> bool {
        let has_conflict = self.conflicts.lock().remove(&sample.sender);
        let mut pending = self.pending[sample.subject as usize].lock();
        if pending.is_empty() {
            self.sampled.notify_one();
        }
        if pending.len() < SAMPLES_MAX {
            pending.push(sample);
        }
        has_conflict
    }

    /// The samples since the last call.
    pub(crate) fn take(&self) -> Vec<PendingSample> {
        self.pending.iter().flat_map(|it| std::mem::take(&mut *it.lock())).collect()
    }

    /// Records a conflict with another gateway, for the next request of `sender`.
    pub(crate) fn add_conflict(&self, sender: u64) {
        let mut conflicts = self.conflicts.lock();
        if conflicts.len() >= CONFLICTS_MAX {
            conflicts.clear();
        }
        conflicts.insert(sender);
    }
}

impl Subject {
    /// The warning about a conflict. That of an HA pair needs more evidence, which the next request provides.
    pub(crate) fn warning(self, example: &dyn Display) -> Option<Warning> {
        let (kind, cause) = match self {
            Self::Spelling => (
                WarningKind::PointsMerged,
                "different inputs write to the same series, because their names translate alike, their OTLP scopes are omitted, \
                 or the URL replaces a label; unless one has replaced the other, rename one, or set otlp.translation_strategy or \
                 otlp.promote_scope_metadata in prometheus.yml",
            ),
            Self::Resource => (
                WarningKind::ResourcesMerged,
                "different OTLP resources or processes write to the same series through different gateways; add an attribute \
                 that differs to otlp.promote_resource_attributes in prometheus.yml, or give each its own service.instance.id",
            ),
            Self::Point => (
                WarningKind::PointsMerged,
                "different gateways have received points of one series in one millisecond, and only the first is stored; add a \
                 tag that distinguishes the senders, or aggregate the points",
            ),
            Self::Database => (
                WarningKind::PointsMerged,
                "the tenant writes to several Influx databases or buckets, which are not stored, so points with the same \
                 measurement and tags become one series; add extra_label=db=NAME to the URLs, or a tag in the senders. One of \
                 them is",
            ),
            Self::Replica => return None,
        };
        Some(Warning { kind, text: format!("{cause}: {:.500}", example.to_string()) })
    }
}

#[cfg(test)]
mod tests;
