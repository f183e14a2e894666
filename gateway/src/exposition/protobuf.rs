//! Prometheus' protobuf format: messages `io.prometheus.client.MetricFamily`, each behind its length.
//!
//! ```text
//!  MetricFamily  1 name  2 help  3 type enum  4 metric*  5 unit
//!  Metric        1 label*  2 gauge  3 counter  4 summary  5 untyped  6 timestamp_ms int64  7 histogram
//!  Gauge         1 value double              Untyped  1 value double
//!  Counter       1 value double  2 exemplar  3 created
//!  Summary       1 count uint64  2 sum double  3 quantile* (1 quantile double, 2 value double)  4 created
//! ```
//!
//! A series is written as the text format has it, so that only one form of it is known elsewhere.

mod histogram;

use std::collections::VecDeque;
use std::sync::Arc;

use config::scrape_job::HistogramSettings;
use exposition::protobuf::{MessageReader, ProtobufError};
use exposition::{Fault, check_unit, put_label, put_series};
use model::TimestampMs;
use model::histogram::OpenMetricsFloat;

use super::{
    HistogramEntry, MetadataEntry, MetadataText, MetricKind, PageEntry, SampleEntry, SeriesText,
};
use crate::batch::ByteRange;
use crate::exemplar::SentExemplar;
use crate::remote_write::v1::read_label;

/// How much longer than a page the texts of its series may be. A histogram of 200 buckets with 1,000 bytes of labels comes
/// to 60.
const EXPANSION_MAX: usize = 256;

/// Texts that are kept at once, in bytes.
const TEXTS_BYTES_MAX: usize = 256 << 20;

/// Labels `le` or `quantile` that are kept for the next metric.
const NUMBER_LABELS_MAX: usize = 1_000;

/// A page and what has been read of it.
#[derive(Debug, Clone)]
pub(super) struct Families<'p> {
    page: MessageReader<'p>,
    forms: HistogramSettings,
    family: Family<'p>,
    metric: Metric,
    number_labels: NumberLabels,
    texts: TextBudget,
}

/// Bytes that the texts of series may still take.
#[derive(Debug, Clone)]
struct TextBudget {
    bytes_left: usize,
}

/// `le` or `quantile` as they were written for the metric before, which mostly has the same.
#[derive(Debug, Clone, Default)]
struct NumberLabels {
    /// The number's bits, and the label.
    labels: Vec<(u64, Vec<u8>)>,
    next: usize,
}

#[derive(Debug, Clone)]
struct Family<'p> {
    name: &'p str,
    kind: MetricKind,
    /// What is still to be told of it.
    metadata: VecDeque<MetadataEntry>,
    /// It, from its next metric on.
    rest: MessageReader<'p>,
}

/// The metric that is read, and what is still to be told of it.
#[derive(Debug, Clone, Default)]
struct Metric {
    /// For [`put_series`].
    labels: Vec<u8>,
    timestamp_ms: Option<TimestampMs>,
    start_ms: Option<TimestampMs>,
    native: Option<Box<HistogramEntry>>,
    /// Shared with clones of the reader, of which there are many for a long page.
    #[expect(clippy::rc_buffer, reason = "the buffer is used again for the next metric")]
    points: Arc<Vec<Point>>,
    /// How many of them have been told.
    told: usize,
}

/// One number of a metric.
#[derive(Debug, Clone, Copy)]
struct Point {
    part: Part,
    value: f64,
    exemplar: Option<ByteRange>,
}

/// Which number it is, with the label that tells it from others.
#[derive(Debug, Clone, Copy)]
enum Part {
    Value,
    Count,
    Sum,
    Quantile(f64),
    Bucket(f64),
}

impl<'p> Families<'p> {
    pub(super) fn new(page: &'p [u8], forms: HistogramSettings) -> Self {
        let none = MessageReader::new(&[], 0);
        Self {
            page: MessageReader::new(page, 0),
            forms,
            family: Family {
                name: "",
                kind: MetricKind::Unknown,
                metadata: VecDeque::new(),
                rest: none,
            },
            metric: Metric::default(),
            number_labels: NumberLabels::default(),
            texts: TextBudget { bytes_left: page.len().saturating_mul(EXPANSION_MAX) },
        }
    }

    /// The next thing that the page says.
    pub(super) fn entry(&mut self, made: &mut Vec<u8>) -> Result<Option<PageEntry>, Fault> {
        loop {
            if let Some(metadata) = self.family.metadata.pop_front() {
                return Ok(Some(PageEntry::Metadata(metadata)));
            }
            if let Some(mut native) = self.metric.native.take() {
                let name = [self.family.name, ""];
                native.series = self.texts.put(made, name, [&self.metric.labels, &[]])?;
                return Ok(Some(PageEntry::Histogram(native)));
            }
            if let Some(point) = self.metric.points.get(self.metric.told).copied() {
                self.metric.told += 1;
                return self.sample(point, made).map(|sample| Some(PageEntry::Sample(sample)));
            }
            if self.next_metric()? {
                continue;
            }
            match self.page.delimited()? {
                Some(family) => self.begin(family)?,
                None => return Ok(None),
            }
        }
    }

    /// Reads what a family says of itself. One without metrics says nothing.
    fn begin(&mut self, family: MessageReader<'p>) -> Result<(), Fault> {
        let (mut fields, mut has_metrics, mut kind) = (family, false, 0);
        let [mut name, mut help, mut unit] = [("", ByteRange::default()); 3];
        while let Some(tag) = fields.tag()? {
            let text = match tag.field {
                1 => &mut name,
                2 => &mut help,
                5 => &mut unit,
                3 => {
                    kind = fields.varint_field(tag)?;
                    continue;
                }
                field => {
                    has_metrics |= field == 4;
                    fields.skip(tag)?;
                    continue;
                }
            };
            *text = text_field(fields.message(tag)?)?;
        }
        if !has_metrics {
            return Ok(());
        }
        if name.0.is_empty() {
            return Err(Fault::whole("invalid metric name: \"\""));
        }
        let kind = kind_of(kind).ok_or_else(|| {
            Fault::whole(format!("unknown metric type for metric {:?}: {kind}", name.0))
        })?;
        let whole = name.0.strip_suffix("_total").filter(|_| kind == MetricKind::Counter);
        check_unit(whole.unwrap_or(name.0).as_bytes(), unit.0.as_bytes())?;
        let text = |at| SeriesText { at, is_made: false };
        let metadata = [
            Some(MetadataText::Help(text(help.1))),
            (!unit.0.is_empty()).then_some(MetadataText::Unit(text(unit.1))),
            Some(MetadataText::Kind(kind)),
        ];
        let family_text = text(name.1);
        self.family.metadata.extend(
            metadata.into_iter().flatten().map(|what| MetadataEntry { family: family_text, what }),
        );
        (self.family.name, self.family.kind, self.family.rest) = (name.0, kind, family);
        self.number_labels.labels.clear();
        Ok(())
    }

    /// Reads the family's next metric, if there is one.
    fn next_metric(&mut self) -> Result<bool, Fault> {
        while let Some(tag) = self.family.rest.tag()? {
            if tag.field == 4 {
                let metric = self.family.rest.message(tag)?;
                self.number_labels.next = 0;
                let read = self.metric.read(metric, self.family.kind, self.forms);
                let named = |fault: Fault| {
                    Fault::whole(format!("metric {:?}: {}", self.family.name, fault.what))
                };
                return read.map(|()| true).map_err(named);
            }
            self.family.rest.skip(tag)?;
        }
        Ok(false)
    }

    fn sample(&mut self, point: Point, made: &mut Vec<u8>) -> Result<SampleEntry, Fault> {
        let (suffix, own): (&str, &[u8]) = match point.part {
            Part::Value => ("", &[]),
            Part::Count => ("_count", &[]),
            Part::Sum => ("_sum", &[]),
            Part::Quantile(quantile) => ("", self.number_labels.next("quantile", quantile)),
            Part::Bucket(bound) => ("_bucket", self.number_labels.next("le", bound)),
        };
        let name = [self.family.name, suffix];
        Ok(SampleEntry {
            series: self.texts.put(made, name, [&self.metric.labels, own])?,
            value: point.value,
            timestamp_ms: self.metric.timestamp_ms,
            start_ms: self.metric.start_ms,
            exemplar: point.exemplar,
            kind: self.family.kind,
            is_guessed: false,
        })
    }
}

impl TextBudget {
    /// Writes a series, if there is room for it.
    fn put(
        &mut self,
        made: &mut Vec<u8>,
        name: [&str; 2],
        labels: [&[u8]; 2],
    ) -> Result<SeriesText, Fault> {
        let start = made.len();
        let series = put_series(made, name, labels);
        let left = self.bytes_left.checked_sub(made.len() - start);
        self.bytes_left = left.filter(|_| made.len() <= TEXTS_BYTES_MAX).ok_or_else(|| {
            Fault::whole(format!(
                "labels of {:?} are too long for so many series: as text, they take more than \
                 {EXPANSION_MAX} times the page or {TEXTS_BYTES_MAX} bytes",
                name[0]
            ))
        })?;
        Ok(series)
    }
}

impl NumberLabels {
    /// The label for the metric's next number.
    fn next(&mut self, name: &str, number: f64) -> &[u8] {
        let at = self.next.min(NUMBER_LABELS_MAX);
        self.next += 1;
        if self.labels.get(at).is_none_or(|(bits, _)| *bits != number.to_bits()) {
            let mut label = Vec::new();
            put_label(&mut label, name, &OpenMetricsFloat(number).to_string());
            self.labels.truncate(at);
            self.labels.push((number.to_bits(), label));
        }
        self.labels.get(at).map_or(&[], |(_, label)| label)
    }
}

impl Metric {
    fn read(
        &mut self,
        mut metric: MessageReader<'_>,
        kind: MetricKind,
        forms: HistogramSettings,
    ) -> Result<(), Fault> {
        self.labels.clear();
        (self.timestamp_ms, self.start_ms, self.told) = (None, None, 0);
        match Arc::get_mut(&mut self.points) {
            Some(points) => points.clear(),
            None => self.points = Arc::default(),
        }
        let value_field = match kind {
            MetricKind::Gauge => 2,
            MetricKind::Counter => 3,
            MetricKind::Summary => 4,
            MetricKind::Histogram | MetricKind::GaugeHistogram => 7,
            _ => 5,
        };
        // What is left out is zero.
        let mut value = MessageReader::new(&[], 0);
        while let Some(tag) = metric.tag()? {
            match tag.field {
                1 => {
                    let (name, label) = read_label(metric.message(tag)?)?;
                    let [name, label] = [utf8(name)?, utf8(label)?];
                    if name.is_empty() {
                        return Err(Fault::whole("invalid label name: \"\""));
                    }
                    put_label(&mut self.labels, name, label);
                }
                6 => self.timestamp_ms = given(metric.varint_field(tag)?.cast_signed()),
                field if field == value_field => value = metric.message(tag)?,
                _ => metric.skip(tag)?,
            }
        }
        match kind {
            MetricKind::Histogram | MetricKind::GaugeHistogram => {
                self.histogram(value, kind, forms)
            }
            MetricKind::Summary => self.summary(value),
            _ => self.number(value, kind == MetricKind::Counter),
        }
    }

    fn number(&mut self, mut number: MessageReader<'_>, is_counter: bool) -> Result<(), Fault> {
        let mut point = Point { part: Part::Value, value: 0.0, exemplar: None };
        while let Some(tag) = number.tag()? {
            match tag.field {
                1 => point.value = f64::from_bits(number.fixed64(tag)?),
                2 if is_counter => point.exemplar = Some(number.message(tag)?.range()),
                3 if is_counter => self.start_ms = given(timestamp(number.message(tag)?)?),
                _ => number.skip(tag)?,
            }
        }
        self.push(point);
        Ok(())
    }

    fn summary(&mut self, mut summary: MessageReader<'_>) -> Result<(), Fault> {
        let (mut count, mut sum) = (0, 0.0);
        self.push_totals();
        while let Some(tag) = summary.tag()? {
            match tag.field {
                1 => count = summary.varint_field(tag)?,
                2 => sum = f64::from_bits(summary.fixed64(tag)?),
                3 => self.push(quantile(summary.message(tag)?)?),
                4 => self.start_ms = given(timestamp(summary.message(tag)?)?),
                _ => summary.skip(tag)?,
            }
        }
        self.set_totals(count as f64, sum);
        Ok(())
    }

    fn push(&mut self, point: Point) {
        Arc::make_mut(&mut self.points).push(point);
    }

    /// Count and sum come first, and are often known last.
    fn push_totals(&mut self) {
        self.push(Point { part: Part::Count, value: 0.0, exemplar: None });
        self.push(Point { part: Part::Sum, value: 0.0, exemplar: None });
    }

    fn set_totals(&mut self, count: f64, sum: f64) {
        for (point, value) in Arc::make_mut(&mut self.points).iter_mut().zip([count, sum]) {
            point.value = value;
        }
    }
}

/// An exemplar, and its time if it has one.
///
/// ```text
///  Exemplar  1 label*  2 value double  3 timestamp
/// ```
pub(super) fn read_exemplar<'p>(
    message: &'p [u8],
) -> Result<(SentExemplar<'p>, Option<TimestampMs>), Fault> {
    let mut exemplar = MessageReader::new(message, 0);
    let (mut sent, mut at_ms) = (SentExemplar::default(), None);
    while let Some(tag) = exemplar.tag()? {
        match tag.field {
            1 => sent.push_label(read_label(exemplar.message(tag)?)?),
            2 => sent.value = f64::from_bits(exemplar.fixed64(tag)?),
            3 => at_ms = Some(timestamp(exemplar.message(tag)?)?),
            _ => exemplar.skip(tag)?,
        }
    }
    Ok((sent, at_ms))
}

fn quantile(mut message: MessageReader<'_>) -> Result<Point, ProtobufError> {
    let (mut quantile, mut value) = (0.0, 0.0);
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => quantile = f64::from_bits(message.fixed64(tag)?),
            2 => value = f64::from_bits(message.fixed64(tag)?),
            _ => message.skip(tag)?,
        }
    }
    Ok(Point { part: Part::Quantile(quantile), value, exemplar: None })
}

/// `Timestamp  1 seconds int64  2 nanos int32`
fn timestamp(mut time: MessageReader<'_>) -> Result<TimestampMs, ProtobufError> {
    let (mut seconds, mut nanos) = (0_i64, 0_i64);
    while let Some(tag) = time.tag()? {
        match tag.field {
            1 => seconds = time.varint_field(tag)?.cast_signed(),
            2 => nanos = time.varint_field(tag)?.cast_signed(),
            _ => time.skip(tag)?,
        }
    }
    Ok(seconds.saturating_mul(1_000).saturating_add(nanos / 1_000_000))
}

/// In this format, a time of zero is none.
fn given(time_ms: TimestampMs) -> Option<TimestampMs> {
    Some(time_ms).filter(|time_ms| *time_ms != 0)
}

fn text_field(field: MessageReader<'_>) -> Result<(&str, ByteRange), Fault> {
    Ok((utf8(field.rest())?, field.range()))
}

fn utf8(text: &[u8]) -> Result<&str, Fault> {
    std::str::from_utf8(text).map_err(|_| {
        Fault::whole(format!(
            "invalid UTF-8 in a name, a label or help: {:?}",
            String::from_utf8_lossy(text)
        ))
    })
}

const fn kind_of(number: u64) -> Option<MetricKind> {
    Some(match number {
        0 => MetricKind::Counter,
        1 => MetricKind::Gauge,
        2 => MetricKind::Summary,
        3 => MetricKind::Unknown,
        4 => MetricKind::Histogram,
        5 => MetricKind::GaugeHistogram,
        _ => return None,
    })
}
