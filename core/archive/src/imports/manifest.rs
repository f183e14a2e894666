//! The manifest of a piece: its files, and what a merge must find in them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use model::{Day, Failure, Labels, Tier, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::{Overlap, invalid};
use crate::as_text;
use crate::delta::DataFile;
use crate::digest::SeriesDigest;
use crate::raw::{FileContents, FileTail};
use crate::tables::data_file;

/// The version of manifests that is written, and the newest that is read.
pub(super) const FORMAT: u32 = 1;

/// The day that ends at 2000-01-01T00:00Z. Earlier timestamps are almost certainly in the wrong unit.
const FIRST_DAY: Day = Day(10_956);

/// How far a sample may be ahead of the server's clock.
const FUTURE_MS_MAX: i64 = 10 * 60_000;

/// The size of all labels of a series.
const LABELS_BYTES_MAX: usize = 1 << 20;

/// Identifies the source and options of a piece, or one upload of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct PieceId(pub u128);

/// Describes a piece.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceManifest {
    /// The version of the manifest.
    pub format: u32,
    /// Random, and part of each file name.
    pub upload: PieceId,
    /// The day of all samples.
    pub day: Day,
    /// The tier whose format the files have.
    #[serde(with = "as_text")]
    pub tier: Tier,
    /// What happens where the archive has samples of a series.
    pub overlap: Overlap,
    /// Whether rollups have estimated values.
    #[serde(rename = "estimated")]
    pub is_estimated: bool,
    /// The time of the newest sample.
    pub newest_ms: Option<TimestampMs>,
    /// How many series have each label, to choose columns.
    pub labels: BTreeMap<String, u64>,
    /// The float samples.
    pub numbers: PieceTable,
    /// The native histograms.
    pub histograms: PieceTable,
}

/// One kind of samples in a piece.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceTable {
    /// In the order of their series.
    pub files: Vec<PieceFile>,
    /// Of everything that was written.
    pub digest: SeriesDigest,
}

/// A file of a piece.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceFile {
    /// Its name, without a directory.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    tail_bytes: u64,
    tail_crc32c: u32,
    metrics: (String, String),
}

/// Checks that a series can be imported.
///
/// # Errors
/// With what is wrong.
pub fn check_labels(labels: &Labels) -> Result<(), &'static str> {
    if labels.metric_name().is_empty() {
        Err("it has no metric name")
    } else if labels.encoded().len() > LABELS_BYTES_MAX {
        Err("its labels exceed 1 MiB")
    } else if labels.iter().any(|(name, value)| name.is_empty() || value.is_empty()) {
        Err("a label has an empty name or value")
    } else {
        Ok(())
    }
}

pub(super) fn file_name(upload: PieceId, number: u32) -> String {
    format!("{upload}-{number:05}.parquet")
}

/// The upload of a file, if its name is valid.
pub(super) fn upload_of(name: &str) -> Option<PieceId> {
    let (upload, number) = name.strip_suffix(".parquet")?.split_once('-')?;
    let upload = upload.parse().ok()?;
    (file_name(upload, number.parse().ok()?) == name).then_some(upload)
}

impl PieceManifest {
    /// All files.
    pub fn files(&self) -> impl Iterator<Item = &PieceFile> {
        self.numbers.files.iter().chain(&self.histograms.files)
    }

    /// The number of samples, without staleness markers.
    #[must_use]
    pub const fn samples(&self) -> u64 {
        self.numbers.digest.live.saturating_add(self.histograms.digest.live)
    }

    /// The number of series. One with both kinds of samples counts twice.
    #[must_use]
    pub const fn series(&self) -> u64 {
        self.numbers.digest.series.saturating_add(self.histograms.digest.series)
    }

    /// Checks everything that needs no file.
    ///
    /// # Errors
    /// With the first problem.
    pub fn check(&self, day: Day, now_ms: TimestampMs) -> Result<(), Failure> {
        let is_sound = |file: &PieceFile| {
            upload_of(&file.name) == Some(self.upload) && file.tail_bytes <= file.bytes
        };
        let latest_ms = now_ms.saturating_add(FUTURE_MS_MAX);
        let reason = if self.format != FORMAT {
            "its format is not supported; use the same version of Varve as the server"
        } else if self.day != day || self.newest_ms.is_some_and(|t| Day::of(t) != day) {
            "it has samples of another day"
        } else if day < FIRST_DAY {
            "it is before the year 2000; check the unit of the timestamps"
        } else if self.newest_ms > Some(latest_ms) {
            "it has samples in the future; check the clocks, or set --end"
        } else if !self.files().all(is_sound) {
            "its manifest has an invalid file"
        } else if self.is_estimated && self.tier == Tier::Raw {
            "raw samples cannot be estimated"
        } else {
            return Ok(());
        };
        Err(invalid(reason))
    }
}

impl PieceTable {
    /// The files as a [`crate::day_files::DayReader`] takes them.
    #[must_use]
    pub fn data_files(&self, day: Day) -> Vec<Arc<DataFile>> {
        let entry = |file: &PieceFile| {
            let PieceFile { name, bytes, tail_bytes, tail_crc32c, metrics } = file.clone();
            let tail = FileTail { file_bytes: bytes, tail_bytes, crc32c: tail_crc32c };
            let contents =
                FileContents { tail, series: 0, rows: 0, samples: 0, metrics, names: None };
            Arc::new(data_file(Path::from(name), day, &contents, 0))
        };
        self.files.iter().map(entry).collect()
    }
}

impl PieceFile {
    pub(super) fn new(name: String, contents: FileContents) -> Self {
        let FileTail { file_bytes: bytes, tail_bytes, crc32c: tail_crc32c } = contents.tail;
        Self { name, bytes, tail_bytes, tail_crc32c, metrics: contents.metrics }
    }
}

impl fmt::Display for PieceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for PieceId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = u128::from_str_radix(text, 16).ok().map(Self);
        id.filter(|id| id.to_string() == text).ok_or("expected 32 hexadecimal digits in lower case")
    }
}

impl From<PieceId> for String {
    fn from(id: PieceId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for PieceId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}
