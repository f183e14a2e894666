//! Samples of a frame: into open chunks, to the late ones, or refused.
//!
//! Everything is decided here, from the state and the command alone. Samples come in the order in
//! which the sender's series came, so refs mostly ascend, and open chunks that follow on one another in
//! memory are appended to one after the other.

use std::sync::Arc;

use model::append::RejectReason;
use model::chunk::XorChunk;
use model::chunk::histogram::{CounterSample, DecodedSample, HistogramReader};
use model::chunk::xor::SAMPLES_MAX;
use model::frame::{FrameRef, FrameView, HistogramRun, OUT_OF_ORDER_WINDOW_MS};
use model::{SeriesRef, TimestampMs};

use crate::applied_frame::{AppliedFrame, SampleOutcome};
use crate::deletes::DeletedInFrame;
use crate::histograms::{HistogramSample, PREFETCHED_SERIES};
use crate::late_samples::LateSample;
use crate::lookup::StoredValue;
use crate::new_series::why_missing;
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, ChunkOrigin, SealedChunks, window_hour, window_start_ms,
};
use crate::start_timestamps::{StartTimestamps, put_runs};
use crate::state::{State, StoreView};

/// A sample on its way to its series.
#[derive(Debug, Clone)]
pub(crate) struct IncomingSample {
    pub(crate) t: TimestampMs,
    /// Since when it has been counted; 0 when that is not known.
    pub(crate) start_ms: TimestampMs,
    pub(crate) value: StoredValue,
}

/// A float on its way to its series.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IncomingFloat {
    pub(crate) t: TimestampMs,
    /// As [`IncomingSample::start_ms`].
    pub(crate) start_ms: TimestampMs,
    pub(crate) value: f64,
}

/// What the samples of one run have in common.
#[derive(Debug, Clone, Copy)]
struct Run {
    timestamp_ms: TimestampMs,
    window_start_ms: TimestampMs,
    /// The out-of-order window.
    late_ms: i64,
}

impl State {
    /// Appends the samples of a frame whose new series have been resolved.
    pub(crate) fn append(
        &mut self,
        frame: &FrameView<'_>,
        new_refs: Vec<SeriesRef>,
        deleted: &DeletedInFrame,
        store: &StoreView<'_>,
    ) -> AppliedFrame {
        let unstored = self.forwarding.is_on().then(Vec::new);
        let mut applied = AppliedFrame { new_refs, unstored, ..AppliedFrame::default() };
        if frame.starts().len() == 0 && deleted.is_empty() {
            self.append_floats(frame, &mut applied, store);
        } else {
            self.append_started(frame, deleted, &mut applied, store);
        }
        if frame.histogram_count() > 0 {
            let floats = applied.stored();
            self.append_histograms(frame, deleted, &mut applied, store);
            applied.histograms = applied.stored() - floats;
        }
        self.counters.samples += u64::from(applied.accepted);
        applied
    }

    fn append_floats(
        &mut self,
        frame: &FrameView<'_>,
        applied: &mut AppliedFrame,
        store: &StoreView<'_>,
    ) {
        let refs: Vec<_> = frame.refs().map(|raw| applied.series(FrameRef::decode(raw))).collect();
        // Open chunks leave the CPU's caches between two scrapes. Touching all first lets those misses overlap.
        let places = refs.iter().filter_map(|series| self.pages.find(series.0));
        std::hint::black_box(places.fold(0, |sum, (page, at)| sum ^ page.open(at).last_ms()));
        let (mut refs, mut values) = (refs.into_iter(), frame.values());
        let late_ms = frame.out_of_order_window_ms();
        for (timestamp_ms, count) in frame.runs() {
            let run = Run { timestamp_ms, window_start_ms: window_start_ms(timestamp_ms), late_ms };
            let before = applied.accepted;
            for (series, value) in refs.by_ref().zip(values.by_ref()).take(count as usize) {
                let outcome = self.append_one(run, series.0, value, store);
                applied.count(outcome, series, timestamp_ms);
            }
            if applied.accepted > before {
                self.counters.newest_ms = self.counters.newest_ms.max(timestamp_ms);
                self.changes.touch(timestamp_ms);
                self.closed.note(self.counters.applied, timestamp_ms);
            }
        }
    }

    /// As [`State::append_floats`], for a frame with start timestamps or deleted samples.
    fn append_started(
        &mut self,
        frame: &FrameView<'_>,
        deleted: &DeletedInFrame,
        applied: &mut AppliedFrame,
        store: &StoreView<'_>,
    ) {
        for (raw, t, start_ms, value) in frame.floats() {
            let series = applied.series(FrameRef::decode(raw));
            let last_ms = self.pages.find(series.0).map(|(page, at)| page.open(at).last_ms());
            let outcome = match last_ms {
                _ if deleted.contains(raw, t) => SampleOutcome::Rejected(RejectReason::Deleted),
                None => SampleOutcome::Rejected(why_missing(series.0)),
                Some(last_ms) if t <= last_ms => {
                    let value = StoredValue::Float(value.to_bits());
                    let sample = IncomingSample { t, start_ms, value };
                    self.append_at_or_before(
                        series.0,
                        sample,
                        frame.out_of_order_window_ms(),
                        store,
                    )
                }
                Some(last_ms) => {
                    let float = IncomingFloat { t, start_ms, value };
                    self.append_newest(series.0, last_ms, float, store)
                }
            };
            self.count(applied, outcome, series, t);
        }
    }

    /// Appends a float that is newer than all others of its series, of which the newest is at `last_ms`.
    pub(crate) fn append_newest(
        &mut self,
        series: u32,
        last_ms: TimestampMs,
        IncomingFloat { t, start_ms, value }: IncomingFloat,
        store: &StoreView<'_>,
    ) -> SampleOutcome {
        // Before the sample: it may be the one that seals its chunk.
        if t >= self.counters.dropped_before_ms && start_ms != 0 {
            self.starts.note(series, last_ms, t, start_ms);
        }
        let run = Run {
            timestamp_ms: t,
            window_start_ms: window_start_ms(t),
            late_ms: OUT_OF_ORDER_WINDOW_MS,
        };
        self.append_one(run, series, value, store)
    }

    fn append_histograms(
        &mut self,
        frame: &FrameView<'_>,
        deleted: &DeletedInFrame,
        applied: &mut AppliedFrame,
        store: &StoreView<'_>,
    ) {
        let (mut reader, mut ahead) = (HistogramReader::default(), frame.histograms());
        let late_ms = frame.out_of_order_window_ms();
        for (i, run) in frame.histograms().enumerate() {
            if i.is_multiple_of(PREFETCHED_SERIES) {
                let next = ahead.by_ref().take(PREFETCHED_SERIES);
                let refs = next.map(|run| applied.series(FrameRef::decode(run.series)).0);
                self.histograms.prefetch(refs);
            }
            let series = applied.series(FrameRef::decode(run.series));
            if let Some(sample) = CounterSample::of(run.chunk)
                && !deleted.contains(run.series, sample.timestamp_ms)
                && self.append_counter(series.0, sample).is_some()
            {
                self.count(applied, SampleOutcome::Accepted, series, sample.timestamp_ms);
                continue;
            }
            each_of_run(&mut reader, run, |sample| {
                let outcome = match deleted.contains(run.series, sample.timestamp_ms) {
                    true => SampleOutcome::Rejected(RejectReason::Deleted),
                    false => self.append_histogram(series.0, sample, late_ms, store),
                };
                self.count(applied, outcome, series, sample.timestamp_ms);
            });
        }
    }

    /// A faster [`State::append_histogram`] for the next sample of a counter. Otherwise returns `None` and changes nothing.
    fn append_counter(&mut self, series: u32, sample: CounterSample<'_>) -> Option<()> {
        let (t, index) = (sample.timestamp_ms, self.counters.applied);
        let (page, at) = self.pages.find_mut(series)?;
        let open = page.open_mut(at);
        if t <= open.last_ms() || t < self.counters.dropped_before_ms || open.samples() > 0 {
            return None;
        }
        self.histograms.append_counter(
            series,
            sample,
            window_start_ms(t),
            index,
            &mut self.sealed,
        )?;
        open.pass_over(t);
        page.changed = self.progress.epoch;
        page.include_hour(at, window_hour(t));
        Some(())
    }

    /// Counts what became of a sample.
    pub(crate) fn count(
        &mut self,
        applied: &mut AppliedFrame,
        outcome: SampleOutcome,
        series: SeriesRef,
        t: TimestampMs,
    ) {
        if outcome == SampleOutcome::Accepted {
            self.counters.newest_ms = self.counters.newest_ms.max(t);
            self.changes.touch(t);
            self.closed.note(self.counters.applied, t);
        }
        applied.count(outcome, series, t);
    }

    /// Appends a histogram that may be `late_ms` older than the newest sample of its series.
    pub(crate) fn append_histogram(
        &mut self,
        series: u32,
        sample: DecodedSample<'_>,
        late_ms: i64,
        store: &StoreView<'_>,
    ) -> SampleOutcome {
        let (t, epoch, index) = (sample.timestamp_ms, self.progress.epoch, self.counters.applied);
        let Some((page, at)) = self.pages.find_mut(series) else {
            return SampleOutcome::Rejected(why_missing(series));
        };
        let open = page.open_mut(at);
        if t <= open.last_ms() {
            let start_ms = sample.start_ms.unwrap_or_default();
            let value = StoredValue::Histogram(Arc::new(sample.value.clone()));
            let sample = IncomingSample { t, start_ms, value };
            return self.append_at_or_before(series, sample, late_ms, store);
        }
        if t < self.counters.dropped_before_ms {
            return SampleOutcome::Rejected(RejectReason::TooOld);
        }
        if open.samples() > 0 {
            seal(series, open, index, &mut self.sealed, &mut self.starts);
        }
        let window_start_ms = window_start_ms(t);
        let sealed = &mut self.sealed;
        if let Err(error) = self.histograms.append(series, sample, window_start_ms, index, sealed) {
            tracing::error!(series, t, %error, "failed to store a histogram of a frame");
            return SampleOutcome::Rejected(RejectReason::InvalidHistogram);
        }
        open.pass_over(t);
        page.changed = epoch;
        page.include_hour(at, window_hour(t));
        SampleOutcome::Accepted
    }

    #[inline]
    fn append_one(
        &mut self,
        run: Run,
        series: u32,
        value: f64,
        store: &StoreView<'_>,
    ) -> SampleOutcome {
        let t = run.timestamp_ms;
        let epoch = self.progress.epoch;
        let Some((page, at)) = self.pages.find_mut(series) else {
            return SampleOutcome::Rejected(why_missing(series));
        };
        let open = page.open_mut(at);
        let last_ms = open.last_ms();
        if t <= last_ms {
            let value = StoredValue::Float(value.to_bits());
            let sample = IncomingSample { t, start_ms: 0, value };
            return self.append_at_or_before(series, sample, run.late_ms, store);
        }
        if t < self.counters.dropped_before_ms {
            return SampleOutcome::Rejected(RejectReason::TooOld);
        }
        if last_ms < run.window_start_ms && open.samples() > 0 {
            seal(series, open, self.counters.applied, &mut self.sealed, &mut self.starts);
        }
        let is_first = open.samples() == 0;
        open.append(t, value);
        if open.samples() == SAMPLES_MAX {
            seal(series, open, self.counters.applied, &mut self.sealed, &mut self.starts);
        }
        page.changed = epoch;
        if is_first {
            page.include_hour(at, window_hour(t));
            if !self.histograms.is_empty() {
                self.histograms.seal_open(series, self.counters.applied, &mut self.sealed);
            }
        }
        SampleOutcome::Accepted
    }

    /// A sample that is not newer than its series' newest: stored already, late, or refused.
    #[cold]
    fn append_at_or_before(
        &mut self,
        series: u32,
        sample: IncomingSample,
        late_ms: i64,
        store: &StoreView<'_>,
    ) -> SampleOutcome {
        let Some((page, at)) = self.pages.find(series) else {
            return SampleOutcome::Rejected(why_missing(series));
        };
        let open = page.open(at);
        let (t, last_ms) = (sample.t, open.last_ms());
        if t < self.counters.dropped_before_ms {
            return SampleOutcome::Rejected(RejectReason::TooOld);
        }
        // A sender that retries must not get a refusal for stored samples, however long its request is.
        let is_too_old = last_ms.saturating_sub(t) > late_ms;
        let is_newest = t == last_ms && open.newest_is_float();
        let newest = is_newest.then(|| StoredValue::Float(open.last_bits()));
        match newest.map_or_else(|| self.stored(t, series, store), |newest| Ok(Some(newest))) {
            Ok(Some(stored)) if stored.is_same(&sample.value) => SampleOutcome::Duplicate,
            Ok(_) if is_too_old => SampleOutcome::Rejected(RejectReason::TooOld),
            Ok(Some(_)) => SampleOutcome::Rejected(RejectReason::DuplicateTimestamp),
            Ok(None) => {
                self.add_late(series, sample);
                SampleOutcome::Accepted
            }
            Err(error) => {
                tracing::error!(series, t, %error, "failed to check whether a late sample is already stored");
                store.note(&error);
                SampleOutcome::Unsure
            }
        }
    }

    fn add_late(&mut self, series: u32, IncomingSample { t, start_ms, value }: IncomingSample) {
        let index = self.counters.applied;
        match value {
            StoredValue::Float(bits) => {
                if start_ms != 0 {
                    self.starts.note_late(series, t, start_ms);
                }
                let sample = LateSample { t, bits };
                self.late.add(series, sample, index, &mut self.sealed, &mut self.starts);
            }
            StoredValue::Histogram(value) => {
                let start_ms = Some(start_ms).filter(|start_ms| *start_ms != 0);
                let sample = HistogramSample { t, start_ms, value };
                self.histograms.add_late(series, &sample, index, &mut self.sealed);
            }
        }
        if let Some((page, at)) = self.pages.find_mut(series) {
            page.changed = self.progress.epoch;
            page.include_hour(at, window_hour(t));
        }
    }
}

/// Calls `visit` with a copy of each histogram of a frame, and its series.
pub fn each_histogram(frame: &FrameView<'_>, mut visit: impl FnMut(FrameRef, HistogramSample)) {
    each_borrowed_histogram(frame, |series, DecodedSample { timestamp_ms: t, start_ms, value }| {
        visit(series, HistogramSample { t, start_ms, value: Arc::new(value.clone()) });
    });
}

/// As [`each_histogram`], without an allocation per sample.
pub fn each_borrowed_histogram(
    frame: &FrameView<'_>,
    mut visit: impl FnMut(FrameRef, DecodedSample<'_>),
) {
    let mut reader = HistogramReader::default();
    for run in frame.histograms() {
        let series = FrameRef::decode(run.series);
        each_of_run(&mut reader, run, |sample| visit(series, sample));
    }
}

fn each_of_run(
    reader: &mut HistogramReader,
    run: HistogramRun<'_>,
    visit: impl FnMut(DecodedSample<'_>),
) {
    if let Err(error) = reader.each(run.chunk, visit) {
        // Frames are checked before they are proposed, so no log has such a chunk. Its earlier samples have been visited.
        tracing::error!(%error, "skipping histograms of a frame");
    }
}

/// Seals an open chunk, by the command at `index`; the series' newest sample stays known.
pub(crate) fn seal(
    series: u32,
    open: &mut XorChunk,
    index: u64,
    sealed: &mut SealedChunks,
    starts: &mut StartTimestamps,
) {
    let Some(first_ms) = open.first_ms() else { return };
    let last_ms = open.last_ms();
    let runs = match starts.is_empty() {
        true => Vec::new(),
        false => starts.seal_open(series, first_ms, last_ms),
    };
    let content = if runs.is_empty() { ChunkContent::Floats } else { ChunkContent::StartedFloats };
    let key = ChunkKey::new(series, first_ms);
    let origin = ChunkOrigin { kind: ChunkKind::InOrder, content, sealed_at: index };
    sealed.add(key, origin, last_ms, |out| {
        if !runs.is_empty() {
            put_runs(out, &runs);
        }
        open.write_to(out);
    });
    open.restart();
}
