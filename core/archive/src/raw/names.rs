//! The label names and metric names of a file, so that lists of them need neither its footer nor its series.
//!
//! They are the last bytes of the file's data, where Parquet readers do not look. The table's log has their length and checksum.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use model::Labels;
use model::codec::{CodecError, FieldReader};
use model::varint::put_uvarint;

use super::checksums::FileTail;
use super::error::FileError;

/// A file with fewer series stores no names: they would take a large part of it, and its labels are quick to read.
const NAMED_SERIES_MIN: i32 = 1_024;

/// The most bytes of a file's names before compression. A file with more stores none.
const NAMES_BYTES_MAX: usize = 1 << 20;

const ZSTD_LEVEL: i32 = 3;

/// The length and checksum of a file's names, as the table's log records them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredNames {
    /// The length of the names in the file.
    pub bytes: u64,
    /// The crc32c of these bytes.
    pub crc32c: u32,
}

/// The names that the series of a file have, each once.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FileNames {
    pub(crate) labels: Vec<Box<str>>,
    pub(crate) metrics: Vec<Box<str>>,
}

/// Collects the names of the series that are written.
#[derive(Debug, Default)]
pub(super) struct NamesWriter {
    labels: BTreeSet<Box<str>>,
    metrics: BTreeSet<Box<str>>,
    /// An upper bound of the encoded size of both lists.
    bytes: usize,
}

impl StoredNames {
    /// The byte range of the names in the file that has this `tail`.
    pub(crate) const fn range(self, tail: FileTail) -> Range<u64> {
        tail.data_bytes().saturating_sub(self.bytes)..tail.data_bytes()
    }
}

impl NamesWriter {
    /// Adds the names of a series, given the one before it.
    pub(super) fn add(&mut self, labels: &Labels, previous: Option<&Labels>) {
        if self.bytes > NAMES_BYTES_MAX {
            return;
        }
        let mut insert = |names: &mut BTreeSet<Box<str>>, name: &str| {
            if !names.contains(name) {
                self.bytes += name.len() + size_of::<u32>();
                names.insert(name.into());
            }
        };
        let is_alike = |it: &Labels| it.raw().map(|it| it.name).eq(labels.raw().map(|it| it.name));
        if !previous.is_some_and(is_alike) {
            labels.iter().for_each(|(name, _)| insert(&mut self.labels, name));
        }
        let metric = labels.metric_name();
        if metric != previous.map_or("", Labels::metric_name) {
            insert(&mut self.metrics, metric);
        }
    }

    /// The encoded names for a file of this many `series`; `None` if the file stores no names.
    pub(super) fn finish(self, series: i32) -> std::io::Result<Option<Vec<u8>>> {
        if series < NAMED_SERIES_MIN || self.bytes > NAMES_BYTES_MAX {
            return Ok(None);
        }
        let mut encoded = Vec::with_capacity(self.bytes);
        for names in [self.labels, self.metrics] {
            put_uvarint(&mut encoded, names.len() as u64);
            for name in names {
                put_uvarint(&mut encoded, name.len() as u64);
                encoded.extend_from_slice(name.as_bytes());
            }
        }
        if encoded.len() > NAMES_BYTES_MAX {
            return Ok(None);
        }
        zstd::bulk::compress(&encoded, ZSTD_LEVEL).map(Some)
    }
}

impl FileNames {
    /// Verifies and decodes the `bytes` that `file` has in `range`.
    pub(crate) fn decode(
        file: Arc<str>,
        range: Range<u64>,
        expected: u32,
        bytes: &[u8],
    ) -> Result<Self, FileError> {
        let found = crc32c::crc32c(bytes);
        if found != expected {
            return Err(FileError::Damaged {
                file,
                start: range.start,
                end: range.end,
                expected,
                found,
            });
        }
        let encoded = zstd::bulk::decompress(bytes, NAMES_BYTES_MAX).ok();
        let names = encoded.and_then(|encoded| Self::parse(&encoded).ok());
        names.ok_or_else(|| FileError::Foreign { file, what: "its names are malformed".to_owned() })
    }

    fn parse(encoded: &[u8]) -> Result<Self, CodecError> {
        let mut fields = FieldReader(encoded);
        let mut list = || {
            let count = fields.length(encoded.len())?;
            (0..count).map(|_| fields.prefixed_text().map(Box::from)).collect::<Result<Vec<_>, _>>()
        };
        Ok(Self { labels: list()?, metrics: list()? })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let names = self.labels.iter().chain(&self.metrics);
        names.map(|name| size_of::<Box<str>>() + name.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(series: &[Labels]) -> Option<Vec<u8>> {
        let mut names = NamesWriter::default();
        for (at, labels) in series.iter().enumerate() {
            names.add(labels, series[..at].last());
        }
        names.finish(NAMED_SERIES_MIN).unwrap()
    }

    #[test]
    fn the_format_is_two_counted_lists() {
        let series = [
            Labels::from_pairs([("z", "1")]),
            Labels::from_pairs([("__name__", "up"), ("job", "a")]),
            Labels::from_pairs([("__name__", "up"), ("pod", "a")]),
            Labels::from_pairs([("__name__", "x"), ("pod", "a")]),
        ];
        let plain = zstd::decode_all(&*encoded(&series).unwrap()).unwrap();
        assert_eq!(plain, b"__name__jobpodzupx");
        let names = FileNames::parse(&plain).unwrap();
        assert_eq!(names.labels, ["__name__", "job", "pod", "z"].map(Box::from));
        assert_eq!(names.metrics, ["up", "x"].map(Box::from));
    }

    #[test]
    fn too_many_names_are_not_stored() {
        let labels = |number| Labels::from_pairs([("__name__", format!("{number:01000}"))]);
        let series: Vec<Labels> = (0..1_100).map(labels).collect();
        assert!(encoded(&series[..1_000]).is_some());
        assert_eq!(encoded(&series), None);
    }
}
