//! The rows of one series in the tables `5m`, `1h` and `1d`, column by column.
//!
//! A [`Rollup`] takes about a hundred bytes, but most columns of a series are constant, or are not needed by the query. These
//! are stored once, and rollups are assembled only for the windows that a query reads.

use std::ops::Range;
use std::sync::Arc;

use model::rollup::RolledValues;
use model::{Rollup, TimeRange, TimestampMs};
use parquet::basic::Type;
use parquet::errors::{ParquetError, Result as ParquetResult};

use super::super::error::FileError;
use super::super::reader::TableFile;
use super::super::rollups::RollupNumber;
use super::pages::ColumnCells;

/// The columns beside `time`, each after those that its nulls refer to.
const COLUMNS: [Column; 12] = [
    Column::always("stale", Type::BOOLEAN, Null::Zero),
    Column::always("count", Type::INT32, Null::Zero),
    Column::always("first_age_ms", Type::INT32, Null::NoSamples),
    Column::always("last_age_ms", Type::INT32, Null::NoSamples),
    Column::always("first", Type::DOUBLE, Null::NoSamples),
    Column::always("last", Type::DOUBLE, Null::NoSamples),
    Column::optional(RollupNumber::Corrections, Type::DOUBLE, Null::Zero),
    Column::optional(RollupNumber::Resets, Type::INT32, Null::Zero),
    Column::optional(RollupNumber::Changes, Type::INT32, Null::Zero),
    Column::optional(RollupNumber::Sum, Type::DOUBLE, Null::Zero),
    Column::optional(RollupNumber::Min, Type::DOUBLE, Null::SameAs(FIRST)),
    Column::optional(RollupNumber::Max, Type::DOUBLE, Null::SameAs(LAST)),
];

const DAY_MS: i64 = 86_400_000;

// Positions in `COLUMNS`.
const COUNT: usize = 1;
const FIRST: usize = 4;
const LAST: usize = 5;
const CORRECTIONS: usize = 6;

/// The rollups of a series in one file. Its columns were checked against each other, so reading it cannot fail.
#[derive(Debug, Clone)]
pub(crate) struct PackedWindows {
    cells: Arc<WindowCells>,
    /// The position of the series' first row in `cells`.
    first_row: usize,
    len: usize,
    ends: WindowEnds,
    /// Whether several windows can be joined from their counts, the first window and the last one.
    joins_by_ends: bool,
    /// Whether two consecutive windows end more than a day apart.
    may_skip_a_day: bool,
}

/// The cells of the series that were read together.
#[derive(Debug)]
struct WindowCells {
    rows: usize,
    /// Whether a window has no samples.
    has_empty: bool,
    /// In the order of [`COLUMNS`].
    columns: [StoredColumn; COLUMNS.len()],
    /// The integers and the bits of floats of all columns. The first is the 0 of the columns that were not read.
    words: Vec<i64>,
}

/// The compressed pages of chosen rows.
pub(crate) struct FetchedWindows {
    file: Arc<str>,
    /// The column `time`, and then those of `chosen`.
    cells: Vec<ColumnCells>,
    /// The positions in [`COLUMNS`] of the columns that are read.
    chosen: Vec<usize>,
}

#[derive(Debug, Clone)]
enum WindowEnds {
    /// The step is positive.
    Regular {
        first_ms: TimestampMs,
        step_ms: i64,
    },
    Listed(Arc<[TimestampMs]>),
}

/// The place of a column in [`WindowCells::words`].
#[derive(Debug, Clone, Copy, Default)]
struct StoredColumn {
    start: usize,
    /// 0 if all rows share one word, and otherwise all ones, so that reading a cell needs no branch.
    row_mask: usize,
}

struct Column {
    name: &'static str,
    physical_type: Type,
    null: Null,
    /// `None` if every query needs the column.
    number: Option<RollupNumber>,
}

/// The meaning of a null.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Null {
    Zero,
    NoSamples,
    /// The value of the column at this position.
    SameAs(usize),
}

impl Column {
    const fn always(name: &'static str, physical_type: Type, null: Null) -> Self {
        Self { name, physical_type, null, number: None }
    }

    const fn optional(number: RollupNumber, physical_type: Type, null: Null) -> Self {
        Self { name: number.column(), physical_type, null, number: Some(number) }
    }
}

impl TableFile {
    /// Reads the bytes of ascending rows of a table of rollups. Numbers that are not `needed` will be 0.
    pub(crate) async fn fetch_windows(
        &self,
        row_group: usize,
        rows: &[Range<usize>],
        needed: &[RollupNumber],
    ) -> Result<FetchedWindows, FileError> {
        let is_needed = |at: &usize| COLUMNS[*at].number.is_none_or(|it| needed.contains(&it));
        let chosen: Vec<usize> = (0..COLUMNS.len()).filter(is_needed).collect();
        let mut names = vec!["time"];
        names.extend(chosen.iter().map(|at| COLUMNS[*at].name));
        let cells = self.fetch_pages(row_group, &names, rows).await?;
        Ok(FetchedWindows { file: Arc::clone(self.name()), cells, chosen })
    }
}

impl FetchedWindows {
    /// Reads the next of the chosen ranges, which has the rows of one series.
    pub(crate) fn read(&mut self, rows: Range<usize>) -> Result<PackedWindows, FileError> {
        Ok(self.read_together(&[rows])?.swap_remove(0))
    }

    /// As [`Self::read`] for several series, which share their memory. That is faster if each has few rows.
    pub(crate) fn read_together(
        &mut self,
        series: &[Range<usize>],
    ) -> Result<Vec<PackedWindows>, FileError> {
        self.decode(series).map_err(|error| FileError::of_reader(&self.file, error))
    }

    fn decode(&mut self, series: &[Range<usize>]) -> ParquetResult<Vec<PackedWindows>> {
        let mut ends_ms = vec![0; series.iter().map(Range::len).sum()];
        if series.is_empty() {
            return Ok(Vec::new());
        }
        let defined = read_series(&mut self.cells[0], series, Type::INT64, &mut ends_ms)?;
        if defined == 0 || defined < ends_ms.len() {
            return Err(contradiction(&series[0]));
        }
        let cells = Arc::new(self.decode_cells(series, ends_ms.len())?);
        let mut all = Vec::with_capacity(series.len());
        let mut first_row = 0;
        for rows in series {
            let len = rows.len();
            let ends =
                WindowEnds::of(&ends_ms[first_row..][..len]).ok_or_else(|| contradiction(rows))?;
            let joins_by_ends = !cells.has_empty
                && match self.chosen.last().copied() {
                    Some(LAST) => true,
                    Some(CORRECTIONS) => !cells.has_reset(first_row..first_row + len),
                    _ => false,
                };
            let may_skip_a_day = ends.may_skip_a_day();
            all.push(PackedWindows {
                cells: Arc::clone(&cells),
                first_row,
                len,
                ends,
                joins_by_ends,
                may_skip_a_day,
            });
            first_row += len;
        }
        Ok(all)
    }

    /// Decodes the columns beside `time` of series with `len` rows in total.
    fn decode_cells(&mut self, series: &[Range<usize>], len: usize) -> ParquetResult<WindowCells> {
        let mut words = Vec::with_capacity(1 + len * self.chosen.len());
        words.push(0);
        let mut columns = [StoredColumn::default(); COLUMNS.len()];
        let mut rows_with_samples = 0;
        for (at, cells) in self.chosen.iter().copied().zip(&mut self.cells[1..]) {
            let Column { physical_type, null, .. } = COLUMNS[at];
            let start = words.len();
            match null {
                Null::SameAs(other) => columns[other].repeat(len, &mut words),
                Null::Zero | Null::NoSamples => words.resize(start + len, 0),
            }
            let own = &mut words[start..];
            let defined = read_series(cells, series, physical_type, own)?;
            if at == COUNT {
                rows_with_samples = own.iter().filter(|count| **count != 0).count();
            }
            let varying_bits = own.iter().fold(0, |bits, word| bits | (word ^ own[0]));
            let has_negative = physical_type == Type::INT32 && (own[0] | varying_bits) < 0;
            if has_negative || (null == Null::NoSamples && defined != rows_with_samples) {
                return Err(contradiction(&series[0]));
            }
            columns[at] = StoredColumn { start, row_mask: usize::MAX };
            if varying_bits == 0 {
                columns[at].row_mask = 0;
                words.truncate(start + 1);
            }
        }
        let has_empty = rows_with_samples < len;
        if series.len() == 1 {
            // A single series may be cached. Shrinking in place need not release the spare capacity, but a copy does.
            words = words.as_slice().into();
        }
        Ok(WindowCells { rows: len, has_empty, columns, words })
    }
}

/// Reads the rows of all `series` into `words`, adjacent ones at once. Returns the number of rows that are not null.
fn read_series(
    cells: &mut ColumnCells,
    series: &[Range<usize>],
    physical_type: Type,
    words: &mut [i64],
) -> ParquetResult<usize> {
    let mut filled = 0;
    let mut defined = 0;
    for run in series.chunk_by(|rows, next| rows.end == next.start) {
        let rows = run[0].start..run[run.len() - 1].end;
        defined +=
            cells.read_words(rows.start, physical_type, &mut words[filled..][..rows.len()])?;
        filled += rows.len();
    }
    Ok(defined)
}

fn contradiction(rows: &Range<usize>) -> ParquetError {
    ParquetError::General(format!(
        "the columns of the rows from {} on contradict each other",
        rows.start
    ))
}

impl WindowCells {
    #[inline]
    fn word(&self, column: StoredColumn, row: usize) -> i64 {
        self.words[column.start.wrapping_add(row & column.row_mask)]
    }

    /// Whether the value falls within one of these windows, or between two.
    fn has_reset(&self, rows: Range<usize>) -> bool {
        let word = |column: usize, row| self.word(self.columns[column], row);
        let float = |column, row| f64::from_bits(word(column, row).cast_unsigned());
        rows.clone().any(|row| word(CORRECTIONS, row) != 0)
            || rows.skip(1).any(|row| float(FIRST, row) < float(LAST, row - 1))
    }
}

impl StoredColumn {
    /// Appends a copy of the column with a word for each of its `rows`.
    fn repeat(self, rows: usize, words: &mut Vec<i64>) {
        if self.row_mask == 0 {
            words.resize(words.len() + rows, words[self.start]);
        } else {
            words.extend_from_within(self.start..self.start + rows);
        }
    }
}

impl WindowEnds {
    fn may_skip_a_day(&self) -> bool {
        match self {
            Self::Regular { step_ms, .. } => *step_ms > DAY_MS,
            Self::Listed(ends_ms) => {
                ends_ms.windows(2).any(|it| it[1].saturating_sub(it[0]) > DAY_MS)
            }
        }
    }

    /// `None` if there are no timestamps, or if they do not ascend.
    fn of(ends_ms: &[TimestampMs]) -> Option<Self> {
        let first_ms = *ends_ms.first()?;
        let step_ms = ends_ms.get(1).map_or(1, |second_ms| second_ms.saturating_sub(first_ms));
        let is_step = |pair: &[TimestampMs]| pair[0].checked_add(step_ms) == Some(pair[1]);
        if step_ms > 0 && ends_ms.windows(2).all(is_step) {
            return Some(Self::Regular { first_ms, step_ms });
        }
        ends_ms.is_sorted().then(|| Self::Listed(ends_ms.into()))
    }
}

impl PackedWindows {
    pub(crate) fn memory_bytes(&self) -> usize {
        let ends = match &self.ends {
            WindowEnds::Regular { .. } => 0,
            WindowEnds::Listed(ends_ms) => size_of_val(&**ends_ms),
        };
        let cells = size_of::<WindowCells>() + self.cells.words.capacity() * size_of::<i64>();
        size_of::<Self>() + ends + cells * self.len / self.cells.rows
    }

    /// The number of windows that end in one of the ascending `stretches`.
    pub(crate) fn count_in(&self, stretches: &[TimeRange]) -> usize {
        let runs = self.overlapping(stretches).chunk_by(|a, b| a.end_ms + 1 == b.start_ms);
        let ranges = runs.map(|run| TimeRange::new(run[0].start_ms, run[run.len() - 1].end_ms));
        ranges.map(|range| self.rows_of(range).len()).sum()
    }

    /// Appends the rollups of the windows that end in one of the ascending `stretches`.
    pub(crate) fn append_to<R: From<Rollup>>(
        &self,
        stretches: &[TimeRange],
        all: &mut RolledValues<R>,
    ) {
        for rows in self.rows_in(stretches) {
            all.ends_ms.extend(rows.clone().map(|row| self.end_ms(row)));
            all.rollups.extend(rows.map(|row| R::from(self.rollup(row))));
        }
    }

    /// As [`Self::append_to`], with one rollup for all windows of a stretch, unless the series lacks a day.
    pub(crate) fn append_joined<R: From<Rollup>>(
        &self,
        stretches: &[TimeRange],
        all: &mut RolledValues<R>,
    ) {
        // Only one file of a tier has a series' day, so the rollups of another file can lie between these only on a missing day.
        if self.may_skip_a_day {
            return self.append_to(stretches, all);
        }
        for rows in self.rows_in(stretches).filter(|rows| !rows.is_empty()) {
            all.ends_ms.push(self.end_ms(rows.end - 1));
            all.rollups.push(self.joined(rows).into());
        }
    }

    /// The rollup of one or more rows.
    #[inline]
    fn joined(&self, rows: Range<usize>) -> Rollup {
        let oldest = self.rollup(rows.start);
        if !self.joins_by_ends || rows.len() == 1 {
            return (rows.start + 1..rows.end).fold(oldest, |all, row| all.then(&self.rollup(row)));
        }
        let Rollup { last_ms, last, is_stale, .. } = self.rollup(rows.end - 1);
        let count = match self.cells.columns[COUNT] {
            StoredColumn { row_mask: 0, .. } => oldest.count * rows.len() as u64,
            StoredColumn { start, .. } => {
                self.cells.words[start + self.first_row..][rows].iter().sum::<i64>().cast_unsigned()
            }
        };
        Rollup { count, last_ms, last, is_stale, ..oldest }
    }

    /// The stretches that overlap the ends of the windows.
    fn overlapping<'a>(&self, stretches: &'a [TimeRange]) -> &'a [TimeRange] {
        let first_ms = self.end_ms(0);
        let last_ms = self.end_ms(self.len - 1);
        let later = &stretches[stretches.partition_point(|stretch| stretch.end_ms < first_ms)..];
        &later[..later.partition_point(|stretch| stretch.start_ms <= last_ms)]
    }

    fn rows_in(&self, stretches: &[TimeRange]) -> impl Iterator<Item = Range<usize>> {
        self.overlapping(stretches).iter().map(|stretch| self.rows_of(*stretch))
    }

    #[inline]
    fn rows_of(&self, range: TimeRange) -> Range<usize> {
        let start = range.start_ms.checked_sub(1).map_or(0, |t| self.count_until(t));
        start..self.count_until(range.end_ms)
    }

    /// The number of windows that end at `t` or before.
    #[inline]
    fn count_until(&self, t: TimestampMs) -> usize {
        match &self.ends {
            WindowEnds::Regular { first_ms, .. } if t < *first_ms => 0,
            WindowEnds::Regular { first_ms, step_ms } => {
                let last = t.abs_diff(*first_ms) / step_ms.unsigned_abs();
                usize::try_from(last).unwrap_or(usize::MAX).min(self.len - 1) + 1
            }
            WindowEnds::Listed(ends_ms) => ends_ms.partition_point(|end_ms| *end_ms <= t),
        }
    }

    #[inline]
    fn end_ms(&self, row: usize) -> TimestampMs {
        match &self.ends {
            // The result is known to fit.
            WindowEnds::Regular { first_ms, step_ms } => {
                first_ms.wrapping_add(step_ms.wrapping_mul(row as i64))
            }
            WindowEnds::Listed(ends_ms) => ends_ms[row],
        }
    }

    #[inline(always)] // As a call, it writes each rollup twice.
    fn rollup(&self, row: usize) -> Rollup {
        let position = self.first_row + row;
        let word = |it: &StoredColumn| self.cells.word(*it, position);
        let float = |column| f64::from_bits(word(column).cast_unsigned());
        let [stale, count, first_age_ms, last_age_ms, first, last, optional @ ..] =
            &self.cells.columns;
        let [corrections, resets, changes, sum, min, max] = optional;
        let is_stale = word(stale) != 0;
        let count = word(count).cast_unsigned();
        if count == 0 {
            return Rollup { is_stale, ..Rollup::EMPTY };
        }
        let end_ms = self.end_ms(row);
        Rollup {
            count,
            first_ms: end_ms.saturating_sub(word(first_age_ms)),
            last_ms: end_ms.saturating_sub(word(last_age_ms)),
            first: float(first),
            last: float(last),
            sum: float(sum),
            min: float(min),
            max: float(max),
            corrections: float(corrections),
            resets: word(resets).cast_unsigned(),
            changes: word(changes).cast_unsigned(),
            is_stale,
        }
    }
}
