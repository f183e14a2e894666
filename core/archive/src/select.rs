//! Reads the archive for queries: whose samples it has, and those that were asked for.
//!
//! ```text
//!  snapshot   is there a new merge or delete?              catalog       two small requests, shared by all who ask
//!  select     days ─► files ─► row groups ─► series        row_groups    by metric, then by the labels of all series
//!                                              │           series_index  these are kept in memory
//!                                              ▼           selection     the same series of several days is one
//!  reader     rows of some series at a time ─► samples     samples       all files side by side, decoded by all cores
//!                                       └► rollups         rolled        of several tiers, each for some stretches of time
//!                                                          row_cache     recently read rows stay in memory
//!
//!  complete   whether some days have lost samples          completeness
//!  search     the same files, a range of series at a time  search, series_range, series_subset
//!  look_up    whether it has the samples of a write        lookup
//!  preload    logs and footers, ahead of queries           preload
//!  preview    what a delete would remove                   preview
//!  tier_days  which tiers a query can choose from          tier_days
//!  version    what some days have                          version       tells whoever has kept an answer what is new
//! ```
//!
//! # Guarantees
//! - An [`ArchiveSnapshot`] has all merges that were finished when it was asked for. Samples that a partition has given
//!   up by then are in it.
//! - It omits the samples of all deletes that were open then (`deleted`, and `rolled/edges` for rollups).
//! - A [cached snapshot](ArchiveReader::cached_snapshot) guarantees both only up to the progress that its caller requires.
//! - An answer is whole, or an error that names the file, table or day at fault.
//! - Matchers select as they do in partitions: an absent label has the empty value.
//! - Nothing is decoded on the runtime's own threads.
//!
//! # Limits
//! The cache stays within the size passed to [`ArchiveReader::new`]. The series of a [`SeriesSearch`] are charged to
//! the [`SelectionLimit`] that its caller passes. Other selections and lists take at most 1 GiB. The caller chooses how many series'
//! samples are read at a time.

mod catalog;
mod completeness;
mod deleted;
mod labels;
mod lookup;
mod preload;
mod preview;
mod rolled;
mod row_cache;
mod row_groups;
mod rows;
mod samples;
mod search;
mod selection;
mod series_index;
mod series_range;
mod series_subset;
mod snapshot;
mod tier_days;
mod timeline;
mod version;

pub use catalog::{CatalogProgress, FOLDER_TABLE_MS};
pub use lookup::{Presence, SoughtSample, SoughtSeries, SoughtValue};
pub use preview::TierPreview;
pub use rolled::{RolledPage, RolledSearch, RolledSelection, RollupReader, Stretch};
pub use samples::{ArchivedSamples, ReadCost, SamplePage, SampleReader};
pub use search::SeriesSearch;
pub use selection::{ArchivedSeries, SelectionLimit};
pub use series_range::SeriesRange;
pub use series_subset::{Selected, SeriesSubset};
pub use snapshot::{ArchiveReader, ArchiveSnapshot};
pub use tier_days::{TIER_PROBE_LABEL, TierDays};
pub use timeline::{DaySpan, TierTimeline};
pub use version::ArchiveVersion;

#[cfg(test)]
mod tests;
