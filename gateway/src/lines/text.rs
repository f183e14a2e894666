//! A pushed page as batches: Prometheus' text format, OpenMetrics, or the protobuf format that Pushgateway clients for Go
//! and Java send.
//!
//! Unlike a scrape, text is parsed line by line, so that an unclosed quote cannot affect the next line.

use std::borrow::Cow;

use config::scrape_job::HistogramSettings;
use exposition::{BYTE_ORDER_MARK, Fault, Lines};
use model::{Failure, FailureKind, TimestampMs};

use super::claims::{Claims, Point};
use super::{BATCH_LABELS_BYTES, InvalidLines, Push, PushHasher, Usage, gathered_labels, put_text};
use crate::append::checked;
use crate::batch::{
    BATCH_FIELDS, Batch, BatchMetadata, BatchSeries, BatchSource, ByteRange, RawHistogram,
    SentHistogram, offset32,
};
use crate::exemplar::SentExemplar;
use crate::exposition::{
    Format, MetadataEntry, MetadataText, MetricKind, PageEntry, PageReader, SeriesText, SyntaxError,
};
use crate::labels::{SentLabels, shown};
use crate::origins::short_origin;
use crate::rejections::{InvalidHistogram, Rejections};
use crate::remote_write::recent_metadata::{MetadataPrint, RecentView};
use crate::series_cache::{CacheView, LabelHasher};
use crate::warnings::Warning;

/// The longest line or series. Parsed labels can take ten times the memory of their text.
const LINE_BYTES_MAX: usize = 1 << 20;

/// As in VictoriaMetrics, smaller timestamps in the text format are seconds.
const MILLISECONDS_MIN: TimestampMs = 1 << 31;

/// Larger timestamps, after the year 5000, were milliseconds where OpenMetrics has seconds.
const MILLISECONDS_MAX: TimestampMs = 100_000_000_000_000;

/// Nothing that was pushed is dropped.
const FORMS: HistogramSettings =
    HistogramSettings { native: true, always_classic: true, converts_classic: false };

/// Reads a pushed page.
#[derive(Debug)]
pub(crate) struct TextSource<'a> {
    push: Push<'a>,
    entries: Entries<'a>,
    usage: Usage,
    family: Family,
    lists: BatchLists,
    recent: RecentView<'a>,
    /// The metadata of all batches so far.
    stored: Vec<MetadataPrint>,
    claims: Claims,
}

#[derive(Debug)]
struct Entries<'a> {
    body: &'a [u8],
    format: Format,
    /// Reads protobuf, and the exemplars of all formats.
    reader: PageReader<'a>,
    /// The current line, which the positions of its entry refer to. Empty for protobuf.
    line: ByteRange,
    /// Its unescaped texts.
    made: Vec<u8>,
    is_done: bool,
}

/// The metadata of the current metric family.
#[derive(Debug, Default)]
struct Family {
    name: Vec<u8>,
    kind: MetricKind,
    help: Vec<u8>,
    unit: Vec<u8>,
}

/// What the ranges in the current batch refer to.
#[derive(Debug, Default)]
struct BatchLists {
    /// Series and metadata.
    texts: Vec<u8>,
    /// Of each series.
    kinds: Vec<MetricKind>,
    /// Of each series.
    points: Vec<Point>,
    histograms: Vec<Result<SentHistogram<'static>, InvalidHistogram>>,
    /// The position in the body, and the timestamp of the sample.
    exemplars: Vec<(ByteRange, TimestampMs)>,
}

impl Entries<'_> {
    /// The next entry. `None` for a line without one, and at the end.
    fn read(&mut self, invalid: &mut InvalidLines) -> Result<Option<PageEntry>, SyntaxError> {
        if self.format == Format::Protobuf {
            self.reader.forget_texts();
            let entry = self.reader.next(false)?;
            self.is_done = entry.is_none();
            return Ok(entry);
        }
        let mut start = self.line.end as usize;
        if self.body[start..].starts_with(BYTE_ORDER_MARK) {
            start += BYTE_ORDER_MARK.len();
        }
        let rest = &self.body[start..];
        let length = memchr::memchr(b'\n', rest).map_or(rest.len(), |end| end + 1);
        self.line = ByteRange::new(start, start + length);
        self.is_done = length == rest.len();
        Ok(self.parse_line().unwrap_or_else(|fault| {
            invalid.add(Fault { at: Some(start + fault.at.unwrap_or(0)), ..fault });
            None
        }))
    }

    fn parse_line(&mut self) -> Result<Option<PageEntry>, Fault> {
        let line = self.line.of(self.body);
        self.made.clear();
        if line.len() > LINE_BYTES_MAX {
            return Err(Fault::whole(format!("the line is longer than {LINE_BYTES_MAX} bytes")));
        }
        match (line.trim_ascii_start(), self.format) {
            ([], _) => Ok(None),
            ([0, ..], _) => Err(Fault::whole("the line starts with a zero byte")),
            (_, Format::OpenMetrics) => {
                let with_lf = line.strip_suffix(b"\r\n").map(|text| [text, b"\n"].concat());
                Lines::new(with_lf.as_deref().unwrap_or(line)).open_metrics_entry(&mut self.made)
            }
            _ => Lines::new(line.trim_ascii_end()).text_entry(&mut self.made).or_else(|fault| {
                // VictoriaMetrics accepts fractional timestamps and exemplars in any body.
                let line = [line.trim_ascii_end(), b"\n"].concat();
                Lines::new(&line).open_metrics_entry(&mut self.made).map_err(|_| fault)
            }),
        }
    }

    /// A text of the current entry.
    fn text(&self, text: SeriesText) -> &[u8] {
        if self.format == Format::Protobuf {
            return self.reader.text(text);
        }
        text.at.of(if text.is_made { &self.made } else { self.line.of(self.body) })
    }
}

impl<'a> TextSource<'a> {
    pub(crate) fn new(push: Push<'a>, format: Format, recent: RecentView<'a>) -> Self {
        let (line, made, usage, family, lists, stored, claims) = Default::default();
        let reader = PageReader::new(push.body, format, FORMS);
        let entries = Entries { body: push.body, format, reader, line, made, is_done: false };
        Self { push, entries, usage, family, lists, recent, stored, claims }
    }

    /// Records that the metadata is stored.
    pub(crate) fn finish(mut self) {
        self.recent.add(&mut self.stored);
    }

    fn add(&mut self, entry: PageEntry, hasher: &PushHasher<'_>, batch: &mut Batch) {
        let mut series = BatchSeries::default();
        let (text, timestamp_ms) = match entry {
            PageEntry::Metadata(entry) => return self.add_metadata(entry, hasher.hasher, batch),
            PageEntry::Sample(sample) => {
                let timestamp_ms = self.timestamp_ms(sample.timestamp_ms);
                batch.samples.push((timestamp_ms, sample.value));
                batch.starts.extend(sample.start_ms);
                (series.samples, series.starts) = (1, u32::from(sample.start_ms.is_some()));
                series.exemplars =
                    self.add_exemplars(sample.exemplar.as_slice(), timestamp_ms, batch);
                (sample.series, timestamp_ms)
            }
            PageEntry::Histogram(entry) => {
                let timestamp_ms = self.timestamp_ms(entry.timestamp_ms);
                let value =
                    checked(&entry.value, self.push.limits.buckets_max).map(Cow::into_owned);
                let sent = |value| SentHistogram {
                    timestamp_ms,
                    start_ms: entry.start_ms,
                    value: Cow::Owned(value),
                };
                batch.histograms.push(ByteRange::new(self.lists.histograms.len(), 0));
                self.lists.histograms.push(value.map(sent));
                series.histograms = 1;
                series.exemplars = self.add_exemplars(&entry.exemplars, timestamp_ms, batch);
                (entry.series, timestamp_ms)
            }
        };
        let (text, texts) = (self.entries.text(text), &mut self.lists.texts);
        let start = texts.len();
        texts.extend_from_slice(text);
        series.labels = ByteRange::new(start, texts.len());
        // The type decides whether `le` and `quantile` are normalized, so it is part of the fingerprint.
        texts.push(self.family.kind.number());
        batch.fingerprints.push(hasher.fingerprint(&texts[start..]));
        batch.series.push(series);
        self.lists.kinds.push(self.family.kind);
        self.lists.points.push(Point { timestamp_ms, nanoseconds: 0, line: self.entries.line });
        self.usage.labels_bytes += text.len() + self.push.extra.encoded.len();
    }

    fn timestamp_ms(&self, own: Option<TimestampMs>) -> TimestampMs {
        match own {
            Some(seconds @ 0..MILLISECONDS_MIN) if self.entries.format == Format::Text => {
                seconds * 1_000
            }
            Some(time @ MILLISECONDS_MAX..) if self.entries.format != Format::Protobuf => {
                time / 1_000
            }
            _ => own.unwrap_or(self.push.default_ms),
        }
    }

    fn add_exemplars(
        &mut self,
        exemplars: &[ByteRange],
        timestamp_ms: TimestampMs,
        batch: &mut Batch,
    ) -> u32 {
        let line = self.entries.line.start;
        for at in exemplars {
            batch.exemplars.push(ByteRange::new(self.lists.exemplars.len(), 0));
            let at = ByteRange { start: line + at.start, end: line + at.end };
            self.lists.exemplars.push((at, timestamp_ms));
        }
        offset32(exemplars.len())
    }

    fn add_metadata(&mut self, entry: MetadataEntry, hasher: &LabelHasher<'_>, batch: &mut Batch) {
        if self.family.name != self.entries.text(entry.family) {
            self.end_family(hasher, batch);
            self.family.name = self.entries.text(entry.family).to_vec();
        }
        match entry.what {
            MetadataText::Kind(kind) => self.family.kind = kind,
            MetadataText::Help(help) => self.family.help = self.entries.text(help).to_vec(),
            MetadataText::Unit(unit) => self.family.unit = self.entries.text(unit).to_vec(),
        }
    }

    /// Adds the metadata of the current family, unless it was stored recently.
    fn end_family(&mut self, hasher: &LabelHasher<'_>, batch: &mut Batch) {
        let Family { name, kind, help, unit } = std::mem::take(&mut self.family);
        if name.is_empty() {
            return;
        }
        let (texts, kind) = (&mut self.lists.texts, u64::from(kind.number()));
        let [family, help, unit] = [name, help, unit].map(|text| {
            let start = texts.len();
            put_text(texts, text.into_iter());
            ByteRange::new(start, texts.len() - 1)
        });
        texts.extend_from_slice(&kind.to_le_bytes());
        let print = MetadataPrint {
            family: hasher.fingerprint(family.of(texts)),
            content: hasher.fingerprint(&texts[family.start as usize..]),
        };
        if !self.recent.has(print) {
            batch.metadata.push(BatchMetadata { kind, family, help, unit });
            self.stored.push(print);
        }
    }

    /// Builds the labels of new series, and those of histograms, which a rejection shows.
    fn gather(&self, batch: &mut Batch) -> Result<(), SyntaxError> {
        let Batch { series, locations, gathered, .. } = batch;
        for ((series, kind), location) in series.iter_mut().zip(&self.lists.kinds).zip(locations) {
            if location.is_some() && series.histograms == 0 {
                continue;
            }
            let (start, text) = (gathered.len(), series.labels.of(&self.lists.texts));
            if text.len() > LINE_BYTES_MAX {
                return Err(SyntaxError {
                    text: format!("a series is longer than {LINE_BYTES_MAX} bytes"),
                });
            }
            let mut origin = 0;
            for (name, value) in
                exposition::labels(text, *kind).map_err(|fault| fault.within(text))?
            {
                origin ^= self.push.extra.put_own(gathered, name.bytes(), value.bytes());
            }
            series.origin = Some(short_origin(origin));
            self.push.extra.complete(gathered, start, series);
        }
        Ok(())
    }
}

impl BatchSource for TextSource<'_> {
    fn rewind(&mut self) {
        let claims = std::mem::take(&mut self.claims);
        *self = Self { claims, ..Self::new(self.push, self.entries.format, self.recent) };
        self.claims.rewind();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        batch.clear();
        self.lists = BatchLists::default();
        let hasher = PushHasher::new(cache.hasher(), "text", self.push.extra);
        let mut invalid = InvalidLines::default();
        let labels_end = self.usage.labels_bytes + BATCH_LABELS_BYTES;
        for _ in 0..BATCH_FIELDS {
            if batch.is_full() || self.entries.is_done || self.usage.labels_bytes > labels_end {
                break;
            }
            if let Some(entry) = self.entries.read(&mut invalid).map_err(undecodable)? {
                self.add(entry, &hasher, batch);
            }
        }
        if self.entries.is_done {
            self.end_family(cache.hasher(), batch);
        }
        self.usage.samples += batch.items() + batch.metadata.len() + invalid.count;
        self.usage.check(self.push.limits)?;
        batch.source_bytes = self.lists.texts.capacity() + size_of_val(self.stored.as_slice());
        batch.look_up(cache);
        // Only an Influx point can displace one of these, and then the partition decides.
        self.claims.add(cache, batch, self.lists.points.iter().copied());
        batch.source_bytes += self.claims.bytes();
        self.gather(batch).map_err(undecodable)?;
        invalid.report(self.push.body, batch, rejections);
        Ok(!self.entries.is_done)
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
        at: ByteRange,
        _: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        Ok(self.lists.histograms[at.start as usize].clone())
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        let (at, timestamp_ms) = self.lists.exemplars[at.start as usize];
        let exemplar = self.entries.reader.exemplar(at, Some(timestamp_ms));
        Ok(exemplar.map_err(undecodable)?.unwrap_or_default())
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        at.of(&self.lists.texts)
    }
}

/// Protobuf has no next line to continue with.
fn undecodable(error: SyntaxError) -> Failure {
    let text = format!("cannot decode the metric families: {}", shown(error.text.as_bytes()));
    Failure::new(FailureKind::Invalid, "err-varve-not-a-write-request", text)
}
