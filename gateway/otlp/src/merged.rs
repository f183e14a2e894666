//! Detects different resources that write to the same series.
//!
//! Only `job`, `instance` and the promoted attributes become labels; together they are the *identity* of a resource. Two
//! resources are *merged* if they have one identity, differ in another attribute, and write a common series during overlapping
//! times. A process that restarts with another PID does not overlap with its predecessor.
//!
//! Series are compared only while an identity has several resources, so other input costs a few lookups for each resource.
//! Processes with equal resources are distinguished by their start times.

mod starts;

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

use exposition::ByteRange;
use model::TimestampMs;
use model::recent_map::RecentMap;
use model::sample::is_stale;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::batch::Role;
use crate::error::shown;
use crate::labels::is_label;
use crate::messages::reader;
use crate::{Options, OtlpBatch, OtlpValue, attributes};
use starts::StartTimes;

/// The points of a request that are compared.
const POINTS_MAX: usize = 16_384;
/// The same for one resource.
const RESOURCE_POINTS_MAX: usize = 512;
/// The points that are remembered of a new resource that is alone with its identity.
const FIRST_POINTS_MAX: usize = 16;
/// Bytes of new resources that one request decodes, while other requests wait. The next request continues.
const NEW_BYTES_MAX: usize = 1 << 20;
/// Resources whose latest points are further apart are not concurrent.
const INTERVAL_MS_MAX: u64 = 3_600_000;
/// The size of a generation of resources: about 20,000 of them.
const RESOURCE_BYTES_MAX: usize = 8 << 20;
/// The size of a generation of identities, and of series: about 40,000 each.
const WRITER_BYTES_MAX: usize = 2 << 20;
/// The size of a generation of start times: those of about 20,000 resources.
const START_BYTES_MAX: usize = 4 << 20;
/// The series of a resource that are compared with other gateways.
const SAMPLED_MAX: usize = 4;
/// The attributes that a message names.
const NAMED_MAX: usize = 8;

/// The resources of one request, and the series that they write.
#[derive(Debug, Default)]
pub struct SentResources<'a> {
    resources: Vec<SentResource>,
    points: Vec<SentPoint<'a>>,
}

#[derive(Debug)]
struct SentResource {
    key: u64,
    message: ByteRange,
    points: Range<usize>,
}

#[derive(Debug)]
struct SentPoint<'a> {
    /// The hash of the series without the labels of its resource.
    key: u64,
    metric: &'a [u8],
    /// Empty unless it is promoted.
    scope: ByteRange,
    attributes: ByteRange,
    start_ms: TimestampMs,
    timestamp_ms: TimestampMs,
    is_cumulative: bool,
}

/// Remembers recent resources of all tenants, in bounded memory.
#[derive(Debug, Default)]
pub struct MergeDetector {
    /// Has no secret, because gateways compare their hashes.
    hasher: BuildHasherDefault<DefaultHasher>,
    resources: RecentMap<KnownResource, RESOURCE_BYTES_MAX>,
    /// The latest writer of each identity, and the latest one with other attributes.
    identities: RecentMap<(Writer, Option<Writer>), WRITER_BYTES_MAX>,
    /// The latest writer of each series.
    series: RecentMap<Writer, WRITER_BYTES_MAX>,
    /// By the identity and content of a resource.
    starts: RecentMap<StartTimes, START_BYTES_MAX>,
}

#[derive(Debug)]
struct KnownResource {
    identity: u64,
    /// The hash of all attributes, in any order.
    content: u64,
    first_ms: TimestampMs,
    /// The key of each attribute, one on a line.
    keys: Box<str>,
    /// The hash of each attribute.
    hashes: Box<[u64]>,
}

/// A resource, and the time during which it is known to have been writing.
#[derive(Debug, Clone, Copy)]
struct Writer {
    resource: u64,
    content: u64,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
}

/// A resource of the current request.
struct Sighting<'s, 'a> {
    identity: u64,
    writer: Writer,
    is_new: bool,
    points: &'s [SentPoint<'a>],
}

/// Two resources that write to the same series. It displays as the message for the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedResources {
    /// The keys of the attributes that differ; none if several processes send equal resources.
    attributes: Vec<String>,
    metric: Option<String>,
    promotes_all: bool,
}

/// A point of a resource, for comparison with other gateways.
#[derive(Debug, Clone, Copy)]
pub struct ResourceSample<'a> {
    /// The hash of its tenant and series.
    pub series: u64,
    /// The hash of all attributes of the resource, and of the start time of a cumulative point.
    pub origin: u64,
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    /// The name of its metric.
    pub metric: &'a [u8],
}

impl<'a> SentResources<'a> {
    /// Adds a sample of `batch`. Deltas are left out, because those of several resources add up correctly.
    #[inline]
    pub fn add(&mut self, batch: &OtlpBatch<'a>, sample: usize) {
        let sample = &batch.samples[sample];
        let is_point = matches!(sample.role, Role::Whole | Role::Count) && !sample.is_generated;
        if !is_point || sample.is_delta || self.points.len() == POINTS_MAX {
            return;
        }
        let value = match sample.value {
            OtlpValue::Float(value) => value,
            OtlpValue::Histogram(index) => batch.histograms[index].sum,
        };
        // A Collector sends staleness markers for a resource after it has gone.
        if is_stale(value) {
            return;
        }
        let (metric, at) = (&batch.metrics[sample.metric], self.points.len());
        let key = low64(metric.resource_key);
        match self.resources.last_mut().filter(|last| last.key == key) {
            Some(last) if last.points.len() == RESOURCE_POINTS_MAX => return,
            Some(last) => last.points.end += 1,
            None => {
                let (message, points) = (metric.origin.resource, at..at + 1);
                self.resources.push(SentResource { key, message, points });
            }
        }
        self.points.push(SentPoint {
            key: low64(sample.key ^ metric.resource_key),
            metric: metric.name,
            scope: metric.origin.scope,
            attributes: sample.attributes,
            start_ms: sample.start_ms,
            timestamp_ms: sample.timestamp_ms,
            is_cumulative: sample.nanoseconds.is_none(),
        });
    }
}

impl MergeDetector {
    /// Records the resources that were `sent` in `body`, and returns the first that is merged with another one. If the request
    /// `has_duplicates` that were rejected, no other evidence of a common series is needed.
    pub fn check(
        &mut self,
        tenant: &str,
        body: &[u8],
        sent: &SentResources<'_>,
        options: &Options,
        has_duplicates: bool,
    ) -> Option<MergedResources> {
        let (mut sightings, mut new_bytes) = (Vec::with_capacity(sent.resources.len()), 0);
        for resource in &sent.resources {
            let points = &sent.points[resource.points.clone()];
            let is_new = !self.resources.refresh(resource.key, KnownResource::heap_bytes);
            if is_new && new_bytes < NEW_BYTES_MAX {
                new_bytes += resource.message.of(body).len();
                let first_ms = points.iter().map(|it| it.timestamp_ms).min().unwrap_or_default();
                self.add_resource(tenant, body, resource, options, first_ms);
            }
            sightings.extend(self.note_identity(resource.key, points, is_new));
        }
        let (mut certain, mut likely, mut equal) = (None, None, None);
        for sighting in &sightings {
            let writer = sighting.writer;
            if let Some(metric) = self.note_starts(sighting) {
                equal = Some((writer, writer, Some(metric)));
            }
            let rival = self.identities.get(sighting.identity).and_then(|(latest, other)| {
                [Some(*latest), *other].into_iter().flatten().find(|it| it.is_rival_of(&writer))
            });
            if let Some(rival) = rival.filter(|it| has_duplicates && it.overlaps(&writer)) {
                likely.get_or_insert((writer, rival, None));
            }
            let count = match rival {
                Some(_) => RESOURCE_POINTS_MAX,
                None if sighting.is_new => FIRST_POINTS_MAX,
                None => 0,
            };
            for point in sighting.points.iter().take(count) {
                let writer = Writer { last_ms: point.timestamp_ms, ..writer };
                let before = self.series.insert(sighting.identity ^ point.key, writer, 0);
                // While the other resource was alone, only its identity was kept up to date.
                let before =
                    before.map(|it| rival.filter(|r| r.content == it.content).unwrap_or(it));
                if let Some(before) = before.filter(|it| it.overlaps(&writer)) {
                    certain.get_or_insert((writer, before, Some(point.metric)));
                }
            }
        }
        let (one, other, metric) = certain.or(likely).or(equal)?;
        let (one, other) = (self.resources.get(one.resource)?, self.resources.get(other.resource)?);
        let keys: BTreeSet<&str> = one.keys_not_in(other).chain(other.keys_not_in(one)).collect();
        Some(MergedResources {
            attributes: keys.into_iter().take(NAMED_MAX).map(|key| format!("{key:.60}")).collect(),
            metric: metric.map(shown),
            promotes_all: options.promotes_all,
        })
    }

    /// Passes a few points of each resource to `take`, until that returns false. They have the smallest hashes, so resources with
    /// similar series yield the same ones. Call it after [`MergeDetector::check`].
    pub fn sample<'a>(
        &self,
        body: &[u8],
        sent: &SentResources<'a>,
        take: &mut dyn FnMut(ResourceSample<'a>) -> bool,
    ) {
        for resource in &sent.resources {
            let Some(known) = self.resources.get(resource.key) else { continue };
            let samples = sent.points[resource.points.clone()].iter().map(|point| {
                let parts = [point.metric, point.scope.of(body), point.attributes.of(body)];
                let hash = |seed, part| xxh3_64_with_seed(part, seed);
                let start_ms = if point.is_cumulative { point.start_ms } else { 0 };
                ResourceSample {
                    series: parts.into_iter().fold(known.identity, hash),
                    origin: known.content ^ start_ms.cast_unsigned(),
                    timestamp_ms: point.timestamp_ms,
                    metric: point.metric,
                }
            });
            let mut samples: Vec<ResourceSample<'a>> = samples.collect();
            samples.sort_unstable_by_key(|it| (it.series, it.timestamp_ms));
            if !samples.into_iter().take(SAMPLED_MAX).all(&mut *take) {
                return;
            }
        }
    }

    fn add_resource(
        &mut self,
        tenant: &str,
        body: &[u8],
        resource: &SentResource,
        options: &Options,
        first_ms: TimestampMs,
    ) {
        let Ok(attributes) = attributes::read(reader(body, resource.message), 1) else { return };
        let (mut labels, mut keys, mut hashes) = (0_u64, String::new(), Vec::new());
        for attribute in &attributes {
            let hash = self.hasher.hash_one((attribute.key, attribute.encoded_value()));
            if is_label(attribute.key, &attributes, options) {
                labels = labels.wrapping_add(hash);
            }
            keys.push_str(&shown(attribute.key).replace('\n', " "));
            keys.push('\n');
            hashes.push(hash);
        }
        let known = KnownResource {
            identity: self.hasher.hash_one((tenant, &options.identity, labels)),
            content: hashes.iter().fold(0_u64, |sum, hash| sum.wrapping_add(*hash)),
            first_ms,
            keys: keys.into(),
            hashes: hashes.into(),
        };
        let bytes = known.heap_bytes();
        self.resources.insert(resource.key, known, bytes);
    }

    /// Returns a metric that another process with an equal resource writes too.
    fn note_starts<'a>(&mut self, sighting: &Sighting<'_, 'a>) -> Option<&'a [u8]> {
        let key = sighting.identity ^ sighting.writer.content;
        let mut starts = self.starts.get(key).copied().unwrap_or_default();
        let shared = starts.record(sighting.points);
        self.starts.insert(key, starts, 0);
        shared
    }

    /// Makes a known resource the latest writer of its identity.
    fn note_identity<'s, 'a>(
        &mut self,
        resource: u64,
        points: &'s [SentPoint<'a>],
        is_new: bool,
    ) -> Option<Sighting<'s, 'a>> {
        let &KnownResource { identity, content, first_ms, .. } = self.resources.get(resource)?;
        let last_ms = points.iter().map(|it| it.timestamp_ms).max()?;
        // After a rollback, only the start times tell that this is a new process.
        let started = points.iter().filter(|it| (1..it.timestamp_ms).contains(&it.start_ms));
        let first_ms = started.map(|it| it.start_ms).min().unwrap_or(first_ms).max(first_ms);
        let writer = Writer { resource, content, first_ms, last_ms };
        let other = match self.identities.get(identity) {
            Some((latest, other)) if latest.content == content => *other,
            known => known.map(|(latest, _)| *latest),
        };
        self.identities.insert(identity, (writer, other), 0);
        Some(Sighting { identity, writer, is_new, points })
    }
}

impl KnownResource {
    fn heap_bytes(&self) -> usize {
        self.keys.len() + size_of_val(&*self.hashes)
    }

    /// The keys of the attributes that `other` lacks, or has with another value.
    fn keys_not_in<'k>(&'k self, other: &'k Self) -> impl Iterator<Item = &'k str> {
        let attributes = self.keys.split('\n').zip(self.hashes.iter());
        attributes.filter(move |(_, hash)| !other.hashes.contains(hash)).map(|(key, _)| key)
    }
}

impl Writer {
    const fn is_rival_of(&self, other: &Self) -> bool {
        self.content != other.content && self.last_ms.abs_diff(other.last_ms) <= INTERVAL_MS_MAX
    }

    const fn overlaps(&self, other: &Self) -> bool {
        self.is_rival_of(other) && self.first_ms <= other.last_ms && other.first_ms <= self.last_ms
    }
}

impl fmt::Display for MergedResources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let (Some(metric), true) = (&self.metric, self.attributes.is_empty()) {
            return write!(
                f,
                "several processes with equal OTLP resources write to the same series of metric {metric:?}, whose start time \
                 alternates; give each its own service.instance.id, or use delta temporality"
            );
        }
        let attributes = self.attributes.join(", ");
        write!(f, "OTLP resources that differ in {attributes} write to the same series")?;
        if let Some(metric) = &self.metric {
            write!(f, " of metric {metric:?}")?;
        }
        let remedy = match self.promotes_all {
            true => "remove an attribute that differs from otlp.ignore_resource_attributes",
            false => "add an attribute that differs to otlp.promote_resource_attributes",
        };
        write!(f, "; {remedy} in prometheus.yml, or give each its own service.instance.id")
    }
}

#[expect(clippy::cast_possible_truncation, reason = "any part of a hash is a hash")]
const fn low64(key: u128) -> u64 {
    key as u64
}
