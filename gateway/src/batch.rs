//! Series and samples on their way to the distributor, whatever they came as.
//!
//! ```text
//!  remote write 1.0 ─┐
//!  remote write 2.0 ─┼─ BatchSource ─► Batch ─► Distributor ─► partitions
//!  this process     ─┘
//! ```
//!
//! Samples are numbers in the batch. What matters for few series only stays in the bytes that the source
//! reads, and the batch has its [`ByteRange`]: labels, which are looked at when the cache does not know the
//! series; histograms, exemplars and texts of metadata. A source without bytes uses its two numbers as indexes.
//!
//! All buffers are used again, from batch to batch and from request to request.

use std::borrow::Cow;
use std::num::NonZeroU16;

pub(crate) use exposition::ByteRange;
use model::chunk::histogram::{EncodedHistogram, TranscodeBuffer};
use model::{Failure, Histogram, TimestampMs};

use crate::exemplar::SentExemplar;
use crate::labels::{LabelLimits, SentLabels};
use crate::rejections::{InvalidHistogram, Rejections};
use crate::series_cache::{CacheView, Fingerprint, SeriesLocation};
use crate::warnings::Warning;

/// Series in one batch: enough to overlap the cache misses of the probes that follow, few enough
/// for the batch to stay in the L1 and L2 caches.
pub(crate) const BATCH_SERIES_MAX: usize = 512;

/// Samples after which a batch takes no further series.
const BATCH_SAMPLES: usize = 2 * BATCH_SERIES_MAX;

/// Fields of a request after which a batch ends, whatever they were: series without samples,
/// metadata and unknown fields cost time, too, and other requests are waiting.
pub(crate) const BATCH_FIELDS: usize = 8 * BATCH_SERIES_MAX;

/// Where series and samples come from: the decoder of a request, or a list of series in memory.
pub(crate) trait BatchSource: Send {
    /// Begins again at the front. A request is distributed once more when partitions change on the way.
    fn rewind(&mut self);

    /// Fills `batch` with the next series and looks them up in `cache`. Says whether there may be more.
    ///
    /// What is refused before its labels matter is left out and told to `rejections`.
    ///
    /// # Errors
    /// When the request cannot be read; nothing of it is stored then.
    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure>;

    /// The labels of a series of `batch`, which was filled last.
    ///
    /// # Errors
    /// As [`BatchSource::next_batch`].
    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure>;

    /// A histogram of the batch, which a source may decode into `buffer`. The inner error is why it is refused.
    ///
    /// # Errors
    /// As [`BatchSource::next_batch`].
    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure>;

    /// The same histogram, if it is valid and the source can encode it for a frame without decoding it first.
    fn plain_histogram<'s>(
        &self,
        _at: ByteRange,
        _buffer: &'s mut RawHistogram,
    ) -> Option<EncodedHistogram<'s>> {
        None
    }

    /// An exemplar of the batch.
    ///
    /// # Errors
    /// As [`BatchSource::next_batch`].
    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure>;

    /// A text of the batch's metadata.
    fn text(&self, at: ByteRange) -> &[u8];

    /// The warning about points with the same series and millisecond. Called after the write, when `cache` has the new series.
    fn merged_points(&mut self, _cache: &CacheView<'_>) -> Option<Warning> {
        None
    }

    /// The limits of its labels, unless they are the tenant's limits for remote write.
    fn label_limits(&self) -> Option<LabelLimits> {
        None
    }

    /// The most memory that the request may expand to, if nothing else bounds that.
    fn expanded_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Up to when another sender has brought the same series, if any has; as in [`cluster::Destination`].
    fn covered_ms(&self) -> Option<TimestampMs> {
        None
    }

    /// Whether its generated series may use the reserve beyond the series limits. Never true of a sender's request.
    fn uses_reserve(&self) -> bool {
        false
    }

    /// Whether it must not wait for other writes.
    fn is_urgent(&self) -> bool {
        false
    }
}

/// Some series with their samples.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// What the cache is asked for, one a series.
    pub(crate) fingerprints: Vec<Fingerprint>,
    /// What the cache has answered, one a series.
    pub(crate) locations: Vec<Option<SeriesLocation>>,
    /// How many of them it knows.
    pub(crate) known: usize,
    /// The series, in the request's order.
    pub(crate) series: Vec<BatchSeries>,
    /// Timestamps and values of all series, series by series.
    pub(crate) samples: Vec<(TimestampMs, f64)>,
    /// Since when their samples are counted, of the series that say it; 0 where a sample does not.
    pub(crate) starts: Vec<TimestampMs>,
    /// Histograms of all series, series by series.
    pub(crate) histograms: Vec<ByteRange>,
    /// Exemplars of all series, series by series.
    pub(crate) exemplars: Vec<ByteRange>,
    /// What was said about metric families.
    pub(crate) metadata: Vec<BatchMetadata>,
    /// Labels that do not stand in one piece in the source's bytes.
    pub(crate) gathered: Vec<u8>,
    /// Samples and histograms of series that were left out.
    pub(crate) left_out: u64,
    /// Memory that the source holds for its batches, apart from the body, or needs for the next one.
    pub(crate) source_bytes: usize,
}

/// One series of a batch, and how much of the batch's lists is its own.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct BatchSeries {
    /// Its labels as they came: in the source's bytes or, if `is_gathered`, in [`Batch::gathered`].
    pub(crate) labels: ByteRange,
    pub(crate) is_gathered: bool,
    /// For the source, which may guess where labels end as long as the cache knows the series.
    pub(crate) is_guessed: bool,
    /// Its samples and histograms are deltas, which the partition's leader adds to the series' total.
    pub(crate) is_delta: bool,
    /// The source generated it: `target_info`, or a new rule result or `up`. It travels in separate frames, so that its
    /// rejections can be counted separately, and it can [use the reserve](BatchSource::uses_reserve).
    pub(crate) is_generated: bool,
    /// Its only sample is rejected, because another point has taken the millisecond. The source must have its labels.
    pub(crate) is_surplus: bool,
    /// Of a series that the cache does not know, if its source translates names: its [origin](crate::origins).
    pub(crate) origin: Option<NonZeroU16>,
    pub(crate) samples: u32,
    /// As many as `samples`, or none.
    pub(crate) starts: u32,
    pub(crate) histograms: u32,
    pub(crate) exemplars: u32,
}

/// How much a batch had at some moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchMark {
    pub(crate) samples: usize,
    pub(crate) starts: usize,
    pub(crate) histograms: usize,
    pub(crate) exemplars: usize,
    gathered: usize,
}

/// Metadata of one metric family, still unchecked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BatchMetadata {
    /// The number of remote write's `MetricType`.
    pub(crate) kind: u64,
    pub(crate) family: ByteRange,
    pub(crate) help: ByteRange,
    pub(crate) unit: ByteRange,
}

/// A native histogram that may be stored.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SentHistogram<'a> {
    pub(crate) timestamp_ms: TimestampMs,
    /// Since when it counts.
    pub(crate) start_ms: Option<TimestampMs>,
    pub(crate) value: Cow<'a, Histogram>,
}

/// The unchecked fields of a protobuf histogram, from remote write or from a target.
///
/// Its buffers are reused from one message to the next.
#[derive(Debug, Default)]
pub(crate) struct RawHistogram {
    /// All fields of a float histogram, except for its custom bounds.
    pub(crate) value: Histogram,
    /// Whether the counts are those of `value`, and not the integers below.
    pub(crate) is_float: bool,
    pub(crate) count: u64,
    pub(crate) zero_count: u64,
    pub(crate) positive_deltas: Vec<i64>,
    pub(crate) negative_deltas: Vec<i64>,
    pub(crate) custom_bounds: Vec<f64>,
    pub(crate) timestamp_ms: TimestampMs,
    /// 0 when it is not known.
    pub(crate) start_ms: TimestampMs,
    /// Holds the result of [`RawHistogram::read_plain`].
    pub(crate) transcoded: TranscodeBuffer,
}

impl Batch {
    pub(crate) fn clear(&mut self) {
        self.fingerprints.clear();
        self.locations.clear();
        self.series.clear();
        self.samples.clear();
        self.starts.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.metadata.clear();
        self.gathered.clear();
        self.left_out = 0;
        self.source_bytes = 0;
    }

    /// How much it has now.
    #[inline]
    pub(crate) const fn mark(&self) -> BatchMark {
        BatchMark {
            samples: self.samples.len(),
            starts: self.starts.len(),
            histograms: self.histograms.len(),
            exemplars: self.exemplars.len(),
            gathered: self.gathered.len(),
        }
    }

    /// Takes back what a series has added since `mark`.
    pub(crate) fn truncate(&mut self, mark: BatchMark) {
        self.samples.truncate(mark.samples);
        self.starts.truncate(mark.starts);
        self.histograms.truncate(mark.histograms);
        self.exemplars.truncate(mark.exemplars);
        self.gathered.truncate(mark.gathered);
    }

    /// Asks the cache for all series.
    #[inline]
    pub(crate) fn look_up(&mut self, cache: &CacheView<'_>) {
        self.known = cache.probe(&self.fingerprints, &mut self.locations);
    }

    /// Asks the cache for those series whose location the source has not known by itself.
    pub(crate) fn look_up_rest(&mut self, cache: &CacheView<'_>) {
        let series = self.fingerprints.iter().zip(&self.locations);
        let unknown = series.filter(|(_, location)| location.is_none());
        let unknown: Vec<Fingerprint> = unknown.map(|(print, _)| *print).collect();
        let (mut found, missing) = (Vec::new(), self.locations.iter_mut());
        self.known = self.fingerprints.len() - unknown.len() + cache.probe(&unknown, &mut found);
        for (location, found) in missing.filter(|location| location.is_none()).zip(found) {
            *location = found;
        }
    }

    /// Samples, histograms and exemplars of all series.
    #[inline]
    pub(crate) const fn items(&self) -> usize {
        self.samples.len() + self.histograms.len() + self.exemplars.len()
    }

    /// Whether it takes no further series.
    #[inline]
    pub(crate) const fn is_full(&self) -> bool {
        self.series.len() >= BATCH_SERIES_MAX || self.items() >= BATCH_SAMPLES
    }

    /// The labels of a series as they came in `bytes`, which the source reads.
    #[inline]
    pub(crate) fn raw_labels<'b>(&'b self, bytes: &'b [u8], series: &BatchSeries) -> &'b [u8] {
        series.labels.of(if series.is_gathered { &self.gathered } else { bytes })
    }

    /// Adds a piece of a series' labels that stands apart from the others.
    pub(crate) fn gather(&mut self, bytes: &[u8], series: &mut BatchSeries, piece: &[u8]) {
        if !series.is_gathered {
            let start = offset32(self.gathered.len());
            self.gathered.extend_from_slice(series.labels.of(bytes));
            series.labels.start = start;
            series.is_gathered = true;
        }
        self.gathered.extend_from_slice(piece);
        series.labels.end = offset32(self.gathered.len());
    }

    /// Bytes of its buffers, roughly.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.samples.capacity() * size_of::<(TimestampMs, f64)>()
            + self.starts.capacity() * size_of::<TimestampMs>()
            + self.gathered.capacity()
            + (self.histograms.capacity() + self.exemplars.capacity()) * size_of::<ByteRange>()
    }
}

impl BatchSeries {
    /// Whether it has samples without starts only, and no deltas, as nearly all have.
    #[inline]
    pub(crate) const fn is_plain(&self) -> bool {
        (self.starts | self.histograms | self.exemplars) == 0
            && !(self.is_delta | self.is_generated | self.is_surplus)
    }

    /// Where its labels stand in the source's bytes; 0 when they stand in several places.
    pub(crate) const fn labels_offset(&self) -> usize {
        if self.is_gathered { 0 } else { self.labels.start as usize }
    }

    pub(crate) fn samples_and_histograms(&self) -> u64 {
        u64::from(self.samples) + u64::from(self.histograms)
    }
}

/// Offsets fit 32 bits because the limit of a body does ([`crate::Config`]).
#[inline]
pub(crate) fn offset32(offset: usize) -> u32 {
    u32::try_from(offset).unwrap_or(u32::MAX)
}
