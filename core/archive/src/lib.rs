//! Long-term storage: samples in Parquet files on object storage, which other programs can read as well.
//!
//! ```text
//!  hand_over   when samples leave the ingesters, and who answers for them   rules alone, without a store
//!  select      reads samples for queries
//!  inbox       what partitions have shipped                                 ┐
//!  copies      recent samples and alerting state, for a restore             │
//!  imports     imported days that wait for a merge                          │
//!  merges      which shipments are in the tables                            │
//!  deletes     which samples are hidden, and how far they are purged        │
//!  gaps        which days have lost samples                                 │
//!  claims      who merges what at the moment, with shared_ranges            │
//!  leases      which copy of a node's data folder may write                 │
//!  retention   how long samples are kept                                    │
//!  day_files   a tenant's day in one table, written and read as a whole     │
//!  tables      whose tables there are                                       ├ objects of an archive
//!  delta       which files a table has: a log with a commit for each change │
//!  raw         what a file has: samples to the bit, or their rollups        │
//!  store       where they are: a folder, S3, Azure or Google Cloud Storage  ┘
//!  copy        brings all of it to another store
//!  relocation  whether a store has samples, and how an archive can move there
//!  backup      a copy of one moment, with a manifest
//!  restore     transfers it to a new cluster
//! ```
//!
//! A partition writes the samples that it has closed into the [`inbox`], as shipments. A merge takes those of one
//! day: [`day_files::DayWriter`] writes them into new files, and [`delta::DeltaTable`] commits these to the tenant's table.
//! A receipt tells the partition, which then lets the samples go. `docs/internals/formats/archive.md` has every byte.
//!
//! # Guarantees
//! - An object is there whole or not at all, and on disk when a write returns.
//! - A commit is made once, whatever the store answers, and however many nodes try.
//! - What is read is what was written, or an error that names the object. Everything has a checksum.
//! - A file never changes. It stays for a day after it has left its table, for queries that began before.
//! - A partition keeps each sample until a receipt says that the archive has it, and is asked for it until then.
//!
//! # Limits
//! A table has at most 100,000 files and [`raw::LABEL_COLUMNS_MAX`] columns of labels, a file about
//! [`raw::FILE_BYTES`]. Writing a file takes the memory of a row group, reading one that of some pages, and a snapshot
//! of the largest table 100 MB.

mod as_text;
pub mod backup;
mod blocking;
mod checksum;
pub mod claims;
pub mod copies;
pub mod copy;
pub mod day_files;
pub mod deletes;
pub mod delta;
pub mod digest;
mod error;
mod failure;
mod format;
pub mod gaps;
pub mod hand_over;
pub mod imports;
pub mod inbox;
pub mod incomplete;
pub mod leases;
mod memory_cache;
pub mod merges;
pub mod parquet_stream;
mod random_id;
pub mod raw;
pub mod relocation;
pub mod restore;
pub mod retention;
mod sealed_json;
pub mod select;
pub mod shared_ranges;
pub mod store;
pub mod tables;
pub mod testing;

pub use error::ArchiveError;
pub use object_store::path::Path;
