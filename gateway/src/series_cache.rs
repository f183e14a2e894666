//! What the gateway knows about series: from the hash of a series' raw label bytes to the partition
//! and ref by which the partition knows it.
//!
//! With it a known series' labels are neither parsed, nor checked, nor sent again; this is what
//! makes a steady write cheap. It is only ever a shortcut: with nothing in it every request still
//! works, because series that it does not know are sent with their labels.
//!
//! It also remembers which series a tenant's drop rules drop. The version of the rules is part of each key, so changing them
//! makes that tenant's series unknown and affects no other tenant. Sweeps remove the old entries.
//!
//! Invariants: an entry is used only with the partition, generation, region and rules under which it was learned; the number of
//! entries never exceeds the limit; the hash is keyed by a secret that never leaves the process, so
//! nobody outside can make two series collide.

pub(crate) mod recent_points;
mod relearned;
mod sweep_timer;
mod table;

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use cluster::RoutingTable;
use model::{SeriesRef, TenantId, TimestampMs};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use smallvec::SmallVec;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128_with_secret;

use crate::origins::{CacheKey, Origins};
use recent_points::RecentPoints;
use relearned::RelearnedSeries;
use sweep_timer::SWEEP_INTERVAL;
use table::{Key, Table};

/// Parts of the cache with their own lock, table and growth, so that an insert never stops all
/// readers and only a sixteenth of the cache is twice in memory while it grows.
const SHARDS: usize = 16;

/// Size of the secret: xxh3 takes 136 bytes or more and reads at most 192.
const SECRET_BYTES: usize = 192;

/// Identifies raw label bytes of one tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Fingerprint(u128);

/// Fingerprints label bytes for one tenant, or texts of series for one target.
#[derive(Debug)]
pub(crate) struct LabelHasher<'a> {
    secret: &'a [u8; SECRET_BYTES],
    /// The hash of the tenant, or of the target.
    owner: u128,
}

/// The cache as one request uses it.
#[derive(Debug)]
pub(crate) struct CacheView<'a> {
    cache: &'a SeriesCache,
    routes: &'a Arc<RoutingTable>,
    hasher: LabelHasher<'a>,
    /// Whether known series are found; a partition that has lost its refs needs the labels of all.
    finds: bool,
    /// The version of the tenant's drop rules.
    rules_version: u64,
}

/// Where a series lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SeriesLocation {
    /// The partition's position in [`RoutingTable::partitions`].
    pub(crate) position: u16,
    /// The series' ref there.
    pub(crate) series: SeriesRef,
}

/// The cache; see the module's documentation.
pub(crate) struct SeriesCache {
    secret: [u8; SECRET_BYTES],
    /// The routes under which all entries are valid. Lookups and inserts hold the read lock, and invalidation holds the
    /// write lock.
    routes: RwLock<Arc<RoutingTable>>,
    shards: [RwLock<Table>; SHARDS],
    recent_points: Mutex<RecentPoints>,
    relearned: Mutex<RelearnedSeries>,
    pub(crate) origins: Origins,
}

/// The size of the cache at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CacheSize {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl SeriesLocation {
    /// Of a scraped series that relabeling drops. No partition has this position.
    pub(crate) const DROPPED: Self = Self { position: u16::MAX, series: SeriesRef(0) };

    /// The position of series that a rule of their tenant drops. Their ref is the index of the rule.
    pub(crate) const DROPPED_BY_TENANT: u16 = u16::MAX - 1;

    pub(crate) const fn is_dropped(self) -> bool {
        self.position == Self::DROPPED.position
    }
}

impl<'a> CacheView<'a> {
    /// Hashes the labels of the request's tenant.
    #[inline]
    pub(crate) const fn hasher(&self) -> &LabelHasher<'a> {
        &self.hasher
    }

    /// Locks the latest points of all series.
    pub(crate) fn recent_points(&self) -> MutexGuard<'a, RecentPoints> {
        self.cache.recent_points.lock()
    }

    /// The origins of recent input.
    pub(crate) const fn origins(&self) -> &'a Origins {
        &self.cache.origins
    }

    /// The same for series that lose a label before they are stored: with and without it, the same bytes are different series.
    pub(crate) fn without_label(&self, name: &str) -> Self {
        let LabelHasher { secret, owner } = self.hasher;
        let owner = owner ^ xxh3_128_with_secret(name.as_bytes(), secret).rotate_left(32);
        Self { hasher: LabelHasher { secret, owner }, ..*self }
    }

    /// The same for a tenant whose drop rules have this version.
    pub(crate) const fn with_rules(self, rules_version: u64) -> Self {
        Self { rules_version, ..self }
    }

    /// The fingerprint under which a series is learned.
    pub(crate) const fn learned_as(&self, print: Fingerprint) -> Fingerprint {
        print.with_rules(self.rules_version)
    }

    /// Whether the locations that were found by these routes and drop rules hold for the request.
    pub(crate) fn goes_by(&self, routes: Option<&Arc<RoutingTable>>, rules_version: u64) -> bool {
        self.finds
            && self.rules_version == rules_version
            && routes.is_some_and(|routes| Arc::ptr_eq(routes, self.routes))
    }

    /// Looks up a batch of series into `locations`, one each. Returns how many are known.
    #[inline]
    pub(crate) fn probe(
        &self,
        batch: &[Fingerprint],
        locations: &mut Vec<Option<SeriesLocation>>,
    ) -> usize {
        if self.finds {
            return self.cache.probe(self.routes, self.rules_version, batch, locations);
        }
        locations.clear();
        locations.resize(batch.len(), None);
        0
    }
}

impl LabelHasher<'_> {
    /// The fingerprint of one series' label fields.
    #[inline]
    pub(crate) fn fingerprint(&self, label_fields: &[u8]) -> Fingerprint {
        Fingerprint(xxh3_128_with_secret(label_fields, self.secret) ^ self.owner)
    }
}

impl Fingerprint {
    /// One that a source has combined from other fingerprints.
    #[inline]
    pub(crate) const fn from_bits(bits: u128) -> Self {
        Self(bits)
    }

    /// The same series under a version of its tenant's drop rules, which is a hash already. The shard stays the same.
    #[inline]
    pub(crate) const fn with_rules(self, version: u64) -> Self {
        Self(self.0 ^ version as u128)
    }

    /// Some of its bits.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "these are the bits that are asked for")]
    pub(crate) const fn low64(self) -> u64 {
        self.0 as u64
    }

    /// As bytes, to be hashed with others.
    #[inline]
    pub(crate) const fn to_bytes(self) -> [u8; 16] {
        self.0.to_le_bytes()
    }

    /// One for this text as a name and another one as its value. Both are secret and random, so there is nothing to mix; the
    /// rotation tells `a="b"` from `b="a"`.
    #[inline]
    pub(crate) const fn with_value(self, value: Self) -> Self {
        Self(self.0 ^ value.0.rotate_left(1))
    }

    #[inline]
    const fn shard(self) -> usize {
        (self.0 >> 124) as usize
    }

    /// The 96 bits that the table keeps; the shard stands for four more. Two of four million series
    /// meet in all 100 with a probability of 10⁻¹⁷.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the key is made of the low 96 bits")]
    const fn key(self) -> Key {
        [self.0 as u32, (self.0 >> 32) as u32, (self.0 >> 64) as u32]
    }
}

impl SeriesCache {
    /// An empty cache of at most `entries_max` series, which grows as it needs to.
    pub(crate) fn new(entries_max: usize, routes: Arc<RoutingTable>) -> Self {
        let per_shard = entries_max.div_ceil(SHARDS).max(1);
        // A sweep stops all readers, so the shards take turns.
        let (mut next_sweep, turn) = (Instant::now(), SWEEP_INTERVAL.div_f64(SHARDS as f64));
        Self {
            secret: random_secret(),
            routes: RwLock::new(routes),
            shards: std::array::from_fn(|_| {
                next_sweep += turn;
                RwLock::new(Table::new(per_shard, next_sweep))
            }),
            recent_points: Mutex::default(),
            relearned: Mutex::default(),
            origins: Origins::new(),
        }
    }

    /// The hasher of a tenant's labels.
    pub(crate) fn hasher(&self, tenant: &TenantId) -> LabelHasher<'_> {
        self.target_hasher(tenant.as_str().as_bytes())
    }

    /// The hasher of what a scraped target exposes; `identity` has all that makes series of its texts.
    pub(crate) fn target_hasher(&self, identity: &[u8]) -> LabelHasher<'_> {
        let owner = xxh3_128_with_secret(identity, &self.secret).rotate_left(64);
        LabelHasher { secret: &self.secret, owner }
    }

    /// The cache for a request of `tenant` that is distributed by `routes`.
    pub(crate) fn view<'a>(
        &'a self,
        tenant: &TenantId,
        routes: &'a Arc<RoutingTable>,
        finds: bool,
    ) -> CacheView<'a> {
        CacheView { cache: self, routes, hasher: self.hasher(tenant), finds, rules_version: 0 }
    }

    /// Forgets the partitions that have another region, another generation or another position in `routes`, which may be older or
    /// newer. A ref has one meaning for a partition and generation, so the others keep their entries.
    pub(crate) fn follow(&self, routes: &Arc<RoutingTable>) {
        if Arc::ptr_eq(&self.routes.read(), routes) {
            return;
        }
        let mut current = self.routes.write();
        let (before, after) = (current.regions.regions(), routes.regions.regions());
        let is_unchanged: Vec<bool> = (current.partitions.iter().enumerate())
            .map(|(at, old)| {
                routes.partitions.get(at) == Some(old) && before.get(&old.id) == after.get(&old.id)
            })
            .collect();
        // Dropped series are in no partition.
        let stays = |position: u16| is_unchanged.get(usize::from(position)).is_none_or(|it| *it);
        for shard in &self.shards {
            shard.write().retain(stays);
        }
        self.recent_points.lock().clear();
        self.relearned.lock().forget_refs();
        *current = Arc::clone(routes);
    }

    /// Looks up a batch of series into `locations`, one each; knows nothing if `routes` are not those
    /// that the cache follows. Returns how many are known.
    pub(crate) fn probe(
        &self,
        routes: &Arc<RoutingTable>,
        rules_version: u64,
        batch: &[Fingerprint],
        locations: &mut Vec<Option<SeriesLocation>>,
    ) -> usize {
        locations.clear();
        let current = self.routes.read();
        if !Arc::ptr_eq(&current, routes) {
            locations.resize(batch.len(), None);
            return 0;
        }
        let shards: [RwLockReadGuard<'_, Table>; SHARDS] =
            std::array::from_fn(|i| self.shards[i].read());
        let key = |print: &Fingerprint| print.with_rules(rules_version).key();
        // The tables are larger than the CPU's caches. Touching every home slot first lets those
        // misses overlap; one after the other they would cost a memory round trip each.
        let touched =
            batch.iter().fold(0_u32, |sum, print| sum ^ shards[print.shard()].touch(key(print)));
        std::hint::black_box(touched);
        locations.extend(batch.iter().map(|print| shards[print.shard()].find(key(print))));
        locations.iter().flatten().count()
    }

    /// Remembers the refs that a partition has given to new series of a request with samples up to `newest_ms`, as far as there
    /// is room. Returns how many idle entries were forgotten. Does nothing when the cache follows other routes by now.
    pub(crate) fn learn(
        &self,
        routes: &Arc<RoutingTable>,
        position: u16,
        newest_ms: Option<TimestampMs>,
        learned: impl Iterator<Item = (Fingerprint, SeriesRef)>,
    ) -> usize {
        let current = self.routes.read();
        if !Arc::ptr_eq(&current, routes) {
            return 0;
        }
        let now = Instant::now();
        let old_end = self.relearned.lock().old_refs_end(position, now);
        let (mut evicted, mut relearned, mut end) = (0, 0_u64, 0_u32);
        for (print, series) in learned {
            let mut table = self.shards[print.shard()].write();
            evicted += table.sweep(now, newest_ms);
            table.insert(print.key(), SeriesLocation { position, series });
            if series.0 < old_end {
                table.count_return();
                relearned += 1;
            }
            end = series.0.saturating_add(1).max(end);
        }
        if usize::from(position) < routes.partitions.len() {
            self.relearned.lock().add(position, now, end, relearned);
        }
        evicted
    }

    /// How often a series was sent with its labels although its partition had had it for a while.
    pub(crate) fn relearned(&self) -> u64 {
        self.relearned.lock().total
    }

    /// Forgets a partition's series: it has said that it does not know one of them.
    pub(crate) fn forget(&self, position: u16) {
        for shard in &self.shards {
            shard.write().retain(|p| p != position);
        }
    }

    /// Forgets single series, by the fingerprints under which they were learned.
    pub(crate) fn remove(&self, keys: &[CacheKey]) {
        for key in keys {
            let print = Fingerprint(u128::from_le_bytes(*key));
            self.shards[print.shard()].write().remove(print.key());
        }
    }

    /// The size at this moment.
    pub(crate) fn size(&self) -> CacheSize {
        let tables: SmallVec<CacheSize, SHARDS> =
            self.shards.iter().map(|shard| shard.read().size()).collect();
        CacheSize {
            entries: tables.iter().map(|size| size.entries).sum(),
            bytes: tables.iter().map(|size| size.bytes).sum(),
        }
    }
}

impl std::fmt::Debug for SeriesCache {
    /// Without the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SeriesCache").field("size", &self.size()).finish_non_exhaustive()
    }
}

/// A secret from the operating system's randomness, by way of the standard library's keyed hash.
fn random_secret() -> [u8; SECRET_BYTES] {
    let state = std::collections::hash_map::RandomState::new();
    let mut secret = [0; SECRET_BYTES];
    for (i, chunk) in secret.as_chunks_mut::<8>().0.iter_mut().enumerate() {
        let mut hasher = state.build_hasher();
        hasher.write_usize(i);
        *chunk = hasher.finish().to_le_bytes();
    }
    secret
}

#[cfg(test)]
mod tests;
