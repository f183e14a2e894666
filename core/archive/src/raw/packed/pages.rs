//! Reads the pages of one column that contain chosen rows. The Parquet library parses their headers.
//!
//! Every cell is treated as a list: a null has no numbers, and a single number is a list of one.

use std::cell::RefCell;
use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, Type};
use parquet::column::page::{Page, PageReader as _};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::page_index::offset_index::PageLocation;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;
use zstd::zstd_safe::{DCtx, get_frame_content_size};

use super::super::error::FileError;
use super::super::reader::TableFile;
use super::deltas::Deltas;
use super::levels::{MaxLevels, RowLayout};

/// The largest decompressed page that Parquet's header can describe.
const PAGE_BYTES_MAX: usize = i32::MAX as usize;

thread_local! {
    /// The Parquet library creates a context for each column, which takes longer than decompressing a page.
    static ZSTD: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// The pages of a column that have to be fetched.
struct ChosenPages<'a> {
    column: &'a ColumnChunkMetaData,
    locations: Vec<PageLocation>,
    /// For each page, from its first row to the last chosen one.
    rows: Vec<Range<usize>>,
}

/// Reads the cells of the chosen rows, in ascending order. One page is decompressed at a time.
pub(super) struct ColumnCells {
    column: ColumnDescPtr,
    pages: SerializedPageReader<FetchedPages>,
    /// Whether `pages` are still compressed with zstd.
    is_zstd: bool,
    later_rows: IntoIter<Range<usize>>,
    page: OpenPage,
    /// See [`Self::skip_earlier_rows`].
    skips_earlier_rows: bool,
}

#[derive(Default)]
struct OpenPage {
    rows: Range<usize>,
    layout: RowLayout,
    numbers: PageNumbers,
    /// Whether the page's integers are only right relative to each other, because those of earlier rows were not added up.
    needs_anchor: bool,
}

/// The encoded numbers of a page. It has at least as many as its layout refers to.
enum PageNumbers {
    Deltas(Deltas),
    /// The first bytes of all floats, then the second ones, and so on.
    SplitFloats(Bytes),
    /// Integers of four bytes.
    PlainIntegers(Bytes),
    /// One bit each.
    Booleans(Bytes),
}

/// Pages by their ascending offsets in the file.
struct FetchedPages(Vec<(u64, Bytes)>);

impl TableFile {
    /// Reads the bytes of the pages in which the columns `names` have some ascending `rows`.
    pub(super) async fn fetch_pages(
        &self,
        row_group: usize,
        names: &[&str],
        rows: &[Range<usize>],
    ) -> Result<Vec<ColumnCells>, FileError> {
        let mut chosen = Vec::with_capacity(names.len());
        for name in names {
            let pages = ChosenPages::new(self.file().metadata(), row_group, name, rows);
            chosen.push(pages.ok_or_else(|| FileError::Foreign {
                file: Arc::clone(self.name()),
                what: format!("its column {name} is missing or has no page index"),
            })?);
        }
        let ranges: Vec<_> = chosen.iter().flat_map(ChosenPages::ranges).collect();
        let mut fetched = self.file().read(&ranges).await?.into_iter();
        let columns: Result<_> = chosen.into_iter().map(|it| it.open(&mut fetched)).collect();
        columns.map_err(|error| FileError::of_reader(self.name(), error))
    }
}

impl<'a> ChosenPages<'a> {
    /// The pages of the column `name` with ascending `rows`; `None` if the row group has no such column.
    fn new(
        metadata: &'a ParquetMetaData,
        row_group: usize,
        name: &str,
        rows: &[Range<usize>],
    ) -> Option<Self> {
        let columns = metadata.row_groups().get(row_group)?.columns();
        let leaf = columns.iter().rposition(|column| is_named(column, name))?;
        let index = metadata.page_index_for_row_group(row_group);
        let all = index.page_locations(leaf)?;
        let first_row = |page: &PageLocation| usize::try_from(page.first_row_index).unwrap_or(0);
        let mut chosen = Self { column: &columns[leaf], locations: vec![], rows: vec![] };
        let mut page_end = 0;
        for mut rows in rows.iter().cloned() {
            while !rows.is_empty() {
                if rows.start >= page_end {
                    let next = all.partition_point(|page| first_row(page) <= rows.start);
                    let page = &all[next.checked_sub(1)?];
                    page_end = all.get(next).map_or(usize::MAX, first_row).max(rows.start + 1);
                    chosen.locations.push(page.clone());
                    chosen.rows.push(first_row(page)..page_end);
                }
                rows.start = rows.end.min(page_end);
                chosen.rows.last_mut()?.end = rows.start;
            }
        }
        Some(chosen)
    }

    /// Where they are in the file.
    fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.locations.iter().map(|page| {
            let start = page.offset.cast_unsigned();
            start..start.saturating_add(page.compressed_page_size.cast_unsigned().into())
        })
    }

    /// Takes the bytes of its ranges from `fetched`.
    fn open(self, fetched: &mut impl Iterator<Item = Bytes>) -> Result<ColumnCells> {
        let bytes = FetchedPages(self.ranges().map(|range| range.start).zip(fetched).collect());
        let compression = self.column.compression();
        let is_zstd = matches!(compression, Compression::ZSTD(_));
        // The library takes anything before the first page for a dictionary.
        let chunk = ColumnChunkMetaData::builder(self.column.column_descr_ptr())
            .set_compression(if is_zstd { Compression::UNCOMPRESSED } else { compression })
            .set_data_page_offset(self.locations.first().map_or(0, |page| page.offset))
            .build()?;
        let rows = self.rows.last().map_or(0, |rows| rows.end);
        Ok(ColumnCells {
            column: self.column.column_descr_ptr(),
            pages: SerializedPageReader::new(Arc::new(bytes), &chunk, rows, Some(self.locations))?,
            is_zstd,
            later_rows: self.rows.into_iter(),
            page: OpenPage::default(),
            skips_earlier_rows: false,
        })
    }
}

/// Whether a leaf belongs to the column `name`.
pub(super) fn is_named(column: &ColumnChunkMetaData, name: &str) -> bool {
    column.column_path().parts().first().is_some_and(|root| root == name)
}

impl ColumnCells {
    /// Leaves out the differences of the rows before the first one that is read of a page. The caller must know each row's
    /// first integer, and pass it to [`Self::anchor`] when [`Self::needs_anchor`].
    pub(super) const fn skip_earlier_rows(&mut self) {
        self.skips_earlier_rows = true;
    }

    pub(super) const fn needs_anchor(&self) -> bool {
        self.page.needs_anchor
    }

    /// Corrects the open page by the `first` integer of a row; `None` if the row is empty.
    pub(super) fn anchor(&mut self, row: usize, first: i64) -> Option<()> {
        let position = self.positions(row).next()?;
        let PageNumbers::Deltas(integers) = &mut self.page.numbers else { return None };
        integers.anchor(position, first);
        self.page.needs_anchor = false;
        Some(())
    }

    /// Moves on to the page with the next chosen row. Pages before it are not decompressed.
    pub(super) fn seek(&mut self, row: usize) -> Result<()> {
        while self.later_rows.as_slice().first().is_some_and(|rows| rows.end <= row) {
            self.later_rows.next();
            self.pages.skip_next_page()?;
        }
        while !self.page.rows.contains(&row) {
            let next = self.pages.get_next_page()?.zip(self.later_rows.next());
            self.page =
                next.and_then(|(page, rows)| self.parse(page, rows, row)).ok_or_else(|| {
                    let column = self.column.path();
                    ParquetError::General(format!(
                        "the page of {column} with row {row} is malformed"
                    ))
                })?;
        }
        Ok(())
    }

    /// The integers of a row; `None` if they are not encoded as differences.
    pub(super) fn integers(&self, row: usize) -> Option<Deltas> {
        let PageNumbers::Deltas(integers) = &self.page.numbers else { return None };
        Some(integers.slice(self.positions(row)))
    }

    /// Whether a row has exactly one integer.
    pub(super) fn has_integer(&self, row: usize) -> bool {
        self.positions(row).len() == 1 && !matches!(self.page.numbers, PageNumbers::SplitFloats(_))
    }

    /// The only integer of a row.
    pub(super) fn integer(&self, row: usize) -> Option<i64> {
        let mut word = [0];
        self.has_integer(row).then(|| self.decode(self.positions(row).start, &mut word))?;
        Some(word[0])
    }

    /// The floats of a row; `None` if it has integers.
    pub(super) fn floats(&self, row: usize) -> Option<Vec<f64>> {
        let PageNumbers::SplitFloats(floats) = &self.page.numbers else { return None };
        let positions = self.positions(row);
        let mut words = vec![0; positions.len()];
        join_bytes(floats, positions.start, &mut words);
        Some(words.into_iter().map(|word| f64::from_bits(word.cast_unsigned())).collect())
    }

    /// Reads the next chosen rows of a column of single numbers, one into each of `words`: an integer, or the bits of a float.
    /// A null leaves its word unchanged. Returns the number of rows that are not null.
    pub(super) fn read_words(
        &mut self,
        first_row: usize,
        expected: Type,
        words: &mut [i64],
    ) -> Result<usize> {
        if self.column.physical_type() != expected || self.column.max_rep_level() > 0 {
            let column = self.column.path();
            return Err(ParquetError::General(format!("its column {column} has the wrong type")));
        }
        let mut rows = first_row..first_row + words.len();
        let mut defined = 0;
        while !rows.is_empty() {
            self.seek(rows.start)?;
            let page_start = self.page.rows.start;
            let end = rows.end.min(self.page.rows.end);
            for run in self.page.layout.defined_in(rows.start - page_start..end - page_start) {
                let start = page_start + run.rows.start - first_row;
                self.decode(run.position, &mut words[start..start + run.rows.len()]);
                defined += run.rows.len();
            }
            rows.start = end;
        }
        Ok(defined)
    }

    /// Fills `words` with the numbers of the open page from `position` on.
    fn decode(&self, position: usize, words: &mut [i64]) {
        let positions = position..position + words.len();
        match &self.page.numbers {
            PageNumbers::Deltas(integers) => {
                let mut filled = 0;
                integers.cursor().visit(positions, |decoded| {
                    words[filled..filled + decoded.len()].copy_from_slice(decoded);
                    filled += decoded.len();
                });
                // Differences wrap at the width of the column's type.
                if self.column.physical_type() == Type::INT32 {
                    words.iter_mut().for_each(|word| *word = *word << 32 >> 32);
                }
            }
            PageNumbers::SplitFloats(floats) => join_bytes(floats, position, words),
            PageNumbers::PlainIntegers(integers) => {
                for (word, bytes) in words.iter_mut().zip(&integers.as_chunks().0[positions]) {
                    *word = i32::from_le_bytes(*bytes).into();
                }
            }
            PageNumbers::Booleans(bits) => {
                for (word, at) in words.iter_mut().zip(positions) {
                    *word = i64::from(bits[at / 8] >> (at % 8) & 1);
                }
            }
        }
    }

    fn positions(&self, row: usize) -> Range<usize> {
        self.page.layout.positions(row - self.page.rows.start)
    }

    /// Opens a page with these `rows`, of which `row` is read first.
    fn parse(&self, page: Page, rows: Range<usize>, row: usize) -> Option<OpenPage> {
        let Page::DataPage { buf, num_values, encoding, .. } = page else { return None };
        let page = if self.is_zstd { decompress(&buf)? } else { buf };
        let max = MaxLevels {
            repetition: u8::try_from(self.column.max_rep_level()).ok()?,
            definition: u8::try_from(self.column.max_def_level()).ok()?,
        };
        let mut rest = &page[..];
        let layout = RowLayout::take(&mut rest, max, num_values as usize, rows.len())?;
        let count = layout.numbers();
        let skips = self.skips_earlier_rows && rows.contains(&row);
        let unread = if skips { layout.positions(row - rows.start).start } else { 0 };
        let of_bits = |bits: usize| (count * bits <= rest.len() * 8).then(|| page.slice_ref(rest));
        let numbers = match (encoding, self.column.physical_type()) {
            (Encoding::DELTA_BINARY_PACKED, Type::INT32 | Type::INT64) => {
                PageNumbers::Deltas(Deltas::parse(rest, unread, count)?)
            }
            (Encoding::BYTE_STREAM_SPLIT, Type::DOUBLE) => PageNumbers::SplitFloats(of_bits(64)?),
            (Encoding::PLAIN, Type::INT32) => PageNumbers::PlainIntegers(of_bits(32)?),
            (Encoding::PLAIN, Type::BOOLEAN) => PageNumbers::Booleans(of_bits(1)?),
            _ => return None,
        };
        Some(OpenPage { rows, layout, numbers, needs_anchor: unread > 0 })
    }
}

impl Default for PageNumbers {
    fn default() -> Self {
        Self::Deltas(Deltas::default())
    }
}

/// Fills `words` with the bits of [`PageNumbers::SplitFloats`] from `position` on.
fn join_bytes(floats: &[u8], position: usize, words: &mut [i64]) {
    let all = floats.len() / size_of::<f64>();
    words.fill(0);
    for byte in (0..size_of::<f64>()).step_by(4) {
        let stream = |next: usize| floats[(byte + next) * all + position..].iter();
        let bytes = stream(0).zip(stream(1)).zip(stream(2).zip(stream(3)));
        for (word, ((a, b), (c, d))) in words.iter_mut().zip(bytes) {
            *word |= i64::from(u32::from_le_bytes([*a, *b, *c, *d])) << (8 * byte);
        }
    }
}

/// Decompresses a page; `None` if it is malformed.
fn decompress(page: &[u8]) -> Option<Bytes> {
    let length = usize::try_from(get_frame_content_size(page).ok()??).ok()?;
    let mut decompressed = (length <= PAGE_BYTES_MAX).then(|| Vec::with_capacity(length))?;
    ZSTD.with_borrow_mut(|context| context.decompress(&mut decompressed, page)).ok()?;
    Some(decompressed.into())
}

impl Length for FetchedPages {
    fn len(&self) -> u64 {
        self.0.last().map_or(0, |(offset, page)| offset + page.len() as u64)
    }
}

impl ChunkReader for FetchedPages {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let found = self.0.binary_search_by_key(&start, |(offset, _)| *offset);
        let missing = |_| ParquetError::General(format!("no page starts at byte {start}"));
        Ok(Cursor::new(self.0[found.map_err(missing)?].1.clone()))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut page = self.get_read(start)?.into_inner();
        page.truncate(length);
        Ok(page)
    }
}
