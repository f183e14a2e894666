//! The samples that were stored after a log entry, in the form of a shipment: what a recovery copy contains.
//!
//! Samples only move from open chunks and late buffers to sealed chunks, and from there to blocks. They are read in that
//! order, so one that moves meanwhile is found at least once. Whole chunks are copied, so some samples are older or newer
//! than requested.

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, Failure, Labels, SeriesRef, TenantId, TimeRange, TimestampMs};

use super::reading::{FoundChunks, Wanted, WantedSeries};
use super::{HOUR_MS, UnreadableSamples};
use crate::blocks::{MetricHash, MetricHashes};
use crate::head::Head;
use crate::late_samples;
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, ChunkOrigin, SealedChunk, SealedChunks, WINDOW_MS,
    window_hour,
};
use crate::select::evicted::unreadable;
use crate::start_timestamps::put_runs;
use crate::state::State;

const EVERYTHING: Closing = Closing { entry: u64::MAX, before_ms: TimestampMs::MAX };

/// Selects the samples that some consecutive entries have stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedSamples {
    /// The last entry.
    pub to: u64,
    /// The partition's newest timestamp at that entry.
    pub newest_ms: TimestampMs,
    /// Retention has deleted older samples.
    pub dropped_before_ms: TimestampMs,
    /// The entry before the first one.
    from: u64,
    /// No selected sample is older; the maximum if there is none.
    oldest_ms: TimestampMs,
}

/// A series that may have changed samples.
#[derive(Debug, Clone)]
pub struct ChangedSeries {
    /// Its number in this partition.
    pub series: SeriesRef,
    /// Its labels.
    pub labels: ChangedLabels,
    metric: MetricHash,
}

/// The labels of a [`ChangedSeries`], which are only built if the caller does not have them.
#[derive(Debug, Clone)]
pub enum ChangedLabels {
    /// The caller has them at this position.
    Cached(usize),
    /// The caller does not have them.
    New(TenantId, Labels),
}

/// What to read of a window's sealed chunks and blocks.
struct WindowRead {
    range: TimeRange,
    sealed_after: u64,
    has_late: bool,
}

impl ChangedSamples {
    /// The time range of the selected samples; empty if there are none.
    #[must_use]
    pub fn range(&self) -> TimeRange {
        TimeRange::new(self.oldest_ms.max(self.dropped_before_ms), self.newest_ms)
    }
}

impl Head {
    /// Selects what was stored after the entry `from`, up to now.
    #[must_use]
    pub fn changed_samples(&self, from: u64) -> ChangedSamples {
        let state = self.read();
        ChangedSamples {
            to: state.counters.applied,
            newest_ms: state.counters.newest_ms,
            dropped_before_ms: state.counters.dropped_before_ms,
            from,
            oldest_ms: state.changes.oldest_since(from),
        }
    }

    /// As [`Head::closed_series`], for changed samples. `find` looks up a ref and its fingerprint in the caller's cache. Evicted
    /// series have the fingerprint 0.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub fn changed_series(
        &self,
        changed: &ChangedSamples,
        from_page: u32,
        find: &mut dyn FnMut(SeriesRef, u64) -> Option<usize>,
    ) -> Result<(Vec<ChangedSeries>, Option<u32>), Failure> {
        let mut buffer = Vec::new();
        self.series_in(changed.range(), from_page, |state, series, pairs| {
            let labels = if let Some(position) = find(series, state.pages.fingerprint(series.0)) {
                ChangedLabels::Cached(position)
            } else {
                let (tenant, labels) = state.tenant_and_labels(pairs, &mut buffer)?;
                ChangedLabels::New(tenant, labels)
            };
            let metric = MetricHashes::default().of(&state.index, pairs);
            Some(ChangedSeries { series, labels, metric })
        })
    }

    /// As [`Head::closed_chunks`], for changed samples, sealed or not. Skips the sealed chunks that are in the closing which
    /// `archived` returns for their day.
    ///
    /// # Errors
    /// When the store fails.
    pub fn changed_chunks(
        &self,
        series: &[ChangedSeries],
        changed: &ChangedSamples,
        archived: &dyn Fn(Day) -> Closing,
        visit: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<Vec<UnreadableSamples>, Failure> {
        let (mut chunks, mut buffer) = (FoundChunks::with_capacity(series.len()), Vec::new());
        let oldest_ms = changed.range().start_ms;
        let state = self.read();
        let windows = state.windows_to_read(changed);
        let has_late = windows.iter().any(|window| window.has_late);
        // Usually the open chunk has all new samples of its series, and the store is not read.
        let (mut all, mut incomplete) = (Vec::new(), Vec::new());
        for (place, one) in series.iter().enumerate() {
            state.copy_late(one.series.0, oldest_ms, place, &mut chunks);
            let first_ms = state.copy_open(one.series.0, place, &mut buffer, &mut chunks);
            if first_ms.is_none_or(|first_ms| first_ms > oldest_ms) {
                incomplete.push(WantedSeries::new(&state, place, one.series, one.metric));
            }
            all.extend(has_late.then(|| WantedSeries::new(&state, place, one.series, one.metric)));
        }
        let closed = state.closed.clone();
        drop(state);
        all.sort_unstable_by_key(|wanted| wanted.series);
        incomplete.sort_unstable_by_key(|wanted| wanted.series);
        for WindowRead { range, sealed_after, has_late } in windows {
            let series = if has_late { &all } else { &incomplete };
            if series.is_empty() {
                continue;
            }
            // Midnight is in the first window of the next day.
            let from = archived(Day::of(range.start_ms)).min(archived(Day::of(range.end_ms)));
            let span = ClosedSpan { from, to: EVERYTHING };
            let wanted = Wanted { series, range, span, sealed_after, closed: &closed };
            self.read_around_damage(&wanted, &mut chunks)
                .map_err(|error| unreadable(&error).failure)?;
        }
        chunks.show(visit);
        Ok(self.unreadable_samples(chunks, &closed))
    }
}

impl State {
    fn windows_to_read(&self, changed: &ChangedSamples) -> Vec<WindowRead> {
        let (oldest_ms, mut reads) = (changed.range().start_ms, Vec::new());
        for (hour, stats) in self.sealed.windows().range(window_hour(oldest_ms)..) {
            let start_ms = i64::from(*hour) * HOUR_MS;
            let last = self.sealed.last_seals(*hour);
            let sealed_after = changed.from;
            let range = TimeRange::new(start_ms.max(oldest_ms), start_ms + WINDOW_MS - 1);
            if last.any > sealed_after && !range.is_empty() {
                let has_late = stats.late_chunks > 0 && last.late > sealed_after;
                reads.push(WindowRead { range, sealed_after, has_late });
            }
        }
        reads
    }

    /// Adds the open chunk of a series as if it were sealed, and returns its first timestamp.
    fn copy_open(
        &self,
        series: u32,
        place: usize,
        buffer: &mut Vec<u8>,
        chunks: &mut FoundChunks,
    ) -> Option<TimestampMs> {
        let open = self.pages.find(series).map(|(page, at)| page.open(at))?;
        let (first_ms, content, chunk) = if let Some(first_ms) = open.first_ms() {
            buffer.clear();
            let content = match self.starts.of(series) {
                Some(starts) if !starts.open.is_empty() => {
                    put_runs(buffer, &starts.open);
                    ChunkContent::StartedFloats
                }
                _ => ChunkContent::Floats,
            };
            open.write_to(buffer);
            (first_ms, content, &buffer[..])
        } else {
            let (first_ms, chunk) = self.histograms.of(series)?.open()?;
            (first_ms, ChunkContent::Histograms, chunk)
        };
        let origin =
            ChunkOrigin { kind: ChunkKind::InOrder, content, sealed_at: self.counters.applied };
        let sealed = SealedChunk { origin, last_ms: open.last_ms(), chunk };
        chunks.push(place, first_ms, |out| sealed.put(ChunkKey::new(series, first_ms), out));
        Some(first_ms)
    }

    /// Adds the buffered late samples of a series from `oldest_ms` on, as if they were sealed.
    fn copy_late(&self, series: u32, oldest_ms: i64, place: usize, chunks: &mut FoundChunks) {
        let floats = self.late.of(series);
        let floats = &floats[floats.partition_point(|sample| sample.t < oldest_ms)..];
        let histograms = self.histograms.of(series).map_or(&[][..], |own| own.late());
        let histograms = &histograms[histograms.partition_point(|sample| sample.t < oldest_ms)..];
        if floats.is_empty() && histograms.is_empty() {
            return;
        }
        let (entry, mut sealed) = (self.counters.applied, SealedChunks::default());
        let starts = self.starts.of(series).map_or(&[][..], |starts| &starts.late);
        late_samples::seal(series, floats, starts, entry, &mut sealed);
        crate::histograms::seal_late(series, histograms, entry, &mut sealed);
        let [from, to] = [ChunkKey::first(i32::MIN, 0), ChunkKey::first(i32::MAX, 0)];
        for (key, value) in sealed.in_memory(from, to) {
            chunks.push(place, key.first_ms, |out| out.extend_from_slice(value));
        }
    }
}
