//! Up to when each position is copied, and what is missing.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use model::calendar::rfc3339;
use model::{KeyRange, Region, SlotSet, TimeRange, TimestampMs};
use object_store::path::Path;

use super::{CopiedDay, CopyManifest, CopyObject, lineage};

/// The most runs of slots that fit into the name of a recorded loss.
const RUNS_MAX: usize = 16;

/// The copies of samples in a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyInventory {
    /// All objects, by day, including those that no manifest lists.
    pub objects: Vec<CopyObject>,
    /// The newest readable manifest of each partition and lineage.
    pub manifests: Vec<CopyManifest>,
    /// Newer manifests, which are damaged.
    pub damaged: Vec<Path>,
    /// When anything was last copied, by the store's clock.
    pub written_ms: Option<i64>,
}

/// What a restore would recover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyCoverage {
    /// Disjoint regions, each with the time up to which its writes are copied; newest first.
    pub covered: Vec<(Region, i64)>,
    /// The positions without any copy.
    pub uncovered: Region,
    /// What is missing nevertheless.
    pub gaps: Vec<CopyGap>,
}

/// Samples that may be missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyGap {
    /// The region of their series.
    pub region: Region,
    /// Their oldest possible timestamp.
    pub start_ms: TimestampMs,
    /// Their newest possible timestamp.
    pub end_ms: TimestampMs,
}

impl CopyInventory {
    /// The highest generation that any copy names; 0 without one.
    #[must_use]
    pub fn generation_max(&self) -> u64 {
        let logs = self.objects.iter().map(|object| object.copy.log);
        let logs = logs.chain(self.manifests.iter().map(|manifest| manifest.log));
        logs.map(|log| log.generation).max().unwrap_or_default()
    }

    /// How far the newest lineage is copied, and the gaps of all lineages.
    #[must_use]
    pub fn coverage(&self) -> CopyCoverage {
        let newest = lineage(self.generation_max());
        let mut claims = Vec::new();
        for manifest in self.manifests.iter().filter(|it| lineage(it.log.generation) == newest) {
            claims.push((&manifest.region, manifest.taken_ms));
            // Older objects cover positions that were split off, until the new partition has a copy.
            let older = manifest.objects.iter().map(|(_, copy)| (&copy.region, copy.taken_ms));
            claims.extend(older.filter(|it| *it.0 != manifest.region && it.1 <= manifest.taken_ms));
        }
        claims.sort_by_key(|(_, taken_ms)| Reverse(*taken_ms));
        let (mut covered, mut seen) = (Vec::new(), Region::default());
        for (region, taken_ms) in claims {
            let new = region.without(&seen);
            if !new.is_empty() {
                seen = seen.union(&new);
                covered.push((new, taken_ms));
            }
        }
        CopyCoverage { covered, uncovered: Region::all().without(&seen), gaps: self.gaps() }
    }

    fn gaps(&self) -> Vec<CopyGap> {
        let present: BTreeSet<&Path> = self.objects.iter().map(|object| &object.path).collect();
        let mut all = Vec::new();
        for CopyManifest { objects, unreadable, region, orphans_before, .. } in &self.manifests {
            // Orphans are deleted when they are merged, which the manifest does not record.
            let needed = objects.iter().filter(|(_, copy)| copy.number >= *orphans_before);
            let missing = needed.filter(|(path, _)| !present.contains(path));
            let missing =
                missing.map(|(_, it)| CopyGap { region: it.region.union(region), ..it.gap() });
            let unreadable = unreadable.iter().map(|&(start_ms, end_ms)| CopyGap {
                region: region.clone(),
                start_ms,
                end_ms,
            });
            let mut gaps: Vec<CopyGap> = missing.chain(unreadable).collect();
            gaps.sort_by_key(|gap| gap.start_ms);
            gaps.dedup_by(|next, gap| {
                let continues =
                    next.region == gap.region && next.start_ms <= gap.end_ms.saturating_add(1);
                if continues {
                    gap.end_ms = gap.end_ms.max(next.end_ms);
                }
                continues
            });
            all.extend(gaps);
        }
        all
    }
}

impl CopyCoverage {
    /// The time up to which all positions are copied; `None` if some have no copy.
    #[must_use]
    pub fn until_ms(&self) -> Option<i64> {
        self.covered.last().filter(|_| self.uncovered.is_empty()).map(|(_, taken_ms)| *taken_ms)
    }
}

impl CopiedDay {
    /// What may be missing if the object cannot be read.
    #[must_use]
    pub fn gap(&self) -> CopyGap {
        CopyGap { region: self.region.clone(), start_ms: self.oldest_ms, end_ms: self.newest_ms }
    }
}

impl CopyGap {
    /// Its times.
    #[must_use]
    pub const fn range(&self) -> TimeRange {
        TimeRange::new(self.start_ms, self.end_ms)
    }

    /// The same samples, in parts that are short enough for names and messages.
    pub(crate) fn into_parts(self) -> Vec<Self> {
        if !self.region.has_key_ranges() && self.region.slots().runs().count() <= RUNS_MAX {
            return vec![self];
        }
        let mut parts = Vec::new();
        for (keys, slots) in self.region.bands() {
            for (first, last) in slots.runs() {
                let region = Region::new(*keys, SlotSet::range(first, last));
                parts.push(Self { region, start_ms: self.start_ms, end_ms: self.end_ms });
            }
        }
        parts
    }
}

impl fmt::Display for CopyGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [start, end] = [self.start_ms, self.end_ms].map(rfc3339);
        write!(f, "slots {}", self.region.slots())?;
        if let Some(keys) = self.region.keys().filter(|keys| *keys != KeyRange::ALL) {
            write!(f, " of keys {keys}")?;
        }
        write!(f, " from {start} to {end}")
    }
}
