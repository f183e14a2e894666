//! Prometheus' `created-timestamp-zero-ingestion`: a sample of 0 at the start timestamp of a cumulative sample.
//!
//! As there, the 0 is best effort, and only appended in order. So each start gets one, however many samples repeat it.

use std::sync::Arc;

use bytes::Bytes;
use model::append::Written;
use model::frame::{FrameRef, FrameView};
use model::histogram::ResetHint;
use model::{SeriesRef, TimestampMs};

use super::{Delta, DeltaFrame, DeltaSumError};
use crate::head::Head;
use crate::lookup::StoredValue;

/// How much older than its sample a 0 may be. Prometheus' head accepts nothing older either.
const START_AGE_MS_MAX: i64 = 3_600_000;

/// A copy of a sender's frame with zeros, and their number; `None` if it needs none. Its histograms have been checked.
///
/// # Errors
/// When it is malformed, or an evicted page cannot be read.
pub fn add_start_zeros(
    head: &Head,
    frame: &Bytes,
) -> Result<Option<(Bytes, Written)>, DeltaSumError> {
    let view = FrameView::parse(frame)?;
    let has_starts = view.histogram_count() > 0
        || (view.starts().len() > 0
            && view.floats().any(|(_, t, start_ms, _)| is_recent(start_ms, t)));
    if !has_starts || view.is_deltas() || view.is_moved() {
        return Ok(None);
    }
    // It has each series under one ref, with its samples in order.
    let mut resolved = DeltaFrame::resolve(head, frame)?;
    let mut needs_zero = Vec::with_capacity(resolved.deltas.len());
    let filter = head.delete_filter(&resolved.tenant);
    for samples in resolved.deltas.chunk_by(|a, b| a.series == b.series) {
        let series = samples[0].series;
        let mut newest_ms = appendable_after_ms(head, series)?;
        for &Delta { t, start_ms, .. } in samples {
            needs_zero.push(
                is_recent(start_ms, t)
                    && start_ms > newest_ms
                    && !resolved.deleted_ranges(head, &filter, series).contains(start_ms),
            );
            newest_ms = newest_ms.max(t);
        }
    }
    if !needs_zero.contains(&true) {
        return Ok(None);
    }
    let (builder, mut zeros) = (&mut resolved.builder, Written::default());
    for (sample, needs_zero) in resolved.deltas.iter().zip(needs_zero) {
        let mut push = |t: TimestampMs, start_ms: TimestampMs, value: &StoredValue| {
            let series = FrameRef::decode(sample.series);
            match value {
                StoredValue::Float(bits) => {
                    builder.push_started(series, t, start_ms, f64::from_bits(*bits));
                }
                StoredValue::Histogram(value) => {
                    let start_ms = Some(start_ms).filter(|ms| *ms != 0);
                    if let Err(error) = builder.push_histogram(series, t, start_ms, value) {
                        // It came out of a frame.
                        tracing::error!(%error, "dropped a histogram before writing it to the log");
                    }
                }
            }
        };
        if needs_zero {
            let mut zero = sample.value.zero();
            if let StoredValue::Histogram(histogram) = &mut zero {
                Arc::make_mut(histogram).hint = ResetHint::Reset;
                zeros.histograms += 1;
            } else {
                zeros.samples += 1;
            }
            push(sample.start_ms, 0, &zero);
        }
        push(sample.t, sample.start_ms, &sample.value);
    }
    Ok(Some((builder.finish(), zeros)))
}

const fn is_recent(start_ms: TimestampMs, t: TimestampMs) -> bool {
    start_ms != 0 && start_ms < t && t.saturating_sub(start_ms) <= START_AGE_MS_MAX
}

/// The timestamp after which apply appends a sample of `series` in order.
fn appendable_after_ms(head: &Head, series: u32) -> Result<TimestampMs, DeltaSumError> {
    let state = head.read_loaded(series)?;
    let newest_ms = match state.pages.find(series) {
        Some((page, at)) => page.open(at).last_ms(),
        None if series >= SeriesRef::LIMIT => TimestampMs::MIN,
        // The ref is unknown, so the gateway sends the frame again.
        None => TimestampMs::MAX,
    };
    let oldest_ms = state.counters.dropped_before_ms.max(state.left_before_ms());
    Ok(newest_ms.max(oldest_ms.saturating_sub(1)))
}
