//! Samples in the formats that Prometheus scrapes: text 0.0.4, and protobuf, which alone has native histograms.
//!
//! Prometheus rejects the whole page for one name that it cannot read, or one label that comes twice. So names are
//! written by the rules of its lexer (`model/textparse/promlex.l`), whatever series are called.

use std::borrow::Cow;
use std::io::Write as _;

use model::histogram::{GoFloat, ResetHint, Side};
use model::labels::METRIC_NAME;
use model::{Histogram, Labels, TimestampMs};
use prost::Message;
use proto::exposition::{Bucket, BucketSpan, LabelPair, Metric, MetricFamily, MetricType, Untyped};

use crate::names::{Escaping, NameKind};

/// Every series gets this label, even if it is empty. Otherwise the reader would add its own name for this node.
const INSTANCE: &str = "instance";

/// The label with a bucket's upper bound.
const BOUND: &str = "le";

/// A label as it is written.
type Pair<'a> = (Cow<'a, str>, &'a str);

/// How names and labels are written for one reader.
#[derive(Debug)]
struct Style<'a> {
    syntax: Syntax,
    escaping: Escaping,
    /// Labels for the series that do not have them, sorted by name.
    external: Vec<(&'a str, &'a str)>,
}

/// One series and its newest sample.
#[derive(Debug)]
pub(crate) struct ExposedSeries<'a> {
    /// All labels.
    pub(crate) labels: &'a Labels,
    /// When it was taken.
    pub(crate) timestamp_ms: TimestampMs,
    /// The sample.
    pub(crate) value: ExposedValue,
}

/// A number or a histogram.
#[derive(Debug)]
pub(crate) enum ExposedValue {
    /// A number.
    Number(f64),
    /// A native histogram.
    Histogram(Histogram),
}

/// The formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// `text/plain; version=0.0.4`.
    Text,
    /// `application/vnd.google.protobuf`, delimited messages.
    Protobuf,
}

impl Syntax {
    /// Writes series that are sorted by metric name. Those that lack some of the `external` labels get them. Series without
    /// a name are left out, and so are native histograms in text.
    pub(crate) fn write(
        self,
        series: &[ExposedSeries<'_>],
        external: &Labels,
        escaping: Escaping,
    ) -> Vec<u8> {
        let (mut out, style) = (vec![], Style::new(self, escaping, external));
        let shown = |it: &&ExposedSeries<'_>| {
            let is_native = matches!(&it.value, ExposedValue::Histogram(h) if !h.is_custom());
            !it.labels.metric_name().is_empty() && (self == Self::Protobuf || !is_native)
        };
        let shown: Vec<&ExposedSeries<'_>> = series.iter().filter(shown).collect();
        for family in shown.chunk_by(|a, b| family(a) == family(b)) {
            let name = style.name(NameKind::Metric, family[0].labels.metric_name());
            match self {
                Self::Text => put_text(&mut out, &name, family, &style),
                Self::Protobuf => {
                    let message = message(&name, family, &style).encode_length_delimited_to_vec();
                    out.extend_from_slice(&message);
                }
            }
        }
        out
    }
}

impl<'a> Style<'a> {
    fn new(syntax: Syntax, escaping: Escaping, external: &'a Labels) -> Self {
        let instance = external.get(INSTANCE).is_none().then_some((INSTANCE, ""));
        let mut external: Vec<_> = external.iter().chain(instance).collect();
        external.sort_unstable();
        Self { syntax, escaping, external }
    }

    /// A name that the reader's lexer accepts: it allows no zero byte, not even in quotes.
    fn name<'n>(&self, named: NameKind, name: &'n str) -> Cow<'n, str> {
        match (self.syntax, self.escaping) {
            (Syntax::Text, Escaping::None) if name.contains('\0') => {
                Escaping::Values.apply(named, name)
            }
            (_, escaping) => escaping.apply(named, name),
        }
    }

    /// All labels but the metric name. Each name comes once, even if escaping makes two the same.
    fn labels_of<'s>(&'s self, series: &'s ExposedSeries<'_>) -> Vec<Pair<'s>> {
        let is_lacking = |(name, _): &&(&str, &str)| series.labels.get(name).is_none();
        let is_classic = matches!(&series.value, ExposedValue::Histogram(it) if it.is_custom());
        let is_shown =
            |(name, _): &(&str, &str)| *name != METRIC_NAME && !(is_classic && *name == BOUND);
        let all = series.labels.iter().chain(self.external.iter().filter(is_lacking).copied());
        let mut labels: Vec<Pair<'s>> = Vec::new();
        for (name, value) in all.filter(is_shown) {
            let written = self.name(NameKind::Label, name);
            let is_taken = matches!(&written, Cow::Owned(written)
                if series.labels.get(written).is_some()
                    || self.external.iter().any(|(other, _)| other == written)
                    || labels.iter().any(|(other, _)| other == written));
            let written =
                if is_taken { Escaping::Values.apply(NameKind::Label, name) } else { written };
            labels.push((written, value));
        }
        labels
    }
}

/// What series have in common that stand together.
fn family<'a>(series: &ExposedSeries<'a>) -> (&'a str, MetricType) {
    (series.labels.metric_name(), series.value.kind())
}

impl ExposedValue {
    /// Whether it says that the series has ended.
    pub(crate) const fn is_stale(&self) -> bool {
        match self {
            Self::Number(value) => model::sample::is_stale(*value),
            Self::Histogram(histogram) => histogram.is_stale(),
        }
    }

    fn kind(&self) -> MetricType {
        match self {
            Self::Number(_) => MetricType::Untyped,
            Self::Histogram(histogram) => match histogram.hint {
                ResetHint::Gauge => MetricType::GaugeHistogram,
                _ => MetricType::Histogram,
            },
        }
    }
}

fn put_text(out: &mut Vec<u8>, name: &str, family: &[&ExposedSeries<'_>], style: &Style<'_>) {
    // The format has no type for gauge histograms. Prometheus reads both in the same way.
    let kind = match family[0].value {
        ExposedValue::Number(_) => "untyped",
        ExposedValue::Histogram(_) => "histogram",
    };
    out.extend_from_slice(b"# TYPE ");
    put_name(out, NameKind::Metric, name);
    out.push(b' ');
    out.extend_from_slice(kind.as_bytes());
    out.push(b'\n');
    for series in family {
        let labels = style.labels_of(series);
        let mut line = |name: &str, labels: &[Pair<'_>], value: f64| {
            put_series(out, name, labels);
            writeln!(out, " {} {}", number(value), series.timestamp_ms)
                .expect("a vector takes whatever is written to it");
        };
        match &series.value {
            ExposedValue::Number(value) => line(name, &labels, *value),
            ExposedValue::Histogram(histogram) => {
                let infinite = (f64::INFINITY, histogram.count);
                for (bound, count) in cumulative(histogram).chain([infinite]) {
                    let bound = number(bound).to_string();
                    let labels = [&labels[..], &[(Cow::Borrowed(BOUND), &bound)]].concat();
                    line(&format!("{name}_bucket"), &labels, count);
                }
                line(&format!("{name}_sum"), &labels, histogram.sum);
                line(&format!("{name}_count"), &labels, histogram.count);
            }
        }
    }
}

/// `name{a="1",b="2"}`, or `{"a name",a="1"}`; there always is a label.
fn put_series(out: &mut Vec<u8>, name: &str, labels: &[Pair<'_>]) {
    let mut separator = b'{';
    if !NameKind::Metric.is_plain(name) {
        out.push(separator);
        separator = b',';
    }
    put_name(out, NameKind::Metric, name);
    for (name, value) in labels {
        out.push(separator);
        separator = b',';
        put_name(out, NameKind::Label, name);
        out.push(b'=');
        put_quoted(out, value);
    }
    out.push(b'}');
}

fn put_name(out: &mut Vec<u8>, named: NameKind, name: &str) {
    match named.is_plain(name) {
        true => out.extend_from_slice(name.as_bytes()),
        false => put_quoted(out, name),
    }
}

fn put_quoted(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    for byte in text.bytes() {
        match byte {
            b'\\' => out.extend_from_slice(br"\\"),
            b'\n' => out.extend_from_slice(br"\n"),
            b'"' => out.extend_from_slice(br#"\""#),
            byte => out.push(byte),
        }
    }
    out.push(b'"');
}

/// As the format writes numbers, which has no negative zero.
fn number(value: f64) -> GoFloat {
    GoFloat(if value == 0.0 { 0.0 } else { value })
}

/// Upper bounds of custom buckets, with the observations up to each.
fn cumulative(histogram: &Histogram) -> impl Iterator<Item = (f64, f64)> + '_ {
    let mut buckets = histogram.positive.indexed().peekable();
    let mut total = 0.0;
    (0..).zip(histogram.custom_bounds.iter()).map(move |(i, bound)| {
        while let Some((_, count)) = buckets.next_if(|(index, _)| *index <= i) {
            total += count;
        }
        (*bound, total)
    })
}

fn message(name: &str, family: &[&ExposedSeries<'_>], style: &Style<'_>) -> MetricFamily {
    let pair =
        |(name, value): Pair<'_>| LabelPair { name: name.into_owned(), value: value.to_owned() };
    let metric = |series: &&ExposedSeries<'_>| {
        let (untyped, histogram) = match &series.value {
            ExposedValue::Number(value) => (Some(Untyped { value: Some(*value) }), None),
            ExposedValue::Histogram(histogram) if histogram.is_custom() => {
                (None, Some(classic(histogram)))
            }
            ExposedValue::Histogram(histogram) => (None, Some(native(histogram))),
        };
        let label = style.labels_of(series).into_iter().map(pair).collect();
        Metric { label, untyped, histogram, timestamp_ms: Some(series.timestamp_ms) }
    };
    MetricFamily {
        name: name.to_owned(),
        r#type: family[0].value.kind().into(),
        metric: family.iter().map(metric).collect(),
    }
}

/// Custom buckets, which the format does not know, are a classic histogram's.
fn classic(histogram: &Histogram) -> proto::exposition::Histogram {
    let bucket =
        |(bound, count)| Bucket { upper_bound: Some(bound), cumulative_count_float: Some(count) };
    proto::exposition::Histogram {
        sample_count_float: Some(histogram.count),
        sample_sum: Some(histogram.sum),
        bucket: cumulative(histogram).map(bucket).collect(),
        ..Default::default()
    }
}

fn native(histogram: &Histogram) -> proto::exposition::Histogram {
    let spans = |side: &Side| {
        let span = |span: &model::histogram::BucketSpan| BucketSpan {
            offset: Some(span.offset),
            length: Some(span.length),
        };
        side.spans.iter().map(span).collect()
    };
    proto::exposition::Histogram {
        sample_count_float: Some(histogram.count),
        sample_sum: Some(histogram.sum),
        schema: Some(histogram.schema),
        zero_threshold: Some(histogram.zero_threshold),
        zero_count_float: Some(histogram.zero_count),
        negative_span: spans(&histogram.negative),
        negative_count: histogram.negative.counts.clone(),
        positive_span: spans(&histogram.positive),
        positive_count: histogram.positive.counts.clone(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
