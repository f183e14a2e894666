//! Influx lines as batches: one series for each numeric field, named as in Mimir.
//!
//! A series has one sample per millisecond. Further points are rejected, not moved: a retry in other batches or through
//! another gateway would be moved elsewhere, and count twice. Only points without a timestamp take the next free millisecond.

use cluster::origins::OriginSample;
use exposition::Fault;
use exposition::influx::{
    InfluxField, InfluxLine, InfluxLines, InfluxPrecision, split_key, unescape,
};
use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, TenantId, TimestampMs};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::claims::{Claims, Point};
use super::{BATCH_LABELS_BYTES, InvalidLines, Push, PushHasher, Usage, gathered_labels};
use crate::batch::{
    BATCH_FIELDS, Batch, BatchSeries, BatchSource, ByteRange, RawHistogram, SentHistogram,
};
use crate::exemplar::SentExemplar;
use crate::labels::{SentLabels, shown};
use crate::origins::{Origins, PendingSample, Subject, shared_hash, short_origin};
use crate::rejections::{InvalidHistogram, Rejections};
use crate::series_cache::recent_points::PointIdentity;
use crate::series_cache::{CacheView, SeriesLocation};
use crate::warnings::Warning;

/// The labels of all fields of a line, which are in one batch.
const LINE_LABELS_BYTES_MAX: usize = 8 << 20;

/// The points of a request that are compared with other gateways.
const SAMPLED_MAX: usize = 64;

/// Reads a body of Influx lines.
#[derive(Debug)]
pub(crate) struct InfluxSource<'a> {
    push: Push<'a>,
    precision: InfluxPrecision,
    lines: InfluxLines<'a>,
    usage: Usage,
    /// Of the current line.
    fields: Vec<InfluxField>,
    /// The line of each series in the batch, whose `labels` are the name of its field until they are gathered.
    batch_lines: Vec<InfluxLine>,
    /// The latest timestamp to which a point without one was moved.
    assigned_ms: Option<TimestampMs>,
    claims: Claims,
    /// The names of the first fields, until their points are claimed.
    first_fields: Vec<ByteRange>,
    /// The first points, each with the name of its field.
    first_points: Vec<(Point, ByteRange)>,
}

impl<'a> InfluxSource<'a> {
    pub(crate) fn new(push: Push<'a>, precision: InfluxPrecision) -> Self {
        let lines = InfluxLines::new(push.body, precision);
        Self {
            push,
            precision,
            lines,
            usage: Usage::default(),
            fields: Vec::new(),
            batch_lines: Vec::new(),
            assigned_ms: None,
            claims: Claims::default(),
            first_fields: Vec::new(),
            first_points: Vec::new(),
        }
    }

    /// The latest timestamp to which a point was moved. It can be slightly in the future.
    pub(crate) const fn assigned_ms(&self) -> Option<TimestampMs> {
        self.assigned_ms
    }

    fn fill(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        checks_tags: bool,
    ) -> Result<InvalidLines, Failure> {
        batch.clear();
        self.batch_lines.clear();
        let hasher = PushHasher::new(cache.hasher(), "influx", self.push.extra);
        let mut invalid = InvalidLines::default();
        let labels_end = self.usage.labels_bytes + BATCH_LABELS_BYTES;
        for _ in 0..BATCH_FIELDS {
            if batch.is_full() || self.lines.is_done() || self.usage.labels_bytes > labels_end {
                break;
            }
            match self.read(checks_tags) {
                Ok(Some(line)) => self.add(line, &hasher, batch),
                Ok(None) => {}
                Err(fault) => invalid.add(fault),
            }
        }
        self.usage.samples += batch.samples.len() + invalid.count;
        self.usage.check(self.push.limits)?;
        batch.look_up(cache);
        if self.first_points.is_empty() {
            self.first_fields = batch.series.iter().take(SAMPLED_MAX).map(|it| it.labels).collect();
        }
        Ok(invalid)
    }

    #[inline]
    fn read(&mut self, checks_tags: bool) -> Result<Option<InfluxLine>, Fault> {
        let Some(line) = self.lines.read(&mut self.fields)? else { return Ok(None) };
        if checks_tags || self.fields.is_empty() {
            split_key(self.push.body, line.key, |_, _| {})?;
        }
        let bytes =
            (line.key.of(self.push.body).len() + self.push.extra.encoded.len()) * self.fields.len();
        if bytes > LINE_LABELS_BYTES_MAX {
            let what = format!(
                "the tags exceed {LINE_LABELS_BYTES_MAX} bytes when repeated for each field"
            );
            return Err(Fault { at: Some(line.key.start as usize), what: what.into() });
        }
        self.usage.labels_bytes += bytes;
        Ok(Some(line))
    }

    #[inline]
    fn add(&mut self, line: InfluxLine, hasher: &PushHasher<'_>, batch: &mut Batch) {
        let Push { body, default_ms, .. } = self.push;
        let (key, timestamp_ms) = (line.key.of(body), line.timestamp_ms.unwrap_or(default_ms));
        let print = hasher.fingerprint(key);
        for field in &self.fields {
            batch
                .fingerprints
                .push(print.with_value(hasher.hasher.fingerprint(field.name.of(body))));
            batch.samples.push((timestamp_ms, field.value));
            batch.series.push(BatchSeries {
                labels: field.name,
                samples: 1,
                ..BatchSeries::default()
            });
            self.batch_lines.push(line);
        }
    }

    /// Claims a millisecond for each point, and marks those that get none. Returns whether there are any.
    fn claim_milliseconds(&mut self, cache: &CacheView<'_>, batch: &mut Batch) -> bool {
        let push = self.push;
        let points = batch.samples.iter().zip(&self.batch_lines);
        let points = points.map(|(sample, line)| point(&push, sample.0, line));
        let mut has_surplus = false;
        for (i, claimed_ms) in self.claims.add(cache, batch, points) {
            match claimed_ms {
                Some(timestamp_ms) => batch.samples[i].0 = timestamp_ms,
                None => (batch.series[i].is_surplus, has_surplus) = (true, true),
            }
            self.assigned_ms = self.assigned_ms.max(claimed_ms);
        }
        has_surplus
    }

    /// Adds the first points to the next comparison with other gateways, and returns the warning from the last one. Call it when
    /// the request is stored.
    pub(crate) fn sample(&self, tenant: &TenantId, origins: &Origins) -> Option<Warning> {
        let (Push { body, extra, .. }, subject, mut warning) = (self.push, Subject::Point, None);
        for (point, field) in self.first_points.iter().take_while(|_| origins.has_room(subject)) {
            let key = point.line.of(body);
            let hash = |seed, part| xxh3_64_with_seed(part, seed);
            let time = point.timestamp_ms.to_le_bytes();
            let sender = [field.of(body), &extra.encoded[..]]
                .into_iter()
                .fold(shared_hash(tenant, key), hash);
            let origin = match point.nanoseconds {
                PointIdentity::NO_TIMESTAMP => origins.gateway,
                nanoseconds => nanoseconds.into(),
            };
            let sample =
                OriginSample { key: xxh3_64_with_seed(&time, sender), origin, timestamp_ms: 0 };
            let (tenant, example) = (tenant.clone(), shown(key).into_owned());
            if origins.add(PendingSample { sample, subject, tenant, sender, example }) {
                warning = subject.warning(&shown(key));
            }
        }
        warning
    }

    /// Like [`Self::sample`], for the database or bucket of the request.
    pub(crate) fn sample_database(
        &self,
        tenant: &TenantId,
        origins: &Origins,
        name: &str,
    ) -> Option<Warning> {
        let key = xxh3_64_with_seed(&self.push.extra.encoded, shared_hash(tenant, b"database"));
        let sample = OriginSample {
            key,
            origin: xxh3_64(name.as_bytes()),
            timestamp_ms: self.push.default_ms,
        };
        let (subject, tenant, example) =
            (Subject::Database, tenant.clone(), shown(name.as_bytes()).into_owned());
        let has_conflict =
            origins.add(PendingSample { sample, subject, tenant, sender: key, example });
        if has_conflict { subject.warning(&name) } else { None }
    }

    /// Keeps the first points of the request that are stored.
    fn keep_first_points(&mut self, batch: &Batch) {
        for (i, field) in std::mem::take(&mut self.first_fields).into_iter().enumerate() {
            let is_dropped = batch.locations[i]
                .is_some_and(|it| it.position == SeriesLocation::DROPPED_BY_TENANT);
            if !is_dropped && !batch.series[i].is_surplus {
                self.first_points
                    .push((point(&self.push, batch.samples[i].0, &self.batch_lines[i]), field));
            }
        }
    }

    /// Builds the labels of the series that the cache does not know, and those that a rejection shows.
    fn gather(&self, batch: &mut Batch) -> Result<(), Fault> {
        let Push { body, extra, .. } = self.push;
        let Batch { series, locations, gathered, .. } = batch;
        let all = series.iter_mut().zip(&self.batch_lines).zip(locations);
        for ((series, line), location) in all {
            if series.is_gathered || (location.is_some() && !series.is_surplus) {
                continue;
            }
            // The order of tags is no part of the origin, since InfluxDB ignores it too.
            let (start, mut origin) = (gathered.len(), 0);
            let measurement = split_key(body, line.key, |name, value| {
                origin ^= xxh3_64_with_seed(value, xxh3_64(name));
                if name != METRIC_NAME.as_bytes() {
                    extra.put_own(gathered, identifier(name), unescape(value));
                }
            })?;
            let field = series.labels.of(body);
            origin ^= xxh3_64_with_seed(field, !xxh3_64(measurement));
            series.origin = Some(short_origin(origin));
            let suffix = (field != b"value").then(|| std::iter::once(b'_').chain(sanitized(field)));
            let name = identifier(measurement).chain(suffix.into_iter().flatten());
            extra.put_own(gathered, METRIC_NAME.bytes(), name);
            extra.complete(gathered, start, series);
        }
        Ok(())
    }
}

#[inline]
const fn point(push: &Push<'_>, timestamp_ms: TimestampMs, line: &InfluxLine) -> Point {
    let is_assigned = line.timestamp_ms.is_none() && push.is_default_now;
    let nanoseconds = if is_assigned { PointIdentity::NO_TIMESTAMP } else { line.nanoseconds };
    Point { timestamp_ms, nanoseconds, line: line.key }
}

/// Characters outside ASCII are kept: otherwise all names of the same length in other scripts would collide.
fn sanitized(name: &[u8]) -> impl Iterator<Item = u8> {
    unescape(name)
        .map(|byte| if byte.is_ascii_alphanumeric() || !byte.is_ascii() { byte } else { b'_' })
}

fn identifier(name: &[u8]) -> impl Iterator<Item = u8> {
    let prefix = name.first().is_some_and(u8::is_ascii_digit).then_some(b'_');
    prefix.into_iter().chain(sanitized(name))
}

impl BatchSource for InfluxSource<'_> {
    fn rewind(&mut self) {
        let claims = std::mem::take(&mut self.claims);
        *self = Self { claims, ..Self::new(self.push, self.precision) };
        self.claims.rewind();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        let start = (self.lines, self.usage);
        let mut invalid = self.fill(cache, batch, false)?;
        // A cache entry proves that the tags are valid. If those of a new series are not, its line has to be removed.
        if self.gather(batch).is_err() {
            (self.lines, self.usage) = start;
            invalid = self.fill(cache, batch, true)?;
            self.gather(batch).expect("the tags have been checked");
        }
        if self.claim_milliseconds(cache, batch) {
            self.gather(batch).expect("the cache knows only series with valid tags");
        }
        self.keep_first_points(batch);
        batch.source_bytes = self.claims.bytes();
        invalid.report(self.push.body, batch, rejections);
        Ok(!self.lines.is_done())
    }

    fn merged_points(&mut self, cache: &CacheView<'_>) -> Option<Warning> {
        self.claims.warning(cache, self.push.body)
    }

    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure> {
        gathered_labels(batch, series)
    }

    fn histogram<'s>(
        &'s self,
        _: ByteRange,
        _: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        let text = "Influx lines have no histograms; please report this";
        Err(Failure::new(FailureKind::Internal, "err-varve-internal", text))
    }

    /// Its batches have none.
    fn exemplar(&self, _: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        Ok(SentExemplar::default())
    }

    /// Its batches have no metadata.
    fn text(&self, _: ByteRange) -> &[u8] {
        &[]
    }
}
