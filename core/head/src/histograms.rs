//! Native histograms that are not sealed yet: open chunks and late samples, of the series that have some.
//!
//! A series' newest sample is a float or a histogram, and only of that kind has it an open chunk: the
//! other kind's is sealed when the kind changes, as in Prometheus. So the chunks whose samples came
//! in order never overlap, whatever they hold. Where a series stands in time its float chunk knows
//! ([`model::chunk::XorChunk::pass_over`]), so that floats need not ask here.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use model::chunk::HistogramChunk;
use model::chunk::histogram::{CounterSample, DecodedSample, SAMPLES_MAX, TranscodeBuffer};
use model::histogram::{HistogramError, ResetHint};
use model::{Histogram, TimestampMs};
use smallvec::SmallVec;

use crate::dirty_pages::DirtyPages;
use crate::ref_map::RefMap;
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, ChunkOrigin, SealedChunks, window_hour,
};
use crate::spill::Spiller;

/// Late samples that a series gathers before they are sealed.
const LATE_SAMPLES: usize = 32;
/// Bytes of an open chunk beyond which it is sealed, so that wide histograms do not fill the memory.
pub(crate) const OPEN_BYTES: usize = 32 << 10;
/// Enough for their cache misses to overlap, and few enough to stay in the first-level cache.
pub(crate) const PREFETCHED_SERIES: usize = 32;

/// One histogram and its times.
#[derive(Debug, Clone)]
pub struct HistogramSample {
    /// Its timestamp.
    pub t: TimestampMs,
    /// Since when it has been counted, if that is known.
    pub start_ms: Option<TimestampMs>,
    /// Its value; the stale marker by its sum.
    pub value: Arc<Histogram>,
}

/// The histograms of one series.
#[derive(Debug, Default, Clone)]
pub(crate) struct SeriesHistograms {
    open: HistogramChunk,
    /// The first timestamp in the open chunk.
    first_ms: TimestampMs,
    /// Late ones, ascending.
    late: Vec<HistogramSample>,
}

/// The histograms of all series that have some.
#[derive(Debug, Default)]
pub(crate) struct Histograms {
    series: RefMap<SeriesHistograms>,
    /// Pages in which histograms came or went.
    pub(crate) dirty: DirtyPages,
    buffer: TranscodeBuffer,
}

impl SeriesHistograms {
    /// The open chunk with its first timestamp, unless it is empty.
    pub(crate) fn open(&self) -> Option<(TimestampMs, &[u8])> {
        (self.open.samples() > 0).then(|| (self.first_ms, self.open.bytes()))
    }

    /// The open chunk, which may be empty.
    pub(crate) const fn open_chunk(&self) -> &HistogramChunk {
        &self.open
    }

    /// The time from the first sample of the open chunk to `last_ms`.
    pub(crate) const fn open_for_ms(&self, last_ms: TimestampMs) -> u64 {
        last_ms.abs_diff(self.first_ms)
    }

    /// The last sample of the open chunk.
    pub(crate) fn newest(&self) -> Option<Histogram> {
        self.open.newest().map(Cow::into_owned)
    }

    /// The late samples, ascending.
    pub(crate) fn late(&self) -> &[HistogramSample] {
        &self.late
    }

    /// What a checkpoint has told; `None` when the chunk is damaged.
    pub(crate) fn resume(
        open: &[u8],
        first_ms: TimestampMs,
        late: Vec<HistogramSample>,
    ) -> Option<Self> {
        let open = match open {
            [] => HistogramChunk::default(),
            bytes => HistogramChunk::resume(bytes).ok()?,
        };
        Some(Self { open, first_ms, late })
    }

    /// Appends a sample that is newer than all others of the series. What is known about a reset is
    /// written down here, where the sample before is at hand.
    fn append(&mut self, sample: DecodedSample<'_>) -> Result<(), HistogramError> {
        let DecodedSample { timestamp_ms, start_ms, value } = sample;
        if self.open.samples() == 0 {
            self.first_ms = timestamp_ms;
        }
        let hint = match self.open.newest() {
            Some(before) => value.hint_after(&before),
            None => first_hint(value.hint),
        };
        self.open.append_with_hint(timestamp_ms, start_ms, Some(value), hint)
    }

    fn seal_open(&mut self, series: u32, index: u64, sealed: &mut SealedChunks) {
        let Some(last_ms) = self.open.last_ms() else { return };
        let open = std::mem::take(&mut self.open);
        let origin = ChunkOrigin {
            kind: ChunkKind::InOrder,
            content: ChunkContent::Histograms,
            sealed_at: index,
        };
        let key = ChunkKey::new(series, self.first_ms);
        sealed.add(key, origin, last_ms, |out| out.extend_from_slice(open.bytes()));
    }

    /// Seals the late samples before `before_ms`.
    fn seal_late(
        &mut self,
        series: u32,
        before_ms: TimestampMs,
        index: u64,
        sealed: &mut SealedChunks,
    ) {
        let older = self.late.partition_point(|sample| sample.t < before_ms);
        let late: Vec<HistogramSample> = self.late.drain(..older).collect();
        seal_late(series, &late, index, sealed);
    }

    fn has_open_before(&self, before_ms: TimestampMs) -> bool {
        self.open.samples() > 0 && self.first_ms < before_ms
    }

    fn has_late_before(&self, before_ms: TimestampMs) -> bool {
        self.late.first().is_some_and(|sample| sample.t < before_ms)
    }

    fn is_full(&self) -> bool {
        self.open.samples() >= SAMPLES_MAX || self.open.bytes().len() >= OPEN_BYTES
    }

    fn is_empty(&self) -> bool {
        self.open.samples() == 0 && self.late.is_empty()
    }
}

impl Histograms {
    /// Series that have some.
    pub(crate) fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether no series has any.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// The histograms of a series.
    pub(crate) fn of(&self, series: u32) -> Option<&SeriesHistograms> {
        self.series.get(series)
    }

    /// The histograms of some series, ascending by ref.
    pub(crate) fn range(&self, refs: Range<u32>) -> impl Iterator<Item = (u32, &SeriesHistograms)> {
        self.series.range(refs)
    }

    /// The current histograms, which later changes do not affect.
    pub(crate) fn share(&mut self) -> RefMap<SeriesHistograms> {
        self.series.share()
    }

    /// Takes a series' histograms from a checkpoint.
    pub(crate) fn restore(&mut self, series: u32, histograms: SeriesHistograms) {
        *self.series.get_or_default(series) = histograms;
    }

    /// Appends a sample that is newer than all others of its series; one before `window_start_ms`
    /// has to be sealed first.
    pub(crate) fn append(
        &mut self,
        series: u32,
        sample: DecodedSample<'_>,
        window_start_ms: TimestampMs,
        index: u64,
        sealed: &mut SealedChunks,
    ) -> Result<(), HistogramError> {
        self.dirty.mark(series);
        let own = self.series.get_or_default(series);
        if own.open.last_ms().is_some_and(|last_ms| last_ms < window_start_ms) {
            own.seal_open(series, index, sealed);
        }
        own.append(sample)?;
        if own.is_full() {
            self.seal_open(series, index, sealed);
        }
        Ok(())
    }

    /// As [`Histograms::append`], if the sample continues the counter in the open chunk. Otherwise returns `None` and changes
    /// nothing.
    pub(crate) fn append_counter(
        &mut self,
        series: u32,
        sample: CounterSample<'_>,
        window_start_ms: TimestampMs,
        index: u64,
        sealed: &mut SealedChunks,
    ) -> Option<()> {
        let own = self.series.get_mut(series)?;
        own.open.last_ms().filter(|last_ms| *last_ms >= window_start_ms)?;
        own.open.append_counter(sample, &mut self.buffer)?;
        self.dirty.mark(series);
        if own.is_full() {
            self.seal_open(series, index, sealed);
        }
        Some(())
    }

    /// Prepares the CPU's caches for appends to up to [`PREFETCHED_SERIES`] series.
    pub(crate) fn prefetch(&self, refs: impl Iterator<Item = u32>) {
        let chunks: SmallVec<&HistogramChunk, PREFETCHED_SERIES> =
            refs.filter_map(|series| Some(&self.of(series)?.open)).collect();
        HistogramChunk::prefetch(&chunks);
    }

    /// Adds a sample whose timestamp the series does not have; a full buffer is sealed.
    pub(crate) fn add_late(
        &mut self,
        series: u32,
        sample: &HistogramSample,
        index: u64,
        sealed: &mut SealedChunks,
    ) {
        self.dirty.mark(series);
        let own = self.series.get_or_default(series);
        let at = own.late.partition_point(|other| other.t < sample.t);
        let hint = first_hint(sample.value.hint);
        let mut value = Arc::clone(&sample.value);
        if hint != value.hint {
            Arc::make_mut(&mut value).hint = hint;
        }
        own.late.insert(at, HistogramSample { value, ..*sample });
        if own.late.len() >= LATE_SAMPLES {
            own.seal_late(series, TimestampMs::MAX, index, sealed);
            self.forget_empty(series);
        }
    }

    /// Seals the open chunk of a series, if it has one.
    pub(crate) fn seal_open(&mut self, series: u32, index: u64, sealed: &mut SealedChunks) {
        if let Some(own) = self.series.get_mut(series) {
            self.dirty.mark(series);
            own.seal_open(series, index, sealed);
            self.forget_empty(series);
        }
    }

    /// Seals whatever the series for which `is_idle` says yes still hold.
    pub(crate) fn seal_idle(
        &mut self,
        index: u64,
        sealed: &mut SealedChunks,
        spiller: &mut Spiller<'_>,
        is_idle: impl Fn(u32) -> bool,
    ) {
        let dirty = &mut self.dirty;
        let is_affected = |series, _: &_| is_idle(series);
        self.series.update(is_affected, |series, own| {
            spiller.relieve(sealed);
            dirty.mark(series);
            own.seal_open(series, index, sealed);
            own.seal_late(series, TimestampMs::MAX, index, sealed);
            false
        });
    }

    /// Seals what is older than `before_ms`, which is the end of a window.
    pub(crate) fn seal_before(
        &mut self,
        before_ms: TimestampMs,
        index: u64,
        sealed: &mut SealedChunks,
        spiller: &mut Spiller<'_>,
    ) {
        let dirty = &mut self.dirty;
        let is_affected = |_, own: &SeriesHistograms| {
            own.has_open_before(before_ms) || own.has_late_before(before_ms) || own.is_empty()
        };
        self.series.update(is_affected, |series, own| {
            spiller.relieve(sealed);
            dirty.mark(series);
            if own.has_open_before(before_ms) {
                own.seal_open(series, index, sealed);
            }
            own.seal_late(series, before_ms, index, sealed);
            !own.is_empty()
        });
    }

    /// Forgets late samples before `before_ms`.
    pub(crate) fn drop_before(&mut self, before_ms: TimestampMs) {
        let dirty = &mut self.dirty;
        let is_affected =
            |_, own: &SeriesHistograms| own.has_late_before(before_ms) || own.is_empty();
        self.series.update(is_affected, |series, own| {
            dirty.mark(series);
            own.late.retain(|sample| sample.t >= before_ms);
            !own.is_empty()
        });
    }

    /// Forgets series that are gone.
    pub(crate) fn remove(&mut self, dead: &[u32]) {
        for series in dead {
            if self.series.remove(*series).is_some() {
                self.dirty.mark(*series);
            }
        }
    }

    fn forget_empty(&mut self, series: u32) {
        if self.series.get(series).is_some_and(SeriesHistograms::is_empty) {
            self.series.remove(series);
        }
    }

    /// Bytes on the heap, roughly.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let one = |own: &SeriesHistograms| 256 + own.open.bytes().len() * 2 + own.late.len() * 256;
        self.range(0..u32::MAX).map(|(_, own)| one(own)).sum()
    }
}

/// Seals sorted late samples, one chunk per window.
pub(crate) fn seal_late(
    series: u32,
    late: &[HistogramSample],
    index: u64,
    sealed: &mut SealedChunks,
) {
    for window in late.chunk_by(|a, b| window_hour(a.t) == window_hour(b.t)) {
        let (first_ms, last_ms) = (window[0].t, window[window.len() - 1].t);
        let mut chunk = HistogramChunk::default();
        for sample in window {
            if let Err(error) = chunk.append(sample.t, sample.start_ms, Some(&sample.value)) {
                // It was checked when it came.
                tracing::error!(series, t = sample.t, %error, "dropped a late histogram");
            }
        }
        let key = ChunkKey::new(series, first_ms);
        let kind = ChunkKind::OutOfOrder;
        let origin = ChunkOrigin { kind, content: ChunkContent::Histograms, sealed_at: index };
        sealed.add(key, origin, last_ms, |out| out.extend_from_slice(chunk.bytes()));
    }
}

/// The hint of a sample without a predecessor: only a sender can know of a reset then.
const fn first_hint(hint: ResetHint) -> ResetHint {
    match hint {
        ResetHint::NotReset => ResetHint::Unknown,
        other => other,
    }
}
