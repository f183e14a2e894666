//! Series of remote write 2.0, as the suite's cases need them.

use std::collections::HashMap;

use prost::Message;
use proto::remote_write_v2::histogram::{Count, ZeroCount};
use proto::remote_write_v2::metadata::MetricType;
use proto::remote_write_v2::{
    BucketSpan, Exemplar, Histogram, Metadata, Request, Sample, TimeSeries,
};

/// Names and values, in any order.
pub(crate) type Labels = Vec<(String, String)>;

/// One series with one sample or histogram. Times are from that of the request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Series {
    pub(crate) labels: Labels,
    pub(crate) value: Value,
    pub(crate) offset_ms: i64,
    /// How long before the request it began to count; 0 when that is not said.
    pub(crate) age_ms: i64,
    pub(crate) exemplars: Vec<SentExemplar>,
    pub(crate) metadata: Option<SentMetadata>,
    /// Whether a receiver has to refuse it.
    pub(crate) is_refused: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Value {
    /// The series has metadata or exemplars only.
    #[default]
    Nothing,
    Float(f64),
    Histogram(Box<Histogram>),
}

#[derive(Debug, Clone)]
pub(crate) struct SentExemplar {
    pub(crate) labels: Labels,
    pub(crate) value: f64,
    pub(crate) offset_ms: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct SentMetadata {
    pub(crate) kind: MetricType,
    pub(crate) help: String,
    pub(crate) unit: String,
}

/// What a histogram of the suite has.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a part of a histogram, there or not")]
pub(crate) struct Buckets {
    pub(crate) positive: bool,
    pub(crate) negative: bool,
    pub(crate) zero: bool,
}

pub(crate) fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

impl Series {
    pub(crate) fn float(pairs: &[(&str, &str)], value: f64) -> Self {
        Self { labels: labels(pairs), value: Value::Float(value), ..Self::default() }
    }

    pub(crate) fn histogram(pairs: &[(&str, &str)], value: Histogram) -> Self {
        let value = Value::Histogram(Box::new(value));
        Self { labels: labels(pairs), value, ..Self::default() }
    }

    /// With an exemplar of its own value, at its own time.
    pub(crate) fn traced(mut self, pairs: &[(&str, &str)]) -> Self {
        let value = match &self.value {
            Value::Float(value) => *value,
            Value::Histogram(histogram) => histogram.sum,
            Value::Nothing => 42.0,
        };
        let offset_ms = self.offset_ms;
        self.exemplars.push(SentExemplar { labels: labels(pairs), value, offset_ms });
        self
    }

    pub(crate) fn described(mut self, kind: MetricType, help: &str, unit: &str) -> Self {
        self.metadata = Some(SentMetadata { kind, help: help.to_owned(), unit: unit.to_owned() });
        self
    }

    pub(crate) const fn refused(mut self) -> Self {
        self.is_refused = true;
        self
    }

    /// How many samples and histograms it has.
    pub(crate) const fn kinds(&self) -> [usize; 2] {
        match self.value {
            Value::Nothing => [0, 0],
            Value::Float(_) => [1, 0],
            Value::Histogram(_) => [0, 1],
        }
    }
}

/// A histogram of the suite: each side has the same buckets whenever it is there.
pub(crate) fn histogram(sum: f64, Buckets { positive, negative, zero }: Buckets) -> Histogram {
    let spans = |spans: &[(i32, u32)]| {
        spans
            .iter()
            .map(|(offset, length)| BucketSpan { offset: *offset, length: *length })
            .collect()
    };
    let mut out = Histogram { sum, ..Histogram::default() };
    let mut count = 0;
    if positive {
        out.positive_spans = spans(&[(0, 3), (2, 2)]);
        out.positive_deltas = vec![1, 2, 1, 3, 1]; // 1, 3, 4, 7, 8
        count += 23;
    }
    if negative {
        out.negative_spans = spans(&[(0, 2)]);
        out.negative_deltas = vec![1, 1]; // 1, 2
        count += 3;
    }
    if zero {
        out.zero_count = Some(ZeroCount::ZeroCountInt(1));
        count += 1;
    }
    out.count = Some(Count::CountInt(count));
    out
}

/// A histogram with six bounds of its own.
pub(crate) fn custom(sum: f64) -> Histogram {
    Histogram {
        count: Some(Count::CountInt(30)),
        sum,
        schema: -53,
        positive_spans: vec![BucketSpan { offset: 0, length: 6 }],
        positive_deltas: vec![2, 1, 2, 3, -1, -2], // 2, 3, 5, 8, 7, 5
        custom_values: vec![0.1, 0.5, 1.0, 2.5, 5.0, 10.0],
        ..Histogram::default()
    }
}

/// A request at `now_ms`. Labels come in another order each time, as from a map of Go, and each series has the reserved
/// field 6 in which older senders have the start.
pub(crate) fn request(series: &[Series], now_ms: i64) -> Vec<u8> {
    let mut symbols = Symbols(vec![String::new()], HashMap::from([(String::new(), 0)]));
    let mut timeseries = Vec::new();
    for series in series {
        let message = time_series(series, now_ms, &mut symbols).encode_to_vec();
        let mut created = vec![6 << 3];
        prost::encoding::encode_varint((now_ms - series.age_ms).cast_unsigned(), &mut created);
        timeseries.push(5 << 3 | 2);
        prost::encoding::encode_varint((message.len() + created.len()) as u64, &mut timeseries);
        timeseries.extend([message, created].concat());
    }
    let symbols = Request { symbols: symbols.0, timeseries: vec![] };
    [symbols.encode_to_vec(), timeseries].concat()
}

fn time_series(series: &Series, now_ms: i64, symbols: &mut Symbols) -> TimeSeries {
    let mut labels = series.labels.clone();
    if !labels.is_empty() {
        let turns = usize::try_from(now_ms / 10).unwrap_or_default() % labels.len();
        labels.rotate_left(turns);
    }
    let (timestamp, mut samples, mut histograms) = (now_ms + series.offset_ms, vec![], vec![]);
    let start_timestamp = if series.age_ms > 0 { now_ms - series.age_ms } else { 0 };
    match &series.value {
        Value::Nothing => {}
        Value::Float(value) => samples.push(Sample { value: *value, timestamp, start_timestamp }),
        Value::Histogram(value) => {
            histograms.push(Histogram { timestamp, start_timestamp, ..(**value).clone() });
        }
    }
    let exemplar = |exemplar: &SentExemplar| Exemplar {
        labels_refs: symbols.refs(&exemplar.labels),
        value: exemplar.value,
        timestamp: now_ms + exemplar.offset_ms,
    };
    let exemplars = series.exemplars.iter().map(exemplar).collect();
    let metadata = series.metadata.as_ref().map(|metadata| Metadata {
        r#type: metadata.kind.into(),
        help_ref: symbols.number(&metadata.help),
        unit_ref: symbols.number(&metadata.unit),
    });
    TimeSeries { labels_refs: symbols.refs(&labels), samples, histograms, exemplars, metadata }
}

/// Texts, and their numbers.
struct Symbols(Vec<String>, HashMap<String, u32>);

impl Symbols {
    fn number(&mut self, text: &str) -> u32 {
        let next = u32::try_from(self.0.len()).expect("few texts");
        *self.1.entry(text.to_owned()).or_insert_with(|| {
            self.0.push(text.to_owned());
            next
        })
    }

    fn refs(&mut self, labels: &Labels) -> Vec<u32> {
        let texts = labels.iter().flat_map(|(name, value)| [name, value]);
        texts.map(|text| self.number(text)).collect()
    }
}
