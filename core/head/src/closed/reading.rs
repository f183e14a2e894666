//! Closed samples as shipments need them: the series of a day, and their blocks and chunks as they are stored.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use model::closed_days::{ClosedDays, ClosedSpan};
use model::storage::{Column, ReadMode, StateCursor, StorageError};
use model::{Day, Failure, Labels, Region, SeriesRef, TenantId, TimeRange, TimestampMs};

use crate::blocks::{BlockReader, BlockWindow, MetricHash};
use crate::closed::shipped_chunks::put_block;
use crate::closed::{HOUR_MS, left_by};
use crate::head::Head;
use crate::sealed_chunks::{ChunkKey, SealedChunk, WINDOW_HOURS, window_hour};
use crate::select::chunks::{GAP_MAX, damaged};
use crate::select::evicted::{EvictedSelection, unreadable, visit_found};
use crate::select::scan::in_range;
use crate::state::State;

/// Series that are looked at for one part of a day's: some ten milliseconds.
const SERIES_AT_A_TIME: u32 = 1 << 14;

/// A partition's closed samples at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedPartition {
    /// Which there are.
    pub days: ClosedDays,
    /// The region whose series are seen here; `None` for a partition that its log has never told it: the one that the
    /// cluster's table gives it.
    pub region: Option<Region>,
    /// Since which routes it has this region; another one means that there was a split.
    pub ownership_epoch: u64,
}

/// A series that may have closed samples.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedSeries {
    /// Whose it is.
    pub tenant: TenantId,
    /// Its labels.
    pub labels: Labels,
    /// Its number in this partition.
    pub series: SeriesRef,
}

/// Samples that cannot be read, so that no shipment has them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreadableSamples {
    /// Whose they are.
    pub series: SeriesRef,
    /// The beginning of the window that they are in.
    pub start_ms: TimestampMs,
    /// What is wrong with them.
    pub failure: Failure,
}

/// Blocks and chunks of some series, in the form in which they are shipped.
#[derive(Debug, Default)]
pub(super) struct FoundChunks {
    bytes: Vec<u8>,
    found: Vec<FoundChunk>,
    damaged: Vec<ChunkKey>,
    blocks: BlockReader,
}

/// One of them. They are shown in the order of these fields.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FoundChunk {
    /// Where its series is in the caller's list.
    place: usize,
    first_ms: i64,
    start: usize,
    end: usize,
}

/// A series whose chunks are wanted.
pub(super) struct WantedSeries {
    pub(super) series: u32,
    metric: MetricHash,
    /// Where it is in the caller's list.
    place: usize,
    /// It has no chunks in other windows.
    hours: RangeInclusive<i32>,
}

/// What is wanted of the series.
pub(super) struct Wanted<'a> {
    /// Ascending by ref.
    pub(super) series: &'a [WantedSeries],
    pub(super) range: TimeRange,
    pub(super) span: ClosedSpan,
    /// What was sealed by this entry is skipped.
    pub(super) sealed_after: u64,
    /// By this it is known what has left.
    pub(super) closed: &'a ClosedDays,
}

impl Head {
    /// What is closed at this moment.
    #[must_use]
    pub fn closed(&self) -> ClosedPartition {
        let state = self.read();
        ClosedPartition {
            days: state.closed.clone(),
            region: state.ownership.region.clone(),
            ownership_epoch: state.ownership.epoch,
        }
    }

    /// The days that were merged into the archive more than once, each with the newest merge.
    #[must_use]
    pub fn late_merges(&self) -> BTreeMap<Day, u64> {
        self.read().late_merges.by_day().clone()
    }

    /// The series that may have samples of `day` and `span`, in any order. Returns those among the next few thousand from a
    /// page on, and the page to continue with, unless these were the last. Blocks.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub fn closed_series(
        &self,
        day: Day,
        span: ClosedSpan,
        from_page: u32,
    ) -> Result<(Vec<ClosedSeries>, Option<u32>), Failure> {
        let mut buffer = Vec::new();
        let range = self.read().range_of_span(day, span);
        self.series_in(range, from_page, |state, series, pairs| {
            let (tenant, labels) = state.tenant_and_labels(pairs, &mut buffer)?;
            Some(ClosedSeries { tenant, labels, series })
        })
    }

    /// As [`Head::closed_series`], for any time range. `describe` gets each series with its pairs.
    pub(super) fn series_in<T>(
        &self,
        range: TimeRange,
        from_page: u32,
        mut describe: impl FnMut(&State, SeriesRef, &[u32]) -> Option<T>,
    ) -> Result<(Vec<T>, Option<u32>), Failure> {
        let state = self.read();
        let (numbers, next_page) = state.next_pages(from_page, SERIES_AT_A_TIME);
        let pages =
            numbers.iter().filter_map(|number| Some(state.pages.page(*number)?.refs(*number)));
        let mut refs: Vec<u32> = pages.flatten().map(|(series, _)| series).collect();
        let range = state.held(range);
        refs = in_range(&state, &refs, range).map(|found| found.series).collect();
        state.retain_own(&mut refs);
        let evicted = EvictedSelection::of_pages(self, &state, numbers, range);
        drop(state);
        let mut all = Vec::with_capacity(refs.len());
        // One that is gone by now has nothing that the archive lacks.
        let found = visit_found(self, &refs, evicted, &mut |state, series, pairs| {
            all.extend(describe(state, SeriesRef(series), pairs));
            Ok(())
        });
        found.map(|()| (all, next_page)).map_err(|error| error.failure)
    }

    /// Shows `visit` the blocks and chunks with samples of `day` and `span` that these series have: the place in `series`, and the
    /// chunk as it is shipped, see [`crate::ShippedChunks`]. Series by series, in the order of `series`, and ascending by
    /// time. Blocks, and holds all of these chunks at once: a few hundred series are enough to make it quick.
    ///
    /// Returns what cannot be read, but for windows of which that is known and that stay. Everything beside it was shown.
    ///
    /// # Errors
    /// When the store fails.
    pub fn closed_chunks(
        &self,
        series: &[ClosedSeries],
        day: Day,
        span: ClosedSpan,
        visit: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<Vec<UnreadableSamples>, Failure> {
        let (mut chunks, range) = (FoundChunks::default(), day.range());
        let state = self.read();
        let sorted = (0..).zip(series).map(|(place, closed)| {
            let metric = MetricHash::of_name(closed.labels.metric_name());
            WantedSeries::new(&state, place, closed.series, metric)
        });
        let mut sorted: Vec<WantedSeries> = sorted.collect();
        sorted.sort_unstable_by_key(|wanted| wanted.series);
        let closed = state.closed.clone();
        drop(state);
        let wanted = Wanted { series: &sorted, range, span, sealed_after: 0, closed: &closed };
        self.read_around_damage(&wanted, &mut chunks)
            .map_err(|error| unreadable(&error).failure)?;
        chunks.show(visit);
        Ok(self.unreadable_samples(chunks, &closed))
    }

    pub(super) fn unreadable_samples(
        &self,
        chunks: FoundChunks,
        closed: &ClosedDays,
    ) -> Vec<UnreadableSamples> {
        let start_of = |key: &ChunkKey| i64::from(key.hour) * HOUR_MS;
        let damaged_keys = chunks.damaged.into_iter().filter(|key| !closed.is_kept(start_of(key)));
        let unreadable = damaged_keys.map(|key| UnreadableSamples {
            series: SeriesRef(key.series),
            start_ms: start_of(&key),
            failure: damaged(self, key).failure,
        });
        unreadable.collect()
    }

    /// Reads all that is wanted. If a file is damaged, reads each series and window separately, to get everything else.
    pub(super) fn read_around_damage(
        &self,
        wanted: &Wanted<'_>,
        chunks: &mut FoundChunks,
    ) -> Result<(), StorageError> {
        let hours = window_hour(wanted.range.start_ms)..=window_hour(wanted.range.end_ms);
        let (found, damaged) = (chunks.found.len(), chunks.damaged.len());
        match self.read_windows(wanted, hours.clone(), chunks) {
            Err(error) if error.is_damage() => {
                chunks.found.truncate(found);
                chunks.damaged.truncate(damaged);
            }
            read => return read,
        }
        for hour in hours.filter(|hour| hour % WINDOW_HOURS == 0) {
            for series in wanted.series.chunks(1) {
                match self.read_windows(&Wanted { series, ..*wanted }, hour..=hour, chunks) {
                    Err(error) if error.is_damage() => {
                        let start_ms = i64::from(hour) * HOUR_MS;
                        chunks.damaged.push(ChunkKey::new(series[0].series, start_ms));
                    }
                    read => read?,
                }
            }
        }
        Ok(())
    }

    /// Reads memory and store as of one instant, so that a concurrent compaction neither hides nor repeats samples.
    fn read_windows(
        &self,
        wanted: &Wanted<'_>,
        hours: RangeInclusive<i32>,
        chunks: &mut FoundChunks,
    ) -> Result<(), StorageError> {
        let (state, mut filed) = (self.read(), Vec::new());
        state.sealed.put_filed_hours(hours, state.counters.applied, &mut filed);
        let filed =
            filed.into_iter().map(|(hour, _)| hour).filter(|hour| wanted.may_have(*hour, &state));
        let filed: Vec<_> = filed.map(|hour| (hour, state.sealed.blocks.content(hour))).collect();
        let Some((last, _)) = filed.last() else { return Ok(()) };
        for run in filed.iter().flat_map(|(hour, _)| wanted.runs(*hour)) {
            let in_memory = state.sealed.in_memory(run.start, run.end);
            in_memory.for_each(|(key, value)| chunks.take(wanted, *key, value));
        }
        let state_id = self.state_id();
        let end = ChunkKey::first(last.saturating_add(1), 0).encode(state_id);
        let mut cursor = self.store.cursor(Column::Chunks, &end, ReadMode::Uncached);
        drop(state);
        for (hour, content) in filed {
            if content.has_chunks {
                chunks.read_chunks(wanted, &mut *cursor, state_id, hour);
            }
            if content.has_blocks {
                let (range, left_by) = (wanted.range, wanted.skipped_by(hour));
                chunks.read_blocks(
                    wanted,
                    &mut *cursor,
                    BlockWindow { state_id, hour, range, left_by },
                );
            }
        }
        cursor.status().map(drop)
    }
}

impl State {
    /// The part of `day` that includes every window for which [`Wanted::may_have`] holds. With churn, most series of a day have
    /// no samples in a span of two hours.
    fn range_of_span(&self, day: Day, ClosedSpan { from, to }: ClosedSpan) -> TimeRange {
        let first_hour = window_hour(day.range().start_ms);
        let latecomers = self.sealed.closed.latecomers();
        let late = latecomers.filter(|(hour, entry)| *hour >= first_hour && *entry > from.entry);
        let start_ms =
            late.map(|(hour, _)| i64::from(hour) * HOUR_MS).fold(from.before_ms, i64::min);
        day.range().intersection(TimeRange::new(start_ms, to.before_ms.saturating_sub(1)))
    }

    pub(super) fn tenant_and_labels(
        &self,
        pairs: &[u32],
        buffer: &mut Vec<u8>,
    ) -> Option<(TenantId, Labels)> {
        let tenant = self.index.tenants().get(self.index.tenant_of(pairs)?.0 as usize)?;
        Some((tenant.clone(), self.index.labels(pairs, buffer)))
    }
}

impl WantedSeries {
    pub(super) fn new(state: &State, place: usize, series: SeriesRef, metric: MetricHash) -> Self {
        Self { series: series.0, metric, place, hours: state.hours_of(series.0) }
    }
}

impl Wanted<'_> {
    /// The entry up to which a window's chunks and blocks are skipped.
    fn skipped_by(&self, hour: i32) -> u64 {
        left_by(self.closed, hour).max(self.sealed_after)
    }

    /// Whether the span may have samples that are filed under an hour. A window that was closed before the span began has
    /// only its late samples in it.
    fn may_have(&self, hour: i32, state: &State) -> bool {
        let (window, ClosedSpan { from, to }) = (hour - hour.rem_euclid(WINDOW_HOURS), self.span);
        let start_ms = i64::from(window) * HOUR_MS;
        let is_newer = |(late, sealed_at)| late == window && sealed_at > from.entry;
        start_ms < to.before_ms
            && (start_ms >= from.before_ms || state.sealed.closed.latecomers().any(is_newer))
    }

    /// The keys of the series that are filed under an hour, passing over what lies between refs that are far from each
    /// other. With churn, most series have nothing in most windows: there they are not looked for.
    fn runs(&self, hour: i32) -> impl Iterator<Item = Range<ChunkKey>> {
        let window = hour - hour.rem_euclid(WINDOW_HOURS);
        let runs = self.series.chunk_by(|one, next| next.series - one.series <= GAP_MAX);
        runs.filter(move |run| run.iter().any(|it| it.hours.contains(&window))).map(move |run| {
            let (first, last) = (run[0].series, run[run.len() - 1].series);
            ChunkKey::first(hour, first)..ChunkKey::first(hour, last + 1)
        })
    }

    /// Where the chunk's series is in the caller's list, if it is wanted.
    fn place(&self, key: ChunkKey) -> Option<usize> {
        let at = self.series.binary_search_by_key(&key.series, |wanted| wanted.series).ok()?;
        (key.first_ms <= self.range.end_ms).then_some(self.series[at].place)
    }
}

impl FoundChunks {
    /// With room for about one chunk of each series.
    pub(super) fn with_capacity(series: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(series * 384),
            found: Vec::with_capacity(series),
            ..Self::default()
        }
    }

    fn read_chunks(
        &mut self,
        wanted: &Wanted<'_>,
        cursor: &mut dyn StateCursor,
        state_id: u64,
        hour: i32,
    ) {
        for (number, run) in wanted.runs(hour).enumerate() {
            let [from, to] = [run.start, run.end].map(|key| key.encode(state_id));
            // After compaction few chunks are left, and the cursor is often past this run already.
            if number == 0 || cursor.row().is_some_and(|(key, _)| *key < from[..]) {
                cursor.seek(&from);
            }
            while let Some((key, value)) = cursor.row().filter(|(key, _)| **key < to[..]) {
                if let Some(key) = ChunkKey::decode(key) {
                    self.take(wanted, key, value);
                }
                cursor.advance();
            }
        }
    }

    fn read_blocks(
        &mut self,
        wanted: &Wanted<'_>,
        cursor: &mut dyn StateCursor,
        window: BlockWindow,
    ) {
        let (Self { bytes, found, damaged, blocks }, hour) = (self, window.hour);
        blocks.begin(wanted.series.iter().map(|wanted| (wanted.series, wanted.metric)));
        blocks.read(cursor, window, |at| wanted.series[at].hours.contains(&hour));
        damaged.extend_from_slice(blocks.damaged());
        for (at, WantedSeries { series, place, .. }) in wanted.series.iter().enumerate() {
            for block in blocks.of(at).filter(|it| wanted.span.has(it.sealed_at, it.first_ms)) {
                let (start, first_ms) = (bytes.len(), block.first_ms);
                put_block(*series, &block, bytes);
                found.push(FoundChunk { place: *place, first_ms, start, end: bytes.len() });
            }
        }
    }

    /// Takes a chunk if it is wanted. A damaged one must not get into the archive.
    fn take(&mut self, wanted: &Wanted<'_>, key: ChunkKey, value: &[u8]) {
        let Some(place) = wanted.place(key) else { return };
        let Some(sealed) = SealedChunk::decode(key, value) else {
            self.damaged.push(key);
            return;
        };
        let entry = sealed.origin.sealed_at;
        let is_wanted = sealed.last_ms >= wanted.range.start_ms
            && wanted.span.has(entry, key.first_ms)
            && entry > wanted.skipped_by(key.hour);
        if is_wanted {
            self.push(place, key.first_ms, |out| out.extend_from_slice(value));
        }
    }

    /// Adds a chunk, whose stored value `write` appends.
    pub(super) fn push(&mut self, place: usize, first_ms: i64, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&first_ms.to_le_bytes());
        write(&mut self.bytes);
        self.found.push(FoundChunk { place, first_ms, start, end: self.bytes.len() });
    }

    pub(super) fn show(&mut self, visit: &mut dyn FnMut(usize, &[u8])) {
        let bytes = &self.bytes;
        self.found.sort_unstable();
        // A chunk that is being moved from memory into the store is there twice.
        self.found.dedup_by_key(|chunk| (chunk.place, &bytes[chunk.start..chunk.end]));
        for chunk in &self.found {
            visit(chunk.place, &self.bytes[chunk.start..chunk.end]);
        }
    }
}
