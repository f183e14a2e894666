//! The series of a shipment in their order, within bounded memory.
//!
//! With churn, a day has many more series than memory could hold the labels of. So one pass over the head writes them to a
//! [temporary file](run_file) in sorted runs, which are then merged. Keeping only their refs would need no file, but the merge
//! would read an evicted page for nearly every series.
//!
//! Shipping is what frees a full disk, so it must not depend on the file. Without room there, a pass keeps the least series
//! that fit, and leaves the others to the next pass.

mod run_file;

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::path::PathBuf;
use std::{io, vec};

use archive::raw::compare_series;
use head::{ClosedSeries, Head};
use model::Day;
use model::closed_days::ClosedSpan;
use tracing::warn;

use super::obstacle::HandOverError;
use run_file::{RunFile, RunReader};

/// The memory of a series in a run without the text of its labels, with the spare room of the list.
const SERIES_BYTES: usize = 2 * size_of::<ClosedSeries>() + 32;

/// The memory and disk space for sorting.
#[derive(Debug, Clone)]
pub(super) struct SortLimits {
    pub(super) memory_bytes: usize,
    /// The directory of the temporary file.
    pub(super) directory: PathBuf,
    pub(super) disk_bytes: u64,
}

/// Reads the series of a shipment in order.
#[derive(Debug)]
pub(super) struct SortedSeries {
    day: Day,
    span: ClosedSpan,
    limits: SortLimits,
    /// `None` while its runs are merged.
    pass: Option<Pass>,
    merge: BinaryHeap<RunCursor>,
    /// Earlier passes have returned all series before this one.
    from: Option<ClosedSeries>,
    /// The least series that is left to the next pass.
    before: Option<ClosedSeries>,
    batch: Vec<ClosedSeries>,
    /// The number of series that the first pass has found.
    count: usize,
    /// The number of label sets that were built, from the head or from the file.
    label_sets: usize,
}

/// A pass over the head that is in progress.
#[derive(Debug)]
struct Pass {
    next_page: u32,
    /// The series that are not in the file.
    run: Vec<ClosedSeries>,
    run_bytes: usize,
    file: RunFile,
}

/// The rest of a sorted run.
#[derive(Debug)]
enum Run {
    Memory(vec::IntoIter<ClosedSeries>),
    File(RunReader),
}

/// A run with its least series.
#[derive(Debug)]
struct RunCursor {
    least: ClosedSeries,
    rest: Run,
}

impl SortLimits {
    /// The memory for reading the runs of the file.
    const fn merge_bytes(&self) -> usize {
        self.memory_bytes / 4
    }

    const fn run_bytes(&self) -> usize {
        self.memory_bytes - self.merge_bytes()
    }
}

impl SortedSeries {
    pub(super) fn new(day: Day, span: ClosedSpan, limits: SortLimits) -> Self {
        Self {
            day,
            span,
            pass: Some(Pass::new(&limits)),
            limits,
            merge: BinaryHeap::new(),
            from: None,
            before: None,
            batch: Vec::new(),
            count: 0,
            label_sets: 0,
        }
    }

    /// The number of series that were found so far.
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// The number of label sets that were built so far.
    pub(super) const fn label_sets(&self) -> usize {
        self.label_sets
    }

    /// Whether all series were returned.
    pub(super) fn is_done(&self) -> bool {
        self.pass.is_none() && self.merge.is_empty()
    }

    /// The next series, `wanted` at most. None as long as a pass goes on, which takes a call for each part of the head. Blocks.
    ///
    /// # Errors
    /// When the head or the file cannot be read. It must not be called again then.
    pub(super) fn next(
        &mut self,
        head: &Head,
        wanted: usize,
    ) -> Result<&[ClosedSeries], HandOverError> {
        self.batch.clear();
        if let Some(pass) = self.pass.take() {
            self.pass = self.continue_pass(head, pass)?;
        }
        if self.pass.is_some() {
            return Ok(&[]);
        }
        while self.batch.len() < wanted
            && let Some(series) = self.pop().map_err(HandOverError::SortFile)?
        {
            self.batch.push(series);
        }
        if self.merge.is_empty() && self.before.is_some() {
            self.from = self.before.take();
            self.pass = Some(Pass::new(&self.limits));
        }
        Ok(&self.batch)
    }

    /// Reads the next part of the head. After the last one, it begins the merge and returns `None`.
    fn continue_pass(
        &mut self,
        head: &Head,
        mut pass: Pass,
    ) -> Result<Option<Pass>, HandOverError> {
        let (found, next_page) = head.closed_series(self.day, self.span, pass.next_page)?;
        self.label_sets += found.len();
        if self.from.is_none() {
            self.count += found.len();
        }
        for series in found {
            self.add(series, &mut pass);
        }
        if let Some(next_page) = next_page {
            return Ok(Some(Pass { next_page, ..pass }));
        }
        pass.run.sort_unstable_by(compare);
        let stored = pass.file.into_readers().map(Run::File);
        for mut rest in stored.chain([Run::Memory(pass.run.into_iter())]) {
            let least = rest.next(&mut self.label_sets).map_err(HandOverError::SortFile)?;
            self.merge.extend(least.map(|least| RunCursor { least, rest }));
        }
        Ok(None)
    }

    fn add(&mut self, series: ClosedSeries, pass: &mut Pass) {
        let is_returned = self.from.as_ref().is_some_and(|from| compare(&series, from).is_lt());
        if is_returned || is_postponed(&series, self.before.as_ref()) {
            return;
        }
        pass.run_bytes += bytes_of(&series);
        pass.run.push(series);
        while pass.run_bytes > self.limits.run_bytes() && pass.run.len() > 1 {
            if pass.file.has_room_for(&pass.run) {
                pass.store_run();
                continue;
            }
            if self.from.is_none() && self.before.is_none() {
                warn!(
                    day = %self.day,
                    "there is no room to sort the series of a shipment on disk, so archiving is slower; free disk space, \
                     or add memory"
                );
            }
            self.before = pass.shorten_run();
        }
    }

    /// The least series of the merge.
    fn pop(&mut self) -> io::Result<Option<ClosedSeries>> {
        // Runs that were stored before the file was full may have series of the next pass.
        if self.merge.peek().is_some_and(|it| is_postponed(&it.least, self.before.as_ref())) {
            self.merge.clear();
        }
        let Some(mut cursor) = self.merge.peek_mut() else { return Ok(None) };
        Ok(Some(match cursor.rest.next(&mut self.label_sets)? {
            Some(next) => std::mem::replace(&mut cursor.least, next),
            None => PeekMut::pop(cursor).least,
        }))
    }
}

impl Pass {
    fn new(limits: &SortLimits) -> Self {
        let file = RunFile::new(limits.directory.clone(), limits.disk_bytes, limits.merge_bytes());
        Self { next_page: 0, run: Vec::new(), run_bytes: 0, file }
    }

    /// Moves the run into the file. After a failure the run is unchanged, and the file has no more room.
    fn store_run(&mut self) {
        self.run.sort_unstable_by(compare);
        match self.file.append(&self.run) {
            Ok(()) => {
                self.run.clear();
                self.run_bytes = 0;
            }
            Err(error) => warn!(%error, "failed to write a temporary file in the data directory"),
        }
    }

    /// Drops the greatest third of the run, and returns the least of these series.
    fn shorten_run(&mut self) -> Option<ClosedSeries> {
        let kept = self.run.len() * 2 / 3;
        self.run.select_nth_unstable_by(kept, compare);
        self.run_bytes -= self.run[kept..].iter().map(bytes_of).sum::<usize>();
        self.run.truncate(kept + 1);
        self.run.pop()
    }
}

impl Run {
    /// Adds to `label_sets` if it builds one.
    fn next(&mut self, label_sets: &mut usize) -> io::Result<Option<ClosedSeries>> {
        match self {
            Self::Memory(series) => Ok(series.next()),
            Self::File(reader) => Ok(reader.next()?.inspect(|_| *label_sets += 1)),
        }
    }
}

/// Reversed, since a heap yields its greatest element.
impl Ord for RunCursor {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(&other.least, &self.least)
    }
}

impl PartialOrd for RunCursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RunCursor {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RunCursor {}

fn is_postponed(series: &ClosedSeries, before: Option<&ClosedSeries>) -> bool {
    before.is_some_and(|before| compare(series, before).is_ge())
}

fn bytes_of(series: &ClosedSeries) -> usize {
    SERIES_BYTES + series.labels.encoded().len()
}

/// The order of an object of the inbox.
fn compare(one: &ClosedSeries, other: &ClosedSeries) -> Ordering {
    one.tenant.cmp(&other.tenant).then_with(|| compare_series(&one.labels, &other.labels))
}

#[cfg(test)]
mod tests;
