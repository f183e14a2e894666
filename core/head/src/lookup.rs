//! What a series has at one timestamp, wherever it is: for samples that are not newer than all others.

use std::ops::ControlFlow;
use std::sync::Arc;

use model::chunk::histogram::Columns;
use model::chunk::xor;
use model::storage::{Column, ReadMode, StorageError};
use model::{Histogram, SeriesRef, TimeRange, TimestampMs};

use crate::blocks::{Block, BlockReader, BlockWindow, MetricHashes};
use crate::closed::left_by;
use crate::head::Head;
use crate::sealed_chunks::{ChunkContent, ChunkKey, SealedChunk, window_hour};
use crate::start_timestamps::take_runs;
use crate::state::{State, StoreView};

/// Fewer samples do not show the scrape interval of a series.
const NEARBY_SAMPLES_MIN: usize = 4;

/// The value of a sample.
#[derive(Debug, Clone)]
pub(crate) enum StoredValue {
    /// A float, by its bits.
    Float(u64),
    /// A native histogram.
    Histogram(Arc<Histogram>),
}

impl StoredValue {
    /// Whether both are the same data. Start timestamps and hints are not.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Float(bits), Self::Float(other)) => bits == other,
            (Self::Histogram(own), Self::Histogram(other)) => own.same_bits(other),
            _ => false,
        }
    }
}

impl Head {
    /// Consecutive timestamps of a series, ascending, from at most three windows. They include the last one up to `t` and the
    /// first one after it, however far away these are.
    ///
    /// # Errors
    /// When the store fails.
    pub fn timestamps_around(
        &self,
        series: SeriesRef,
        t: TimestampMs,
    ) -> Result<Vec<TimestampMs>, StorageError> {
        let store = self.store();
        let state = self.read_loaded(series.0)?;
        if let Some(times) = state.open_times_around(t, series.0) {
            return Ok(times);
        }
        let read = |range: TimeRange| -> Result<Vec<TimestampMs>, StorageError> {
            let mut times = state
                .stored_times(range, series.0, &store)
                .inspect_err(|error| store.note(error))?;
            times.retain(|ms| range.contains(*ms));
            Ok(times)
        };
        let windows = state.windows_of(series.0, TimestampMs::MIN, TimestampMs::MAX);
        let (earlier, later) = windows.split_at(windows.partition_point(|it| it.start_ms <= t));
        let mut times: Vec<TimestampMs> = Vec::new();
        for range in earlier.iter().rev() {
            times.splice(0..0, read(*range)?);
            if times.first().is_some_and(|ms| *ms <= t) {
                break;
            }
        }
        for range in later {
            if times.last().is_some_and(|ms| *ms > t) {
                break;
            }
            times.extend(read(*range)?);
        }
        // A chunk that is being written may be both in the store and in memory.
        times.dedup();
        Ok(times)
    }
}

impl State {
    /// The timestamps of the open chunk, if they are enough for [`Head::timestamps_around`].
    fn open_times_around(&self, t: TimestampMs, series: u32) -> Option<Vec<TimestampMs>> {
        let (page, at) = self.pages.find(series)?;
        let open = page.open(at);
        if open.first_ms()? > t
            || !self.late.of(series).is_empty()
            || self.histograms.of(series).is_some()
            || self.sealed.windows().get(&window_hour(t)).is_some_and(|it| it.late_chunks > 0)
        {
            return None;
        }
        let mut chunk = Vec::new();
        open.write_to(&mut chunk);
        times_in(ChunkContent::Floats, &chunk).filter(|times| times.len() >= NEARBY_SAMPLES_MIN)
    }

    /// The sample that a series has at `t`.
    ///
    /// # Errors
    /// When a sealed chunk cannot be read that may have it.
    pub(crate) fn stored(
        &self,
        t: TimestampMs,
        series: u32,
        store: &StoreView<'_>,
    ) -> Result<Option<StoredValue>, StorageError> {
        let Some((page, at)) = self.pages.find(series) else { return Ok(None) };
        let open = page.open(at);
        let is_open = open.first_ms().is_some_and(|first_ms| first_ms <= t);
        if is_open {
            let mut chunk = Vec::new();
            open.write_to(&mut chunk);
            if let Some(bits) = find_in_floats(&chunk, t) {
                return Ok(Some(StoredValue::Float(bits)));
            }
        }
        if let Some(bits) = self.late.find(series, t) {
            return Ok(Some(StoredValue::Float(bits)));
        }
        if let Some(found) = self.stored_histogram(t, series) {
            return Ok(Some(found));
        }
        // Everything that came in order and is sealed is older than the open chunk.
        let window = self.sealed.windows().get(&window_hour(t));
        if is_open && window.is_none_or(|window| window.late_chunks == 0) {
            return Ok(None);
        }
        let mut found = self.stored_in_sealed(t, series, store)?;
        if found.is_none() && !is_open {
            let instant = TimeRange::new(t, t);
            self.each_block(instant, series, store, |block| {
                let ((timestamps, values), mut value) = (block.parse()?, Vec::new());
                values.decode(timestamps.positions_in(instant).ok()?, &mut value).ok()?;
                found = value.first().map(|value| StoredValue::Float(value.to_bits()));
                Some(())
            })?;
        }
        Ok(found)
    }

    /// The histogram at `t` that is not sealed yet.
    fn stored_histogram(&self, t: TimestampMs, series: u32) -> Option<StoredValue> {
        let own = self.histograms.of(series)?;
        let late = own.late();
        if let Ok(at) = late.binary_search_by_key(&t, |sample| sample.t) {
            return Some(StoredValue::Histogram(Arc::clone(&late[at].value)));
        }
        let (_, chunk) = own.open().filter(|(first_ms, _)| *first_ms <= t)?;
        find_in_histograms(chunk, t)
    }

    fn stored_in_sealed(
        &self,
        t: TimestampMs,
        series: u32,
        store: &StoreView<'_>,
    ) -> Result<Option<StoredValue>, StorageError> {
        let mut found = None;
        self.each_sealed(window_hour(t), series, t, store, &mut |sealed| {
            if sealed.last_ms >= t {
                found = find_in_sealed(sealed, t);
            }
            if found.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(found)
    }

    /// The timestamps in `range`, which lies in one window, at which a series has samples; and perhaps others.
    /// Ascending.
    ///
    /// # Errors
    /// As [`State::stored`].
    pub(crate) fn stored_times(
        &self,
        range: TimeRange,
        series: u32,
        store: &StoreView<'_>,
    ) -> Result<Vec<TimestampMs>, StorageError> {
        let Some((page, at)) = self.pages.find(series) else { return Ok(Vec::new()) };
        let (open, mut times) = (page.open(at), Vec::new());
        if open.first_ms().is_some_and(|first_ms| first_ms <= range.end_ms) {
            let mut chunk = Vec::new();
            open.write_to(&mut chunk);
            times.extend(times_in(ChunkContent::Floats, &chunk).unwrap_or_default());
        }
        times.extend(self.late.of(series).iter().map(|sample| sample.t));
        if let Some(own) = self.histograms.of(series) {
            times.extend(own.late().iter().map(|sample| sample.t));
            let open = own.open().filter(|(first_ms, _)| *first_ms <= range.end_ms);
            let open = open.and_then(|(_, chunk)| times_in(ChunkContent::Histograms, chunk));
            times.extend(open.unwrap_or_default());
        }
        let hour = window_hour(range.start_ms);
        self.each_sealed(hour, series, range.end_ms, store, &mut |sealed| {
            if sealed.last_ms >= range.start_ms {
                times.extend(times_in(sealed.origin.content, sealed.chunk).unwrap_or_default());
            }
            ControlFlow::Continue(())
        })?;
        self.each_block(range, series, store, |block| {
            let (timestamps, _) = block.parse()?;
            timestamps.decode(0..timestamps.count(), &mut times).ok()
        })?;
        times.sort_unstable();
        Ok(times)
    }

    /// Visits the blocks of a series in memory that overlap `range`, which lies in one window. `visit` returns `None` for
    /// one that it cannot decode.
    fn each_block(
        &self,
        range: TimeRange,
        series: u32,
        store: &StoreView<'_>,
        visit: impl FnMut(Block<'_>) -> Option<()>,
    ) -> Result<(), StorageError> {
        let (hour, state_id) = (window_hour(range.start_ms), store.state_id);
        if !self.sealed.has_windows(hour, hour) || !self.sealed.blocks.content(hour).has_blocks {
            return Ok(());
        }
        let mut reader = BlockReader::default();
        reader.begin([(series, MetricHashes::default().of(&self.index, self.pages.pairs(series)))]);
        let end = ChunkKey::first(hour + 1, 0).encode(state_id);
        let mut cursor = store.store.cursor(Column::Chunks, &end, ReadMode::Cached);
        let window = BlockWindow { state_id, hour, range, left_by: left_by(&self.closed, hour) };
        reader.read(&mut *cursor, window, |_| true);
        cursor.status()?;
        let visited = reader.of(0).try_for_each(visit).filter(|()| reader.damaged().is_empty());
        visited.ok_or_else(|| StorageError::Damaged {
            what: format!("a block of series {series} in the window at hour {hour}"),
            reason: "its checksum or encoding is wrong".to_owned(),
        })
    }

    /// Shows `visit` the sealed chunks that a series has in a window and that begin at `until_ms` or earlier.
    ///
    /// # Errors
    /// When one cannot be read.
    pub(crate) fn each_sealed(
        &self,
        hour: i32,
        series: u32,
        until_ms: TimestampMs,
        store: &StoreView<'_>,
        visit: &mut dyn FnMut(&SealedChunk<'_>) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        if !self.sealed.blocks.content(hour).has_chunks {
            return Ok(());
        }
        let from = ChunkKey::first(hour, series);
        let to = ChunkKey { first_ms: until_ms.saturating_add(1), ..from };
        let left_by = left_by(&self.closed, hour);
        for (key, value) in self.sealed.in_memory(from, to) {
            let sealed = unseal(*key, value)?;
            if sealed.origin.sealed_at > left_by && visit(&sealed).is_break() {
                return Ok(());
            }
        }
        // What is not below the command that is applied, a replay has not sealed yet.
        let seen = left_by + 1..self.counters.applied + u64::from(!self.is_applying);
        let mut visit = |sealed: &SealedChunk<'_>| match seen.contains(&sealed.origin.sealed_at) {
            true => visit(sealed),
            false => ControlFlow::Continue(()),
        };
        let flow = each_stored([from, to], store, &mut visit)?;
        if flow.is_break() || hour >= self.sealed.closed.left_before() {
            return Ok(());
        }
        let reopened = [from, to].map(|key| ChunkKey { hour: hour + 1, ..key });
        each_stored(reopened, store, &mut visit).map(|_| ())
    }
}

/// Shows `visit` the chunks in the store from one key to another.
fn each_stored(
    keys: [ChunkKey; 2],
    store: &StoreView<'_>,
    visit: &mut dyn FnMut(&SealedChunk<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, StorageError> {
    let [from, to] = keys.map(|key| key.encode(store.state_id));
    let mut outcome = Ok(ControlFlow::Continue(()));
    store.store.scan(Column::Chunks, &from, &to, &mut |key, value| {
        let Some(key) = ChunkKey::decode(key) else { return ControlFlow::Continue(()) };
        outcome = unseal(key, value).map(|sealed| visit(&sealed));
        if let Ok(flow) = outcome { flow } else { ControlFlow::Break(()) }
    })?;
    outcome
}

fn unseal(key: ChunkKey, value: &[u8]) -> Result<SealedChunk<'_>, StorageError> {
    SealedChunk::decode(key, value).ok_or_else(|| StorageError::Damaged {
        what: format!("{key:?}"),
        reason: "its checksum is wrong".to_owned(),
    })
}

/// The timestamps of a chunk; `None` when it cannot be decoded.
fn times_in(content: ChunkContent, chunk: &[u8]) -> Option<Vec<TimestampMs>> {
    let (mut times, mut values) = (Vec::new(), Vec::new());
    match content {
        ChunkContent::Floats => {
            xor::decode(chunk, &mut times, &mut values).ok()?;
        }
        ChunkContent::StartedFloats => {
            xor::decode(take_runs(chunk, &mut Vec::new())?, &mut times, &mut values).ok()?;
        }
        ChunkContent::Histograms => {
            let mut columns = Columns::default();
            model::chunk::histogram::decode(chunk, &mut columns).ok()?;
            times = columns.timestamps_ms;
        }
    }
    Some(times)
}

fn find_in_sealed(sealed: &SealedChunk<'_>, t: TimestampMs) -> Option<StoredValue> {
    match sealed.origin.content {
        ChunkContent::Floats => find_in_floats(sealed.chunk, t).map(StoredValue::Float),
        ChunkContent::StartedFloats => {
            let chunk = take_runs(sealed.chunk, &mut Vec::new())?;
            find_in_floats(chunk, t).map(StoredValue::Float)
        }
        ChunkContent::Histograms => find_in_histograms(sealed.chunk, t),
    }
}

/// The bits of a chunk's sample at `t`.
fn find_in_floats(chunk: &[u8], t: TimestampMs) -> Option<u64> {
    let (mut timestamps_ms, mut values) = (Vec::new(), Vec::new());
    xor::decode(chunk, &mut timestamps_ms, &mut values).ok()?;
    let at = timestamps_ms.binary_search(&t).ok()?;
    Some(values[at].to_bits())
}

fn find_in_histograms(chunk: &[u8], t: TimestampMs) -> Option<StoredValue> {
    let mut columns = Columns::default();
    model::chunk::histogram::decode(chunk, &mut columns).ok()?;
    let at = columns.timestamps_ms.binary_search(&t).ok()?;
    let mut value = Histogram::default();
    columns.get(at, &mut value);
    Some(StoredValue::Histogram(Arc::new(value)))
}
