//! The records by which compactors share a tenant's part of a merge, a range of metrics each.
//!
//! ```text
//!  claims/ranges/<merge>/<tenant>/offer.json            the ranges, from the compactor that has claimed the tenant
//!  claims/ranges/<merge>/<tenant>/<key>-<range>/…       the claims of a range
//!  claims/ranges/<merge>/<tenant>/<key>-<range>.json    its new files, which are not committed yet
//! ```
//!
//! Like claims, they only save work: a record that is missing, damaged or of a newer version is ignored, and its range is
//! merged again. The key is a hash of everything that the files depend on, so records of different attempts never mix.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TenantId;
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::claims;
use crate::day_files::MetricRange;
use crate::delta::{DataFile, FileStatistics};
use crate::error::ArchiveError;
use crate::sealed_json::{self, Sealed};
use crate::store::ArchiveStore;

/// The kind of work, for [`claims::Claims::forget_before`].
pub const RANGE_WORK: &str = "ranges";

/// The version of records that is written, and the newest that is read.
const FORMAT: u32 = 1;

const OFFER: &str = "offer.json";

/// The records of one tenant in one merge.
#[derive(Debug, Clone)]
pub struct SharedRanges {
    store: ArchiveStore,
    work: Path,
}

/// How a tenant's part is divided.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeOffer {
    /// A hash of the inputs, the settings and the other fields.
    pub key: String,
    /// How often the part has failed before. Files of a failed attempt are not used again.
    pub failures: u32,
    /// How many series the shipments have.
    pub series: u64,
    /// The labels that get columns.
    pub columns: Vec<String>,
    /// The ranges to be merged, ascending.
    pub ranges: Vec<MetricRange>,
}

/// The result of merging one range.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergedRange {
    /// How many samples were written.
    pub samples: u64,
    /// The new files of each table, in the order of [`crate::tables::SampleTables::of_tenant`].
    pub files: [Vec<Arc<DataFile>>; 8],
}

#[derive(Debug, Serialize, Deserialize)]
struct MergedJson {
    samples: u64,
    files: [Vec<FileJson>; 8],
}

#[derive(Debug, Serialize, Deserialize)]
struct FileJson {
    path: String,
    partition: BTreeMap<String, String>,
    bytes: u64,
    written_ms: i64,
    rows: u64,
    metrics: (String, String),
    tags: BTreeMap<String, String>,
}

impl SharedRanges {
    /// The records of `tenant` in merge `number`.
    #[must_use]
    pub fn new(store: ArchiveStore, number: u64, tenant: &TenantId) -> Self {
        Self { store, work: Path::from_iter([RANGE_WORK, &number.to_string(), tenant.as_str()]) }
    }

    /// The work that a compactor claims to merge a range.
    #[must_use]
    pub fn work(&self, key: &str, range: usize) -> Path {
        self.work.clone().join(format!("{key}-{range}"))
    }

    /// The newest offer.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn offer(&self) -> Result<Option<RangeOffer>, ArchiveError> {
        self.read(OFFER).await
    }

    /// Replaces the offer.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn set_offer(&self, offer: &RangeOffer) -> Result<(), ArchiveError> {
        self.write(OFFER, offer).await
    }

    /// The result of a range, if any compactor has merged it.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn merged(
        &self,
        key: &str,
        range: usize,
    ) -> Result<Option<MergedRange>, ArchiveError> {
        let json: Option<MergedJson> = self.read(&format!("{key}-{range}.json")).await?;
        Ok(json.and_then(MergedJson::read))
    }

    /// Records the result of a range. Any result is as good as another, so the last one stays.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn set_merged(
        &self,
        key: &str,
        range: usize,
        merged: &MergedRange,
    ) -> Result<(), ArchiveError> {
        let of_table = |files: &Vec<Arc<DataFile>>| -> Vec<FileJson> {
            files.iter().map(|file| FileJson::new(file)).collect()
        };
        let json =
            MergedJson { samples: merged.samples, files: merged.files.each_ref().map(of_table) };
        self.write(&format!("{key}-{range}.json"), json).await
    }

    async fn write(&self, name: &str, record: impl Serialize + Send) -> Result<(), ArchiveError> {
        let path = claims::folder(&self.work).join(name);
        let object = sealed_json::encode(&path, &Sealed::new(FORMAT, record))?;
        self.store.put(&path, object.into()).await
    }

    async fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, ArchiveError> {
        let path = claims::folder(&self.work).join(name);
        let object = match self.store.get(&path).await {
            Err(error) if error.is_missing() => return Ok(None),
            object => object?,
        };
        let damaged = |reason| ArchiveError::Damaged { object: path.clone(), reason };
        let sealed = sealed_json::decode::<Sealed<T>>(&path, &object, FORMAT, damaged);
        if let Err(error) = &sealed {
            tracing::debug!(%error, "ignoring a record of a shared merge");
        }
        Ok(sealed.ok().map(|sealed| sealed.record))
    }
}

impl MergedJson {
    fn read(self) -> Option<MergedRange> {
        let mut merged = MergedRange { samples: self.samples, ..MergedRange::default() };
        for (files, json) in merged.files.iter_mut().zip(self.files) {
            *files = json.into_iter().map(FileJson::read).collect::<Option<_>>()?;
        }
        Some(merged)
    }
}

impl FileJson {
    fn new(file: &DataFile) -> Self {
        let DataFile { path, partition, bytes, written_ms, statistics, tags } = file.clone();
        let FileStatistics { rows, metric_min, metric_max } = statistics;
        let (path, metrics) = (path.to_string(), (metric_min, metric_max));
        Self { path, partition, bytes, written_ms, rows, metrics, tags }
    }

    fn read(self) -> Option<Arc<DataFile>> {
        let Self { path, partition, bytes, written_ms, rows, metrics, tags } = self;
        let statistics = FileStatistics { rows, metric_min: metrics.0, metric_max: metrics.1 };
        let path = Path::parse(path).ok()?;
        Some(Arc::new(DataFile { path, partition, bytes, written_ms, statistics, tags }))
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt as _;

    use super::*;
    use crate::testing::TestStore;

    #[tokio::test]
    async fn records_have_the_documented_form_and_damaged_ones_are_ignored() {
        let store = TestStore::default();
        let shared = SharedRanges::new(store.open(), 7, &TenantId::anonymous());
        let mut merged = MergedRange { samples: 3, ..MergedRange::default() };
        merged.files[0].push(Arc::new(DataFile {
            path: Path::from("a.parquet"),
            partition: BTreeMap::new(),
            bytes: 4,
            written_ms: 5,
            statistics: FileStatistics::new(6, "go", "up"),
            tags: BTreeMap::from([("t".to_owned(), "v".to_owned())]),
        }));
        shared.set_merged("k", 1, &merged).await.unwrap();
        assert_eq!(shared.merged("k", 1).await.unwrap(), Some(merged));
        assert_eq!(shared.merged("other", 1).await.unwrap(), None);
        let path = Path::from("claims/ranges/7/anonymous/k-1.json");
        let object = store.open().objects().get(&path).await.unwrap().bytes().await.unwrap();
        let expected = concat!(
            r#"{"format":1,"record":{"samples":3,"files":[[{"path":"a.parquet","partition":{},"#,
            r#""bytes":4,"written_ms":5,"rows":6,"metrics":["go","up"],"tags":{"t":"v"}}],"#,
            r#"[],[],[],[],[],[],[]]},"checksum":"crc32c:"#,
        );
        assert!(object.starts_with(expected.as_bytes()), "{object:?}");
        store.damage(&path).await;
        assert_eq!(shared.merged("k", 1).await.unwrap(), None);
    }
}
