//! Which metadata has just been stored. Remote write 2.0 repeats that of a family with each of its series in each request,
//! and 1.0 once a minute, which is enough for ingesters to know that it is still sent.

use std::time::Duration;

use hashbrown::HashTable;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::series_cache::Fingerprint;

/// After this time all of it is stored once more.
const INTERVAL: Duration = Duration::from_secs(60);

/// Families that are remembered, at some 50 bytes each. Those beyond are stored with each request.
const FAMILIES_MAX: usize = 200_000;

/// What was stored last of each family.
#[derive(Debug)]
pub(crate) struct RecentMetadata(RwLock<Stored>);

#[derive(Debug)]
struct Stored {
    since: Instant,
    /// By family. That is a keyed hash already.
    families: HashTable<MetadataPrint>,
}

/// The same as one request sees it. That may ask for each of its series, so the clock is read once and not each time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecentView<'a> {
    recent: &'a RecentMetadata,
    is_expired: bool,
}

/// Metadata of a tenant's family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MetadataPrint {
    pub(crate) family: Fingerprint,
    /// Type, help and unit.
    pub(crate) content: Fingerprint,
}

impl RecentMetadata {
    /// What was stored within the last minute, for a request that begins now.
    pub(crate) fn view(&self) -> RecentView<'_> {
        RecentView { recent: self, is_expired: self.0.read().since.elapsed() >= INTERVAL }
    }

    /// Notes what a request has stored, and leaves nothing of it in `metadata`.
    pub(crate) fn add(&self, metadata: &mut Vec<MetadataPrint>) {
        if metadata.is_empty() {
            return;
        }
        let mut stored = self.0.write();
        if stored.since.elapsed() >= INTERVAL {
            stored.since = Instant::now();
            stored.families.clear();
        }
        let families = &mut stored.families;
        for new in metadata.drain(..) {
            let has_room = families.len() < FAMILIES_MAX;
            match families.find_mut(new.hash(), |known| known.family == new.family) {
                Some(known) => *known = new,
                None if has_room => {
                    families.insert_unique(new.hash(), new, MetadataPrint::hash);
                }
                None => {}
            }
        }
    }
}

impl Default for RecentMetadata {
    fn default() -> Self {
        Self(RwLock::new(Stored { since: Instant::now(), families: HashTable::new() }))
    }
}

impl RecentView<'_> {
    /// Whether this was stored, and nothing else of its family since.
    pub(crate) fn has(self, metadata: MetadataPrint) -> bool {
        let is_it = |known: &MetadataPrint| *known == metadata;
        !self.is_expired && self.recent.0.read().families.find(metadata.hash(), is_it).is_some()
    }

    /// As [`RecentMetadata::add`].
    pub(crate) fn add(self, metadata: &mut Vec<MetadataPrint>) {
        self.recent.add(metadata);
    }
}

impl MetadataPrint {
    const fn hash(&self) -> u64 {
        self.family.low64()
    }
}
