//! Samples that this process has made itself, such as the results of rules: stored as if a sender had written them.
//!
//! ```text
//!  dyn Append ── series ─► TimeSeriesSource ─► batches ─► Distributor ─► partitions
//! ```
//!
//! The limits of remote write on labels, buckets, memory and time apply. Beyond the tenant's rate and series limits there is
//! a reserve. External labels are not added: they are never stored, and are added when another system reads a series.
//!
//! In metrics, these samples count as received or discarded, but not as requests or bytes.

use std::borrow::Cow;

use cluster::TimeSeries;
use model::histogram::SCHEMA_MAX;
use model::{Failure, Histogram};

use crate::batch::{
    Batch, BatchSeries, BatchSource, ByteRange, RawHistogram, SentHistogram, offset32,
};
use crate::exemplar::SentExemplar;
use crate::labels::SentLabels;
use crate::rejections::{InvalidHistogram, Rejections};
use crate::series_cache::{CacheView, LabelHasher};

/// Samples and histograms that are written at once, ten times what a Prometheus sends. A longer list takes several
/// writes, so that its frames do not fill the memory.
const WRITE_SAMPLES_MAX: usize = 20_000;

/// A list of series, which is read write by write.
#[derive(Debug)]
pub(crate) struct TimeSeriesSource<'a> {
    series: &'a [TimeSeries],
    /// The most that a histogram may have.
    buckets_max: usize,
    /// Where the current write begins.
    start: Position,
    next: Position,
    /// Samples and histograms for which the current write has room.
    room: usize,
}

/// A place in a list of series.
#[derive(Debug, Clone, Copy, Default)]
struct Position {
    series: usize,
    /// Of this series.
    sample: usize,
    /// Of this series.
    histogram: usize,
}

impl<'a> TimeSeriesSource<'a> {
    pub(crate) fn new(series: &'a [TimeSeries], buckets_max: usize) -> Self {
        let (start, next) = Default::default();
        Self { series, buckets_max, start, next, room: WRITE_SAMPLES_MAX }
    }

    /// Goes on to the next write. `false` if nothing is left to be written.
    pub(crate) fn begin_write(&mut self) -> bool {
        self.start = self.next;
        self.next.series < self.series.len()
    }

    /// Takes what there is room for of the next series.
    fn take_series(&mut self, one: &TimeSeries, hasher: &LabelHasher<'_>, batch: &mut Batch) {
        let Position { series: at, sample, histogram } = self.next;
        let sample_end = one.samples.len().min(sample + self.room);
        self.room -= sample_end - sample;
        let histogram_end = one.histograms.len().min(histogram + self.room);
        self.room -= histogram_end - histogram;
        let is_done = sample_end == one.samples.len() && histogram_end == one.histograms.len();
        self.next = if is_done {
            Position { series: at + 1, ..Position::default() }
        } else {
            Position { series: at, sample: sample_end, histogram: histogram_end }
        };
        let samples = &one.samples[sample..sample_end];
        batch.samples.extend(samples.iter().map(|it| (it.timestamp_ms, it.value)));
        batch.histograms.extend((histogram..histogram_end).map(|i| ByteRange::new(at, i)));
        if sample_end > sample || histogram_end > histogram {
            // Hashed twice, because senders choose the bytes that are hashed once: theirs could be the same.
            let hash = hasher.fingerprint(one.labels.encoded());
            batch.fingerprints.push(hasher.fingerprint(&hash.to_bytes()));
            batch.series.push(BatchSeries {
                labels: ByteRange::new(at, at),
                samples: offset32(sample_end - sample),
                histograms: offset32(histogram_end - histogram),
                ..BatchSeries::default()
            });
        }
    }
}

impl BatchSource for TimeSeriesSource<'_> {
    fn rewind(&mut self) {
        self.next = self.start;
        self.room = WRITE_SAMPLES_MAX;
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        _: &mut Rejections,
    ) -> Result<bool, Failure> {
        batch.clear();
        let series = self.series;
        while self.room > 0
            && !batch.is_full()
            && let Some(one) = series.get(self.next.series)
        {
            self.take_series(one, cache.hasher(), batch);
        }
        batch.look_up(cache);
        for (series, location) in batch.series.iter_mut().zip(&batch.locations) {
            series.is_generated = location.is_none();
        }
        Ok(self.room > 0 && self.next.series < series.len())
    }

    fn labels<'s>(&'s self, _: &'s Batch, series: &BatchSeries) -> Result<SentLabels<'s>, Failure> {
        let labels = self.series[series.labels.start as usize].labels.iter();
        SentLabels::gather(labels.map(|(name, value)| Ok((name.as_bytes(), value.as_bytes()))))
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        _: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        let histograms = &self.series[at.start as usize].histograms;
        let (timestamp_ms, histogram) = &histograms[at.end as usize];
        let sent = |value| SentHistogram { timestamp_ms: *timestamp_ms, start_ms: None, value };
        Ok(checked(histogram, self.buckets_max).map(sent))
    }

    /// Its batches have none.
    fn exemplar(&self, _: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        Ok(SentExemplar::default())
    }

    /// Its batches have no metadata.
    fn text(&self, _: ByteRange) -> &[u8] {
        &[]
    }

    fn uses_reserve(&self) -> bool {
        true
    }

    /// A rule group awaits the results of each rule before it evaluates the next.
    fn is_urgent(&self) -> bool {
        true
    }
}

/// The histogram as it may be stored, which a result of a query need not be: differences can be negative.
pub(crate) fn checked(
    histogram: &Histogram,
    buckets_max: usize,
) -> Result<Cow<'_, Histogram>, InvalidHistogram> {
    let Histogram { positive, negative, custom_bounds, .. } = histogram;
    let buckets = positive.counts.len() + negative.counts.len();
    let lists = [buckets, positive.spans.len(), negative.spans.len(), custom_bounds.len()];
    if lists.into_iter().any(|len| len > buckets_max) {
        return Err(InvalidHistogram::TooMany { limit: buckets_max });
    }
    let mut histogram = Cow::Borrowed(histogram);
    if histogram.schema > SCHEMA_MAX {
        histogram.to_mut().fit_resolution()?;
    }
    histogram.validate()?;
    Ok(histogram)
}

#[cfg(test)]
mod tests;
