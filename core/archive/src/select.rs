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
//!  within     only a shard of the series                   series_range
//!  look_up    whether it has the samples of a write        lookup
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
//! What is kept in memory has the bound that [`ArchiveReader::new`] is given. A query holds the labels of its series, a
//! gigabyte at most and within its [`SelectionLimit`], and the samples of the series that it reads at a time, which the caller chooses.

mod catalog;
mod completeness;
mod deleted;
mod labels;
mod lookup;
mod preview;
mod rolled;
mod row_cache;
mod row_groups;
mod rows;
mod samples;
mod selection;
mod series_index;
mod series_range;
mod snapshot;
mod tier_days;
mod timeline;
mod version;

pub use catalog::{CatalogProgress, FOLDER_TABLE_MS};
pub use lookup::{Presence, SoughtSample, SoughtSeries, SoughtValue};
pub use preview::TierPreview;
pub use rolled::{RolledPage, RolledSelection, RollupReader, Stretch};
pub use samples::{ArchivedSamples, ReadCost, SamplePage, SampleReader};
pub use selection::{ArchivedSeries, SelectionLimit};
pub use series_range::SeriesRange;
pub use snapshot::{ArchiveReader, ArchiveSnapshot};
pub use tier_days::{TIER_PROBE_LABEL, TierDays};
pub use timeline::{DaySpan, TierTimeline};
pub use version::ArchiveVersion;

#[cfg(test)]
mod tests;
