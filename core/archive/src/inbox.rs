//! The inbox: closed samples of partitions, on their way to the archive. No query reads it.
//!
//! ```text
//!  a partition's leader                       inbox/<day>/…                     a compactor
//!  series, chunks ─► ShipmentWriter ─► parts ─► object ─► ShipmentFile ─► series of a tenant, in order
//!                                                  └► list: who has shipped what, by the names alone
//! ```
//!
//! An object is a Parquet file with a row a series. Blocks and chunks are copied as they are stored, since a leader
//! has little time for this. Each tenant begins a row group, so that several compactors can take a tenant each.
//!
//! # Guarantees
//! - An object is there whole or not at all, and never changes.
//! - What is read is what was written, or an error that says so. All bytes have a checksum, the name is a part of it.
//!
//! # Limits
//! A writer holds a row group and a few parts, some 20 MiB, a reader three row groups of 1 MiB. A list takes some 400
//! bytes for each object: partitions ship a day every two hours at most.

mod columns;
mod name;
mod reader;
mod rewrite;
mod series_columns;
mod writer;

use model::{Day, Labels, SeriesRef, TenantId};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStoreExt as _};

pub use self::reader::{ShipmentFile, ShipmentReader, ShippedRow};
pub(crate) use self::series_columns::SeriesColumns;
pub(crate) use self::writer::ROW_GROUP_BYTES;
pub use self::writer::ShipmentWriter;
use crate::error::ArchiveError;
use crate::hand_over::Shipment;
use crate::random_id::random_id;
use crate::store::ArchiveStore;
pub(crate) use name::NAME_BYTES_MAX;

/// Where damaged objects are kept, for people to look at. What is moved back from there counts again.
const ASIDE: &str = "damaged";

/// The format of an object that has only chunks.
const CHUNKS_VERSION: u32 = 1;
/// The format of an object with blocks. Feature levels do not cover compactors: an older one waits when it finds this version,
/// instead of treating blocks as damage.
const BLOCKS_VERSION: u32 = 2;

/// The footer's key for [`ShipmentFile::deletes_version`]; absent if that is 0.
const DELETES_KEY: &str = "varve.deletes";

/// The inbox of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct Inbox {
    store: ArchiveStore,
}

/// An object of the inbox, as a list tells it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShipmentObject {
    /// Where it is.
    pub path: Path,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by the store's clock.
    pub written_ms: i64,
    /// What it has.
    pub shipment: Shipment,
}

/// A series with its chunks, as they are shipped.
#[derive(Debug, Clone, Copy)]
pub struct ShippedSeries<'a> {
    /// Whose it is.
    pub tenant: &'a TenantId,
    /// Its labels.
    pub labels: &'a Labels,
    /// Its number in the partition, which its chunks' checksums cover.
    pub series: SeriesRef,
    /// Its chunks. What is in them is for the head to say.
    pub chunks: &'a [&'a [u8]],
    /// Whether some of them are blocks, which need a newer format.
    pub has_blocks: bool,
}

impl Inbox {
    /// The inbox of the archive in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore) -> Self {
        Self { store }
    }

    /// All that is there, by day. Names say everything, so no object is opened. What Varve has not named is left out.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn list(&self) -> Result<Vec<ShipmentObject>, ArchiveError> {
        self.list_folder(Path::from(name::FOLDER)).await
    }

    /// As [`Inbox::list`], but only the objects of one day.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn list_day(&self, day: Day) -> Result<Vec<ShipmentObject>, ArchiveError> {
        self.list_folder(Path::from(name::FOLDER).join(day.to_string())).await
    }

    async fn list_folder(&self, folder: Path) -> Result<Vec<ShipmentObject>, ArchiveError> {
        let mut shipments = Vec::new();
        for meta in self.store.list(&folder).await? {
            shipments.extend(name::shipment_of(&meta.location).map(|shipment| ShipmentObject {
                path: meta.location,
                bytes: meta.size,
                written_ms: meta.last_modified.timestamp_millis(),
                shipment,
            }));
        }
        shipments.sort_by(|a, b| (a.shipment.day, &a.path).cmp(&(b.shipment.day, &b.path)));
        Ok(shipments)
    }

    /// Begins an object. Nobody sees it before [`ShipmentWriter::finish`].
    ///
    /// # Errors
    /// When its name would be too long.
    pub fn write(&self, shipment: Shipment) -> Result<ShipmentWriter, ArchiveError> {
        let path = name::path_of(&shipment, random_id());
        let bytes = path.filename().map_or(0, str::len);
        if bytes > NAME_BYTES_MAX {
            // A partition has one key range and one run of slots, and so has each part of a split.
            let what = format!("its name has {bytes} bytes, the limit is {NAME_BYTES_MAX}");
            return Err(ArchiveError::Unfit { object: path, what });
        }
        ShipmentWriter::new(self.store.clone(), path, shipment)
    }

    /// Opens an object.
    ///
    /// # Errors
    /// When it cannot be read, is damaged, or is of a newer version.
    #[chassis::boxed]
    pub async fn open(&self, object: &ShipmentObject) -> Result<ShipmentFile, ArchiveError> {
        ShipmentFile::open(&self.store, object).await
    }

    /// Moves a damaged object out of the way, into the folder `damaged`. One that is gone is no error.
    ///
    /// # Errors
    /// When the store does not do it. It may have been done.
    #[chassis::boxed]
    pub async fn put_aside(&self, object: &ShipmentObject) -> Result<(), ArchiveError> {
        let aside =
            Path::from_iter(std::iter::once(ASIDE.into()).chain(object.path.parts().skip(1)));
        match self.store.objects().copy(&object.path, &aside).await {
            Ok(()) => self.delete(object).await,
            Err(StoreError::NotFound { .. }) => Ok(()),
            Err(error) => Err(ArchiveError::store("copy", &object.path)(error)),
        }
    }

    /// Deletes an object. One that is gone is no error.
    ///
    /// # Errors
    /// When the store does not do it. It may have been done.
    #[chassis::boxed]
    pub async fn delete(&self, object: &ShipmentObject) -> Result<(), ArchiveError> {
        self.store.delete(&object.path).await
    }
}

#[cfg(test)]
pub(crate) mod tests;
