//! The names of copies. They describe their objects completely, so a restore does not depend on a readable manifest.

use model::{Day, PartitionId, Region, TimestampMs};
use object_store::path::Path;
use uuid::Uuid;

use crate::hand_over::PartitionLog;

const SAMPLES: &str = "copies/samples/";

/// What an object contains: samples of one day, of some or all series of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedDay {
    /// The log that has stored them.
    pub log: PartitionLog,
    /// The number of the copy that it belongs to.
    pub number: u64,
    /// Their day.
    pub day: Day,
    /// The copy has the samples of the entries after this one.
    pub from: u64,
    /// The last of these entries.
    pub to: u64,
    /// These entries have stored no older sample in it.
    pub oldest_ms: TimestampMs,
    /// It has no newer sample of its day.
    pub newest_ms: TimestampMs,
    /// When the copy began, by the leader's clock.
    pub taken_ms: i64,
    /// The region for which the partition accepted writes then.
    pub region: Region,
}

/// Distinguishes a restored cluster from its predecessors: a restore raises the upper half of all generations.
#[must_use]
pub const fn lineage(generation: u64) -> u32 {
    (generation >> 32) as u32
}

impl CopiedDay {
    /// What the object at `path` contains; `None` if it is not a copy.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let (_, partition) = owner_of(path)?;
        let mut fields = path.filename()?.strip_suffix(".parquet")?.split('_');
        let mut field = || fields.next();
        let copy = Self {
            number: field()?.parse().ok()?,
            log: PartitionLog { partition, generation: field()?.parse().ok()? },
            day: Day::parse(field()?)?,
            from: field()?.parse().ok()?,
            to: field()?.parse().ok()?,
            oldest_ms: field()?.parse().ok()?,
            newest_ms: field()?.parse().ok()?,
            taken_ms: field()?.parse().ok()?,
            region: Region::parse(field()?)?,
        };
        (copy.path(Uuid::try_parse(field()?).ok()?) == *path).then_some(copy)
    }

    pub(super) fn path(&self, id: Uuid) -> Path {
        let Self { log, number, day, from, to, oldest_ms, newest_ms, taken_ms, region } = self;
        let (generation, times) = (log.generation, format!("{oldest_ms}_{newest_ms}_{taken_ms}"));
        let name = format!("{number:020}_{generation}_{day}_{from}_{to}_{times}_{region}_{id}");
        directory_of(*log).join(name + ".parquet")
    }
}

pub(super) fn directory_of(log: PartitionLog) -> Path {
    Path::from(format!("{SAMPLES}{}_{}", lineage(log.generation), log.partition.0))
}

/// The lineage and partition in whose directory `path` is.
pub(super) fn owner_of(path: &Path) -> Option<(u32, PartitionId)> {
    let (directory, _) = path.as_ref().strip_prefix(SAMPLES)?.split_once('/')?;
    let (lineage, partition) = directory.split_once('_')?;
    Some((lineage.parse().ok()?, PartitionId(partition.parse().ok()?)))
}

/// The path of a manifest or state.
pub(super) fn numbered(directory: Path, number: u64) -> Path {
    directory.join(format!("{number:020}.json"))
}

/// The number of a manifest or state.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    path.filename()?.strip_suffix(".json").filter(|digits| digits.len() == 20)?.parse().ok()
}
