//! Converts OTLP's dense buckets into native histograms.
//!
//! ```text
//!  Buckets  1 offset sint32  2 bucket_counts uint64*
//! ```

use std::sync::Arc;

use exposition::protobuf::MessageReader;
use model::Histogram;
use model::histogram::{
    BucketSpan, CUSTOM_SCHEMA, DeltaSide, IntegerHistogram, ResetHint, SCHEMA_MAX, SCHEMA_MIN,
};

use crate::InvalidPoint;
use crate::messages::reader;
use crate::point::{Observations, push, sint32};

/// Prometheus uses this zero threshold, whatever the point has.
const ZERO_THRESHOLD: f64 = 1e-128;

/// Up to this many empty buckets are stored to avoid a new span, as in Prometheus.
const GAP_MAX: i32 = 2;

/// Far beyond the bucket of any float, and small enough that the difference of two indexes fits 32 bits.
const INDEX_MAX: i32 = 1 << 29;

/// One side of a histogram while it grows.
struct SideBuilder {
    side: DeltaSide,
    /// The index after the last bucket.
    end: i32,
    last_count: i64,
    buckets_max: usize,
}

/// Converts an exponential histogram. A scale above the finest schema is reduced.
pub(crate) fn exponential(body: &[u8], point: &Observations) -> Result<Histogram, InvalidPoint> {
    if point.scale < SCHEMA_MIN {
        return Err(InvalidPoint::Scale(point.scale));
    }
    let schema = point.scale.min(SCHEMA_MAX);
    let reduction = (point.scale - schema).min(63);
    let side = |range| exponential_side(reader(body, range), reduction, point.buckets_max);
    let (positive, negative) = (side(point.positive)?, side(point.negative)?);
    if positive.deltas.len() + negative.deltas.len() > point.buckets_max {
        return Err(InvalidPoint::TooManyBuckets(point.buckets_max));
    }
    let histogram = IntegerHistogram {
        zero_threshold: ZERO_THRESHOLD,
        zero_count: point.zero_count,
        negative,
        ..with_positive(point, schema, positive)
    };
    Ok(histogram.into_float()?)
}

/// Converts a histogram with explicit bounds.
pub(crate) fn custom(point: &Observations) -> Result<Histogram, InvalidPoint> {
    let mut buckets = SideBuilder::new(point.buckets_max);
    for (index, count) in (0..).zip(&point.counts) {
        buckets.add(index, *count)?;
    }
    let mut histogram = with_positive(point, CUSTOM_SCHEMA, buckets.side);
    histogram.custom_bounds = Arc::from(point.bounds.as_slice());
    Ok(histogram.into_float()?)
}

fn with_positive(point: &Observations, schema: i32, positive: DeltaSide) -> IntegerHistogram {
    IntegerHistogram {
        hint: ResetHint::Unknown,
        schema,
        zero_threshold: 0.0,
        zero_count: 0,
        count: point.count,
        sum: point.sum.unwrap_or(0.0),
        positive,
        negative: DeltaSide::default(),
        custom_bounds: Arc::default(),
    }
}

/// Merges each 2^`reduction` buckets into one.
fn exponential_side(
    mut message: MessageReader<'_>,
    reduction: i32,
    buckets_max: usize,
) -> Result<DeltaSide, InvalidPoint> {
    let mut index = i64::from(offset(message)?);
    let (mut buckets, mut merged_index, mut merged_count) =
        (SideBuilder::new(buckets_max), 0, 0_u64);
    while let Some(tag) = message.tag()? {
        if tag.field != 2 {
            message.skip(tag)?;
            continue;
        }
        let packed = message.packed(tag)?;
        let mut counts = MessageReader::new(packed, message.offset() - packed.len());
        while !counts.rest().is_empty() {
            // OTLP numbers a bucket by its lower bound, Prometheus by its upper bound.
            let target = (index >> reduction) + 1;
            if target != merged_index {
                buckets.add(merged_index, merged_count)?;
                (merged_index, merged_count) = (target, 0);
            }
            merged_count = merged_count.saturating_add(counts.varint()?);
            index += 1;
        }
    }
    buckets.add(merged_index, merged_count)?;
    Ok(buckets.side)
}

fn offset(mut message: MessageReader<'_>) -> Result<i32, InvalidPoint> {
    let mut offset = 0;
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => offset = sint32(message.varint_field(tag)?),
            _ => message.skip(tag)?,
        }
    }
    Ok(offset)
}

impl SideBuilder {
    fn new(buckets_max: usize) -> Self {
        Self { side: DeltaSide::default(), end: 0, last_count: 0, buckets_max }
    }

    /// Adds a bucket unless it is empty. Indexes must ascend.
    fn add(&mut self, index: i64, count: u64) -> Result<(), InvalidPoint> {
        if count == 0 {
            return Ok(());
        }
        let in_range = i32::try_from(index).ok().filter(|it| (-INDEX_MAX..INDEX_MAX).contains(it));
        let index = in_range.ok_or(InvalidPoint::BucketIndex(index))?;
        let gap = index - self.end;
        match self.side.spans.last_mut() {
            Some(span) if gap <= GAP_MAX => {
                span.length += gap.unsigned_abs() + 1;
                (0..gap).try_for_each(|_| self.push(0))?;
            }
            _ => self.side.spans.push(BucketSpan { offset: gap, length: 1 }),
        }
        self.end = index + 1;
        self.push(count.cast_signed())
    }

    fn push(&mut self, count: i64) -> Result<(), InvalidPoint> {
        let delta = count.wrapping_sub(std::mem::replace(&mut self.last_count, count));
        push(&mut self.side.deltas, delta, self.buckets_max)
    }
}
