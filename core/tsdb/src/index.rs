//! Reads the symbols and the series of an index. The series are stored consecutively, so the postings are not needed.

use model::codec::FieldReader;
use model::labels::LABEL_BYTES_MAX;
use model::{Labels, TimeRange};

use crate::files::{BufferedFile, CHECKSUM_BYTES};
use crate::{BlockFiles, BlockMeta, FormatProblem, TsdbError};

pub(crate) const FILE: &str = "index";
pub(crate) const MAGIC: u32 = 0xbaaa_d700;

/// Since version 2, a series starts at its id times this.
pub(crate) const SERIES_ALIGNMENT: u64 = 16;

/// The table of contents has the offsets of six sections.
const CONTENTS_BYTES: usize = 6 * 8;

const LABELS_MAX: usize = 1 << 16;

/// More than a month of one chunk a second.
const CHUNKS_MAX: usize = 1 << 22;

/// Reads the series of a block in the order of their labels.
#[derive(Debug)]
pub struct IndexReader<'a> {
    file: BufferedFile<'a>,
    symbols: Symbols,
    alignment: u64,
    position: u64,
    end: u64,
    chunks: Vec<IndexedChunk>,
    buffer: Vec<u8>,
}

/// A series of an index.
#[derive(Debug)]
pub struct IndexedSeries<'a> {
    /// What tombstones call it.
    pub id: u64,
    /// Its labels; or their start as text, if they are not UTF-8, repeat a name or exceed 16 MiB.
    pub labels: Result<Labels, String>,
    /// Its chunks, which may be unordered and overlap.
    pub chunks: &'a [IndexedChunk],
}

/// Where a chunk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexedChunk {
    /// From its first sample to its last one.
    pub range: TimeRange,
    /// The number of the segment from 0 in the high 32 bits, and the offset in the low ones.
    pub(crate) reference: u64,
}

#[derive(Debug)]
struct Symbols {
    table: Vec<u8>,
    /// Where each symbol starts in `table`.
    starts: Vec<u32>,
    /// In version 1, which refers to symbols by their offset in the file: that of `table`.
    offset: Option<u64>,
}

impl<'a> IndexReader<'a> {
    /// Reads the table of contents and the symbols.
    ///
    /// # Errors
    /// When the index cannot be read, is damaged, or has an unknown version.
    pub fn open(files: &'a dyn BlockFiles, meta: &BlockMeta) -> Result<Self, TsdbError> {
        let mut file = BufferedFile::open(files, FILE)?;
        let is_version_1 = match file.version(MAGIC)? {
            // Prometheus 2.1 wrote version 2, but stated that in meta.json.
            1 => meta.version == 1,
            // Version 3 differs only in the postings.
            2 | 3 => false,
            version => return Err(FormatProblem::Version(version).at(FILE, 0)),
        };
        let contents = file.size.saturating_sub((CONTENTS_BYTES + CHECKSUM_BYTES) as u64);
        let invalid = || {
            FormatProblem::Invalid("table of contents: the file may be truncated")
                .at(FILE, contents)
        };
        let sections: Vec<u64> = match file.checked(contents, 0, CONTENTS_BYTES) {
            Ok(bytes) => {
                bytes.as_chunks::<8>().0.iter().map(|it| u64::from_be_bytes(*it)).collect()
            }
            Err(TsdbError::Format { .. }) => return Err(invalid()),
            Err(error) => return Err(error),
        };
        let (symbols, series) = (sections[0], sections[1]);
        if sections.iter().any(|offset| *offset > contents) {
            return Err(invalid());
        }
        // The offset of an absent section is 0.
        let position = if series == 0 { contents } else { series };
        let end =
            sections[2..].iter().copied().filter(|it| *it >= position).min().unwrap_or(contents);
        let symbols = Symbols::read(&mut file, symbols, position, is_version_1)?;
        let alignment = if is_version_1 { 1 } else { SERIES_ALIGNMENT };
        Ok(Self { file, symbols, alignment, position, end, chunks: Vec::new(), buffer: Vec::new() })
    }

    /// The next series; `None` after the last one.
    ///
    /// # Errors
    /// When the index cannot be read, or is damaged.
    pub fn next_series(&mut self) -> Result<Option<IndexedSeries<'_>>, TsdbError> {
        let offset = self.position.next_multiple_of(self.alignment);
        if offset >= self.end {
            return Ok(None);
        }
        let (header, length) = self.file.length(offset)?;
        let mut entry = FieldReader(self.file.checked(offset, header, length)?);
        self.position = offset + (header + length + CHECKSUM_BYTES) as u64;
        let invalid = || FormatProblem::Invalid("series").at(FILE, offset);
        let pairs = self.symbols.pairs(&mut entry).ok_or_else(invalid)?;
        let labels = labels(&pairs, &mut self.buffer).ok_or_else(|| describe(&pairs));
        self.chunks.clear();
        read_chunks(&mut entry, &mut self.chunks).ok_or_else(invalid)?;
        Ok(Some(IndexedSeries { id: offset / self.alignment, labels, chunks: &self.chunks }))
    }
}

impl Symbols {
    fn read(
        file: &mut BufferedFile<'_>,
        offset: u64,
        end: u64,
        is_version_1: bool,
    ) -> Result<Self, TsdbError> {
        let invalid = || FormatProblem::Invalid("symbol table").at(FILE, offset);
        let length = file.bytes(offset, 4)?.first_chunk().map(|it| u32::from_be_bytes(*it));
        let length = length.filter(|it| offset + u64::from(*it) <= end).ok_or_else(invalid)?;
        let table = file.checked(offset, 4, length as usize)?.to_vec();
        let starts = Self::starts(&table).ok_or_else(invalid)?;
        Ok(Self { table, starts, offset: is_version_1.then_some(offset + 4) })
    }

    fn starts(table: &[u8]) -> Option<Vec<u32>> {
        let (mut reader, mut starts) = (FieldReader(table), Vec::new());
        for _ in 0..u32::from_be_bytes(reader.take().ok()?) {
            starts.push(u32::try_from(table.len() - reader.left()).ok()?);
            reader.prefixed_bytes().ok()?;
        }
        Some(starts)
    }

    fn get(&self, reference: u64) -> Option<&[u8]> {
        let start = match self.offset {
            Some(offset) => usize::try_from(reference.checked_sub(offset)?).ok()?,
            None => *self.starts.get(usize::try_from(reference).ok()?)? as usize,
        };
        FieldReader(self.table.get(start..)?).prefixed_bytes().ok()
    }

    fn pairs(&self, entry: &mut FieldReader<'_>) -> Option<Vec<[&[u8]; 2]>> {
        let count = entry.length(LABELS_MAX).ok()?;
        let mut pairs = Vec::with_capacity(count);
        for _ in 0..count {
            pairs.push([self.get(entry.uvarint().ok()?)?, self.get(entry.uvarint().ok()?)?]);
        }
        Some(pairs)
    }
}

fn labels(pairs: &[[&[u8]; 2]], buffer: &mut Vec<u8>) -> Option<Labels> {
    if pairs.iter().flatten().map(|text| text.len()).sum::<usize>() > LABEL_BYTES_MAX {
        return None;
    }
    let mut texts = Vec::with_capacity(pairs.len());
    for [name, value] in pairs.iter().filter(|[_, value]| !value.is_empty()) {
        texts.push((str::from_utf8(name).ok()?, str::from_utf8(value).ok()?));
    }
    let is_sorted = |texts: &[(&str, &str)]| texts.is_sorted_by(|a, b| a.0 < b.0);
    if !is_sorted(&texts) {
        // Old versions of Prometheus stored labels as they received them.
        texts.sort_unstable();
        texts.dedup();
        is_sorted(&texts).then_some(())?;
    }
    Some(Labels::from_sorted(texts, buffer))
}

fn describe(pairs: &[[&[u8]; 2]]) -> String {
    let start = |text: &[u8]| text[..text.len().min(64)].escape_ascii().to_string();
    let pairs =
        pairs.iter().take(16).map(|[name, value]| format!("{}=\"{}\"", start(name), start(value)));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
}

/// Appends the chunks of a series entry. Differences wrap around where chunks are unordered.
pub(crate) fn read_chunks(
    entry: &mut FieldReader<'_>,
    chunks: &mut Vec<IndexedChunk>,
) -> Option<()> {
    let (mut end_ms, mut reference) = (0_i64, 0_u64);
    for index in 0..entry.length(CHUNKS_MAX).ok()? {
        let start_ms = match index {
            0 => entry.varint().ok()?,
            _ => end_ms.wrapping_add_unsigned(entry.uvarint().ok()?),
        };
        end_ms = start_ms.wrapping_add_unsigned(entry.uvarint().ok()?);
        reference = match index {
            0 => entry.uvarint().ok()?,
            _ => reference.wrapping_add_signed(entry.varint().ok()?),
        };
        chunks.push(IndexedChunk { range: TimeRange::new(start_ms, end_ms), reference });
    }
    Some(())
}
