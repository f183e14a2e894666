//! Writes an object of the inbox: series by series, part by part.

use std::sync::Arc;

use arrow_array::ArrayRef;
use bytes::Bytes;
use futures::TryStreamExt as _;
use model::{Labels, TenantId};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectMeta, ObjectStoreExt as _};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{ArrowRowGroupWriterFactory, compute_leaves};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;

use super::columns::{self, RowsBuilder, TENANTS_KEY};
use super::{
    BLOCKS_VERSION, CHUNKS_VERSION, DELETES_KEY, SeriesColumns, ShipmentObject, ShippedSeries,
};
use crate::checksum;
use crate::error::ArchiveError;
use crate::hand_over::Shipment;
use crate::raw::{CHECKSUMS_KEY, SummedWrite, TAIL_KEY, VERSION_KEY, compare_series};
use crate::store::ArchiveStore;

/// Labels and chunks after which a row group ends. Readers hold some of them, for each object that they merge.
pub(crate) const ROW_GROUP_BYTES: usize = 1 << 20;

/// Bytes that are sent at a time. Stores want at least 5 MiB, some the same size each time, and take 10,000 parts.
const PART_BYTES: usize = 8 << 20;

/// Writes one object of the inbox. Takes the memory of a row group, and of what [`ShipmentWriter::upload`] has not sent.
#[derive(Debug)]
pub struct ShipmentWriter {
    store: ArchiveStore,
    path: Path,
    shipment: Shipment,
    file: SerializedFileWriter<SummedWrite<Vec<u8>>>,
    encoders: ArrowRowGroupWriterFactory,
    rows: RowsBuilder,
    last: Option<(TenantId, Labels)>,
    /// Whose series there are, and where they begin.
    tenants: Vec<(TenantId, usize)>,
    /// Takes the parts of an object that is larger than one.
    upload: Option<Box<dyn MultipartUpload>>,
    /// The size of these parts.
    sent: usize,
    /// The CRC-32C of all bytes that were sent.
    sent_crc: u32,
    has_blocks: bool,
    deletes_version: u64,
}

impl ShipmentWriter {
    pub(crate) fn new(
        store: ArchiveStore,
        path: Path,
        shipment: Shipment,
    ) -> Result<Self, ArchiveError> {
        let rows = RowsBuilder::default();
        let unfit = |error| ArchiveError::unwritten(&path, error);
        let options = columns::options().map_err(unfit)?;
        let (out, schema) = (SummedWrite::new(Vec::new()), Arc::clone(rows.schema()));
        let file = ArrowWriter::try_new_with_options(out, schema, options).map_err(unfit)?;
        let (file, encoders) = file.into_serialized_writer().map_err(unfit)?;
        let (last, tenants, upload) = (None, Vec::new(), None);
        Ok(Self {
            store,
            path,
            shipment,
            file,
            encoders,
            rows,
            last,
            tenants,
            upload,
            sent: 0,
            sent_crc: 0,
            has_blocks: false,
            deletes_version: 0,
        })
    }

    /// Sets [`super::ShipmentFile::deletes_version`]. It must be read after the object's last log entry is fixed, and before
    /// its first sample.
    #[must_use]
    pub fn with_deletes_version(self, deletes_version: u64) -> Self {
        Self { deletes_version, ..self }
    }

    /// Adds a series: by tenant, then in the order of [`compare_series`]. One without chunks is left out.
    ///
    /// # Errors
    /// When the series is not the next one.
    pub fn push(&mut self, series: ShippedSeries<'_>) -> Result<(), ArchiveError> {
        if series.chunks.is_empty() {
            return Ok(());
        }
        let is_same_tenant = match &self.last {
            Some((tenant, last)) if tenant == series.tenant => {
                if compare_series(last, series.labels).is_ge() {
                    return Err(self.out_of_order(series));
                }
                true
            }
            Some((tenant, _)) if tenant > series.tenant => return Err(self.out_of_order(series)),
            _ => false,
        };
        if !is_same_tenant {
            self.end_row_group()?;
            let row_group = self.file.flushed_row_groups().len();
            self.tenants.push((series.tenant.clone(), row_group));
        }
        self.last = Some((series.tenant.clone(), series.labels.clone()));
        self.has_blocks |= series.has_blocks;
        self.rows.append(series);
        if self.rows.bytes() >= ROW_GROUP_BYTES {
            self.end_row_group()?;
        }
        Ok(())
    }

    /// Allocates the output at once, so that it is not moved as it grows.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.file.inner_mut().out_mut().reserve(bytes);
    }

    /// Adds a whole row group, with the chunks of each of its series. The caller has sorted the series, and does not also use
    /// [`ShipmentWriter::push`].
    pub(crate) fn push_group<'a>(
        &mut self,
        series: &SeriesColumns,
        chunks: impl ExactSizeIterator<Item = impl Iterator<Item = &'a [u8]>>,
        has_blocks: bool,
    ) -> Result<(), ArchiveError> {
        if self.tenants.last().is_none_or(|(tenant, _)| *tenant != series.tenant) {
            self.tenants.push((series.tenant.clone(), self.file.flushed_row_groups().len()));
        }
        self.has_blocks |= has_blocks;
        let written = self.write_group(Some(series), &[columns::chunks(chunks)]);
        written.map_err(|error| ArchiveError::unwritten(&self.path, error))
    }

    /// Writes the columns that are encoded already, and then the remaining ones.
    fn write_group(
        &mut self,
        encoded: Option<&SeriesColumns>,
        remaining: &[ArrayRef],
    ) -> Result<(), ParquetError> {
        let encoders = self.encoders.create_column_writers(self.file.flushed_row_groups().len())?;
        let mut group = self.file.next_row_group()?;
        if let Some(encoded) = encoded {
            for column in &encoded.columns {
                group.append_column(&encoded.bytes, column.clone())?;
            }
        }
        let first = encoders.len() - remaining.len();
        let encoders = encoders.into_iter().zip(self.rows.schema().fields()).skip(first);
        for ((mut encoder, field), values) in encoders.zip(remaining) {
            compute_leaves(field, values)?.iter().try_for_each(|leaf| encoder.write(leaf))?;
            encoder.close()?.append_to_row_group(&mut group)?;
        }
        group.close().map(drop)
    }

    fn out_of_order(&self, series: ShippedSeries<'_>) -> ArchiveError {
        let (tenant, labels) = (series.tenant, series.labels);
        let what = format!("series {labels} of tenant {tenant} is out of order");
        ArchiveError::Unfit { object: self.path.clone(), what }
    }

    fn end_row_group(&mut self) -> Result<(), ArchiveError> {
        let Some((tenant, _)) = self.last.as_ref().filter(|_| !self.rows.is_empty()) else {
            return Ok(());
        };
        let rows = self.rows.finish(tenant).map_err(ParquetError::from);
        let written = rows.and_then(|rows| self.write_group(None, rows.columns()));
        written.map_err(|error| ArchiveError::unwritten(&self.path, error))
    }

    /// Sends what is ready; mostly nothing.
    ///
    /// # Errors
    /// When the store does not take it. Nothing becomes of the object then.
    pub async fn upload(&mut self) -> Result<(), ArchiveError> {
        let out = self.file.inner_mut().out_mut();
        if out.len() < PART_BYTES {
            return Ok(());
        }
        let rest = out.split_off(out.len() - out.len() % PART_BYTES);
        let parts = std::mem::replace(out, rest);
        self.send(parts.into()).await
    }

    /// Sends `bytes` in parts, the last of which may be shorter.
    async fn send(&mut self, mut bytes: Bytes) -> Result<(), ArchiveError> {
        let failed = ArchiveError::store("write", &self.path);
        while !bytes.is_empty() {
            let part = bytes.split_to(PART_BYTES.min(bytes.len()));
            let upload = match &mut self.upload {
                Some(upload) => upload,
                none => {
                    let upload = self.store.objects().put_multipart(&self.path).await;
                    none.insert(upload.map_err(&failed)?)
                }
            };
            self.sent += part.len();
            self.sent_crc = crc32c::crc32c_append(self.sent_crc, &part);
            upload.put_part(part.into()).await.map_err(&failed)?;
        }
        Ok(())
    }

    /// Ends the object, which is in the inbox then.
    ///
    /// # Errors
    /// When the store does not take it. It may be there all the same.
    #[chassis::boxed]
    pub async fn finish(self) -> Result<ShipmentObject, ArchiveError> {
        self.finish_with(false).await
    }

    /// As [`Self::finish`]. If it `reads_back`, an object that differs from what was sent is deleted, and is an error.
    #[chassis::boxed]
    pub(crate) async fn finish_with(
        mut self,
        reads_back: bool,
    ) -> Result<ShipmentObject, ArchiveError> {
        self.end_row_group()?;
        let end = self.end().map_err(|error| ArchiveError::unwritten(&self.path, error))?;
        let (objects, failed) =
            (Arc::clone(self.store.objects()), ArchiveError::store("write", &self.path));
        if self.upload.is_none() && end.len() <= PART_BYTES {
            self.sent_crc = crc32c::crc32c(&end);
            objects.put(&self.path, end.into()).await.map_err(&failed)?;
        } else if let Err(error) = self.send(end).await {
            self.abandon().await;
            return Err(error);
        }
        if let Some(upload) = &mut self.upload {
            upload.complete().await.map_err(&failed)?;
        }
        // Its age is the store's to tell, as for everybody who lists it.
        let meta = match reads_back {
            true => Self::read_back(&self.store, &self.path, self.sent_crc).await?,
            false => objects.head(&self.path).await.map_err(failed)?,
        };
        let written_ms = meta.last_modified.timestamp_millis();
        let Self { path, shipment, .. } = self;
        Ok(ShipmentObject { path, bytes: meta.size, written_ms, shipment })
    }

    async fn read_back(
        store: &ArchiveStore,
        path: &Path,
        sent_crc: u32,
    ) -> Result<ObjectMeta, ArchiveError> {
        let failed = ArchiveError::store("read", path);
        let object = store.objects().get(path).await.map_err(&failed)?;
        let meta = object.meta.clone();
        let add = async |crc, bytes: Bytes| Ok(crc32c::crc32c_append(crc, &bytes));
        if object.into_stream().try_fold(0, add).await.map_err(&failed)? == sent_crc {
            return Ok(meta);
        }
        // If it stays, the next copy deletes it.
        store.delete(path).await.ok();
        Err(ArchiveError::changed_by_store(path))
    }

    /// Writes the tail, whose checksum covers the name, too. Returns all that was not sent before.
    fn end(&mut self) -> Result<Bytes, ParquetError> {
        self.file.flush()?;
        let (data_bytes, sums) = self.file.inner_mut().end_data();
        self.file.write_all(&sums)?;
        let version = if self.has_blocks { BLOCKS_VERSION } else { CHUNKS_VERSION };
        if self.deletes_version > 0 {
            let entry = KeyValue::new(DELETES_KEY.to_owned(), self.deletes_version.to_string());
            self.file.append_key_value_metadata(entry);
        }
        for (key, value) in [
            (VERSION_KEY, version.to_string()),
            (CHECKSUMS_KEY, data_bytes.to_string()),
            (TENANTS_KEY, columns::encode_tenants(&self.tenants)),
            (TAIL_KEY, format!("{data_bytes} {}", checksum::UNSEALED)),
        ] {
            self.file.append_key_value_metadata(KeyValue::new(key.to_owned(), value));
        }
        self.file.finish()?;
        let mut out = std::mem::take(self.file.inner_mut().out_mut());
        let tail = usize::try_from(data_bytes).unwrap_or(usize::MAX).saturating_sub(self.sent);
        checksum::seal(self.path.filename().unwrap_or_default(), &mut out[tail..]);
        Ok(out.into())
    }

    /// Has the store forget what was sent. Whoever just drops the writer may leave parts that nobody sees, and that
    /// stores keep until their own rules delete them.
    #[chassis::boxed]
    pub async fn abandon(self) {
        if let Some(mut upload) = self.upload
            && let Err(error) = upload.abort().await
        {
            let error = ArchiveError::store("forget", &self.path)(error);
            tracing::debug!(%error, "failed to abort an upload; its parts remain until the store deletes them");
        }
    }
}
