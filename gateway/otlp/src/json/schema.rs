//! The names, numbers and types of the fields of an `ExportMetricsServiceRequest`. Entity references and the counts of
//! dropped attributes do not affect any series, and are skipped like unknown fields.

use super::scalar::Scalar;

/// A protobuf message type.
#[derive(Debug, Clone, Copy)]
pub(super) enum Message {
    Request,
    ResourceMetrics,
    Resource,
    ScopeMetrics,
    Scope,
    KeyValue,
    AnyValue,
    ArrayValue,
    KeyValueList,
    Metric,
    Gauge,
    Sum,
    Histogram,
    ExponentialHistogram,
    Summary,
    NumberPoint,
    HistogramPoint,
    ExponentialPoint,
    Buckets,
    SummaryPoint,
    Quantile,
    Exemplar,
    /// The value of an unknown field.
    Unknown,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Message(Message),
    Scalar(Scalar),
    /// Ignoring it would acknowledge data that is not stored.
    OtherSignal,
    Unknown,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Field {
    pub(super) name: &'static str,
    /// Below 16, so that the tag is one byte.
    pub(super) number: u8,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
}

const REQUEST: &[Field] = &[
    message("resourceMetrics", 1, Message::ResourceMetrics).repeated(),
    other_signal("resourceSpans"),
    other_signal("resourceLogs"),
    other_signal("resourceProfiles"),
];
const RESOURCE_METRICS: &[Field] = &[
    message("resource", 1, Message::Resource),
    message("scopeMetrics", 2, Message::ScopeMetrics).repeated(),
    scalar("schemaUrl", 3, Scalar::String),
];
const RESOURCE: &[Field] = &[message("attributes", 1, Message::KeyValue).repeated()];
const SCOPE_METRICS: &[Field] = &[
    message("scope", 1, Message::Scope),
    message("metrics", 2, Message::Metric).repeated(),
    scalar("schemaUrl", 3, Scalar::String),
];
const SCOPE: &[Field] = &[
    scalar("name", 1, Scalar::String),
    scalar("version", 2, Scalar::String),
    message("attributes", 3, Message::KeyValue).repeated(),
];
const KEY_VALUE: &[Field] =
    &[scalar("key", 1, Scalar::String), message("value", 2, Message::AnyValue)];
const ANY_VALUE: &[Field] = &[
    scalar("stringValue", 1, Scalar::String),
    scalar("boolValue", 2, Scalar::Bool),
    scalar("intValue", 3, Scalar::Int64),
    scalar("doubleValue", 4, Scalar::Double),
    message("arrayValue", 5, Message::ArrayValue),
    message("kvlistValue", 6, Message::KeyValueList),
    scalar("bytesValue", 7, Scalar::Bytes),
];
const ARRAY_VALUE: &[Field] = &[message("values", 1, Message::AnyValue).repeated()];
const KEY_VALUE_LIST: &[Field] = &[message("values", 1, Message::KeyValue).repeated()];
const METRIC: &[Field] = &[
    scalar("name", 1, Scalar::String),
    scalar("description", 2, Scalar::String),
    scalar("unit", 3, Scalar::String),
    message("gauge", 5, Message::Gauge),
    message("sum", 7, Message::Sum),
    message("histogram", 9, Message::Histogram),
    message("exponentialHistogram", 10, Message::ExponentialHistogram),
    message("summary", 11, Message::Summary),
    message("metadata", 12, Message::KeyValue).repeated(),
];
const GAUGE: &[Field] = &[message("dataPoints", 1, Message::NumberPoint).repeated()];
const SUM: &[Field] = &[
    message("dataPoints", 1, Message::NumberPoint).repeated(),
    scalar("aggregationTemporality", 2, Scalar::Temporality),
    scalar("isMonotonic", 3, Scalar::Bool),
];
const HISTOGRAM: &[Field] = &[
    message("dataPoints", 1, Message::HistogramPoint).repeated(),
    scalar("aggregationTemporality", 2, Scalar::Temporality),
];
const EXPONENTIAL_HISTOGRAM: &[Field] = &[
    message("dataPoints", 1, Message::ExponentialPoint).repeated(),
    scalar("aggregationTemporality", 2, Scalar::Temporality),
];
const SUMMARY: &[Field] = &[message("dataPoints", 1, Message::SummaryPoint).repeated()];
const NUMBER_POINT: &[Field] = &[
    message("attributes", 7, Message::KeyValue).repeated(),
    scalar("startTimeUnixNano", 2, Scalar::Fixed64),
    scalar("timeUnixNano", 3, Scalar::Fixed64),
    scalar("asDouble", 4, Scalar::Double),
    scalar("asInt", 6, Scalar::Sfixed64),
    message("exemplars", 5, Message::Exemplar).repeated(),
    scalar("flags", 8, Scalar::Uint32),
];
const HISTOGRAM_POINT: &[Field] = &[
    message("attributes", 9, Message::KeyValue).repeated(),
    scalar("startTimeUnixNano", 2, Scalar::Fixed64),
    scalar("timeUnixNano", 3, Scalar::Fixed64),
    scalar("count", 4, Scalar::Fixed64),
    scalar("sum", 5, Scalar::Double),
    scalar("bucketCounts", 6, Scalar::Fixed64).repeated(),
    scalar("explicitBounds", 7, Scalar::Double).repeated(),
    message("exemplars", 8, Message::Exemplar).repeated(),
    scalar("flags", 10, Scalar::Uint32),
    scalar("min", 11, Scalar::Double),
    scalar("max", 12, Scalar::Double),
];
const EXPONENTIAL_POINT: &[Field] = &[
    message("attributes", 1, Message::KeyValue).repeated(),
    scalar("startTimeUnixNano", 2, Scalar::Fixed64),
    scalar("timeUnixNano", 3, Scalar::Fixed64),
    scalar("count", 4, Scalar::Fixed64),
    scalar("sum", 5, Scalar::Double),
    scalar("scale", 6, Scalar::Sint32),
    scalar("zeroCount", 7, Scalar::Fixed64),
    message("positive", 8, Message::Buckets),
    message("negative", 9, Message::Buckets),
    scalar("flags", 10, Scalar::Uint32),
    message("exemplars", 11, Message::Exemplar).repeated(),
    scalar("min", 12, Scalar::Double),
    scalar("max", 13, Scalar::Double),
    scalar("zeroThreshold", 14, Scalar::Double),
];
const BUCKETS: &[Field] =
    &[scalar("offset", 1, Scalar::Sint32), scalar("bucketCounts", 2, Scalar::Uint64).repeated()];
const SUMMARY_POINT: &[Field] = &[
    message("attributes", 7, Message::KeyValue).repeated(),
    scalar("startTimeUnixNano", 2, Scalar::Fixed64),
    scalar("timeUnixNano", 3, Scalar::Fixed64),
    scalar("count", 4, Scalar::Fixed64),
    scalar("sum", 5, Scalar::Double),
    message("quantileValues", 6, Message::Quantile).repeated(),
    scalar("flags", 8, Scalar::Uint32),
];
const QUANTILE: &[Field] =
    &[scalar("quantile", 1, Scalar::Double), scalar("value", 2, Scalar::Double)];
const EXEMPLAR: &[Field] = &[
    message("filteredAttributes", 7, Message::KeyValue).repeated(),
    scalar("timeUnixNano", 2, Scalar::Fixed64),
    scalar("asDouble", 3, Scalar::Double),
    scalar("asInt", 6, Scalar::Sfixed64),
    scalar("spanId", 4, Scalar::Id),
    scalar("traceId", 5, Scalar::Id),
];

impl Message {
    /// The field with this name, in camel case or snake case.
    pub(super) fn field(self, name: &[u8]) -> Field {
        let fields = match self {
            Self::Request => REQUEST,
            Self::ResourceMetrics => RESOURCE_METRICS,
            Self::Resource => RESOURCE,
            Self::ScopeMetrics => SCOPE_METRICS,
            Self::Scope => SCOPE,
            Self::KeyValue => KEY_VALUE,
            Self::AnyValue => ANY_VALUE,
            Self::ArrayValue => ARRAY_VALUE,
            Self::KeyValueList => KEY_VALUE_LIST,
            Self::Metric => METRIC,
            Self::Gauge => GAUGE,
            Self::Sum => SUM,
            Self::Histogram => HISTOGRAM,
            Self::ExponentialHistogram => EXPONENTIAL_HISTOGRAM,
            Self::Summary => SUMMARY,
            Self::NumberPoint => NUMBER_POINT,
            Self::HistogramPoint => HISTOGRAM_POINT,
            Self::ExponentialPoint => EXPONENTIAL_POINT,
            Self::Buckets => BUCKETS,
            Self::SummaryPoint => SUMMARY_POINT,
            Self::Quantile => QUANTILE,
            Self::Exemplar => EXEMPLAR,
            Self::Unknown => &[],
        };
        let found = fields.iter().find(|field| field.name.as_bytes() == name);
        let found = found.or_else(|| fields.iter().find(|field| field.has_snake_name(name)));
        found.copied().unwrap_or(Field::UNKNOWN)
    }
}

impl Field {
    const UNKNOWN: Self =
        Self { name: "an unknown field", number: 0, kind: Kind::Unknown, is_repeated: false };

    /// Whether its items have no tags. All repeated scalars of OTLP are numbers.
    pub(super) const fn is_packed(self) -> bool {
        self.is_repeated && matches!(self.kind, Kind::Scalar(_))
    }

    const fn repeated(self) -> Self {
        Self { is_repeated: true, ..self }
    }

    fn has_snake_name(self, name: &[u8]) -> bool {
        let snake = self.name.bytes().flat_map(|byte| {
            byte.is_ascii_uppercase().then_some(b'_').into_iter().chain([byte.to_ascii_lowercase()])
        });
        snake.eq(name.iter().copied())
    }
}

const fn message(name: &'static str, number: u8, message: Message) -> Field {
    Field { name, number, kind: Kind::Message(message), is_repeated: false }
}

const fn scalar(name: &'static str, number: u8, scalar: Scalar) -> Field {
    Field { name, number, kind: Kind::Scalar(scalar), is_repeated: false }
}

const fn other_signal(name: &'static str) -> Field {
    Field { name, kind: Kind::OtherSignal, ..Field::UNKNOWN }
}
