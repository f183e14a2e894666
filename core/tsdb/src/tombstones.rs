//! The file `tombstones`: time ranges that were deleted from series, but are still in the chunks.

use std::collections::BTreeMap;

use model::TimeRange;
use model::codec::FieldReader;

use crate::files::{BufferedFile, CHECKSUM_BYTES};
use crate::{BlockFiles, FormatProblem, TsdbError};

pub(crate) const FILE: &str = "tombstones";
pub(crate) const MAGIC: u32 = 0x0130_ba30;
const HEADER_BYTES: usize = 5;

/// The deleted ranges of a block.
#[derive(Debug, Default)]
pub struct Tombstones(BTreeMap<u64, Vec<TimeRange>>);

impl Tombstones {
    /// Reads the file, which blocks in object storage do not have.
    ///
    /// # Errors
    /// When it cannot be read, or is damaged.
    pub fn read(files: &dyn BlockFiles) -> Result<Self, TsdbError> {
        let mut file = match BufferedFile::open(files, FILE) {
            Err(error) if error.is_not_found() => return Ok(Self::default()),
            file => file?,
        };
        let length = file.whole()?.len().saturating_sub(HEADER_BYTES + CHECKSUM_BYTES);
        match file.version(MAGIC)? {
            1 => Self::parse(file.checked(0, HEADER_BYTES, length)?)
                .ok_or_else(|| FormatProblem::Invalid("tombstone").at(FILE, 0)),
            version => Err(FormatProblem::Version(version).at(FILE, 0)),
        }
    }

    fn parse(body: &[u8]) -> Option<Self> {
        let (mut reader, mut tombstones) = (FieldReader(body), Self::default());
        while !reader.is_empty() {
            let ranges = tombstones.0.entry(reader.uvarint().ok()?).or_default();
            ranges.push(TimeRange::new(reader.varint().ok()?, reader.varint().ok()?));
        }
        Some(tombstones)
    }

    /// The deleted ranges of a series, by [`crate::IndexedSeries::id`].
    #[must_use]
    pub fn of(&self, series: u64) -> &[TimeRange] {
        self.0.get(&series).map_or(&[], Vec::as_slice)
    }

    /// Changes with each delete, unlike the id of the block. It is 0 without tombstones.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        let numbers = self.0.iter().flat_map(|(series, ranges)| {
            ranges.iter().flat_map(|range| [series.cast_signed(), range.start_ms, range.end_ms])
        });
        numbers.fold(0, |sum, number| crc32c::crc32c_append(sum, &number.to_be_bytes()))
    }
}
