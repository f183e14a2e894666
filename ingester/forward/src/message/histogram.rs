//! Native histograms, which are alike in both versions.

use model::histogram::BucketSpan;
use model::varint::zigzag;
use model::{Histogram, TimestampMs};

use super::writer::MessageWriter;

/// The fields of one side of zero: spans, differences of integer counts, float counts.
struct SideFields {
    spans: u32,
    deltas: u32,
    counts: u32,
}

const NEGATIVE: SideFields = SideFields { spans: 8, deltas: 9, counts: 10 };
const POSITIVE: SideFields = SideFields { spans: 11, deltas: 12, counts: 13 };

/// Writes the fields of a `Histogram`. What was counted has integers, what was computed has floats.
pub(super) fn put(out: &mut MessageWriter, histogram: &Histogram, timestamp_ms: TimestampMs) {
    let whole = histogram.to_integer();
    match &whole {
        Some(whole) => out.present(1, whole.count),
        None => out.present_double(2, histogram.count),
    }
    out.double(3, histogram.sum);
    out.sint(4, histogram.schema.into());
    out.double(5, histogram.zero_threshold);
    match &whole {
        Some(whole) => out.present(6, whole.zero_count),
        None => out.present_double(7, histogram.zero_count),
    }
    put_spans(out, NEGATIVE.spans, &histogram.negative.spans);
    match &whole {
        Some(whole) => put_deltas(out, NEGATIVE.deltas, &whole.negative.deltas),
        None => out.packed_doubles(NEGATIVE.counts, &histogram.negative.counts),
    }
    put_spans(out, POSITIVE.spans, &histogram.positive.spans);
    match &whole {
        Some(whole) => put_deltas(out, POSITIVE.deltas, &whole.positive.deltas),
        None => out.packed_doubles(POSITIVE.counts, &histogram.positive.counts),
    }
    out.uint(14, histogram.hint as u64);
    out.int(15, timestamp_ms);
    out.packed_doubles(16, &histogram.custom_bounds);
}

fn put_spans(out: &mut MessageWriter, field: u32, spans: &[BucketSpan]) {
    for span in spans {
        out.message(field, |out| {
            out.sint(1, span.offset.into());
            out.uint(2, span.length.into());
        });
    }
}

fn put_deltas(out: &mut MessageWriter, field: u32, deltas: &[i64]) {
    out.packed(field, deltas.iter().map(|delta| zigzag(*delta)));
}
