//! Samples that another partition has had until now: each is stored, whatever its age, unless its series has one with
//! that timestamp.
//!
//! They come by the thousand, so what is there is looked up once a window, and what is new is sealed at once. An
//! ordinary late sample is looked up by itself, and waits in memory until there are more.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::chunk::histogram::DecodedSample;
use model::chunk::xor::SAMPLES_MAX;
use model::frame::OUT_OF_ORDER_WINDOW_MS;
use model::frame::{FrameRef, FrameView};
use model::{SeriesRef, TimeRange, TimestampMs};

use crate::append::{IncomingFloat, IncomingSample, each_histogram};
use crate::applied_frame::{AppliedFrame, SampleOutcome};
use crate::deletes::DeletedInFrame;
use crate::histograms::HistogramSample;
use crate::late_samples::{self, LateSample};
use crate::lookup::StoredValue;
use crate::new_series::why_missing;
use crate::sealed_chunks::window_hour;
use crate::start_timestamps::StartRun;
use crate::state::{State, StoreView};

/// Floats of one window that are older than their series' newest sample, ascending.
#[derive(Debug, Default)]
struct OlderSamples {
    floats: Vec<LateSample>,
    /// Since when they have been counted. No run reaches from one chunk into the next.
    starts: Vec<StartRun>,
}

impl OlderSamples {
    /// Adds a sample that is newer than those before; its start is 0 when it is not known.
    fn push(&mut self, sample: LateSample, start_ms: TimestampMs) {
        let t = sample.t;
        let begins_chunk = self.floats.len().is_multiple_of(SAMPLES_MAX);
        let before_ms = self.floats.last().filter(|_| !begins_chunk).map(|before| before.t);
        self.floats.push(sample);
        if start_ms == 0 {
            return;
        }
        match self.starts.last_mut() {
            Some(run) if Some(run.to_ms) == before_ms && run.start_ms == start_ms => run.to_ms = t,
            _ => self.starts.push(StartRun { from_ms: t, to_ms: t, start_ms }),
        }
    }
}

impl State {
    /// Stores what a frame has that its series lack.
    pub(crate) fn merge(
        &mut self,
        frame: &FrameView<'_>,
        new_refs: Vec<SeriesRef>,
        deleted: &DeletedInFrame,
        store: &StoreView<'_>,
    ) -> AppliedFrame {
        let mut applied = AppliedFrame { new_refs, ..AppliedFrame::default() };
        for (series, mut samples) in by_series(frame, &applied, deleted) {
            samples.sort_by_key(|sample| sample.t);
            samples.dedup_by_key(|sample| sample.t);
            for window in samples.chunk_by(|a, b| window_hour(a.t) == window_hour(b.t)) {
                self.merge_window(series, window, &mut applied, store);
            }
        }
        self.counters.samples += u64::from(applied.accepted);
        applied
    }

    fn merge_window(
        &mut self,
        series: SeriesRef,
        window: &[IncomingSample],
        applied: &mut AppliedFrame,
        store: &StoreView<'_>,
    ) {
        let range = TimeRange::new(window[0].t, window[window.len() - 1].t);
        let stored = match self.stored_times(range, series.0, store) {
            Ok(stored) => stored,
            Err(error) => {
                tracing::error!(series = series.0, %error, "failed to check whether samples are already stored");
                store.note(&error);
                for IncomingSample { t, .. } in window {
                    applied.count(SampleOutcome::Unsure, series, *t);
                }
                return;
            }
        };
        let mut older = OlderSamples::default();
        for sample in window {
            // What is past its retention would be dropped at once, so there is nothing to do about it either.
            let is_settled = sample.t < self.counters.dropped_before_ms
                || stored.binary_search(&sample.t).is_ok();
            let outcome = match is_settled {
                true => SampleOutcome::Duplicate,
                false => self.merge_one(series.0, sample, &mut older, store),
            };
            self.count(applied, outcome, series, sample.t);
        }
        let index = self.counters.applied;
        for part in older.floats.chunks(SAMPLES_MAX) {
            late_samples::seal(series.0, part, &older.starts, index, &mut self.sealed);
        }
    }

    fn merge_one(
        &mut self,
        series: u32,
        IncomingSample { t, start_ms, value }: &IncomingSample,
        older: &mut OlderSamples,
        store: &StoreView<'_>,
    ) -> SampleOutcome {
        let (t, start_ms) = (*t, *start_ms);
        let Some((page, at)) = self.pages.find_mut(series) else {
            return SampleOutcome::Rejected(why_missing(series));
        };
        let last_ms = page.open(at).last_ms();
        if t <= last_ms {
            page.changed = self.progress.epoch;
            page.include_hour(at, window_hour(t));
        }
        match value {
            StoredValue::Float(bits) if t > last_ms => {
                let float = IncomingFloat { t, start_ms, value: f64::from_bits(*bits) };
                return self.append_newest(series, last_ms, float, store);
            }
            StoredValue::Float(bits) => older.push(LateSample { t, bits: *bits }, start_ms),
            StoredValue::Histogram(value) => {
                let start_ms = Some(start_ms).filter(|start_ms| *start_ms != 0);
                if t > last_ms {
                    let sample = DecodedSample { timestamp_ms: t, start_ms, value };
                    return self.append_histogram(series, sample, OUT_OF_ORDER_WINDOW_MS, store);
                }
                let sample = HistogramSample { t, start_ms, value: Arc::clone(value) };
                let index = self.counters.applied;
                self.histograms.add_late(series, &sample, index, &mut self.sealed);
            }
        }
        SampleOutcome::Accepted
    }
}

/// The samples of a frame by series.
fn by_series(
    frame: &FrameView<'_>,
    applied: &AppliedFrame,
    deleted: &DeletedInFrame,
) -> BTreeMap<SeriesRef, Vec<IncomingSample>> {
    let mut all = BTreeMap::<SeriesRef, Vec<IncomingSample>>::new();
    let mut add = |series: FrameRef, t, start_ms, value| {
        if deleted.contains(series.encode(), t) {
            return;
        }
        let series = applied.series(series);
        all.entry(series).or_default().push(IncomingSample { t, start_ms, value });
    };
    for (raw, t, start_ms, value) in frame.floats() {
        add(FrameRef::decode(raw), t, start_ms, StoredValue::Float(value.to_bits()));
    }
    each_histogram(frame, |series, HistogramSample { t, start_ms, value }| {
        add(series, t, start_ms.unwrap_or_default(), StoredValue::Histogram(value));
    });
    all
}

#[cfg(test)]
mod tests {
    use super::{LateSample, OlderSamples};

    #[test]
    fn samples_of_one_chunk_share_a_start() {
        let mut older = OlderSamples::default();
        for t in 0..300 {
            older.push(LateSample { t, bits: 0 }, if t == 9 { 0 } else { 5 });
        }
        let runs = older.starts.iter().map(|run| (run.from_ms, run.to_ms, run.start_ms));
        let expected = [(0, 8, 5), (10, 119, 5), (120, 239, 5), (240, 299, 5)];
        assert_eq!(runs.collect::<Vec<_>>(), expected);
    }
}
