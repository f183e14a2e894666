//! Reads the pages of one column that contain chosen rows. The Parquet library parses their headers and decompresses them.
//!
//! Every cell is treated as a list: a null has no numbers, and a single number is a list of one.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use model::varint::take_uvarint;
use parquet::basic::{Encoding, Type};
use parquet::column::page::{Page, PageReader as _};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::page_index::offset_index::PageLocation;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;

use super::deltas::Deltas;

/// The pages of a column that have to be fetched.
pub(super) struct ChosenPages<'a> {
    column: &'a ColumnChunkMetaData,
    locations: Vec<PageLocation>,
    /// For each page, from its first row to the last chosen one.
    rows: Vec<Range<usize>>,
}

/// Reads the cells of the chosen rows, in ascending order. One page is decompressed at a time.
pub(super) struct ColumnCells {
    column: ColumnDescPtr,
    pages: SerializedPageReader<FetchedPages>,
    later_rows: IntoIter<Range<usize>>,
    page: OpenPage,
}

#[derive(Default)]
struct OpenPage {
    rows: Range<usize>,
    /// Where the numbers of each row start, and where those of the last one end.
    bounds: Vec<usize>,
    integers: Deltas,
    /// The first bytes of all floats, then the second ones, and so on.
    floats: Bytes,
}

/// Pages by their ascending offsets in the file.
struct FetchedPages(Vec<(u64, Bytes)>);

/// Equal repetition or definition levels.
#[derive(Clone, Copy)]
struct LevelRun {
    level: u8,
    count: usize,
}

impl<'a> ChosenPages<'a> {
    /// The pages of the column `name` with ascending `rows`; `None` if the row group has no such column.
    pub(super) fn new(
        metadata: &'a ParquetMetaData,
        row_group: usize,
        name: &str,
        mut rows: &[usize],
    ) -> Option<Self> {
        let columns = metadata.row_groups().get(row_group)?.columns();
        let leaf = columns.iter().rposition(|column| is_named(column, name))?;
        let index = metadata.page_index_for_row_group(row_group);
        let all = index.page_locations(leaf)?;
        let first_row = |page: &PageLocation| usize::try_from(page.first_row_index).unwrap_or(0);
        let mut chosen = Self { column: &columns[leaf], locations: vec![], rows: vec![] };
        while let Some(row) = rows.first() {
            let page = all.partition_point(|page| first_row(page) <= *row).checked_sub(1)?;
            let end = all.get(page + 1).map_or(usize::MAX, first_row);
            let last = rows.split_off(..rows.partition_point(|row| *row < end))?.last()?;
            chosen.locations.push(all[page].clone());
            chosen.rows.push(first_row(&all[page])..last + 1);
        }
        Some(chosen)
    }

    /// Where they are in the file.
    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.locations.iter().map(|page| {
            let start = page.offset.cast_unsigned();
            start..start.saturating_add(page.compressed_page_size.cast_unsigned().into())
        })
    }

    /// Takes the bytes of its ranges from `fetched`.
    pub(super) fn open(self, fetched: &mut impl Iterator<Item = Bytes>) -> Result<ColumnCells> {
        let bytes = FetchedPages(self.ranges().map(|range| range.start).zip(fetched).collect());
        // The library takes anything before the first page for a dictionary.
        let chunk = ColumnChunkMetaData::builder(self.column.column_descr_ptr())
            .set_compression(self.column.compression())
            .set_data_page_offset(self.locations.first().map_or(0, |page| page.offset))
            .build()?;
        let rows = self.rows.last().map_or(0, |rows| rows.end);
        Ok(ColumnCells {
            column: self.column.column_descr_ptr(),
            pages: SerializedPageReader::new(Arc::new(bytes), &chunk, rows, Some(self.locations))?,
            later_rows: self.rows.into_iter(),
            page: OpenPage::default(),
        })
    }
}

/// Whether a leaf belongs to the column `name`.
pub(super) fn is_named(column: &ColumnChunkMetaData, name: &str) -> bool {
    column.column_path().parts().first().is_some_and(|root| root == name)
}

impl ColumnCells {
    /// Moves on to the page with the next chosen row. Pages before it are not decompressed.
    pub(super) fn seek(&mut self, row: usize) -> Result<()> {
        while self.later_rows.as_slice().first().is_some_and(|rows| rows.end <= row) {
            self.later_rows.next();
            self.pages.skip_next_page()?;
        }
        while !self.page.rows.contains(&row) {
            let next = self.pages.get_next_page()?.zip(self.later_rows.next());
            self.page = next.and_then(|(page, rows)| self.parse(page, rows)).ok_or_else(|| {
                let column = self.column.path();
                ParquetError::General(format!("the page of {column} with row {row} is malformed"))
            })?;
        }
        Ok(())
    }

    /// The integers of a row; `None` if it has floats.
    pub(super) fn integers(&self, row: usize) -> Option<Deltas> {
        let (positions, integers) = (self.positions(row), &self.page.integers);
        (positions.end <= integers.len()).then(|| integers.slice(positions))
    }

    /// Whether a row has exactly one integer.
    pub(super) fn has_integer(&self, row: usize) -> bool {
        let positions = self.positions(row);
        positions.len() == 1 && positions.end <= self.page.integers.len()
    }

    /// The only integer of a row.
    pub(super) fn integer(&self, row: usize) -> Option<i64> {
        let (positions, integers) = (self.positions(row), &self.page.integers);
        let integer = self.has_integer(row).then(|| integers.cursor().get(positions.start))?;
        // Differences wrap at the width of the column's type.
        Some(if self.column.physical_type() == Type::INT32 { integer << 32 >> 32 } else { integer })
    }

    /// The floats of a row; `None` if it has integers.
    pub(super) fn floats(&self, row: usize) -> Option<Vec<f64>> {
        let (positions, floats) = (self.positions(row), &self.page.floats);
        let (all, count) = (floats.len() / size_of::<f64>(), positions.len());
        (positions.end <= all).then(|| {
            let stream = |byte: usize| &floats[byte * all + positions.start..][..count];
            let [a, b, c, d, e, f, g, h] = std::array::from_fn(stream);
            let bytes = (0..count).map(|i| [a[i], b[i], c[i], d[i], e[i], f[i], g[i], h[i]]);
            bytes.map(f64::from_le_bytes).collect()
        })
    }

    fn positions(&self, row: usize) -> Range<usize> {
        let at = row - self.page.rows.start;
        self.page.bounds[at]..self.page.bounds[at + 1]
    }

    fn parse(&self, page: Page, rows: Range<usize>) -> Option<OpenPage> {
        let Page::DataPage { buf, num_values, encoding, .. } = page else { return None };
        let (mut rest, levels) = (&buf[..], num_values as usize);
        let defined = u8::try_from(self.column.max_def_level()).ok()?;
        let repeated = u8::try_from(self.column.max_rep_level()).ok()?;
        let repetitions = take_levels(&mut rest, repeated, levels)?;
        let definitions = take_levels(&mut rest, defined, levels)?;
        let bounds = row_bounds(&repetitions, &definitions, defined, rows.len());
        let numbers = *bounds.get(rows.len())?;
        let page = OpenPage { rows, bounds, ..OpenPage::default() };
        match (encoding, self.column.physical_type()) {
            (Encoding::DELTA_BINARY_PACKED, _) => {
                Some(OpenPage { integers: Deltas::parse(rest, numbers)?, ..page })
            }
            (Encoding::BYTE_STREAM_SPLIT, Type::DOUBLE) => {
                Some(OpenPage { floats: buf.slice_ref(rest), ..page })
            }
            _ => None,
        }
    }
}

/// Reads `count` levels up to `max` in Parquet's hybrid of runs and bit-packed groups.
fn take_levels(page: &mut &[u8], max: u8, mut count: usize) -> Option<Vec<LevelRun>> {
    let width = match max {
        0 => return Some(vec![LevelRun { level: 0, count }]),
        1 => 1,
        2 | 3 => 2,
        _ => return None,
    };
    let length = u32::from_le_bytes(page.split_off(..4)?.try_into().ok()?);
    let (mut bytes, mut runs) = (page.split_off(..length as usize)?, Vec::<LevelRun>::new());
    while count > 0 {
        let header = usize::try_from(take_uvarint(&mut bytes)?).ok()?;
        let mut push = |level: u8, repeats: usize| {
            let repeats = repeats.min(count);
            count -= repeats;
            match runs.last_mut() {
                Some(run) if run.level == level => run.count += repeats,
                _ => runs.push(LevelRun { level, count: repeats }),
            }
        };
        if header & 1 == 0 {
            push(*bytes.split_off_first()?, header >> 1);
            continue;
        }
        for byte in bytes.split_off(..((header >> 1) * width).min(bytes.len()))? {
            (0..8).step_by(width).for_each(|bit| push(byte >> bit & ((1 << width) - 1), 1));
        }
    }
    Some(runs)
}

/// As [`OpenPage::bounds`], for at most the first `rows`. A row starts at repetition level 0, and has a number for each
/// definition level that equals `defined`.
fn row_bounds(
    repetitions: &[LevelRun],
    definitions: &[LevelRun],
    defined: u8,
    rows: usize,
) -> Vec<usize> {
    let (mut bounds, mut levels) = (vec![], 0);
    for run in repetitions {
        if run.level == 0 {
            bounds.extend((levels..levels + run.count).take(rows + 1 - bounds.len()));
        }
        levels += run.count;
    }
    bounds.push(levels);
    let (mut runs, mut levels, mut numbers) = (definitions.iter().peekable(), 0, 0);
    for bound in &mut bounds {
        while let Some(run) = runs.next_if(|run| levels + run.count <= *bound) {
            levels += run.count;
            numbers += if run.level == defined { run.count } else { 0 };
        }
        let is_defined = runs.peek().is_some_and(|run| run.level == defined);
        *bound = numbers + if is_defined { *bound - levels } else { 0 };
    }
    bounds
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
