//! Assembles [`PackedRow`]s from the cells of their columns.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use model::TimestampMs;
use model::block::scale::Scale;

use super::super::error::FileError;
use super::super::reader::TableFile;
use super::super::rows::ROW_NUMBERS_MAX;
use super::deltas::Deltas;
use super::pages::{ColumnCells, is_named};
use super::{PackedRow, PackedTimes, PackedValues};

const COLUMNS: [&str; 10] =
    ["start", "step_ms", "n", "times", "stale", "starts", "mul", "div", "ints", "floats"];

/// The position of `times` in [`COLUMNS`].
const TIMES: usize = 3;

/// The compressed pages of chosen rows.
pub(crate) struct FetchedRows {
    file: Arc<str>,
    /// In the order of [`COLUMNS`].
    columns: Vec<ColumnCells>,
    previous: PreviousTimes,
}

/// The timestamps of the row that was read last.
#[derive(Default)]
struct PreviousTimes {
    times: Option<Arc<PackedTimes>>,
    /// Empty until they are first compared.
    decoded: Vec<TimestampMs>,
}

impl TableFile {
    /// Reads the bytes of ascending rows of the table `raw`.
    pub(crate) async fn fetch_packed(
        &self,
        row_group: usize,
        rows: &[Range<usize>],
    ) -> Result<FetchedRows, FileError> {
        let file = Arc::clone(self.name());
        let mut columns = self.fetch_pages(row_group, &COLUMNS, rows).await?;
        // The column `start` has the first timestamp of each row.
        columns[TIMES].skip_earlier_rows();
        Ok(FetchedRows { file, columns, previous: PreviousTimes::default() })
    }

    /// The average number of samples in a row of the table `raw`.
    pub(crate) fn row_samples(&self, row_group: usize) -> i64 {
        let group = self.file().metadata().row_group(row_group);
        let lists = group.columns().iter();
        let lists = lists.filter(|column| is_named(column, "ints") || is_named(column, "floats"));
        let levels = lists.fold(0_i64, |sum, column| sum.saturating_add(column.num_values()));
        // One of the two lists of a row is null, which counts as a value.
        (levels / group.num_rows().max(1)).max(1) - 1
    }
}

impl FetchedRows {
    /// Reads the next of the chosen rows.
    pub(crate) fn read(&mut self, row: usize) -> Result<PackedRow, FileError> {
        self.seek(row).map_err(|error| FileError::of_reader(&self.file, error))?;
        self.assemble(row).ok_or_else(|| FileError::Foreign {
            file: Arc::clone(&self.file),
            what: format!("the columns of row {row} contradict each other"),
        })
    }

    /// Opens the pages that [`Self::assemble`] reads. A row has only one kind of timestamps and one kind of values.
    fn seek(&mut self, row: usize) -> parquet::errors::Result<()> {
        let [start, step_ms, n, times, stale, starts, mul, div, ints, floats] =
            self.columns.as_mut_slice()
        else {
            return Ok(());
        };
        step_ms.seek(row)?;
        mul.seek(row)?;
        let is_regular = step_ms.has_integer(row);
        if !is_regular {
            times.seek(row)?;
        }
        if is_regular || times.needs_anchor() {
            start.seek(row)?;
        }
        let values = if mul.has_integer(row) { ints } else { floats };
        [n, stale, starts, div, values].into_iter().try_for_each(|it| it.seek(row))
    }

    fn assemble(&mut self, row: usize) -> Option<PackedRow> {
        let [start, step_ms, n, times, stale, starts, mul, div, ints, floats] =
            self.columns.first_chunk_mut()?;
        let count = usize::try_from(n.integer(row)?).ok().filter(|n| *n <= ROW_NUMBERS_MAX)?;
        let times = match step_ms.integer(row) {
            Some(step_ms) => regular(start.integer(row)?, step_ms, count)?,
            None => {
                if times.needs_anchor() {
                    times.anchor(row, start.integer(row)?)?;
                }
                listed(times.integers(row).filter(|it| it.len() == count)?)?
            }
        };
        let values = match mul.integer(row) {
            Some(mul) => {
                let scale = Scale { mul, div: *div.floats(row)?.first()? };
                PackedValues::Integers(scale, ints.integers(row).filter(|it| it.len() == count)?)
            }
            None => PackedValues::Floats(floats.floats(row).filter(|it| it.len() == count)?),
        };
        let (stale, starts_ms) = (stale.integers(row)?, starts.integers(row)?);
        if starts_ms.len() != 0 && starts_ms.len() != count + stale.len() {
            return None;
        }
        let (times, mut stale_ms) = (self.previous.share(times), vec![]);
        stale.append_to(0..stale.len(), &mut stale_ms);
        Some(PackedRow { times, values, stale_ms, starts_ms, summaries: OnceLock::new() })
    }
}

fn regular(first_ms: TimestampMs, step_ms: i64, count: usize) -> Option<PackedTimes> {
    let intervals = i64::try_from(count.saturating_sub(1)).ok()?;
    let last_ms = first_ms.checked_add(step_ms.checked_mul(intervals)?)?;
    let step_ms = if intervals == 0 { 1 } else { step_ms };
    let listed = Deltas::default();
    (step_ms > 0).then_some(PackedTimes {
        count,
        first_ms,
        last_ms,
        step_ms: Some(step_ms),
        listed,
    })
}

fn listed(listed: Deltas) -> Option<PackedTimes> {
    let (count, mut cursor) = (listed.len(), listed.cursor());
    let (last_ms, first_ms) = (cursor.get(count.checked_sub(1)?), cursor.get(0));
    Some(PackedTimes { count, first_ms, last_ms, step_ms: None, listed })
}

impl PreviousTimes {
    /// The previous timestamps if they equal `times`.
    fn share(&mut self, times: PackedTimes) -> Arc<PackedTimes> {
        let outline = |it: &PackedTimes| (it.count, it.first_ms, it.last_ms, it.step_ms);
        if let Some(previous) = self.times.as_ref().filter(|it| outline(it) == outline(&times)) {
            let all = 0..times.listed.len();
            if self.decoded.is_empty() {
                previous.listed.append_to(all.clone(), &mut self.decoded);
            }
            let (mut rest, mut is_same) = (self.decoded.as_slice(), true);
            times
                .listed
                .cursor()
                .visit(all, |it| is_same &= rest.split_off(..it.len()) == Some(it));
            if is_same {
                return Arc::clone(previous);
            }
        }
        self.decoded.clear();
        Arc::clone(self.times.insert(Arc::new(times)))
    }
}
