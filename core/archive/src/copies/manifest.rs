//! The manifest of a copy, and its encoding.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, PartitionId, Region, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::LogPosition;
use super::name::{self, CopiedDay};
use crate::error::ArchiveError;
use crate::hand_over::PartitionLog;
use crate::{checksum, sealed_json};

/// The format without key ranges.
const FIRST_FORMAT: u32 = 1;
/// Versions that would take a key range for damage, and restore without its objects, reject this format.
const FORMAT: u32 = 2;

/// How far a partition is copied, and by which objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyManifest {
    /// The partition's log.
    pub log: PartitionLog,
    /// Increases with each copy of the partition.
    pub number: u64,
    /// The samples up to this entry are copied.
    pub entry: u64,
    /// An applied entry at or after `entry`, which identifies the log. Version 0.5.0 and earlier ones wrote none.
    pub position: Option<LogPosition>,
    /// They include all that were acknowledged by this time.
    pub taken_ms: i64,
    /// The configured time between two copies.
    pub interval_ms: u64,
    /// The region for which that holds.
    pub region: Region,
    /// The partition's newest timestamp at the entry.
    pub newest_ms: TimestampMs,
    /// The first and last instant of each window in which the leader could not read some samples.
    pub unreadable: BTreeSet<(TimestampMs, TimestampMs)>,
    /// The newest merge of which the partition had a receipt.
    pub(crate) merge: u64,
    /// What the inbox had beyond those receipts. These samples are no longer copied.
    pub(crate) shipped: BTreeMap<Day, ClosedSpan>,
    /// Number and entry of the last copy that began at entry 0. The entries of older copies may be those of another log.
    pub(super) base: (u64, u64),
    /// The objects of lower numbers are orphans: they may have samples that the log has lost. 0 if it never went back.
    pub(super) orphans_before: u64,
    pub(super) objects: Vec<(Path, CopiedDay)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Object {
    format: u32,
    partition: PartitionId,
    generation: u64,
    entry: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    position: Option<LogPosition>,
    taken_ms: i64,
    interval_ms: u64,
    #[serde(rename = "slots")]
    region: String,
    newest_ms: i64,
    unreadable: BTreeSet<(i64, i64)>,
    merge: u64,
    shipped: BTreeMap<Day, [Closing; 2]>,
    base: (u64, u64),
    #[serde(default, skip_serializing_if = "Option::is_none")]
    orphans_before: Option<u64>,
    objects: Vec<String>,
    checksum: String,
}

impl CopyManifest {
    /// Covers nothing.
    pub(super) fn empty(log: PartitionLog) -> Self {
        Self {
            log,
            number: 0,
            entry: 0,
            position: None,
            taken_ms: 0,
            interval_ms: 0,
            region: Region::default(),
            newest_ms: TimestampMs::MIN,
            unreadable: BTreeSet::new(),
            merge: 0,
            shipped: BTreeMap::new(),
            base: (0, 0),
            orphans_before: 0,
            objects: Vec::new(),
        }
    }

    /// Lists an object of this copy, once it is stored.
    pub fn add(&mut self, path: Path) {
        self.objects.extend(CopiedDay::of(&path).map(|copy| (path, copy)));
    }

    /// Whether it lists objects that have to be merged because the log has gone back.
    #[must_use]
    pub fn has_orphans(&self) -> bool {
        self.objects.iter().any(|(_, copy)| copy.number < self.orphans_before)
    }

    pub(super) fn path(&self) -> Path {
        name::numbered(name::directory_of(self.log), self.number)
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, ArchiveError> {
        let names = self.objects.iter().filter_map(|(path, _)| path.filename());
        let shipped = self.shipped.iter().map(|(day, span)| (*day, [span.from, span.to]));
        let has_key_ranges = self.region.has_key_ranges()
            || self.objects.iter().any(|(_, copy)| copy.region.has_key_ranges());
        let object = Object {
            format: if has_key_ranges { FORMAT } else { FIRST_FORMAT },
            partition: self.log.partition,
            generation: self.log.generation,
            entry: self.entry,
            position: self.position,
            taken_ms: self.taken_ms,
            interval_ms: self.interval_ms,
            region: self.region.to_string(),
            newest_ms: self.newest_ms,
            unreadable: self.unreadable.clone(),
            merge: self.merge,
            shipped: shipped.collect(),
            base: self.base,
            orphans_before: (self.orphans_before > 0).then_some(self.orphans_before),
            objects: names.map(str::to_owned).collect(),
            checksum: checksum::UNSEALED.to_owned(),
        };
        sealed_json::encode(&self.path(), &object)
    }

    pub(super) fn decode(path: &Path, bytes: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged { object: path.clone(), reason };
        let object = sealed_json::decode(path, bytes, FORMAT, damaged)?;
        let manifest = Self::of(path, object).filter(|manifest| manifest.path() == *path);
        manifest.ok_or_else(|| damaged("it does not describe its directory".to_owned()))
    }

    fn of(path: &Path, object: Object) -> Option<Self> {
        let log = PartitionLog { partition: object.partition, generation: object.generation };
        let paths = object.objects.into_iter().map(|file| name::directory_of(log).join(file));
        let objects = paths.map(|path| CopiedDay::of(&path).map(|copy| (path, copy)));
        let shipped = object.shipped.into_iter();
        Some(Self {
            log,
            number: name::number_of(path)?,
            entry: object.entry,
            position: object.position,
            taken_ms: object.taken_ms,
            interval_ms: object.interval_ms,
            region: Region::parse(&object.region)?,
            newest_ms: object.newest_ms,
            unreadable: object.unreadable,
            merge: object.merge,
            shipped: shipped.map(|(day, [from, to])| (day, ClosedSpan { from, to })).collect(),
            base: object.base,
            orphans_before: object.orphans_before.unwrap_or_default(),
            objects: objects.collect::<Option<_>>()?,
        })
    }
}
