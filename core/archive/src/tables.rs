//! All tables of an archive: for each tenant `raw` and `histograms`, `5m`, `1h` and `1d` with rollups of the numbers, and
//! `histograms_5m`, `histograms_1h` and `histograms_1d` with those of the histograms.
//!
//! ```text
//!  tenants/<tenant>/raw/_delta_log/…                      which files the table has
//!  tenants/<tenant>/raw/day=2026-11-22/<uuid>.parquet     samples of a day; so in histograms and 5m
//!  tenants/<tenant>/1h/month=2026-11-01/<uuid>.parquet    rollups of one or more days of a month; so in 1d
//! ```
//!
//! The log has a file's day or month as the value of a partition column, and further notes as tags: what a reader must know
//! of the file's tail, and its [`days`].

pub mod days;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use model::{Clock, Day, TenantId, Tier};
use object_store::path::{Path, PathPart};

use crate::delta::{DataFile, DeltaError, DeltaTable, FileStatistics, TableSnapshot};
use crate::raw::{FileContents, FileTail, Histograms, SampleTable, StoredNames};
use crate::store::ArchiveStore;

const TENANTS: &str = "tenants";

/// The application whose transactions in a table's log are the numbers of merges.
pub const MERGE_APPLICATION: &str = "varve-merge";

/// The column by which most tables are partitioned.
pub const DAY_COLUMN: &str = "day";

/// The column by which `1h` and `1d` are partitioned. Files of a day would be small.
pub const MONTH_COLUMN: &str = "month";

/// The log's tag for a file's tail: its length, and its checksum.
const TAIL_TAG: &str = "varve.tail";
/// The log's tag for a file's label names and metric names: their length, and their checksum.
const NAMES_TAG: &str = "varve.names";
/// The log's tag for how many samples a file has.
const SAMPLES_TAG: &str = "varve.samples";

/// The tables of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct SampleTables {
    store: ArchiveStore,
    clock: Arc<dyn Clock>,
}

/// The part of a table that a file belongs to: a day, or a month.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Partition {
    column: &'static str,
    /// The day, or the first one of the month.
    first: Day,
}

impl SampleTables {
    /// The tables of the archive in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore, clock: Arc<dyn Clock>) -> Self {
        Self { store, clock }
    }

    /// Who has tables, ascending.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn tenants(&self) -> Result<Vec<TenantId>, DeltaError> {
        let folder = Path::from(TENANTS);
        let found = self.store.objects().list_with_delimiter(Some(&folder)).await;
        let folders = found.map_err(DeltaError::store("list", &folder))?.common_prefixes;
        let tenant = |folder: &Path| TenantId::new(&text_of(folder.parts().next_back()?)?).ok();
        let mut tenants: Vec<TenantId> = folders.iter().filter_map(tenant).collect();
        tenants.sort_unstable();
        Ok(tenants)
    }

    /// One of a tenant's tables.
    #[must_use]
    pub fn table<T: SampleTable>(&self, tenant: &TenantId) -> DeltaTable {
        self.named(tenant, T::NAME)
    }

    /// A tenant's table of this tier: `raw`, or one of rollups.
    #[must_use]
    pub fn tier(&self, tenant: &TenantId, tier: Tier) -> DeltaTable {
        self.named(tenant, tier.name())
    }

    /// The same for native histograms.
    #[must_use]
    pub fn histogram_tier(&self, tenant: &TenantId, tier: Tier) -> DeltaTable {
        self.named(tenant, histogram_table(tier))
    }

    /// All tables of a tenant: those of numbers, then those of histograms, each from samples to the coarsest rollups.
    #[must_use]
    pub fn of_tenant(&self, tenant: &TenantId) -> Vec<DeltaTable> {
        let numbers = Tier::ALL.map(|tier| self.tier(tenant, tier));
        let histograms = Tier::ALL.map(|tier| self.histogram_tier(tenant, tier));
        numbers.into_iter().chain(histograms).collect()
    }

    fn named(&self, tenant: &TenantId, name: &str) -> DeltaTable {
        let path = Path::from_iter([TENANTS, tenant.as_str(), name]);
        DeltaTable::new(Arc::clone(self.store.objects()), path, Arc::clone(&self.clock))
    }
}

/// The newest merge in a table's log; 0 without any.
#[must_use]
pub fn merge_of(table: Option<&TableSnapshot>) -> u64 {
    table.and_then(|table| table.transaction(MERGE_APPLICATION)).map_or(0, i64::cast_unsigned)
}

/// The name of the table of native histograms in this tier.
#[must_use]
pub const fn histogram_table(tier: Tier) -> &'static str {
    match tier {
        Tier::Raw => Histograms::NAME,
        Tier::FiveMinutes => "histograms_5m",
        Tier::OneHour => "histograms_1h",
        Tier::OneDay => "histograms_1d",
    }
}

impl Partition {
    /// Where the table of a tier has this day.
    #[must_use]
    pub const fn of(tier: Tier, day: Day) -> Self {
        match tier {
            Tier::Raw | Tier::FiveMinutes => Self { column: DAY_COLUMN, first: day },
            Tier::OneHour | Tier::OneDay => {
                Self { column: MONTH_COLUMN, first: day.first_of_month() }
            }
        }
    }

    /// The column whose value says it.
    #[must_use]
    pub const fn column(self) -> &'static str {
        self.column
    }
}

impl From<Day> for Partition {
    fn from(day: Day) -> Self {
        Self { column: DAY_COLUMN, first: day }
    }
}

/// The folder of its files.
impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.column, self.first)
    }
}

/// Undoes what a path does to characters that it may not have; tenants have some of them.
pub(crate) fn text_of(part: PathPart<'_>) -> Option<String> {
    Some(Path::from_url_path(part.as_ref()).ok()?.to_string())
}

/// Which day a file has samples of; `None` if it may have several.
#[must_use]
pub fn day_of(file: &DataFile) -> Option<Day> {
    Day::parse(file.partition.get(DAY_COLUMN)?)
}

/// What the log says of a file's tail, by which it is opened.
#[must_use]
pub fn tail_of(file: &DataFile) -> Option<FileTail> {
    let (tail_bytes, crc32c) = length_and_checksum(file, TAIL_TAG)?;
    Some(FileTail { file_bytes: file.bytes, tail_bytes, crc32c })
}

/// The length and checksum of the names that a file stores, from its tag in the log.
pub(crate) fn names_of(file: &DataFile) -> Option<StoredNames> {
    length_and_checksum(file, NAMES_TAG).map(|(bytes, crc32c)| StoredNames { bytes, crc32c })
}

fn length_and_checksum(file: &DataFile, tag: &str) -> Option<(u64, u32)> {
    let (bytes, crc32c) = file.tags.get(tag)?.split_once(' ')?;
    Some((bytes.parse().ok()?, u32::from_str_radix(crc32c, 16).ok()?))
}

/// How many samples a file has, staleness markers among them; or its rollups come from, without markers.
#[must_use]
pub fn samples_of(file: &DataFile) -> Option<u64> {
    file.tags.get(SAMPLES_TAG)?.parse().ok()
}

/// The log's entry for a file that was written.
#[must_use]
pub fn data_file(
    path: Path,
    partition: impl Into<Partition>,
    contents: &FileContents,
    written_ms: i64,
) -> DataFile {
    let Partition { column, first } = partition.into();
    let FileTail { file_bytes, tail_bytes, crc32c } = contents.tail;
    let (least, greatest) = &contents.metrics;
    let mut tags = BTreeMap::from([
        (TAIL_TAG.to_owned(), format!("{tail_bytes} {crc32c:08x}")),
        (SAMPLES_TAG.to_owned(), contents.samples.to_string()),
    ]);
    if let Some(StoredNames { bytes, crc32c }) = contents.names {
        tags.insert(NAMES_TAG.to_owned(), format!("{bytes} {crc32c:08x}"));
    }
    DataFile {
        path,
        partition: BTreeMap::from([(column.to_owned(), first.to_string())]),
        bytes: file_bytes,
        written_ms,
        statistics: FileStatistics::new(contents.rows, least, greatest),
        tags,
    }
}

#[cfg(test)]
mod tests {
    use model::clock::ManualClock;
    use object_store::memory::InMemory;
    use object_store::{ObjectStore, ObjectStoreExt as _};

    use super::*;
    use crate::raw::Floats;

    #[tokio::test]
    async fn tenants_are_those_that_have_tables() {
        let objects: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let store = ArchiveStore::new("memory:", Arc::clone(&objects));
        let tables = SampleTables::new(store, Arc::new(ManualClock::new(0)));
        assert_eq!(tables.tenants().await.unwrap(), []);
        let tenants = ["(x)*'!_", "a.b", "anonymous"].map(|id| TenantId::new(id).unwrap());
        for tenant in &tenants {
            let table = tables.table::<Histograms>(tenant);
            let file = table.locate(&Path::from("day=2026-11-22/1.parquet"));
            objects.put(&file, "".into()).await.unwrap();
        }
        assert_eq!(tables.tenants().await.unwrap(), tenants);
        assert_eq!(tables.table::<Floats>(&tenants[1]).path().as_ref(), "tenants/a.b/raw");
        assert_eq!(tables.tier(&tenants[1], Tier::Raw).path().as_ref(), "tenants/a.b/raw");
        assert_eq!(tables.tier(&tenants[1], Tier::OneHour).path().as_ref(), "tenants/a.b/1h");
        for tier in Tier::ALL {
            let table = tables.histogram_tier(&tenants[1], tier);
            let name = format!("histograms_{}", tier.name()).replace("_raw", "");
            assert_eq!(table.path().as_ref(), format!("tenants/a.b/{name}"));
        }
    }

    #[test]
    fn the_log_says_how_a_file_is_opened() {
        let tail = FileTail { file_bytes: 2_732, tail_bytes: 1_868, crc32c: 0x00ab_cdef };
        let metrics = ("go".to_owned(), "up".to_owned());
        let names = Some(StoredNames { bytes: 90, crc32c: 0xfe });
        let contents = FileContents { tail, series: 2, rows: 3, samples: 4, metrics, names };
        let file = data_file(Path::from("day=2026-11-22/1.parquet"), Day(20_779), &contents, 5);
        assert_eq!((day_of(&file), tail_of(&file)), (Some(Day(20_779)), Some(tail)));
        assert_eq!(file.tags["varve.tail"], "1868 00abcdef");
        assert_eq!((&*file.tags["varve.names"], names_of(&file)), ("90 000000fe", names));
        assert_eq!((file.bytes, file.written_ms, file.statistics.rows), (2_732, 5, 3));
        let month = Partition::of(Tier::OneDay, Day(20_779));
        assert_eq!(month.to_string(), "month=2026-11-01");
        assert_eq!(Partition::of(Tier::FiveMinutes, Day(20_779)), Day(20_779).into());
        let foreign = DataFile { partition: BTreeMap::new(), tags: BTreeMap::new(), ..file };
        assert_eq!((day_of(&foreign), tail_of(&foreign)), (None, None));
    }
}
