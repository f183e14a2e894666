//! A histogram of the protobuf format, which may have a classic form, a native one, or both.
//!
//! ```text
//!  Histogram  1 count uint64  2 sum double  3 bucket*  4 count_float double  5 schema sint32
//!             6 zero_threshold double  7 zero_count uint64  8 zero_count_float double
//!             9 negative_span*  10 negative_delta sint64*  11 negative_count double*
//!            12 positive_span*  13 positive_delta sint64*  14 positive_count double*  15 created  16 exemplar*
//!  Bucket     1 count uint64  2 upper_bound double  3 exemplar  4 count_float double
//! ```

use std::sync::Arc;

use config::scrape_job::HistogramSettings;
use exposition::Fault;
use exposition::protobuf::MessageReader;
use model::histogram::ResetHint;

use super::{Metric, Part, Point, given, timestamp};
use crate::batch::{ByteRange, RawHistogram};
use crate::exposition::{HistogramEntry, MetricKind, SeriesText};
use crate::remote_write::histogram::{Bounded, sint32, span};

/// Points before the buckets: count and sum.
const TOTALS: usize = 2;

impl Metric {
    pub(super) fn histogram(
        &mut self,
        message: MessageReader<'_>,
        kind: MetricKind,
        forms: HistogramSettings,
    ) -> Result<(), Fault> {
        let (mut raw, exemplars) = self.read_histogram(message)?;
        raw.is_float = raw.value.count > 0.0 || raw.value.zero_count > 0.0;
        let count = either(raw.value.count, raw.count);
        let has_native = !raw.value.positive.spans.is_empty()
            || !raw.value.negative.spans.is_empty()
            || raw.value.zero_threshold > 0.0
            || raw.zero_count > 0;
        if !forms.native || !has_native {
            self.close_buckets(count, raw.value.sum);
            return Ok(());
        }
        let (has_buckets, sum) = (self.points.len() > TOTALS, raw.value.sum);
        if kind == MetricKind::GaugeHistogram {
            raw.value.hint = ResetHint::Gauge;
        }
        raw.finish().map_err(|error| Fault::whole(error.to_string()))?;
        let mut value = raw.value;
        value.compact(0);
        let exemplars = if exemplars.is_empty() {
            self.points.iter().filter_map(|point| point.exemplar).collect()
        } else {
            exemplars
        };
        self.native = Some(Box::new(HistogramEntry {
            series: SeriesText::default(),
            value,
            timestamp_ms: self.timestamp_ms,
            start_ms: self.start_ms,
            exemplars,
        }));
        if forms.always_classic && has_buckets {
            self.close_buckets(count, sum);
        } else {
            self.told = self.points.len();
        }
        Ok(())
    }

    /// Reads classic buckets as points, and gives the rest, with the exemplars of the native form.
    fn read_histogram(
        &mut self,
        mut message: MessageReader<'_>,
    ) -> Result<(RawHistogram, Vec<ByteRange>), Fault> {
        let (mut raw, mut exemplars) = (RawHistogram::default(), Vec::new());
        // No list is longer than the page, and others decide how many buckets are too many.
        let mut lists = Bounded { limit: usize::MAX, is_over: false };
        self.push_totals();
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => raw.count = message.varint_field(tag)?,
                2 => raw.value.sum = f64::from_bits(message.fixed64(tag)?),
                3 => self.push(bucket(message.message(tag)?)?),
                4 => raw.value.count = f64::from_bits(message.fixed64(tag)?),
                5 => raw.value.schema = sint32(message.varint_field(tag)?),
                6 => raw.value.zero_threshold = f64::from_bits(message.fixed64(tag)?),
                7 => raw.zero_count = message.varint_field(tag)?,
                8 => raw.value.zero_count = f64::from_bits(message.fixed64(tag)?),
                9 => lists.push(&mut raw.value.negative.spans, span(message.message(tag)?)?),
                10 => lists.sint64s(&mut message, tag, &mut raw.negative_deltas)?,
                11 => lists.doubles(&mut message, tag, &mut raw.value.negative.counts)?,
                12 => lists.push(&mut raw.value.positive.spans, span(message.message(tag)?)?),
                13 => lists.sint64s(&mut message, tag, &mut raw.positive_deltas)?,
                14 => lists.doubles(&mut message, tag, &mut raw.value.positive.counts)?,
                15 => self.start_ms = given(timestamp(message.message(tag)?)?),
                16 => exemplars.push(message.message(tag)?.range()),
                _ => message.skip(tag)?,
            }
        }
        Ok((raw, exemplars))
    }

    /// The classic form is whole with the bucket up to +∞, of which the count is known, and with count and sum.
    fn close_buckets(&mut self, count: f64, sum: f64) {
        let is_last = |point: &Point| matches!(point.part, Part::Bucket(f64::INFINITY));
        match self.points.iter().position(is_last) {
            Some(last) => Arc::make_mut(&mut self.points).truncate(last + 1),
            None => {
                let part = Part::Bucket(f64::INFINITY);
                self.push(Point { part, value: count, exemplar: None });
            }
        }
        self.set_totals(count, sum);
    }
}

fn bucket(mut message: MessageReader<'_>) -> Result<Point, Fault> {
    let (mut count_int, mut count, mut bound, mut exemplar) = (0, 0.0, 0.0, None);
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => count_int = message.varint_field(tag)?,
            2 => bound = f64::from_bits(message.fixed64(tag)?),
            3 => exemplar = Some(message.message(tag)?.range()),
            4 => count = f64::from_bits(message.fixed64(tag)?),
            _ => message.skip(tag)?,
        }
    }
    Ok(Point { part: Part::Bucket(bound), value: either(count, count_int), exemplar })
}

/// Counts have two fields; the float is meant if it is given.
fn either(float: f64, int: u64) -> f64 {
    if float == 0.0 { int as f64 } else { float }
}
