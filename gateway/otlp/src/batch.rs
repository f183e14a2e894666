//! The output of a translation: some samples, and the texts that were generated for them.

use exposition::ByteRange;
use model::histogram::GoFloat;
use model::{Histogram, TimestampMs};

use crate::messages::Metric;
use crate::{InvalidPoint, OtlpError, RejectedPoint};

/// The samples of some whole data points.
#[derive(Debug, Default)]
pub struct OtlpBatch<'a> {
    /// In the request's order.
    pub samples: Vec<OtlpSample>,
    /// The values of histogram samples.
    pub histograms: Vec<Histogram>,
    /// The exemplars of all samples.
    pub exemplars: Vec<OtlpExemplar>,
    /// The points that were rejected.
    pub rejected: Vec<RejectedPoint<'a>>,
    /// The number of exemplars that were dropped.
    pub dropped_exemplars: u64,
    /// The first attribute of a point that another label overwrote, and the name of its metric. It is found when labels are
    /// built, and is kept for the following batches.
    pub overwritten: Option<(String, String)>,
    pub(crate) metrics: Vec<Metric<'a>>,
    texts: Vec<u8>,
    /// Names and values in `texts`.
    labels: Vec<(ByteRange, ByteRange)>,
}

/// One sample of one series.
#[derive(Debug, Clone, Copy)]
pub struct OtlpSample {
    /// Samples with equal keys have equal labels, in all requests that use the same hash function.
    pub key: u128,
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    /// The rest of the timestamp of a gauge or native delta. Other samples are totals, so a repeated one adds nothing.
    pub nanoseconds: Option<u32>,
    /// Its start timestamp, or 0.
    pub start_ms: TimestampMs,
    /// Its value.
    pub value: OtlpValue,
    /// The value must be added to the total of its series.
    pub is_delta: bool,
    /// Of a delta, a hash of its resource, its nanosecond timestamps and, in a classic histogram, the whole point's values. Unlike
    /// `key`, it is the same in all processes.
    pub source: u64,
    /// It is a sample of `target_info`, and belongs to no data point.
    pub is_generated: bool,
    /// Indexes into [`OtlpBatch::exemplars`].
    pub exemplars: ByteRange,
    /// Identifies its metric within the batch.
    pub metric: usize,
    /// The position of its point in the metric.
    pub(crate) point: u32,
    pub(crate) attributes: ByteRange,
    pub(crate) role: Role,
}

/// The value of a sample.
#[derive(Debug, Clone, Copy)]
pub enum OtlpValue {
    /// A float or a stale marker.
    Float(f64),
    /// An index into [`OtlpBatch::histograms`].
    Histogram(usize),
}

/// Which of its point's series a sample belongs to.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    Whole,
    Sum,
    Count,
    Bucket(f64),
    Quantile(f64),
}

/// An exemplar. Its labels are not checked or sorted.
#[derive(Debug, Clone, Copy)]
pub struct OtlpExemplar {
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    /// Its value.
    pub value: f64,
    /// For [`OtlpBatch::labels`].
    pub labels: ByteRange,
}

/// The metadata of a metric family. The ranges are for [`OtlpBatch::text`].
#[derive(Debug, Clone, Copy)]
pub struct OtlpMetadata {
    /// An index into [`model::metadata::FAMILY_KINDS`].
    pub kind: u8,
    /// The family's name.
    pub family: ByteRange,
    /// The description.
    pub help: ByteRange,
    /// The translated unit.
    pub unit: ByteRange,
}

impl<'a> OtlpBatch<'a> {
    /// A text of its metadata.
    #[inline]
    pub fn text(&self, at: ByteRange) -> &[u8] {
        at.of(&self.texts)
    }

    /// The names and values of a series or an exemplar.
    pub fn labels(&self, at: ByteRange) -> impl Iterator<Item = (&[u8], &[u8])> {
        let labels = self.labels[at.start as usize..at.end as usize].iter();
        labels.map(|(name, value)| (self.text(*name), self.text(*value)))
    }

    /// Equal for metrics with equal metadata.
    #[inline]
    pub fn metadata_key(&self, metric: usize) -> u128 {
        self.metrics[metric].metadata_key
    }

    /// The memory of the buffers that can be much larger than the request.
    pub const fn held_bytes(&self) -> usize {
        self.texts.capacity()
            + self.labels.capacity() * size_of::<(ByteRange, ByteRange)>()
            + self.samples.capacity() * size_of::<OtlpSample>()
            + self.metrics.capacity() * size_of::<Metric<'_>>()
    }

    pub(crate) fn clear(&mut self) {
        self.samples.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.rejected.clear();
        self.dropped_exemplars = 0;
        self.metrics.clear();
        self.texts.clear();
        self.labels.clear();
    }

    /// What counts against the limit of samples.
    #[inline]
    pub(crate) const fn items(&self) -> usize {
        self.samples.len() + self.exemplars.len() + self.rejected.len()
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.texts.len() + size_of_val(self.labels.as_slice())
    }

    pub(crate) fn add_text(&mut self, text: &[u8]) -> ByteRange {
        self.texts.extend_from_slice(text);
        ByteRange::new(self.texts.len() - text.len(), self.texts.len())
    }

    /// Adds the labels that have a value.
    pub(crate) fn add_labels<'l>(
        &mut self,
        labels: impl Iterator<Item = (&'l [u8], &'l [u8])>,
    ) -> ByteRange {
        let start = self.labels.len();
        for (name, value) in labels.filter(|(_, value)| !value.is_empty()) {
            let label = (self.add_text(name), self.add_text(value));
            self.labels.push(label);
        }
        ByteRange::new(start, self.labels.len())
    }

    /// Rejects a point, or the request if the point is malformed protobuf.
    #[cold]
    pub(crate) fn reject(
        &mut self,
        metric: &'a [u8],
        number: u32,
        error: InvalidPoint,
    ) -> Result<(), OtlpError> {
        if let InvalidPoint::Protobuf(error) = error {
            return Err(error.into());
        }
        self.rejected.push(RejectedPoint { error, metric, number });
        Ok(())
    }
}

impl Role {
    /// Bytes that differ from those of all other roles.
    #[inline]
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        let (kind, number): (u128, f64) = match self {
            Self::Whole => (0, 0.0),
            Self::Sum => (1, 0.0),
            Self::Count => (2, 0.0),
            Self::Bucket(bound) => (3, bound),
            Self::Quantile(quantile) => (4, quantile),
        };
        (kind << 64 | u128::from(number.to_bits())).to_le_bytes()
    }

    /// The suffix of the metric name, and the additional label.
    pub(crate) fn suffix_and_label(self) -> (&'static str, Option<(&'static str, String)>) {
        // Unlike in scrapes, there is neither an exponent nor a trailing `.0`.
        let text = |it: f64| if it.is_finite() { it.to_string() } else { GoFloat(it).to_string() };
        match self {
            Self::Whole => ("", None),
            Self::Sum => ("_sum", None),
            Self::Count => ("_count", None),
            Self::Bucket(bound) => ("_bucket", Some(("le", text(bound)))),
            Self::Quantile(quantile) => ("", Some(("quantile", text(quantile)))),
        }
    }
}
