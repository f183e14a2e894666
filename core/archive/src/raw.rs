//! Files of all tables: every sample of a series' day, to the bit, and what samples come to in windows of 5 minutes, an hour
//! and a day, as columns that others can read.
//!
//! ```text
//!  series, sorted                  a file
//!  ──► TableWriter ──► row ──► page ──► row group ──► store ──► TableFile ──► series()    whose samples?
//!      rows, columns                                            (checked)  └► samples()   those of chosen rows
//! ```
//!
//! In `raw` and `histograms` a row is a series and a day: its labels, a column each, then its samples in lists. Values that
//! were integers or decimal numbers are integers there, regular times are a first one and a step. So a sample takes half a
//! byte, and the view in `docs/internals/formats/archive.md` turns rows back into samples in any engine that reads
//! Parquet.
//!
//! In `5m`, `1h` and `1d` a row is a series and a window, with a [`model::Rollup`] in plain columns. Nobody has to take lists
//! apart, and windows are few. Series for which that is configured also have how their values are spread: [`DetailedRollups`].
//! `histograms_5m`, `histograms_1h` and `histograms_1d` have the same of native histograms, in
//! the columns of `histograms`.
//!
//! # Guarantees
//! - What is read has the bits that were written: NaN payloads, −0, timestamps at both ends of time.
//! - A damaged file gives an error that names it, never another number. Each read is compared with checksums, the end
//!   of the file with the table's log.
//!
//! # Limits
//! A file has about [`FILE_BYTES`], a table at most [`LABEL_COLUMNS_MAX`] label columns. Writing one takes the memory
//! of a row group, reading one that of some pages.

mod checksums;
mod coded_labels;
mod columns;
mod day;
mod detailed_rollups;
mod encodings;
mod error;
mod floats;
mod histogram_rollups;
mod histograms;
mod labels;
mod lists;
mod names;
mod packed;
mod reader;
mod rollups;
mod rows;
mod samples;
mod series;
mod source;
mod table;
mod verify;
mod writer;

pub(crate) use checksums::SummedWrite;
pub use checksums::{BLOCK_BYTES, FileTail};
pub(crate) use coded_labels::CodedLabels;
#[cfg(test)]
pub(crate) use coded_labels::LabelCoder;
pub use day::{DayBuffer, DaySamples};
pub use detailed_rollups::DetailedRollups;
pub(crate) use encodings::{CHECKSUMS_KEY, VERSION_KEY, WRITER};
pub use encodings::{ColumnEncodings, FileSizes};
pub use error::FileError;
pub use floats::Floats;
pub use histogram_rollups::HistogramRollups;
pub use histograms::Histograms;
pub use labels::{LABEL_COLUMNS_MAX, LabelColumns, compare_series, sort_key};
pub(crate) use model::block::regular::places_in;
pub(crate) use names::FileNames;
pub use names::StoredNames;
pub(crate) use packed::{PackedRow, PackedWindows, RowRollups};
pub use reader::{FetchedSamples, RowSeries, SeriesReader, TableFile};
pub use rollups::{RollupNumber, Rollups};
pub use series::FetchedLabels;
pub(crate) use source::TAIL_KEY;
pub use source::{CheckedFile, FileBytes};
pub use table::{RowsBuilder, SampleTable, Table, schema};
pub use verify::verify;
pub use writer::{FILE_BYTES, FileContents, TableWriter};

#[cfg(test)]
mod tests;
