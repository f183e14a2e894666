//! Reads rows of selected series: from all of their files, side by side, decoded by all cores.
//!
//! ```text
//!  asked for  ├──┤├──┤├──┤├──┤├──┤├──┤       some series at a time
//!  file 1     ├─ piece ─┤├─ piece ─┤├─ …     each is decoded once, from its front to its end
//!  file 2     ├─ piece ─┤├─ piece ─┤├─ …
//! ```
//!
//! Parquet has pages of many series. So a piece stays open between two calls: whoever begins in the middle of a page
//! decodes it once more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::{BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::Failure;

use super::catalog::TableKind;
use super::row_groups::RowGroup;
use super::samples::ReadCost;
use super::selection::{SelectedSeries, SeriesRows};
use super::snapshot::Shared;
use crate::blocking::spawn_blocking;
use crate::raw::{FetchedSamples, FileError, Table, TableFile};
use crate::store::Requests;

/// About how many bytes a reader requests at a time, unless the cache of blocks is smaller.
const FETCHED_BYTES_MAX: u64 = 96 << 20;

/// A piece counts as at least this size, because its requests include whole blocks and the gaps between columns.
const FETCHED_PIECE_BYTES_MIN: u64 = 3 << 20;

/// About how many bytes a piece has in its file. Each file of a query has one in memory.
const PIECE_BYTES: u64 = 1 << 20;

/// Pieces that are fetched together when they are not in the cache. Each column stands by itself in a file and takes a request
/// at least, so few pieces would mean many requests.
const PIECES_FETCHED: usize = 24;

/// A page ends after so many rows. Callers size a page by the previous one, but the rollups of a constant series take almost no
/// memory, and those of the next series may take 50 bytes each.
const PAGE_ROWS_MAX: usize = 1 << 18;

/// Runs of rows that are looked at together.
const RUNS_MAX: usize = 1 << 20;

/// What is made of the rows of selected series.
pub(super) trait ReadRows: Send + Sync {
    /// What some series have.
    type Found: Send + 'static;

    /// Fetches rows of one of these tables.
    fn open<'a>(
        &'a self,
        kind: TableKind,
        rows: GroupRows<'a>,
    ) -> BoxFuture<'a, Result<Decoder<Self::Found>, FileError>>;
}

/// Decodes what was fetched.
pub(super) struct Decoder<F> {
    /// Decodes so many series with so many rows, which come next.
    pub(super) next: Box<dyn FnMut(usize, usize) -> Result<F, FileError> + Send>,
    /// Whether all series are decoded already, so that it needs no thread.
    pub(super) is_cached: bool,
}

/// The rows that selected series have in a row group.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupRows<'a> {
    pub(super) file: &'a TableFile,
    pub(super) group: usize,
    pub(super) rows: &'a [SeriesRows],
    /// Counts the requests that reading them takes.
    pub(super) requests: &'a Arc<Requests>,
}

/// What some series have.
#[derive(Debug)]
pub(super) struct RowPage<F> {
    /// Their numbers, ascending.
    pub(super) series: Vec<u32>,
    /// What they have in each row group.
    pub(super) parts: Vec<RowPart<F>>,
}

/// What some series have in a row group.
#[derive(Debug)]
pub(super) struct RowPart<F> {
    /// The numbers of those that have any, ascending.
    series: Vec<u32>,
    taken: usize,
    pub(super) found: F,
}

/// Reads selected series in their order, some at a time. It is of no use after a failure.
pub(super) struct RowReader<R: ReadRows> {
    fetcher: PieceFetcher<R>,
    shared: Arc<Shared>,
    /// The series that are not looked at yet.
    wanted: VecDeque<Range<usize>>,
    /// Those that are, and not read yet.
    next: VecDeque<u32>,
    /// What these have, row group by row group.
    closed: Vec<VecDeque<ClosedPiece>>,
    open: Vec<OpenPiece<R::Found>>,
}

/// Fetches pieces.
struct PieceFetcher<R> {
    reader: R,
    selected: Arc<SelectedSeries>,
    requests: Arc<Requests>,
    /// Whether some piece was not in the cache. Then the next ones are not either.
    is_cold: AtomicBool,
}

/// Rows of a row group that are fetched together.
#[derive(Debug)]
struct ClosedPiece {
    /// The row group's place.
    group: u32,
    rows: Vec<SeriesRows>,
    /// Its rows and those of the next pieces, if it is the first one of those that are fetched together.
    together: Vec<SeriesRows>,
}

struct OpenPiece<F> {
    group: u32,
    rows: Vec<SeriesRows>,
    /// How many of them were read.
    read: usize,
    decoder: Decoder<F>,
}

impl<R: ReadRows> RowReader<R> {
    /// Reads the series in `wanted`, whose ranges ascend and do not overlap.
    pub(super) fn new(
        reader: R,
        shared: &Arc<Shared>,
        selected: &Arc<SelectedSeries>,
        wanted: impl IntoIterator<Item = Range<usize>>,
    ) -> Self {
        let (selected, requests) = (Arc::clone(selected), Arc::default());
        let is_cold = AtomicBool::new(selected.is_cold);
        Self {
            fetcher: PieceFetcher { reader, selected, requests, is_cold },
            shared: Arc::clone(shared),
            wanted: wanted.into_iter().filter(|run| !run.is_empty()).collect(),
            next: VecDeque::new(),
            closed: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Reads what the next series have; of `most` series, or of fewer, and of none at the end. Adds to `cost` what it took,
    /// apart from samples.
    pub(super) async fn next(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> Result<RowPage<R::Found>, Failure> {
        if self.next.is_empty() {
            cost.files += self.look_ahead();
        }
        let series: Vec<u32> = self.next.drain(..self.page_series(most)).collect();
        let Some(last) = series.last().copied() else {
            return Ok(RowPage { series, parts: vec![] });
        };
        self.open(last).await?;
        let Requests { count, bytes } = &*self.fetcher.requests;
        cost.requests += count.swap(0, Ordering::Relaxed);
        cost.bytes += bytes.swap(0, Ordering::Relaxed);
        Ok(RowPage { series, parts: self.decode(last).await? })
    }

    /// The number of series in the next page, up to `most`.
    fn page_series(&self, most: usize) -> usize {
        let mut rows = 0;
        let has_room = |series: &&u32| {
            let has_room = rows < PAGE_ROWS_MAX;
            let own = self.fetcher.selected.rows(**series as usize..**series as usize + 1);
            rows += own.iter().map(|run| run.rows.len()).sum::<usize>();
            has_room
        };
        self.next.iter().take(most).take_while(has_room).count()
    }

    /// Looks where the rows of the next series are. Returns how many files have any.
    fn look_ahead(&mut self) -> u64 {
        let (mut groups, mut runs) = (BTreeMap::<u32, Vec<SeriesRows>>::new(), 0);
        while runs < RUNS_MAX
            && let Some(wanted) = self.wanted.front_mut()
        {
            let series = wanted.start;
            wanted.start += 1;
            if wanted.start == wanted.end {
                self.wanted.pop_front();
            }
            self.next.extend(u32::try_from(series));
            for rows in self.fetcher.selected.rows(series..series + 1) {
                groups.entry(rows.group).or_default().push(rows.clone());
                runs += 1;
            }
        }
        let is_remote = self.shared.objects.has_memory();
        let mut files = BTreeSet::new();
        self.closed = groups
            .into_iter()
            .map(|(place, rows)| {
                let RowGroup { file, number, .. } = &self.fetcher.selected.groups[place as usize];
                files.insert(file.name());
                cut(place, rows, file.row_bytes(*number), is_remote)
            })
            .collect();
        files.len() as u64
    }

    /// Fetches the pieces in which series up to `last` begin.
    async fn open(&mut self, last: u32) -> Result<(), Failure> {
        let mut begun = Vec::new();
        for pieces in &mut self.closed {
            while pieces.front().is_some_and(|piece| piece.rows[0].series <= last) {
                begun.extend(pieces.pop_front());
            }
        }
        if begun.is_empty() {
            return Ok(());
        }
        let fetcher = &self.fetcher;
        let sizes = begun.iter().map(|piece| fetcher.fetched_bytes(piece));
        let cache_bytes = self.shared.objects.memory_bytes_max().unwrap_or(u64::MAX);
        let at_once =
            FETCHED_BYTES_MAX.min(cache_bytes) / sizes.fold(FETCHED_PIECE_BYTES_MIN, u64::max);
        let opened: Vec<_> = begun.into_iter().map(|piece| fetcher.fetch(piece)).collect();
        let opened = stream::iter(opened).buffered(usize::try_from(at_once).unwrap_or(1).max(1));
        let opened: Vec<_> = opened.try_collect().await?;
        self.open.extend(opened);
        self.open.sort_by_key(|piece| piece.group);
        Ok(())
    }

    /// What the open pieces have of the series up to `last`.
    async fn decode(&mut self, last: u32) -> Result<Vec<RowPart<R::Found>>, Failure> {
        if self.open.iter().all(|piece| piece.decoder.is_cached) {
            return Ok(decode_all(&mut self.open, last)?);
        }
        let open = std::mem::take(&mut self.open);
        let at_once = open.len().div_ceil(self.shared.threads).max(1);
        let (mut open, mut tasks) = (open.into_iter(), vec![]);
        while open.len() > 0 {
            let mut pieces: Vec<OpenPiece<R::Found>> = open.by_ref().take(at_once).collect();
            let decoders = Arc::clone(&self.shared.decoders);
            tasks.push(async move {
                // Never closed.
                let permit = decoders.acquire_owned().await;
                spawn_blocking(move || {
                    let _permit = permit;
                    let parts = decode_all(&mut pieces, last)?;
                    Ok::<_, Failure>((pieces, parts))
                })
                .await?
            });
        }
        let mut all = vec![];
        for (pieces, parts) in try_join_all(tasks).await? {
            self.open.extend(pieces);
            all.extend(parts);
        }
        Ok(all)
    }
}

impl<R: ReadRows> fmt::Debug for RowReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let left = self.next.len() + self.wanted.iter().map(Range::len).sum::<usize>();
        f.debug_struct("RowReader").field("series_left", &left).finish_non_exhaustive()
    }
}

impl<R: ReadRows> PieceFetcher<R> {
    /// The size in the file of a piece and of those that are fetched together with it, including the rows in between.
    fn fetched_bytes(&self, piece: &ClosedPiece) -> u64 {
        let RowGroup { file, number, .. } = &self.selected.groups[piece.group as usize];
        let rows = if piece.together.is_empty() { &piece.rows } else { &piece.together };
        let span = rows[0].rows.start..rows[rows.len() - 1].rows.end;
        file.row_bytes(*number) * span.len() as u64
    }

    async fn fetch(&self, piece: ClosedPiece) -> Result<OpenPiece<R::Found>, FileError> {
        let ClosedPiece { group: place, rows, together } = piece;
        let RowGroup { kind, file, number, .. } = &self.selected.groups[place as usize];
        let requests = &Arc::default();
        let open =
            |rows| self.reader.open(*kind, GroupRows { file, group: *number, rows, requests });
        if !together.is_empty() && self.is_cold.load(Ordering::Relaxed) {
            // What that reads stays in the cache.
            drop(open(&together).await?);
        }
        let decoder = open(&rows).await?;
        self.is_cold.fetch_or(requests.count.load(Ordering::Relaxed) > 0, Ordering::Relaxed);
        self.requests.add_all(requests);
        Ok(OpenPiece { group: place, rows, read: 0, decoder })
    }
}

impl<F: 'static> Decoder<F> {
    pub(super) fn new(
        next: impl FnMut(usize, usize) -> Result<F, FileError> + Send + 'static,
    ) -> Self {
        Self { next: Box::new(next), is_cached: false }
    }

    pub(super) fn map<G>(self, map: impl Fn(F) -> G + Send + 'static) -> Decoder<G> {
        let Self { mut next, is_cached } = self;
        Decoder { next: Box::new(move |series, rows| next(series, rows).map(&map)), is_cached }
    }
}

/// What `pieces` have of the series up to `last`. Removes the pieces that have no more.
fn decode_all<F>(pieces: &mut Vec<OpenPiece<F>>, last: u32) -> Result<Vec<RowPart<F>>, FileError> {
    let parts = pieces.iter_mut().map(|piece| piece.decode(last)).collect();
    pieces.retain(|piece| piece.read < piece.rows.len());
    parts
}

impl<F> RowPart<F> {
    /// The position of `series` in this part, if it has any rows. Series are taken in ascending order.
    pub(super) fn take(&mut self, series: u32) -> Option<usize> {
        (self.series.get(self.taken) == Some(&series)).then(|| {
            self.taken += 1;
            self.taken - 1
        })
    }
}

impl<F> OpenPiece<F> {
    /// What it has of the series up to `last`.
    fn decode(&mut self, last: u32) -> Result<RowPart<F>, FileError> {
        let next = &self.rows[self.read..];
        let next = &next[..next.partition_point(|rows| rows.series <= last)];
        let rows = next.iter().map(|rows| rows.rows.len()).sum();
        let found = (self.decoder.next)(next.len(), rows)?;
        self.read += next.len();
        Ok(RowPart { series: next.iter().map(|rows| rows.series).collect(), taken: 0, found })
    }
}

/// Cuts the rows of a row group into pieces, whose rows have so many bytes.
fn cut(
    group: u32,
    rows: Vec<SeriesRows>,
    row_bytes: u64,
    is_remote: bool,
) -> VecDeque<ClosedPiece> {
    let (mut pieces, mut bytes) = (VecDeque::<ClosedPiece>::new(), 0);
    for of_series in rows {
        let series_bytes = row_bytes * of_series.rows.len() as u64;
        match pieces.back_mut() {
            Some(piece) if bytes + series_bytes <= PIECE_BYTES => piece.rows.push(of_series),
            _ => {
                bytes = 0;
                pieces.push_back(ClosedPiece { group, rows: vec![of_series], together: vec![] });
            }
        }
        bytes += series_bytes;
    }
    if is_remote && pieces.len() > 1 {
        for pieces in pieces.make_contiguous().chunks_mut(PIECES_FETCHED) {
            let together = pieces.iter().flat_map(|piece| piece.rows.iter().cloned());
            pieces[0].together = together.collect();
        }
    }
    pieces
}

impl GroupRows<'_> {
    /// The file to read them from, which counts its requests.
    pub(super) fn counted_file(self) -> TableFile {
        self.file.counted(self.requests)
    }

    /// Reads their bytes.
    pub(super) async fn fetch<T: Table>(
        self,
        left_out: &[&str],
    ) -> Result<FetchedSamples<T>, FileError> {
        let rows = self.rows.iter().map(SeriesRows::range);
        self.counted_file().samples_of::<T>(self.group, rows, left_out)?.fetch().await
    }
}
