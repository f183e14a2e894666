//! Walks through a request, one batch at a time.
//!
//! A key is the XOR of the hashes of its parts: origin, metric, attributes and role. Each part is hashed once, however
//! many series share it, and is rotated by its own amount, so that equal bytes in two parts do not cancel out.

mod samples;
mod target_info;

use exposition::ByteRange;
use exposition::protobuf::MessageReader;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::error::utf8;
use crate::labels::{Labeler, has_target_info};
use crate::messages::{self, Kind, Metric, Origin, Repeated};
use crate::point::{DataPoint, Observations};
use crate::{InvalidPoint, Options, OtlpBatch, OtlpError, OtlpMetadata, attributes, names};
use target_info::TargetInfoTimes;

/// Samples, exemplars and rejected points after which a batch takes no further point.
const BATCH_ITEMS: usize = 512;

/// The size of a point with only a timestamp and a value.
const POINT_BYTES_MIN: usize = 20;

/// Messages after which a batch ends. Empty ones cost time, too.
const BATCH_MESSAGES: usize = 4_096;

/// The estimated size of its labels and histograms after which a batch takes no further point.
const BATCH_BYTES: usize = 2 << 20;

/// Generated text in one batch. Only a point with long attributes and many buckets gets far beyond [`BATCH_BYTES`].
const BATCH_LABEL_BYTES_MAX: usize = 32 << 20;

/// Generated labels in one request. A resource is sent once, but each new series repeats its labels.
const REQUEST_LABEL_BYTES_MAX: usize = 256 << 20;

/// Bytes of a description that can be stored.
const HELP_BYTES_MAX: usize = u16::MAX as usize;

/// The limits of a request.
#[derive(Debug, Clone, Copy)]
pub struct OtlpLimits {
    /// Samples, exemplars and rejected points together.
    pub samples_max: usize,
    /// Buckets or quantiles of one point.
    pub buckets_max: usize,
}

/// An `ExportMetricsServiceRequest`, and the position in it.
#[derive(Debug)]
pub struct Translator<'a> {
    body: &'a [u8],
    options: &'a Options,
    limits: OtlpLimits,
    resources: Repeated<'a>,
    scopes: Repeated<'a>,
    metrics: Repeated<'a>,
    points: Repeated<'a>,
    origin: Origin,
    metric: Metric<'a>,
    /// The position of the current point in its metric.
    point: u32,
    keys: Keys,
    /// An estimate of the label bytes that all series of the metric share.
    shared_bytes: usize,
    observations: Observations,
    target_info: TargetInfoTimes,
    labeler: Labeler<'a>,
    /// The metric and point whose labels were rejected last. A point is counted once, not for each series.
    last_rejected: Option<(u32, u32)>,
    totals: Totals,
    /// The input of a hash.
    scratch: Vec<u8>,
    /// The last resource that had a delta, and the hash of its attributes.
    delta_resource: (ByteRange, u64),
}

/// Each includes the one before it.
#[derive(Debug, Default)]
struct Keys {
    options: u128,
    resource: u128,
    scope: u128,
    metric: u128,
    /// Part of `scope`, and the same in all processes.
    scope_name: u64,
}

#[derive(Debug, Default)]
struct Totals {
    points: u64,
    items: usize,
    label_bytes: usize,
}

impl<'a> Translator<'a> {
    /// Starts at the beginning of a protobuf `body` of less than 4 GiB.
    pub fn new(body: &'a [u8], options: &'a Options, limits: OtlpLimits) -> Self {
        Self {
            body,
            options,
            limits,
            resources: Repeated::new(MessageReader::new(body, 0), 1),
            scopes: Repeated::NONE,
            metrics: Repeated::NONE,
            points: Repeated::NONE,
            origin: Origin::default(),
            metric: Metric::default(),
            point: 0,
            keys: Keys::default(),
            shared_bytes: 0,
            observations: Observations {
                buckets_max: limits.buckets_max,
                ..Observations::default()
            },
            target_info: TargetInfoTimes::default(),
            labeler: Labeler::new(body, options),
            last_rejected: None,
            totals: Totals::default(),
            scratch: Vec::new(),
            delta_resource: (ByteRange::default(), 0),
        }
    }

    /// Returns to the beginning.
    pub fn rewind(&mut self) {
        *self = Self::new(self.body, self.options, self.limits);
    }

    /// The number of data points so far, including rejected ones.
    pub const fn points(&self) -> u64 {
        self.totals.points
    }

    /// Replaces the contents of `batch` with the next points, and returns whether there may be more. `hash` should be
    /// keyed with a secret, so that a sender cannot construct equal keys.
    ///
    /// # Errors
    /// When the request is malformed or has too many samples.
    pub fn read(
        &mut self,
        hash: &impl Fn(&[u8]) -> u128,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<bool, OtlpError> {
        batch.clear();
        batch.samples.reserve(BATCH_ITEMS.min(self.body.len() / POINT_BYTES_MIN));
        batch.metrics.push(self.metric);
        self.keys.options = hash(self.options.identity.as_bytes());
        let (mut more, mut bytes) = (true, 0);
        for _ in 0..BATCH_MESSAGES {
            if !more || batch.items() >= BATCH_ITEMS || bytes >= BATCH_BYTES {
                break;
            }
            let before = batch.samples.len();
            if let Some(point) = self.points.read()? {
                self.point += 1;
                self.totals.points += 1;
                if let Err(error) = self.add_point(point, hash, batch) {
                    batch.reject(self.metric.name, self.point, error)?;
                }
                bytes += (batch.samples.len() - before) * point.rest().len();
            } else {
                more = self.advance(hash, batch)?;
            }
            bytes += (batch.samples.len() - before) * self.shared_bytes;
        }
        self.totals.items += batch.items();
        match self.totals.items > self.limits.samples_max {
            true => Err(OtlpError::TooManySamples(self.limits.samples_max)),
            false => Ok(more),
        }
    }

    /// Takes one step after the last point of a metric. Returns false at the end of the request.
    fn advance(
        &mut self,
        hash: &impl Fn(&[u8]) -> u128,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<bool, OtlpError> {
        if let Some(message) = self.metrics.read()? {
            let (metric, points) = Metric::read(message)?;
            if metric.kind == Kind::Missing {
                self.totals.points += 1;
                batch.reject(metric.name, 0, InvalidPoint::Kind)?;
            }
            self.points = points;
            self.begin_metric(metric, hash, batch);
        } else if let Some(message) = self.scopes.read()? {
            self.begin_scope(message, hash)?;
        } else if self.target_info.has_points() {
            self.begin_target_info(hash, batch)?;
        } else if let Some(timestamp_ms) = self.target_info.pop() {
            let attributes = self.origin.resource;
            let point = DataPoint { timestamp_ms, value: 1.0, attributes, ..DataPoint::default() };
            let sample = self.sample(&point, self.keys.metric, batch);
            batch.samples.push(sample);
        } else if let Some(message) = self.resources.read()? {
            let resource = messages::field(message, 1)?;
            self.scopes = messages::scopes(message)?;
            self.origin = Origin { resource: resource.range(), ..Origin::default() };
            self.keys.resource = combine(hash, [self.keys.options, hash(resource.rest())]);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn begin_scope(
        &mut self,
        message: MessageReader<'a>,
        hash: &impl Fn(&[u8]) -> u128,
    ) -> Result<(), OtlpError> {
        self.metrics = Repeated::new(message, 2);
        // Even if it is no label, the name is part of the key, so that a series is new in each scope and its origin is checked.
        let scope = Repeated::new(message, 1).read().ok().flatten();
        let name = scope.and_then(|scope| messages::field(scope, 1).ok());
        let name = name.unwrap_or(messages::EMPTY).rest();
        self.keys.scope_name = xxh3_64(name);
        self.keys.scope = self.keys.resource ^ hash(name).rotate_left(5);
        if self.options.promotes_scope {
            let (scope, url) = (messages::field(message, 1)?, messages::field(message, 3)?);
            (self.origin.scope, self.origin.schema_url) = (scope.range(), url.range());
            self.keys.scope ^= combine(hash, [hash(scope.rest()), hash(url.rest())]).rotate_left(4);
        }
        Ok(())
    }

    fn begin_metric(
        &mut self,
        metric: Metric<'a>,
        hash: &impl Fn(&[u8]) -> u128,
        batch: &mut OtlpBatch<'a>,
    ) {
        self.scratch.clear();
        if metric.check().is_ok() {
            self.scratch.extend_from_slice(&[metric.kind as u8, metric.temporality as u8]);
            self.scratch.extend_from_slice(&metric.name.len().to_le_bytes());
            self.scratch.extend_from_slice(metric.name);
            self.scratch.extend_from_slice(metric.unit);
        }
        let family = hash(&self.scratch).rotate_left(1);
        self.keys.metric = self.keys.scope ^ family;
        let metadata_key = self.keys.options ^ family ^ hash(metric.description).rotate_left(2);
        let (origin, number) = (self.origin, self.metric.number + 1);
        let (resource_key, scope_name) = (self.keys.resource, self.keys.scope_name);
        self.metric = Metric { origin, number, metadata_key, resource_key, scope_name, ..metric };
        self.point = 0;
        let shared = [origin.resource, origin.scope, origin.schema_url];
        self.shared_bytes = self.scratch.len()
            + shared.iter().map(|it| (it.end - it.start) as usize).sum::<usize>();
        batch.metrics.push(self.metric);
    }

    fn begin_target_info(
        &mut self,
        hash: &impl Fn(&[u8]) -> u128,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<(), OtlpError> {
        let resource = self.origin.resource;
        if !has_target_info(messages::reader(self.body, resource))? {
            self.target_info.clear();
            return Ok(());
        }
        self.target_info.schedule(self.options.flags.lookback_ms);
        (self.origin, self.keys.scope) =
            (Origin { resource, ..Origin::default() }, self.keys.resource);
        let metric = Metric {
            name: b"target_info",
            description: b"Target metadata",
            kind: Kind::TargetInfo,
            ..Metric::default()
        };
        self.begin_metric(metric, hash, batch);
        Ok(())
    }

    /// Builds the labels of a sample of `batch`, for [`OtlpBatch::labels`]. Call it in the order of the samples.
    ///
    /// Returns `None` if the sample must not be stored. If that is an error, it is added to [`OtlpBatch::rejected`].
    ///
    /// # Errors
    /// When attributes are malformed, or the request generates too much text.
    pub fn labels(
        &mut self,
        sample: usize,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<Option<ByteRange>, OtlpError> {
        let (sample, before) = (batch.samples[sample], batch.text_bytes());
        let metric = batch.metrics[sample.metric];
        if self.last_rejected == Some((metric.number, sample.point)) {
            return Ok(None);
        }
        let labels = match self.labeler.build(&metric, sample.attributes, sample.role, batch) {
            Ok(labels) => labels,
            Err(error) => batch.reject(metric.name, sample.point, error).map(|()| None)?,
        };
        if labels.is_none() {
            self.last_rejected = Some((metric.number, sample.point));
        }
        self.totals.label_bytes += batch.text_bytes() - before;
        if batch.text_bytes() > BATCH_LABEL_BYTES_MAX {
            return Err(OtlpError::TooManyLabelBytes(BATCH_LABEL_BYTES_MAX));
        }
        if self.totals.label_bytes > REQUEST_LABEL_BYTES_MAX {
            return Err(OtlpError::TooManyLabelBytes(REQUEST_LABEL_BYTES_MAX));
        }
        Ok(labels)
    }

    /// A hash of the names that the translation of a sample changes or omits: those of its scope, metric, unit and attributes.
    /// It is the same in all processes.
    pub fn origin(&self, sample: usize, batch: &OtlpBatch<'a>) -> u64 {
        let sample = &batch.samples[sample];
        let metric = &batch.metrics[sample.metric];
        // The deltas of several scopes add up correctly.
        let scope = if sample.is_delta { 0 } else { metric.scope_name };
        let name = xxh3_64_with_seed(metric.name, scope);
        let point = messages::reader(self.body, sample.attributes);
        let attributes =
            attributes::read(point, metric.kind.attributes_field()).unwrap_or_default();
        let keys = attributes.iter().map(|it| xxh3_64(it.key));
        keys.fold(xxh3_64_with_seed(metric.unit, name), u64::wrapping_add)
    }

    /// Translates the metadata of a metric of `batch`; `None` if it is invalid.
    pub fn metadata(&self, metric: usize, batch: &mut OtlpBatch<'a>) -> Option<OtlpMetadata> {
        let metric = batch.metrics[metric];
        let family = names::metric(&metric, self.options).ok()?;
        let (help, unit) = (utf8(metric.description).ok()?, names::unit(utf8(metric.unit).ok()?));
        let help = &help[..help.floor_char_boundary(HELP_BYTES_MAX)];
        let [family, help, unit] =
            [family.as_str(), help, unit.as_str()].map(|text| batch.add_text(text.as_bytes()));
        Some(OtlpMetadata { kind: metric.family_kind(self.options), family, help, unit })
    }
}

fn combine<const N: usize>(hash: &impl Fn(&[u8]) -> u128, parts: [u128; N]) -> u128 {
    hash(parts.map(u128::to_le_bytes).as_flattened())
}
