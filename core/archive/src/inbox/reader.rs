//! Reads an object of the inbox: which tenants it has, and the series of one of them, as they were written.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use model::{Labels, SeriesRef, TenantId};
use object_store::path::Path;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::arrow::{ParquetRecordBatchStreamBuilder, ProjectionMask};
use parquet::errors::ParquetError;

use super::columns::{self, CHUNKS, LABELS, Rows, SERIES, TENANTS_KEY};
use super::{BLOCKS_VERSION, DELETES_KEY, ShipmentObject};
use crate::day_files::MetricRange;
use crate::error::ArchiveError;
use crate::raw::{CheckedFile, FileBytes, FileError};
use crate::store::ArchiveStore;

/// Row groups that are on their way at once: the one that is read next, and some behind it.
const GROUPS_AHEAD: usize = 2;

/// Distinct label names that are counted. A table has columns for far fewer.
const LABEL_NAMES_MAX: usize = 100_000;

/// An object of the inbox. Clones are the same.
#[derive(Debug, Clone)]
pub struct ShipmentFile {
    path: Path,
    file: CheckedFile,
    metadata: ArrowReaderMetadata,
    tenants: Arc<[TenantId]>,
    /// The row groups of each tenant.
    groups: Arc<[Range<usize>]>,
}

/// The series of a tenant in one object. Holds a few row groups, some MiB.
pub struct ShipmentReader {
    path: Path,
    groups: BoxStream<'static, Result<RecordBatch, ArchiveError>>,
    rows: Option<Rows>,
    /// The next of these rows.
    row: usize,
    /// Series of other metrics are skipped.
    metrics: MetricRange,
}

/// A series as it was shipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShippedRow {
    /// Its labels.
    pub labels: Labels,
    /// Its number in the partition.
    pub series: SeriesRef,
    /// Its chunks. Each keeps the memory of its row group.
    pub chunks: Vec<Bytes>,
}

impl ShipmentFile {
    pub(super) async fn open(
        store: &ArchiveStore,
        object: &ShipmentObject,
    ) -> Result<Self, ArchiveError> {
        let path = object.path.clone();
        let bytes = FileBytes::Object(Arc::clone(store.objects()), path.clone());
        let opened = CheckedFile::open_sealed(bytes, object.bytes, BLOCKS_VERSION).await;
        let file = opened.map_err(|error| ArchiveError::of_file(&path, error))?;
        let metadata =
            ArrowReaderMetadata::try_new(Arc::clone(file.metadata()), ArrowReaderOptions::new());
        let metadata = metadata.map_err(|error| damaged(&path, error.to_string()))?;
        let row_groups = file.metadata().num_row_groups();
        let entries = file.metadata().file_metadata().key_value_metadata();
        let tenants = entries.into_iter().flatten().find(|entry| entry.key == TENANTS_KEY);
        let tenants = tenants.and_then(|entry| entry.value.as_deref());
        let tenants = tenants.and_then(|text| columns::decode_tenants(text, row_groups));
        let tenants =
            tenants.ok_or_else(|| damaged(&path, "it does not name the tenant of its series"))?;
        let ends = tenants.iter().skip(1).map(|(_, first)| *first).chain([row_groups]);
        let groups = tenants.iter().zip(ends).map(|((_, first), end)| *first..end).collect();
        let tenants = tenants.iter().map(|(tenant, _)| tenant.clone()).collect();
        Ok(Self { path, file, metadata, tenants, groups })
    }

    /// Whose series it has, ascending.
    #[must_use]
    pub fn tenants(&self) -> &[TenantId] {
        &self.tenants
    }

    /// The version of the list of deletes that its partition had applied.
    #[must_use]
    pub fn deletes_version(&self) -> u64 {
        let entries = self.file.metadata().file_metadata().key_value_metadata();
        let entry = entries.into_iter().flatten().find(|entry| entry.key == DELETES_KEY);
        entry.and_then(|entry| entry.value.as_deref()?.parse().ok()).unwrap_or(0)
    }

    /// Whether any row of a tenant has such labels, with or without chunks.
    ///
    /// # Errors
    /// When it cannot be read.
    pub async fn has_series(
        &self,
        tenant: &TenantId,
        matches: impl Fn(&Labels) -> bool + Send,
    ) -> Result<bool, ArchiveError> {
        let mut groups = self.read(self.groups_of(tenant), &[LABELS])?;
        while let Some(rows) = groups.try_next().await? {
            if self.labels_of(&rows)?.iter().any(&matches) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// How many series have each label name, of one tenant: for the columns of its tables. `visit` gets the metric name of
    /// each series, and its approximate size in bytes.
    ///
    /// # Errors
    /// When it cannot be read.
    pub async fn label_names(
        &self,
        tenant: &TenantId,
        mut visit: impl FnMut(&str, u64) + Send,
    ) -> Result<BTreeMap<String, u64>, ArchiveError> {
        let mut names: BTreeMap<String, u64> = BTreeMap::new();
        let mut groups = self.read(self.groups_of(tenant), &[LABELS])?;
        for group in self.groups_of(tenant) {
            let Some(rows) = groups.try_next().await? else { break };
            let group = self.file.metadata().row_group(group);
            let bytes = (group.compressed_size() / group.num_rows().max(1)).unsigned_abs();
            for labels in self.labels_of(&rows)? {
                labels.iter().for_each(|(name, _)| count(&mut names, name));
                visit(labels.metric_name(), bytes);
            }
        }
        Ok(names)
    }

    /// The series of a tenant, in the order in which they were written; none if it has none.
    ///
    /// # Errors
    /// When a column is missing.
    pub fn series(&self, tenant: &TenantId) -> Result<ShipmentReader, ArchiveError> {
        self.reader(self.groups_of(tenant), MetricRange::default())
    }

    /// As [`ShipmentFile::series`], but only those of some metrics. A binary search finds their first row group.
    ///
    /// # Errors
    /// When it cannot be read.
    #[chassis::boxed]
    pub async fn series_in(
        &self,
        tenant: &TenantId,
        metrics: &MetricRange,
    ) -> Result<ShipmentReader, ArchiveError> {
        let groups = self.groups_of(tenant);
        // The last row group that starts before the range is in `first..end`, if there is one.
        let (mut first, mut end) = (groups.start, groups.end);
        while end - first > 1 && !metrics.start.is_empty() {
            let middle = first.midpoint(end);
            let rows = self.read(middle..middle + 1, &[LABELS])?.try_next().await?;
            let series = rows.map(|rows| self.labels_of(&rows)).transpose()?.unwrap_or_default();
            match series.first().is_some_and(|it| it.metric_name() < metrics.start.as_str()) {
                true => first = middle,
                false => end = middle,
            }
        }
        self.reader(first..groups.end, metrics.clone())
    }

    fn reader(
        &self,
        groups: Range<usize>,
        metrics: MetricRange,
    ) -> Result<ShipmentReader, ArchiveError> {
        let groups = self.read(groups, &[LABELS, SERIES, CHUNKS])?;
        Ok(ShipmentReader { path: self.path.clone(), groups, rows: None, row: 0, metrics })
    }

    fn groups_of(&self, tenant: &TenantId) -> Range<usize> {
        self.tenants.binary_search(tenant).map_or(0..0, |at| self.groups[at].clone())
    }

    fn labels_of(&self, rows: &RecordBatch) -> Result<Vec<Labels>, ArchiveError> {
        let labels =
            columns::labels(rows).ok_or_else(|| damaged(&self.path, "it has no labels"))?;
        let labels = labels.iter().flatten().map(Labels::from_encoded);
        labels.collect::<Result<_, _>>().map_err(|error| damaged(&self.path, error.to_string()))
    }

    /// Row groups, each as one batch.
    fn read(
        &self,
        groups: Range<usize>,
        columns: &[&str],
    ) -> Result<BoxStream<'static, Result<RecordBatch, ArchiveError>>, ArchiveError> {
        let schema = self.metadata.parquet_schema();
        let fields = schema.root_schema().get_fields();
        let place = |column: &&str| fields.iter().position(|field| field.name() == *column);
        let places: Option<Vec<usize>> = columns.iter().map(place).collect();
        let places = places.ok_or_else(|| damaged(&self.path, "a column is missing"))?;
        let columns = ProjectionMask::roots(schema, places);
        let file = self.clone();
        let read = move |group| file.clone().read_group(group, columns.clone());
        Ok(stream::iter(groups).map(read).buffered(GROUPS_AHEAD).boxed())
    }

    async fn read_group(
        self,
        group: usize,
        columns: ProjectionMask,
    ) -> Result<RecordBatch, ArchiveError> {
        let Self { path, file, metadata, .. } = self;
        let rows = usize::try_from(file.metadata().row_group(group).num_rows()).unwrap_or_default();
        let failed = |error: ParquetError| {
            ArchiveError::of_file(&path, FileError::of_reader(&Arc::from(path.as_ref()), error))
        };
        let mut batches = ParquetRecordBatchStreamBuilder::new_with_metadata(file, metadata)
            .with_row_groups(vec![group])
            .with_projection(columns)
            .with_batch_size(rows)
            .build()
            .map_err(failed)?;
        let batch = batches.try_next().await.map_err(failed)?;
        let batch = batch.filter(|batch| batch.num_rows() == rows);
        batch.ok_or_else(|| damaged(&path, format!("row group {group} is incomplete")))
    }
}

fn count(names: &mut BTreeMap<String, u64>, name: &str) {
    if let Some(series) = names.get_mut(name) {
        *series += 1;
    } else if names.len() < LABEL_NAMES_MAX {
        names.insert(name.to_owned(), 1);
    }
}

impl ShipmentReader {
    /// The next series; `None` after the last one.
    ///
    /// # Errors
    /// When it cannot be read.
    pub async fn next(&mut self) -> Result<Option<ShippedRow>, ArchiveError> {
        loop {
            if let Some(row) = self.rows.as_ref().and_then(|rows| rows.get(self.row)) {
                self.row += 1;
                let row = row.map_err(|wrong| damaged(&self.path, wrong))?;
                let metric = row.labels.metric_name();
                // Recovery copies have empty rows for series without new samples.
                if metric < self.metrics.start.as_str() || row.chunks.is_empty() {
                    continue;
                }
                return Ok((!self.metrics.ends_before(metric)).then_some(row));
            }
            // Before the next row group is there, this one can go.
            (self.rows, self.row) = (None, 0);
            let Some(rows) = self.groups.try_next().await? else { return Ok(None) };
            let rows = Rows::of(&rows);
            self.rows =
                Some(rows.ok_or_else(|| damaged(&self.path, "a column has the wrong type"))?);
        }
    }
}

impl fmt::Debug for ShipmentReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShipmentReader").field("path", &self.path).finish_non_exhaustive()
    }
}

fn damaged(path: &Path, reason: impl Into<String>) -> ArchiveError {
    ArchiveError::Damaged { object: path.clone(), reason: reason.into() }
}
