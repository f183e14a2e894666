//! An external sort of records by day and series. It is stable, so the first of two samples with one timestamp stays first.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{self, AtomicU64};

use archive::raw::{LabelColumns, compare_series};
use model::{Day, Labels};

use super::record::SpillRecord;
use super::work_directory::WorkDirectory;

/// What a thread buffers before it writes runs.
const BUFFER_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 32 << 20 };

/// The most runs that are merged at once.
const RUNS_MAX: usize = if cfg!(test) { 4 } else { 512 };

/// Of each run that is read or written.
const IO_BYTES: usize = 64 << 10;

/// The most metric names, and label names, that are tracked for a day.
const NAMES_MAX: usize = 1_000;

/// A file to which several threads append.
#[derive(Debug)]
pub(super) struct SpillFile {
    file: File,
    end: AtomicU64,
}

/// Records in the order of their series. Reading or writing advances `range`.
#[derive(Debug, Clone)]
struct SortedRun {
    file: Arc<SpillFile>,
    range: Range<u64>,
}

/// The runs of a day.
#[derive(Debug, Clone, Default)]
pub(super) struct SpilledDay {
    runs: Vec<SortedRun>,
    metrics: BTreeSet<String>,
    /// About how many records have each label.
    label_names: BTreeMap<String, u64>,
}

/// Collects records, and writes them as runs.
#[derive(Debug)]
pub(super) struct RunWriter<'a> {
    work: &'a WorkDirectory,
    bytes: Vec<u8>,
    records: BTreeMap<Day, Vec<(Labels, Range<usize>)>>,
    /// The memory of `records`.
    index_bytes: usize,
    days: BTreeMap<Day, SpilledDay>,
}

/// Reads the records of several runs in order.
#[derive(Debug)]
pub(super) struct RunMerge(BinaryHeap<Box<RunCursor>>);

#[derive(Debug)]
struct RunCursor {
    next: SpillRecord,
    number: usize,
    input: BufReader<SortedRun>,
}

impl SpillFile {
    pub(super) const fn new(file: File) -> Self {
        Self { file, end: AtomicU64::new(0) }
    }
}

impl SortedRun {
    /// Appends a run of exactly `bytes` to `file`.
    fn create(
        file: Arc<SpillFile>,
        bytes: u64,
        write: impl FnOnce(&mut BufWriter<Self>) -> io::Result<()>,
    ) -> io::Result<Self> {
        let start = file.end.fetch_add(bytes, atomic::Ordering::Relaxed);
        let run = Self { file, range: start..start + bytes };
        let mut out = BufWriter::with_capacity(IO_BYTES, run.clone());
        write(&mut out)?;
        out.flush()?;
        Ok(run)
    }

    const fn bytes_left(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn at_most(&self, bytes: usize) -> usize {
        usize::try_from(self.bytes_left()).map_or(bytes, |left| left.min(bytes))
    }
}

impl Read for SortedRun {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.at_most(buffer.len());
        let read = self.file.file.read_at(&mut buffer[..length], self.range.start)?;
        self.range.start += read as u64;
        Ok(read)
    }
}

impl Write for SortedRun {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..self.at_most(bytes.len())];
        let written = self.file.file.write_at(bytes, self.range.start)?;
        self.range.start += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> RunWriter<'a> {
    pub(super) fn new(work: &'a WorkDirectory) -> Self {
        let (records, days) = (BTreeMap::new(), BTreeMap::new());
        Self { work, bytes: Vec::new(), records, index_bytes: 0, days }
    }

    /// Adds the record that `put` appends.
    pub(super) fn push(
        &mut self,
        day: Day,
        labels: &Labels,
        put: impl FnOnce(&mut Vec<u8>),
    ) -> io::Result<()> {
        let start = self.bytes.len();
        put(&mut self.bytes);
        self.records.entry(day).or_default().push((labels.clone(), start..self.bytes.len()));
        self.index_bytes += labels.encoded().len() + 2 * size_of::<(Labels, Range<usize>)>();
        if self.bytes.len() + self.index_bytes >= BUFFER_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> io::Result<BTreeMap<Day, SpilledDay>> {
        self.flush()?;
        Ok(self.days)
    }

    fn flush(&mut self) -> io::Result<()> {
        for (day, mut records) in std::mem::take(&mut self.records) {
            records.sort_by(|a, b| compare(&a.0, &b.0));
            let bytes = records.iter().map(|(_, range)| range.len() as u64).sum();
            let run = SortedRun::create(self.work.spill_file(day)?, bytes, |out| {
                records.iter().try_for_each(|(_, range)| out.write_all(&self.bytes[range.clone()]))
            })?;
            let spilled = self.days.entry(day).or_default();
            spilled.runs.push(run);
            // The series of a metric mostly have the same label names.
            for metric in records.chunk_by(|a, b| a.0.metric_name() == b.0.metric_name()) {
                let first = &metric[0].0;
                spilled.add_metric(first.metric_name());
                first.iter().for_each(|(name, _)| spilled.add_label(name, metric.len() as u64));
            }
        }
        self.bytes.clear();
        self.index_bytes = 0;
        Ok(())
    }
}

impl SpilledDay {
    pub(super) fn add(&mut self, other: &Self) {
        self.runs.extend_from_slice(&other.runs);
        other.metrics.iter().for_each(|name| self.add_metric(name));
        other.label_names.iter().for_each(|(name, count)| self.add_label(name, *count));
    }

    fn add_metric(&mut self, name: &str) {
        if self.metrics.len() < NAMES_MAX && !self.metrics.contains(name) {
            self.metrics.insert(name.to_owned());
        }
    }

    fn add_label(&mut self, name: &str, count: u64) {
        if let Some(known) = self.label_names.get_mut(name) {
            *known += count;
        } else if self.label_names.len() < NAMES_MAX {
            self.label_names.insert(name.to_owned(), count);
        }
    }

    /// All metric names; `None` if there are too many.
    pub(super) fn metrics(&self) -> Option<&BTreeSet<String>> {
        Some(&self.metrics).filter(|metrics| metrics.len() < NAMES_MAX)
    }

    pub(super) fn columns(&self) -> LabelColumns {
        let mut columns = LabelColumns::default();
        columns.grow(self.label_names.iter().map(|(name, count)| (name.as_str(), *count)));
        columns
    }

    /// Starts to read the records. If there are too many runs, some are merged on disk first.
    pub(super) fn merge(self) -> io::Result<RunMerge> {
        let (mut runs, mut at) = (self.runs, 0);
        while runs.len() > RUNS_MAX {
            let count = RUNS_MAX.min(runs.len() - RUNS_MAX + 1);
            if at + count > runs.len() {
                at = 0;
            }
            let group: Vec<SortedRun> = runs.drain(at..at + count).collect();
            let (file, bytes) =
                (Arc::clone(&group[0].file), group.iter().map(SortedRun::bytes_left).sum());
            let mut merge = RunMerge::new(group)?;
            runs.insert(at, SortedRun::create(file, bytes, |out| merge.copy_to(out))?);
            at += 1;
        }
        RunMerge::new(runs)
    }
}

impl RunMerge {
    fn new(runs: Vec<SortedRun>) -> io::Result<Self> {
        let cursors = runs.into_iter().enumerate().map(|(number, run)| {
            let bytes = run.bytes_left();
            let mut input = BufReader::with_capacity(run.at_most(IO_BYTES), run);
            Ok(Box::new(RunCursor { next: SpillRecord::read(&mut input, bytes)?, number, input }))
        });
        cursors.collect::<io::Result<_>>().map(Self)
    }

    /// All records of the next series; none at the end.
    pub(super) fn next_series(&mut self) -> io::Result<Vec<SpillRecord>> {
        let mut records: Vec<SpillRecord> = Vec::new();
        while let Some(mut cursor) = self.0.peek_mut()
            && records.first().is_none_or(|it| it.series.labels == cursor.next.series.labels)
        {
            let left = cursor.input.get_ref().bytes_left() + cursor.input.buffer().len() as u64;
            if left == 0 {
                records.push(PeekMut::pop(cursor).next);
            } else {
                let next = SpillRecord::read(&mut cursor.input, left)?;
                records.push(std::mem::replace(&mut cursor.next, next));
            }
        }
        Ok(records)
    }

    fn copy_to(&mut self, out: &mut impl Write) -> io::Result<()> {
        while !self.0.is_empty() {
            self.next_series()?.iter().try_for_each(|record| out.write_all(&record.bytes))?;
        }
        Ok(())
    }
}

/// Equal labels are common, and much cheaper to detect than to order.
fn compare(a: &Labels, b: &Labels) -> Ordering {
    if a == b { Ordering::Equal } else { compare_series(a, b) }
}

/// Reversed, since the heap yields its greatest element.
impl Ord for RunCursor {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_series = compare(&other.next.series.labels, &self.next.series.labels);
        by_series.then(other.number.cmp(&self.number))
    }
}

impl PartialOrd for RunCursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RunCursor {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for RunCursor {}
