//! The aggregates of one window of native histograms. Thanos applies no resets to them, and leaves that to PromQL. So the counter
//! has true values, and shows the resets within a window as one.

use model::chunk::prometheus::{encode_float_histogram, encode_series};
use model::histogram::ResetHint;
use model::rollup::HistogramRollup;
use model::{Histogram, TimestampMs};
use proto::thanos::{self as pb, Aggregate};

use super::{ChunkLayout, inside, message, raw, xor};

/// The counter alone. `previous` is the last sample of the previous window.
pub(super) fn counter(
    rollup: &HistogramRollup,
    previous: Option<&Histogram>,
) -> Vec<pb::TimedChunk> {
    let (first_ms, last_ms, first) = (rollup.first_ms, rollup.last_ms, unhinted(&rollup.first));
    let mut samples = vec![];
    if first_ms < last_ms && previous.is_none_or(|previous| first.is_reset_after(previous)) {
        samples.push((first_ms, first));
    }
    if let Some(lost) = rollup.corrections.as_deref().filter(|_| first_ms < last_ms - 2) {
        // Without the zero, a last value that exceeds the lost ones would hide the reset.
        let (mut zero, middle_ms) = (unhinted(lost), first_ms + (last_ms - first_ms) / 2);
        zero.mul(0.0);
        samples.extend([(middle_ms, unhinted(lost)), (middle_ms + 1, zero)]);
    }
    samples.push((last_ms, unhinted(&rollup.last)));
    let chunk = |(t, histogram): (TimestampMs, Histogram)| pb::TimedChunk {
        min_time: t,
        max_time: t,
        counter: Some(column(t, histogram)),
        ..pb::TimedChunk::default()
    };
    samples.into_iter().map(chunk).collect()
}

/// The requested ones of count, sum and counter.
pub(super) fn aggregates(
    layout: ChunkLayout,
    end_ms: TimestampMs,
    rollup: &HistogramRollup,
) -> Vec<pb::TimedChunk> {
    let at_ms = inside(rollup.last_ms, end_ms);
    let (has_sum, has_counter) = (layout.has(Aggregate::Sum), layout.has(Aggregate::Counter));
    let Some(sum) = rollup.sum.as_deref().filter(|_| has_sum || has_counter) else {
        // Thanos fails on a chunk that has neither the aggregate nor raw samples. `min` and `max` ignore histograms.
        let last = [(rollup.last_ms, unhinted(&rollup.last))];
        return encode_series(&[], &[], &last).into_iter().map(raw).collect();
    };
    let chunk = |(min_time, t): (i64, i64), count: u64, sum: &Histogram, counter: &Histogram| {
        pb::TimedChunk {
            min_time,
            max_time: t,
            count: layout.has(Aggregate::Count).then(|| xor([(t, count as f64)])),
            sum: has_sum.then(|| column(t, unhinted(sum))),
            counter: has_counter.then(|| column(t, unhinted(counter))),
            ..pb::TimedChunk::default()
        }
    };
    let first_ms = rollup.first_ms.min(at_ms);
    // A window with resets becomes two: all that was lost, and the last sample.
    if let Some(lost) = rollup.corrections.as_deref().filter(|_| has_counter && first_ms < at_ms) {
        let (mut earlier, middle_ms) = (sum.clone(), first_ms + (at_ms - first_ms) / 2);
        if rollup.count > 1 && earlier.sub(&rollup.last).is_ok() {
            earlier.hint = sum.hint;
            let last = chunk((at_ms, at_ms), 1, &rollup.last, &rollup.last);
            return vec![chunk((first_ms, middle_ms), rollup.count - 1, &earlier, lost), last];
        }
    }
    vec![chunk((first_ms, at_ms), rollup.count, sum, &rollup.last)]
}

/// A copy without the hint about its original predecessor.
fn unhinted(histogram: &Histogram) -> Histogram {
    let is_gauge = histogram.hint == ResetHint::Gauge;
    let hint = if is_gauge { ResetHint::Gauge } else { ResetHint::Unknown };
    Histogram { hint, ..histogram.clone() }
}

/// Thanos averages only histograms with float counts.
fn column(t: TimestampMs, histogram: Histogram) -> pb::Chunk {
    message(encode_float_histogram(t, histogram))
}
