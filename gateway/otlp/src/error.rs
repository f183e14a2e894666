//! Why a request or a data point is rejected.

use std::fmt;

use exposition::protobuf::ProtobufError;
use model::histogram::{HistogramError, SCHEMA_MIN};

use crate::NESTING_MAX;
use crate::attributes::{ATTRIBUTES_BYTES_MAX, ATTRIBUTES_MAX};
use crate::messages::NAME_BYTES_MAX;

/// Bytes of a name that a message shows.
const SHOWN_BYTES_MAX: usize = 200;

/// Why a whole request is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OtlpError {
    /// It is not an `ExportMetricsServiceRequest`.
    #[error("cannot decode the OTLP metrics request: {0}")]
    Protobuf(#[from] ProtobufError),
    /// It exceeds this limit of samples.
    #[error(
        "request translates to more than {0} samples, the limit of --gateway.request-samples-max; \
         send smaller batches"
    )]
    TooManySamples(usize),
    /// Its attributes, repeated for each series, exceed this limit of bytes.
    #[error(
        "request translates to more than {0} bytes of labels; send smaller batches or shorter attributes"
    )]
    TooManyLabelBytes(usize),
}

/// Why a data point is rejected.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum InvalidPoint {
    #[error(transparent)]
    Protobuf(#[from] ProtobufError),
    #[error("the metric name is empty or has no letters or digits")]
    Name,
    #[error("the metric name and unit are longer than {NAME_BYTES_MAX} bytes")]
    NameTooLong,
    #[error("the metric is not a gauge, sum, histogram, exponential histogram or summary")]
    Kind,
    #[error("the aggregation temporality must be cumulative or delta")]
    Temporality,
    #[error("time_unix_nano is not set")]
    Timestamp,
    #[error("the delta of a monotonic sum is negative; use an UpDownCounter")]
    NegativeDelta,
    #[error("the attribute name {0:?} has no letters or digits")]
    AttributeName(String),
    #[error("the attribute {0:?} occurs twice")]
    DuplicateAttribute(String),
    #[error("{0:?} is not valid UTF-8")]
    Utf8(String),
    #[error("an attribute value is nested more than {NESTING_MAX} levels deep")]
    Nesting,
    #[error(
        "the point, its scope or its resource has more than {ATTRIBUTES_MAX} attributes, or more \
         than {ATTRIBUTES_BYTES_MAX} bytes of them"
    )]
    TooManyAttributes,
    #[error("{counts} bucket counts do not fit {bounds} explicit bounds")]
    Bounds { counts: usize, bounds: usize },
    #[error("the explicit bounds are not in increasing order")]
    BoundOrder,
    #[error("the scale is {0}, but must be at least {SCHEMA_MIN}")]
    Scale(i32),
    #[error("the bucket index {0} is out of range")]
    BucketIndex(i64),
    #[error(
        "the point has more than {0} buckets or quantiles, the limit of \
         --limits.histogram-buckets-max, or of max_native_histogram_buckets in --limits.file"
    )]
    TooManyBuckets(usize),
    #[error(transparent)]
    Histogram(#[from] HistogramError),
}

/// A rejected data point. It displays as the message for the sender.
#[derive(Debug)]
pub struct RejectedPoint<'a> {
    /// The reason; never [`InvalidPoint::Protobuf`], which fails the request.
    pub error: InvalidPoint,
    pub(crate) metric: &'a [u8],
    /// Its position in the metric, from 1; 0 if the sender did not send it as a point.
    pub(crate) number: u32,
}

impl RejectedPoint<'_> {
    /// Whether it is a generated `target_info`, not something that the sender sent.
    pub const fn is_generated(&self) -> bool {
        self.number == 0 && !matches!(self.error, InvalidPoint::Kind)
    }
}

impl fmt::Display for RejectedPoint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.number > 0 {
            write!(f, "data point {} of ", self.number)?;
        }
        write!(f, "metric {:?}: {}", shown(self.metric), self.error)
    }
}

/// The beginning of a text, for a message.
pub(crate) fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES_MAX)]).into_owned()
}

pub(crate) fn utf8(text: &[u8]) -> Result<&str, InvalidPoint> {
    std::str::from_utf8(text).map_err(|_| InvalidPoint::Utf8(shown(text)))
}
