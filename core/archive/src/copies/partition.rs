//! The copies of one partition: where the next one begins, and which objects are no longer needed.
//!
//! Each copy is planned from the store's content. So a new leader needs nothing from the previous one, and an object that is
//! missing, for example after the archive has moved, is copied again.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::{ClosedDays, ClosedSpan, Closing};
use model::{Day, PartitionId, Region, TimestampMs};
use object_store::ObjectMeta;
use object_store::path::Path;

use super::{CopiedDay, CopyManifest, CopyObject, RecoveryCopies, name};
use crate::error::ArchiveError;
use crate::hand_over::{PartitionLog, Shipment};

/// A full copy replaces this many incremental objects. They only accumulate while nothing is shipped.
pub(super) const INCREMENTS_MAX: usize = 5_000;

/// The older manifest is the fallback if the newer one is damaged.
const MANIFESTS_KEPT: u64 = 2;

/// The content of a partition's directory.
#[derive(Debug, Default)]
pub struct CopyDirectory {
    /// The newest readable one.
    pub(super) manifest: Option<CopyManifest>,
    /// Newer ones.
    pub(super) damaged: Vec<Path>,
    /// By name.
    pub(super) objects: Vec<CopyObject>,
    /// By number.
    manifests: BTreeMap<u64, Path>,
}

/// Which samples of a partition need no copy.
#[derive(Debug, Clone)]
pub struct ArchivedClosings {
    last: Closing,
    /// The days of which the archive lacks closed samples.
    behind: BTreeMap<Day, Closing>,
    /// The days of which the inbox has more than the receipts confirm.
    shipped: BTreeMap<Day, ClosedSpan>,
    /// The newest merge of these receipts.
    merge: u64,
    /// Days whose shipments lack damaged chunks, which older copies may have.
    damaged: BTreeSet<Day>,
    dropped_before_ms: TimestampMs,
}

/// A copy that is being written.
#[derive(Debug, Clone)]
pub struct CopyPlan {
    /// It must have the samples of all entries after this one.
    pub from: u64,
    /// Whether the store lacks more than what arrived since the previous copy: there is none, or an object or a shipment is lost.
    pub lacks_older: bool,
    /// Its manifest. Entry and times are those of the previous copy until the writer sets them.
    pub manifest: CopyManifest,
}

impl ArchivedClosings {
    /// What the receipts in `closed` and the shipments in `inbox` prove. Retention has deleted all before `dropped_before_ms`.
    #[must_use]
    pub fn new(
        log: PartitionLog,
        closed: &ClosedDays,
        inbox: &[Shipment],
        dropped_before_ms: TimestampMs,
    ) -> Self {
        let last = closed.last();
        let (mut behind, mut shipped) = (BTreeMap::new(), BTreeMap::new());
        for (day, held) in closed.iter() {
            let own =
                inbox.iter().filter(|it| it.log == log && it.day == day && it.span.to <= last);
            let has = held.received.joined(own.map(|shipment| shipment.span));
            behind.extend((has.entry < held.changed).then_some((day, has)));
            let span = ClosedSpan { from: held.received, to: has };
            shipped.extend((has > held.received).then_some((day, span)));
        }
        let damaged = closed.kept().flat_map(|(start_ms, _)| [start_ms, start_ms + 1].map(Day::of));
        Self {
            last,
            behind,
            shipped,
            merge: closed.merge(),
            damaged: damaged.collect(),
            dropped_before_ms,
        }
    }

    /// The samples of `day` that are in the inbox or the tables.
    #[must_use]
    pub fn of(&self, day: Day) -> Closing {
        self.behind.get(&day).copied().unwrap_or(self.last)
    }

    /// Whether that includes all samples up to `entry`, from the beginning of a day to `newest_ms`.
    fn covers(&self, entry: u64, newest_ms: TimestampMs) -> bool {
        let day = Day::of(newest_ms);
        newest_ms < self.dropped_before_ms
            || self.of(day).has(entry, newest_ms) && !self.damaged.contains(&day)
    }
}

impl CopyDirectory {
    /// The newest readable manifest.
    #[must_use]
    pub const fn manifest(&self) -> Option<&CopyManifest> {
        self.manifest.as_ref()
    }

    /// When the last complete copy began.
    #[must_use]
    pub fn taken_ms(&self) -> Option<i64> {
        self.manifest.as_ref().filter(|it| !it.region.is_empty()).map(|it| it.taken_ms)
    }

    /// The last entry that is copied, if there is a copy.
    #[must_use]
    pub fn entry(&self) -> Option<u64> {
        self.manifest.as_ref().filter(|it| !it.region.is_empty()).map(|it| it.entry)
    }

    /// The region of the objects that are still needed, including what was split off since.
    #[must_use]
    pub fn region(&self) -> Region {
        let objects = self.manifest.iter().flat_map(|manifest| &manifest.objects);
        objects.fold(Region::default(), |all, (_, copy)| all.union(&copy.region))
    }

    /// Plans the next copy of a partition that has applied the entry `applied` and has `region`. The partitions that were
    /// split off it have their own copies of the region `split_off`.
    #[must_use]
    pub fn plan(
        self,
        log: PartitionLog,
        applied: u64,
        region: Region,
        split_off: &Region,
        archived: &ArchivedClosings,
    ) -> CopyPlan {
        let mut manifest = self.manifest.unwrap_or_else(|| CopyManifest::empty(log));
        let continues = manifest.log == log && (1..=applied).contains(&manifest.entry);
        if manifest.entry > applied {
            manifest.orphans_before = manifest.number + 1;
        }
        let ((base_number, base_entry), orphans_before) = (manifest.base, manifest.orphans_before);
        let increments = manifest.objects.iter().filter(|(_, copy)| copy.number > base_number);
        let replaces_all = increments.count() >= INCREMENTS_MAX;
        // A compactor moves a damaged shipment away, possibly long after the copies of its samples were deleted.
        let has_lost_shipment =
            manifest.shipped.iter().any(|(day, had)| archived.of(*day) < had.to);
        manifest.shipped.clone_from(&archived.shipped);
        manifest.merge = archived.merge;
        let mut lacks_older = has_lost_shipment || manifest.region.is_empty();
        let mut from =
            if continues && !replaces_all && !has_lost_shipment { manifest.entry } else { 0 };
        let accounted = region.union(split_off);
        manifest.objects.retain(|(path, copy)| {
            let is_present = self.objects.binary_search_by(|it| it.path.cmp(path)).is_ok();
            if copy.number < orphans_before {
                // A compactor deletes it once it is merged.
                return is_present;
            }
            let has_other_series = !copy.region.without(&accounted).is_empty();
            let (first, last) =
                if copy.number < base_number { (0, base_entry) } else { (copy.from, copy.to) };
            let is_replaced = replaces_all && !archived.damaged.contains(&copy.day);
            if is_replaced || continues && archived.covers(last, copy.newest_ms) {
                return has_other_series;
            }
            if !is_present {
                (from, lacks_older) = (from.min(first), true);
            }
            is_present || has_other_series
        });
        manifest.unreadable.retain(|(_, end_ms)| !archived.covers(0, *end_ms));
        CopyPlan {
            from,
            lacks_older,
            manifest: CopyManifest { log, region, number: manifest.number + 1, ..manifest },
        }
    }

    /// A manifest that supersedes an interrupted copy or a damaged manifest, if there is one. It covers no new entry.
    fn repaired(&self, log: PartitionLog) -> Option<CopyManifest> {
        let readable = self.manifest.as_ref().map_or(0, |manifest| manifest.number);
        let created = self.manifests.last_key_value().map_or(0, |(number, _)| *number);
        let begun = self.objects.last().map_or(0, |object| object.copy.number);
        if created.max(begun) <= readable {
            return None;
        }
        let mut manifest = self.manifest.clone().unwrap_or_else(|| CopyManifest::empty(log));
        manifest.number = begun.max(created + 1);
        // The manifests that cannot be read may have listed these.
        let numbers = readable + 1..manifest.number;
        let adopted = self.objects.iter().filter(|it| numbers.contains(&it.copy.number));
        manifest.objects.extend(adopted.map(|it| (it.path.clone(), it.copy.clone())));
        Some(manifest)
    }

    /// A manifest that makes orphans of all objects, including those of an interrupted copy. It covers no entry.
    /// `None` if the newest one does that.
    pub(super) fn orphaned(&self, log: PartitionLog) -> Option<CopyManifest> {
        let created = self.manifests.last_key_value().map_or(0, |(number, _)| *number);
        let number = created.max(self.objects.last().map_or(0, |object| object.copy.number)) + 1;
        let objects = self.objects.iter().map(|it| (it.path.clone(), it.copy.clone())).collect();
        let previous = self.manifest.clone().unwrap_or_else(|| CopyManifest::empty(log));
        let is_done = previous.entry == 0 && previous.orphans_before + 1 == number;
        (!is_done).then_some(CopyManifest {
            number,
            entry: 0,
            position: None,
            orphans_before: number,
            objects,
            ..previous
        })
    }

    /// What no future manifest can list.
    fn obsolete(&self) -> Vec<Path> {
        let Some(manifest) = &self.manifest else { return Vec::new() };
        let listed: BTreeSet<&Path> = manifest.objects.iter().map(|(path, _)| path).collect();
        let numbers = manifest.orphans_before..=manifest.number;
        let objects = self.objects.iter().filter(|it| numbers.contains(&it.copy.number));
        let objects = objects.map(|it| &it.path).filter(|path| !listed.contains(path));
        let manifests = self.manifests.range(..=manifest.number.saturating_sub(MANIFESTS_KEPT));
        manifests.map(|(_, path)| path).chain(objects).cloned().collect()
    }
}

impl RecoveryCopies {
    /// Reads a partition's directory before a copy, and deletes what is obsolete in it.
    ///
    /// # Errors
    /// When the store fails, or a manifest has a newer format.
    #[chassis::boxed]
    pub async fn prepare(&self, log: PartitionLog) -> Result<CopyDirectory, ArchiveError> {
        let mut directory = self.directory(log).await?;
        if let Some(manifest) = directory.repaired(log) {
            self.create(&manifest.path(), manifest.encode()?.into()).await?;
            directory = self.directory(log).await?;
        }
        self.try_delete(directory.obsolete()).await;
        Ok(directory)
    }

    /// The region that other partitions in the lineage of `log` have copied.
    ///
    /// # Errors
    /// When the store fails, or a manifest has a newer format.
    #[chassis::boxed]
    pub async fn region_copied_by(
        &self,
        partitions: BTreeSet<PartitionId>,
        log: PartitionLog,
    ) -> Result<Region, ArchiveError> {
        let mut region = Region::default();
        for partition in partitions {
            let directory = self.directory(PartitionLog { partition, ..log }).await?;
            region = region.union(&directory.manifest.map(|it| it.region).unwrap_or_default());
        }
        Ok(region)
    }

    /// Completes a copy. Returns `false` if another leader has taken its number.
    ///
    /// # Errors
    /// When the store fails. The copy may be complete nevertheless.
    #[chassis::boxed]
    pub async fn commit(&self, plan: CopyPlan) -> Result<bool, ArchiveError> {
        let CopyPlan { from, mut manifest, .. } = plan;
        if from == 0 {
            manifest.base = (manifest.number, manifest.entry);
        }
        self.create(&manifest.path(), manifest.encode()?.into()).await
    }

    pub(super) async fn directory(&self, log: PartitionLog) -> Result<CopyDirectory, ArchiveError> {
        self.read_directory(self.list(&name::directory_of(log)).await?).await
    }

    pub(super) async fn read_directory(
        &self,
        listed: Vec<ObjectMeta>,
    ) -> Result<CopyDirectory, ArchiveError> {
        let mut directory = CopyDirectory::default();
        for ObjectMeta { location: path, size: bytes, last_modified, .. } in listed {
            if let Some(number) = name::number_of(&path) {
                directory.manifests.insert(number, path);
            } else if let Some(copy) = CopiedDay::of(&path) {
                let written_ms = last_modified.timestamp_millis();
                directory.objects.push(CopyObject { path, bytes, written_ms, copy });
            }
        }
        for path in directory.manifests.values().rev() {
            match CopyManifest::decode(path, &self.store.get(path).await?) {
                Err(error) if error.is_damage() => directory.damaged.push(path.clone()),
                decoded => {
                    directory.manifest = Some(decoded?);
                    break;
                }
            }
        }
        Ok(directory)
    }
}
