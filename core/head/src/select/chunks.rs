//! The chunks of a batch of series, gathered from memory and store.

use std::ops::{ControlFlow, Range};

use model::chunk::{XorChunk, xor};
use model::storage::Column;
use model::{Failure, FailureKind, SeriesRef, TimestampMs};
use promql::op::OpError;
use promql::source::SampleBlock;

use crate::closed::left_by;
use crate::head::Head;
use crate::sealed_chunks::{ChunkContent, ChunkKey, ChunkKind, SealedChunk, window_hour};
use crate::select::decode::{Decoder, EncodedChunk};
use crate::select::evicted::unreadable;
use crate::select::scan::{LateOfSeries, ScanSnapshot, SelectedSeries};
use crate::start_timestamps::put_runs;
use crate::state::State;

/// Refs this close are read in one go, which passes over those between.
pub(crate) const GAP_MAX: u32 = 32;

/// Chunks of the current batch; buffers are kept from batch to batch.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    bytes: Vec<u8>,
    found: Vec<Chunk>,
    /// Per series of the batch, its chunks in `found`.
    of: Vec<Range<usize>>,
    /// Series that the open chunk does not answer alone, by place in the batch.
    unanswered: Vec<bool>,
    /// The hours that sealed chunks in the snapshot are filed under by now, with whether some hold late samples.
    windows: Vec<(i32, bool)>,
    /// How many more chunks may be looked at.
    looks_left: usize,
    /// Whether one more would have been looked at.
    has_more: bool,
    decoder: Decoder,
}

/// How far chunks are looked for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reach {
    /// Wherever they are, on the disk, too.
    Store,
    /// In memory, and until so many were looked at; a series and a window count as one each.
    AtHand { chunks_max: usize },
}

/// A chunk of a series of the batch.
#[derive(Debug, Clone)]
struct Chunk {
    /// The series' place in the batch.
    place: usize,
    first_ms: TimestampMs,
    kind: ChunkKind,
    content: ChunkContent,
    bytes: Range<usize>,
}

impl Chunks {
    /// Gathers the chunks that may have samples in the snapshot. `false` when some lie beyond `reach`: what was
    /// gathered is of no use then.
    pub(crate) fn gather(
        &mut self,
        head: &Head,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
        reach: Reach,
    ) -> Result<bool, OpError> {
        self.bytes.clear();
        self.found.clear();
        self.unanswered.clear();
        self.of.clear();
        self.has_more = false;
        self.looks_left = match reach {
            Reach::Store => usize::MAX,
            Reach::AtHand { chunks_max } => chunks_max,
        };
        if batch.is_empty() {
            return Ok(true);
        }
        // Whoever reports damage takes the lock again.
        let taken = self.take_from_memory(&head.read(), snapshot, batch);
        taken.map_err(|key| damaged(head, key))?;
        if self.has_more || !self.take_from_store(head, snapshot, batch, reach)? {
            return Ok(false);
        }
        // A chunk may have moved into the store in between: then both are there, and are the same.
        self.found.sort_by_key(|chunk| (chunk.place, chunk.first_ms));
        self.found.dedup_by_key(|chunk| (chunk.place, chunk.first_ms));
        let mut start = 0;
        for place in 0..batch.len() {
            let rest = &self.found[start..];
            let end = start + rest.partition_point(|chunk| chunk.place <= place);
            self.of.push(start..end);
            start = end;
        }
        Ok(true)
    }

    /// About how many samples the gathered chunks have; `None` when some are histograms, each of which may be large.
    pub(crate) fn samples(&self) -> Option<usize> {
        let samples = |chunk: &Chunk| match chunk.content {
            ChunkContent::Floats => {
                let number = self.bytes[chunk.bytes.clone()].first_chunk::<{ xor::HEADER_BYTES }>();
                Some(number.map_or(0, |number| usize::from(u16::from_be_bytes(*number))))
            }
            ChunkContent::StartedFloats => Some(xor::SAMPLES_MAX),
            ChunkContent::Histograms => None,
        };
        self.found.iter().map(samples).sum()
    }

    /// Counts one more chunk that is looked at. `Break` when that is one too many.
    fn look(&mut self) -> ControlFlow<()> {
        match self.looks_left.checked_sub(1) {
            Some(left) => self.looks_left = left,
            None => self.has_more = true,
        }
        if self.has_more { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn take_from_memory(
        &mut self,
        state: &State,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), ChunkKey> {
        for (place, found) in batch.iter().enumerate() {
            if self.look().is_break() {
                return Ok(());
            }
            let first_ms = self.take_open(state, snapshot, place, found);
            self.unanswered
                .push(first_ms.is_none_or(|first_ms| first_ms > snapshot.range.start_ms));
        }
        let hours = window_hour(snapshot.range.start_ms)..=window_hour(snapshot.range.end_ms);
        self.windows.clear();
        if !snapshot.range.is_empty() {
            state.sealed.put_filed_hours(hours, snapshot.applied, &mut self.windows);
        }
        let (first, last) = (batch[0].series, batch[batch.len() - 1].series);
        for i in 0..self.windows.len() {
            if self.look().is_break() {
                return Ok(());
            }
            let hour = self.windows[i].0;
            let (from, to) = (ChunkKey::first(hour, first), ChunkKey::first(hour, last + 1));
            for (key, value) in state.sealed.in_memory(from, to) {
                if self.look().is_break() {
                    return Ok(());
                }
                if let Ok(place) = batch.binary_search_by_key(&key.series, |found| found.series) {
                    self.take(snapshot, place, &batch[place], *key, value)?;
                }
            }
        }
        Ok(())
    }

    /// Takes a series' open chunk, of whichever kind it has one, and returns its first timestamp.
    fn take_open(
        &mut self,
        state: &State,
        snapshot: &ScanSnapshot,
        place: usize,
        found: &SelectedSeries,
    ) -> Option<TimestampMs> {
        let start = self.bytes.len();
        let is_wanted =
            |first_ms: TimestampMs| first_ms <= snapshot.range.end_ms.min(found.last_ms);
        let open = state.pages.find(found.series).map(|(page, at)| page.open(at));
        let (first_ms, content) = match open.and_then(XorChunk::first_ms) {
            Some(first_ms) => {
                let open = open.filter(|_| is_wanted(first_ms))?;
                let content = match state.starts.of(found.series) {
                    Some(starts) if !starts.open.is_empty() => {
                        put_runs(&mut self.bytes, &starts.open);
                        ChunkContent::StartedFloats
                    }
                    _ => ChunkContent::Floats,
                };
                open.write_to(&mut self.bytes);
                (first_ms, content)
            }
            None => {
                let histograms = state.histograms.of(found.series)?;
                let (first_ms, chunk) = histograms.open()?;
                self.bytes.extend_from_slice(chunk);
                (first_ms, ChunkContent::Histograms)
            }
        };
        if is_wanted(first_ms) {
            let bytes = start..self.bytes.len();
            self.found.push(Chunk { place, first_ms, kind: ChunkKind::InOrder, content, bytes });
        }
        Some(first_ms)
    }

    /// Reads the windows of the store, passing over what lies between refs that are far from each other. `false` when
    /// something lies beyond `reach`.
    fn take_from_store(
        &mut self,
        head: &Head,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
        reach: Reach,
    ) -> Result<bool, OpError> {
        let windows = std::mem::take(&mut self.windows);
        let all: Vec<usize> = (0..batch.len()).collect();
        let unanswered: Vec<usize> =
            all.iter().copied().filter(|place| self.unanswered[*place]).collect();
        let wanted = |has_late: bool| if has_late { &all[..] } else { &unanswered[..] };
        let store = head.store();
        let is_close = |a: &usize, b: &usize| batch[*b].series - batch[*a].series <= GAP_MAX;
        let key = |hour, series| ChunkKey::first(hour, series).encode(store.state_id).to_vec();
        let ranges = windows.iter().flat_map(|(hour, has_late)| {
            wanted(*has_late).chunk_by(is_close).map(move |run| {
                let (first, last) = (batch[run[0]].series, batch[run[run.len() - 1]].series);
                key(*hour, first)..key(*hour, last + 1)
            })
        });
        let mut ranges = ranges.peekable();
        let mut outcome = Ok(());
        let (mut left, mut places) = (windows.iter(), &[][..]);
        let mut current = None;
        let mut visit = |key: &[u8], value: &[u8]| {
            if self.look().is_break() {
                return ControlFlow::Break(());
            }
            let Some(key) = ChunkKey::decode(key) else { return ControlFlow::Continue(()) };
            if current != Some(key.filed_hour()) {
                current = Some(key.filed_hour());
                let window = left.find(|(hour, _)| *hour == key.filed_hour());
                places = window.map_or(&[][..], |(_, has_late)| wanted(*has_late));
            }
            while let [place, rest @ ..] = places
                && batch[*place].series < key.series
            {
                places = rest;
            }
            if let Some(place) = places.first().filter(|at| batch[**at].series == key.series) {
                outcome = self.take(snapshot, *place, &batch[*place], key, value);
            }
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let scanned = match reach {
            // To begin a read costs more than all that a series has.
            _ if ranges.peek().is_none() => Ok(true),
            Reach::Store => {
                let scanned = store.store.scan_ranges(Column::Chunks, &mut ranges, &mut visit);
                scanned.map(|()| true)
            }
            Reach::AtHand { .. } => {
                store.store.scan_ranges_at_hand(Column::Chunks, &mut ranges, &mut visit)
            }
        };
        let is_whole = scanned.map_err(|error| {
            store.note(&error);
            unreadable(&error)
        })?;
        outcome.map_err(|key| damaged(head, key))?;
        self.windows = windows;
        Ok(is_whole && !self.has_more)
    }

    /// Takes a sealed chunk, if it is in the snapshot. Fails with the key of a damaged one.
    fn take(
        &mut self,
        snapshot: &ScanSnapshot,
        place: usize,
        found: &SelectedSeries,
        key: ChunkKey,
        value: &[u8],
    ) -> Result<(), ChunkKey> {
        if key.first_ms > snapshot.range.end_ms.min(found.last_ms) {
            return Ok(());
        }
        let sealed = SealedChunk::decode(key, value).ok_or(key)?;
        let origin = sealed.origin;
        let is_newer = origin.kind == ChunkKind::OutOfOrder && origin.sealed_at > snapshot.applied;
        let has_left = origin.sealed_at <= left_by(&snapshot.closed, key.hour);
        if sealed.last_ms >= snapshot.range.start_ms && !is_newer && !has_left {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(sealed.chunk);
            let bytes = start..self.bytes.len();
            let (first_ms, kind, content) = (key.first_ms, origin.kind, origin.content);
            self.found.push(Chunk { place, first_ms, kind, content, bytes });
        }
        Ok(())
    }

    /// Appends the samples in the snapshot of the series at `place`, ascending.
    pub(crate) fn decode(
        &mut self,
        place: usize,
        found: &SelectedSeries,
        late: Option<&LateOfSeries>,
        snapshot: &ScanSnapshot,
        block: &mut SampleBlock,
    ) -> Result<(), OpError> {
        let chunks = &self.found[self.of[place].clone()];
        let range = snapshot.range.start_ms..=snapshot.range.end_ms.min(found.last_ms);
        self.decoder.begin(range, block);
        for chunk in chunks {
            let part = EncodedChunk {
                first_ms: chunk.first_ms,
                is_late: chunk.kind == ChunkKind::OutOfOrder,
                content: chunk.content,
                bytes: &self.bytes[chunk.bytes.clone()],
            };
            self.decoder.add(&part, block).ok_or_else(|| {
                let key = ChunkKey::new(found.series, chunk.first_ms);
                OpError::new(FailureKind::Corrupt, DAMAGED, format!("{key:?} cannot be decoded"))
            })?;
        }
        if let Some(late) = late {
            self.decoder.add_late(late, block);
        }
        self.decoder.finish(block);
        Ok(())
    }
}

/// The id of damage in stored chunks.
const DAMAGED: &str = "err-varve-chunk-damaged";

pub(crate) fn damaged(head: &Head, key: ChunkKey) -> OpError {
    head.note_damage();
    let labels = head.labels(SeriesRef(key.series));
    let series = labels.map_or_else(|| format!("number {}", key.series), |l| l.to_string());
    let failure = Failure::new(
        FailureKind::Corrupt,
        DAMAGED,
        format!(
            "partition {}, series {series}: the chunk that begins at {} ms is damaged on disk; \
             queries outside the two hours from hour {} on are not affected",
            head.partition().0,
            key.first_ms,
            key.hour
        ),
    );
    failure.into()
}
