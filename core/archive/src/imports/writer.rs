//! Writes a piece into a local directory. All calls block.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::matcher::satisfies_any;
use model::rollup::{DetailedRollup, HistogramRollup, SampleRollup};
use model::{Day, Histogram, Labels, Matcher, Rollup, Tier, TimestampMs};

use super::manifest::{FORMAT, file_name};
use super::{Overlap, PieceFile, PieceId, PieceManifest, PieceTable, coarsen, roll_up};
use crate::digest::Bits;
use crate::random_id::random_id;
use crate::raw::{
    ColumnEncodings, DayBuffer, DaySamples, DetailedRollups, FileError, Floats, HistogramRollups,
    Histograms, LabelColumns, Table, TableWriter,
};

/// A file ends at this size, so that a failed request repeats little.
const FILE_BYTES: u64 = 64 << 20;

/// The files are read once, so speed matters more than size.
const ZSTD_LEVEL: i32 = 1;

/// The most label names that are counted, and the longest one. Others get no column by this piece.
const NAMES_MAX: usize = 4_096;
const NAME_BYTES_MAX: usize = 256;

/// What a piece is.
#[derive(Debug, Clone)]
pub struct PieceOptions {
    /// The day of all samples.
    pub day: Day,
    /// Finer input is rolled up into this tier.
    pub tier: Tier,
    /// What happens where the archive has samples of a series.
    pub overlap: Overlap,
    /// Series that satisfy all matchers of one of these sets are rolled up with distributions.
    pub distributions: Vec<Vec<Matcher>>,
    /// The labels that have columns in its files. They only affect speed.
    pub columns: LabelColumns,
}

/// Why a piece cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum PieceError {
    /// The directory is full or cannot be written.
    #[error("failed to write {}: {reason}; free some space, or set another --work-dir", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The input is out of order, or does not fit the piece.
    #[error("series {series} cannot be imported: {what}")]
    Series {
        /// The series.
        series: Labels,
        /// What is wrong.
        what: &'static str,
    },
}

/// Writes a piece. Series come in the order of [`crate::raw::compare_series`], each at most once for each kind of samples.
#[derive(Debug)]
pub struct PieceWriter {
    piece: Piece,
    numbers: KindFiles<Floats, DetailedRollups>,
    histograms: KindFiles<Histograms, HistogramRollups>,
}

/// What the files of both kinds share.
#[derive(Debug)]
struct Piece {
    directory: PathBuf,
    options: PieceOptions,
    upload: PieceId,
    files: u32,
    is_estimated: bool,
    newest_ms: Option<TimestampMs>,
    labels: BTreeMap<String, u64>,
}

/// Writes either samples or rollups, depending on the tier.
#[derive(Debug)]
struct KindFiles<S: Table, R: Table> {
    samples: Files<S>,
    rollups: Files<R>,
    rolled: DayBuffer<R::Value>,
}

#[derive(Debug)]
struct Files<T: Table> {
    open: Option<(String, Box<TableWriter<File, T>>)>,
    written: PieceTable,
}

impl PieceWriter {
    /// Begins a piece in `directory`, which must exist.
    #[must_use]
    pub fn new(directory: &Path, options: PieceOptions) -> Self {
        let piece = Piece {
            directory: directory.to_owned(),
            options,
            upload: PieceId(random_id().as_u128()),
            files: 0,
            is_estimated: false,
            newest_ms: None,
            labels: BTreeMap::new(),
        };
        Self { piece, numbers: KindFiles::new(), histograms: KindFiles::new() }
    }

    /// Adds the float samples of a series.
    ///
    /// # Errors
    /// When the input is out of order, or a file cannot be written.
    pub fn push_numbers(
        &mut self,
        labels: &Labels,
        samples: DaySamples<'_, f64>,
    ) -> Result<(), PieceError> {
        let is_detailed = satisfies_any(labels, &self.piece.options.distributions);
        let of: fn(&[TimestampMs], &[f64]) -> DetailedRollup = match is_detailed {
            true => DetailedRollup::of_samples,
            false => |t, values| Rollup::of_samples(t, values).into(),
        };
        self.numbers.push_samples(&mut self.piece, labels, samples, of)
    }

    /// Adds the native histograms of a series.
    ///
    /// # Errors
    /// As [`Self::push_numbers`].
    pub fn push_histograms(
        &mut self,
        labels: &Labels,
        samples: DaySamples<'_, Arc<Histogram>>,
    ) -> Result<(), PieceError> {
        self.histograms.push_samples(&mut self.piece, labels, samples, HistogramRollup::of_samples)
    }

    /// Adds rollups of the piece's tier or a finer one, in place of float samples.
    ///
    /// # Errors
    /// As [`Self::push_numbers`], and when the tier is raw.
    pub fn push_rollups(
        &mut self,
        labels: &Labels,
        rollups: DaySamples<'_, DetailedRollup>,
    ) -> Result<(), PieceError> {
        self.numbers.push_rollups(&mut self.piece, labels, rollups)
    }

    /// The same in place of native histograms.
    ///
    /// # Errors
    /// As [`Self::push_rollups`].
    pub fn push_histogram_rollups(
        &mut self,
        labels: &Labels,
        rollups: DaySamples<'_, HistogramRollup>,
    ) -> Result<(), PieceError> {
        self.histograms.push_rollups(&mut self.piece, labels, rollups)
    }

    /// Notes that some rollups have estimated values.
    pub const fn mark_estimated(&mut self) {
        self.piece.is_estimated = true;
    }

    /// Ends the files.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn finish(self) -> Result<PieceManifest, PieceError> {
        let Self { piece, numbers, histograms } = self;
        Ok(PieceManifest {
            numbers: numbers.finish(&piece)?,
            histograms: histograms.finish(&piece)?,
            format: FORMAT,
            upload: piece.upload,
            day: piece.options.day,
            tier: piece.options.tier,
            overlap: piece.options.overlap,
            is_estimated: piece.is_estimated,
            newest_ms: piece.newest_ms,
            labels: piece.labels,
        })
    }
}

impl Piece {
    fn count_labels(&mut self, labels: &Labels) {
        for (name, _) in labels.iter() {
            if let Some(series) = self.labels.get_mut(name) {
                *series += 1;
            } else if self.labels.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX {
                self.labels.insert(name.to_owned(), 1);
            }
        }
    }

    fn create<T: Table>(&mut self) -> Result<(String, Box<TableWriter<File, T>>), PieceError> {
        let name = file_name(self.upload, self.files);
        self.files += 1;
        let file = File::create(self.directory.join(&name));
        let file = file.map_err(|error| self.unwritten(&name, &error))?;
        let encodings = ColumnEncodings { zstd_level: ZSTD_LEVEL, ..T::ENCODINGS };
        let writer = TableWriter::with_encodings(file, self.options.columns.clone(), encodings);
        let writer = writer.map_err(|error| self.error(&name, error))?;
        Ok((name, Box::new(writer)))
    }

    fn error(&self, name: &str, error: FileError) -> PieceError {
        match error {
            FileError::Unfit { series, what } => PieceError::Series { series, what },
            FileError::Unwritten(cause) => self.unwritten(name, &cause),
            other => self.unwritten(name, &other),
        }
    }

    fn unwritten(&self, name: &str, cause: &impl ToString) -> PieceError {
        PieceError::Write { path: self.directory.join(name), reason: cause.to_string() }
    }
}

impl<S: Table<Value: Bits>, R: Table<Value: Bits + SampleRollup>> KindFiles<S, R> {
    fn new() -> Self {
        Self { samples: Files::new(), rollups: Files::new(), rolled: DayBuffer::default() }
    }

    fn push_samples(
        &mut self,
        piece: &mut Piece,
        labels: &Labels,
        samples: DaySamples<'_, S::Value>,
        of: fn(&[TimestampMs], &[S::Value]) -> R::Value,
    ) -> Result<(), PieceError> {
        piece.newest_ms = piece.newest_ms.max(samples.timestamps_ms.last().copied());
        if piece.options.tier == Tier::Raw {
            return self.samples.push(piece, labels, samples);
        }
        roll_up(samples, of, piece.options.tier, &mut self.rolled);
        self.rollups.push(piece, labels, self.rolled.samples())
    }

    fn push_rollups(
        &mut self,
        piece: &mut Piece,
        labels: &Labels,
        rollups: DaySamples<'_, R::Value>,
    ) -> Result<(), PieceError> {
        if piece.options.tier == Tier::Raw && !rollups.values.is_empty() {
            let what = "rollups cannot be stored as raw samples";
            return Err(PieceError::Series { series: labels.clone(), what });
        }
        let newest = rollups.values.iter().rfind(|rollup| rollup.count() > 0);
        piece.newest_ms = piece.newest_ms.max(newest.map(|rollup| rollup.times_ms().1));
        coarsen(rollups, piece.options.tier, &mut self.rolled);
        self.rollups.push(piece, labels, self.rolled.samples())
    }

    fn finish(mut self, piece: &Piece) -> Result<PieceTable, PieceError> {
        self.samples.end_file(piece)?;
        self.rollups.end_file(piece)?;
        Ok(if piece.options.tier == Tier::Raw {
            self.samples.written
        } else {
            self.rollups.written
        })
    }
}

impl<T: Table<Value: Bits>> Files<T> {
    fn new() -> Self {
        Self { open: None, written: PieceTable::default() }
    }

    fn push(
        &mut self,
        piece: &mut Piece,
        labels: &Labels,
        values: DaySamples<'_, T::Value>,
    ) -> Result<(), PieceError> {
        if values.values.is_empty() {
            return Ok(());
        }
        let (name, writer) = match &mut self.open {
            Some(open) => open,
            None => self.open.insert(piece.create()?),
        };
        writer.push(labels, values).map_err(|error| piece.error(name, error))?;
        piece.count_labels(labels);
        self.written.digest.add(labels, values);
        if writer.bytes() >= FILE_BYTES { self.end_file(piece) } else { Ok(()) }
    }

    fn end_file(&mut self, piece: &Piece) -> Result<(), PieceError> {
        let Some((name, writer)) = self.open.take() else { return Ok(()) };
        let (_, contents) = writer.finish().map_err(|error| piece.error(&name, error))?;
        self.written.files.push(PieceFile::new(name, contents));
        Ok(())
    }
}
