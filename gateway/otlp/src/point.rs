//! Decodes a data point of any type. Attributes and exemplars are only located.
//!
//! ```text
//!  all          2 start_time_unix_nano  3 time_unix_nano
//!  Number       4 as_double  5 exemplars*  6 as_int  7 attributes*  8 flags
//!  Histogram    4 count  5 sum  6 bucket_counts*  7 explicit_bounds*  8 exemplars*  9 attributes*  10 flags
//!  Exponential  1 attributes*  4 count  5 sum  6 scale  7 zero_count  8 positive  9 negative  10 flags  11 exemplars*
//!  Summary      4 count  5 sum  6 quantile_values* (1 quantile  2 value)  7 attributes*  8 flags
//! ```

use exposition::ByteRange;
use exposition::protobuf::{FIXED64, MessageReader, Tag, low32};
use model::TimestampMs;

use crate::InvalidPoint;
use crate::messages::Kind;

/// The flag `NO_RECORDED_VALUE`, which becomes a stale marker.
const NO_RECORDED_VALUE: u64 = 1;

/// The fields that most points have.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DataPoint {
    pub(crate) start_ms: TimestampMs,
    pub(crate) timestamp_ms: TimestampMs,
    /// Its start and timestamp as they were sent.
    pub(crate) times_ns: [u64; 2],
    /// Of a gauge or sum.
    pub(crate) value: f64,
    /// From the first attribute to the end of the last.
    pub(crate) attributes: ByteRange,
    /// Other fields stand between the attributes.
    pub(crate) is_scattered: bool,
    pub(crate) is_stale: bool,
    /// The field of its exemplars, if it has any.
    pub(crate) exemplars_field: Option<u32>,
}

/// The other fields of a histogram or summary. The lists are reused from point to point.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    pub(crate) buckets_max: usize,
    pub(crate) count: u64,
    pub(crate) sum: Option<f64>,
    pub(crate) counts: Vec<u64>,
    pub(crate) bounds: Vec<f64>,
    /// Quantile and value.
    pub(crate) quantiles: Vec<(f64, f64)>,
    pub(crate) scale: i32,
    pub(crate) zero_count: u64,
    pub(crate) positive: ByteRange,
    pub(crate) negative: ByteRange,
}

impl DataPoint {
    /// Reads a point. `observations` is overwritten if the type has any.
    #[inline]
    pub(crate) fn read(
        mut message: MessageReader<'_>,
        kind: Kind,
        observations: &mut Observations,
    ) -> Result<Self, InvalidPoint> {
        let is_number = matches!(kind, Kind::Gauge | Kind::Sum | Kind::Counter);
        if !is_number {
            observations.clear();
        }
        let (mut point, attributes) = (Self::default(), kind.attributes_field());
        loop {
            let start = message.offset();
            if message.short_message(attributes).is_some() {
                while message.short_message(attributes).is_some() {}
                point.add_attributes(ByteRange::new(start, message.offset()));
                continue;
            }
            let Some(tag) = message.tag()? else { return Ok(point) };
            match (tag.field, kind) {
                (2, _) => {
                    point.times_ns[0] = message.fixed64(tag)?;
                    point.start_ms = milliseconds(point.times_ns[0]);
                }
                (3, _) => {
                    point.times_ns[1] = message.fixed64(tag)?;
                    point.timestamp_ms = milliseconds(point.times_ns[1]);
                }
                (4, _) if is_number => point.value = f64::from_bits(message.fixed64(tag)?),
                (6, _) if is_number => point.value = message.fixed64(tag)?.cast_signed() as f64,
                (field, _) if field == u32::from(attributes) => {
                    message.bytes(tag)?;
                    point.add_attributes(ByteRange::new(start, message.offset()));
                }
                // Prometheus ignores the exemplars of gauges.
                (5, Kind::Sum | Kind::Counter) | (8, Kind::Histogram) | (11, Kind::Exponential) => {
                    message.bytes(tag)?;
                    point.exemplars_field = Some(tag.field);
                }
                (8, Kind::Gauge | Kind::Sum | Kind::Counter | Kind::Summary)
                | (10, Kind::Histogram | Kind::Exponential) => {
                    point.is_stale = message.varint_field(tag)? & NO_RECORDED_VALUE != 0;
                }
                _ if is_number => message.skip(tag)?,
                _ => observations.read_field(&mut message, tag, kind)?,
            }
        }
    }

    #[inline]
    fn add_attributes(&mut self, fields: ByteRange) {
        if self.attributes.is_empty() {
            self.attributes = fields;
        } else {
            self.is_scattered |= self.attributes.end != fields.start;
            self.attributes.end = fields.end;
        }
    }
}

impl Observations {
    fn clear(&mut self) {
        (self.count, self.sum, self.scale, self.zero_count) = (0, None, 0, 0);
        (self.positive, self.negative) = Default::default();
        self.counts.clear();
        self.bounds.clear();
        self.quantiles.clear();
    }

    fn read_field(
        &mut self,
        message: &mut MessageReader<'_>,
        tag: Tag,
        kind: Kind,
    ) -> Result<(), InvalidPoint> {
        let limit = self.buckets_max;
        match (tag.field, kind) {
            (4, _) => self.count = message.fixed64(tag)?,
            (5, _) => self.sum = Some(f64::from_bits(message.fixed64(tag)?)),
            (6, Kind::Histogram) => {
                each_fixed64(message, tag, |count| push(&mut self.counts, count, limit))?;
            }
            (7, Kind::Histogram) => {
                let add = |bits| push(&mut self.bounds, f64::from_bits(bits), limit);
                each_fixed64(message, tag, add)?;
            }
            (6, Kind::Summary) => {
                push(&mut self.quantiles, quantile(message.message(tag)?)?, limit)?;
            }
            (6, Kind::Exponential) => self.scale = sint32(message.varint_field(tag)?),
            (7, Kind::Exponential) => self.zero_count = message.fixed64(tag)?,
            (8, Kind::Exponential) => self.positive = message.message(tag)?.range(),
            (9, Kind::Exponential) => self.negative = message.message(tag)?.range(),
            _ => message.skip(tag)?,
        }
        Ok(())
    }
}

fn quantile(mut message: MessageReader<'_>) -> Result<(f64, f64), InvalidPoint> {
    let (mut quantile, mut value) = (0.0, 0.0);
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => quantile = f64::from_bits(message.fixed64(tag)?),
            2 => value = f64::from_bits(message.fixed64(tag)?),
            _ => message.skip(tag)?,
        }
    }
    Ok((quantile, value))
}

/// Visits the numbers of a repeated field, packed or not.
fn each_fixed64(
    message: &mut MessageReader<'_>,
    tag: Tag,
    mut visit: impl FnMut(u64) -> Result<(), InvalidPoint>,
) -> Result<(), InvalidPoint> {
    if tag.wire_type == FIXED64 {
        return visit(message.fixed64(tag)?);
    }
    let mut packed = message.message(tag)?;
    while !packed.rest().is_empty() {
        visit(packed.fixed64(tag.of_fixed64())?)?;
    }
    Ok(())
}

/// Adds to a list of at most `limit` buckets.
#[inline]
pub(crate) fn push<T>(list: &mut Vec<T>, item: T, limit: usize) -> Result<(), InvalidPoint> {
    if list.len() >= limit {
        return Err(InvalidPoint::TooManyBuckets(limit));
    }
    list.push(item);
    Ok(())
}

#[inline]
pub(crate) const fn milliseconds(nanoseconds: u64) -> TimestampMs {
    nanoseconds.cast_signed() / 1_000_000
}

pub(crate) const fn sint32(varint: u64) -> i32 {
    let zigzag = low32(varint);
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
}
