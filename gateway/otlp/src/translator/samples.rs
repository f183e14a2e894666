//! The samples of one data point. A point is checked before its first sample is added.

use exposition::ByteRange;
use exposition::protobuf::{MessageReader, ProtobufError};
use model::Histogram;
use model::histogram::ResetHint;
use model::sample::stale_nan;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{Translator, combine};
use crate::batch::Role;
use crate::messages::{Kind, Repeated, Temporality, reader};
use crate::point::{DataPoint, Observations};
use crate::{InvalidPoint, OtlpBatch, OtlpSample, OtlpValue, exemplars, histograms};

impl<'a> Translator<'a> {
    #[inline]
    pub(super) fn add_point(
        &mut self,
        message: MessageReader<'a>,
        hash: &impl Fn(&[u8]) -> u128,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<(), InvalidPoint> {
        self.metric.check()?;
        let kind = self.metric.kind;
        let point = DataPoint::read(message, kind, &mut self.observations)?;
        if point.timestamp_ms == 0 {
            return Err(InvalidPoint::Timestamp);
        }
        let attributes = match point.is_scattered {
            true => self.hash_scattered(point.attributes, hash)?,
            false => hash(point.attributes.of(self.body)),
        };
        let mut sample = self.sample(&point, self.keys.metric ^ attributes.rotate_left(2), batch);
        // The total would decrease, which queries take for a counter reset.
        if sample.is_delta && kind == Kind::Counter && point.value < 0.0 && !point.is_stale {
            return Err(InvalidPoint::NegativeDelta);
        }
        if sample.is_delta {
            sample.source = self.delta_source(&point);
        }
        if let Some(field) = point.exemplars_field {
            let start = batch.exemplars.len();
            exemplars::read(Repeated::new(message, field), point.timestamp_ms, batch)?;
            sample.exemplars = ByteRange::new(start, batch.exemplars.len());
        }
        // One series of a classic histogram or summary.
        let series = |role: Role, value| OtlpSample {
            key: sample.key ^ hash(&role.to_bytes()).rotate_left(3),
            value: float(&point, value),
            exemplars: ByteRange::default(),
            role,
            ..sample
        };
        match kind {
            Kind::Summary => self.add_summary(series, batch),
            Kind::Histogram if !self.options.custom_buckets => {
                self.add_classic(series, sample.exemplars, batch)?;
            }
            Kind::Histogram | Kind::Exponential => {
                let value = OtlpValue::Histogram(batch.histograms.len());
                batch.histograms.push(self.native(&point)?);
                batch.samples.push(OtlpSample { value, ..sample });
            }
            _ => batch.samples.push(sample),
        }
        self.target_info.add_point(point.timestamp_ms);
        Ok(())
    }

    /// The sample of a point of the current metric, if that is a gauge or sum.
    #[inline]
    pub(super) fn sample(&self, point: &DataPoint, key: u128, batch: &OtlpBatch<'a>) -> OtlpSample {
        let is_observation =
            self.metric.kind == Kind::Gauge || self.metric.is_native_delta(self.options);
        OtlpSample {
            key,
            timestamp_ms: point.timestamp_ms,
            nanoseconds: is_observation.then(|| (point.times_ns[1] % 1_000_000) as u32),
            start_ms: point.start_ms,
            value: float(point, point.value),
            is_delta: self.metric.temporality == Temporality::Delta
                && !self.options.flags.native_deltas,
            source: 0,
            exemplars: ByteRange::default(),
            is_generated: self.metric.kind == Kind::TargetInfo,
            metric: batch.metrics.len() - 1,
            point: self.point,
            attributes: point.attributes,
            role: Role::Whole,
        }
    }

    /// [`OtlpSample::source`]. The order of the resource's attributes does not matter, since a retry may be encoded again.
    #[inline]
    fn delta_source(&mut self, point: &DataPoint) -> u64 {
        let resource = self.origin.resource;
        if self.delta_resource.0 != resource {
            let (mut attributes, mut hash) = (Repeated::new(reader(self.body, resource), 1), 0_u64);
            // A malformed resource fails the request when labels are built.
            while let Ok(Some(attribute)) = attributes.read() {
                hash = hash.wrapping_add(xxh3_64(attribute.rest()));
            }
            self.delta_resource = (resource, hash);
        }
        let times = point.times_ns.map(u64::to_le_bytes);
        let source = xxh3_64_with_seed(times.as_flattened(), self.delta_resource.1);
        if self.metric.kind != Kind::Histogram {
            return source;
        }
        // Two different points may have equal values in some of their series, which must count nevertheless.
        let Observations { count, sum, counts, .. } = &self.observations;
        let words =
            [*count, sum.unwrap_or(0.0).to_bits()].into_iter().chain(counts.iter().copied());
        words.fold(source, |hash, word| xxh3_64_with_seed(&word.to_le_bytes(), hash))
    }

    /// Hashes attributes without the fields between them, which change from request to request.
    #[cold]
    fn hash_scattered(
        &self,
        attributes: ByteRange,
        hash: &impl Fn(&[u8]) -> u128,
    ) -> Result<u128, ProtobufError> {
        let field = self.metric.kind.attributes_field().into();
        let (mut list, mut key) = (Repeated::new(reader(self.body, attributes), field), 0);
        while let Some(attribute) = list.read()? {
            key = combine(hash, [key, hash(attribute.rest())]);
        }
        Ok(key)
    }

    fn add_summary(&self, series: impl Fn(Role, f64) -> OtlpSample, batch: &mut OtlpBatch<'a>) {
        let point = &self.observations;
        batch.samples.push(series(Role::Sum, point.sum.unwrap_or(0.0)));
        batch.samples.push(series(Role::Count, point.count as f64));
        for (quantile, value) in &point.quantiles {
            batch.samples.push(series(Role::Quantile(*quantile), *value));
        }
    }

    /// As in Prometheus, exemplars are assigned to buckets on the assumption that they are sorted by value.
    fn add_classic(
        &self,
        series: impl Fn(Role, f64) -> OtlpSample,
        mut remaining: ByteRange,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<(), InvalidPoint> {
        self.check_bounds()?;
        let point = &self.observations;
        if self.metric.temporality == Temporality::Delta && !point.bounds.is_sorted() {
            return Err(InvalidPoint::BoundOrder);
        }
        batch.samples.extend(point.sum.map(|sum| series(Role::Sum, sum)));
        batch.samples.push(series(Role::Count, point.count as f64));
        let (mut cumulative, mut previous) = (0_u64, None);
        for (&bound, count) in point.bounds.iter().zip(&point.counts) {
            cumulative = cumulative.saturating_add(*count);
            // A series must not get two samples from one point: deltas would count twice.
            if previous.replace(bound) == Some(bound) || bound == f64::INFINITY {
                continue;
            }
            let is_above = |i: &u32| batch.exemplars[*i as usize].value > bound;
            let end = (remaining.start..remaining.end).find(is_above).unwrap_or(remaining.end);
            let exemplars = ByteRange { start: std::mem::replace(&mut remaining.start, end), end };
            batch
                .samples
                .push(OtlpSample { exemplars, ..series(Role::Bucket(bound), cumulative as f64) });
        }
        let last = series(Role::Bucket(f64::INFINITY), point.count as f64);
        batch.samples.push(OtlpSample { exemplars: remaining, ..last });
        Ok(())
    }

    fn check_bounds(&self) -> Result<(), InvalidPoint> {
        let (counts, bounds) = (self.observations.counts.len(), self.observations.bounds.len());
        if counts > bounds + 1 { Err(InvalidPoint::Bounds { counts, bounds }) } else { Ok(()) }
    }

    fn native(&self, point: &DataPoint) -> Result<Histogram, InvalidPoint> {
        if point.is_stale {
            return Ok(Histogram { sum: stale_nan(), ..Histogram::default() });
        }
        self.check_bounds()?;
        let mut histogram = match self.metric.kind {
            Kind::Exponential => histograms::exponential(self.body, &self.observations)?,
            _ => histograms::custom(&self.observations)?,
        };
        if self.metric.is_native_delta(self.options) {
            histogram.hint = ResetHint::Gauge;
        }
        Ok(histogram)
    }
}

#[inline]
const fn float(point: &DataPoint, value: f64) -> OtlpValue {
    OtlpValue::Float(if point.is_stale { stale_nan() } else { value })
}
