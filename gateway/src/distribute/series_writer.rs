//! What one series of a batch has, and how it gets into the buffer of its partition.

use model::{Failure, TimestampMs};

use super::partition_buffer::{BufferedSeries, PartitionBuffer};
use crate::batch::{Batch, BatchSeries, BatchSource, ByteRange, RawHistogram};
use crate::rejections::{InvalidHistogram, MILLISECOND_REMEDY, Reason, Rejections};

/// What is left of a batch's lists, from which each series takes its own.
#[derive(Debug)]
pub(super) struct RemainingBatch<'a> {
    samples: &'a [(TimestampMs, f64)],
    starts: &'a [TimestampMs],
    histograms: &'a [ByteRange],
    exemplars: &'a [ByteRange],
}

/// What a series of a batch has.
#[derive(Debug, Clone, Copy)]
pub(super) struct SeriesSamples<'a> {
    pub(super) series: &'a BatchSeries,
    pub(super) samples: &'a [(TimestampMs, f64)],
    starts: &'a [TimestampMs],
    histograms: &'a [ByteRange],
    exemplars: &'a [ByteRange],
}

/// Writes series of one batch to their partitions, and tells what is refused of them.
pub(super) struct SeriesWriter<'a> {
    pub(super) source: &'a dyn BatchSource,
    pub(super) batch: &'a Batch,
    /// Labels of one exemplar after the other.
    pub(super) exemplar_labels: &'a mut Vec<u8>,
    pub(super) rejections: &'a mut Rejections,
    /// The buffer for one histogram after the other; `None` until the batch has one.
    pub(super) histogram: Option<RawHistogram>,
}

impl<'a> RemainingBatch<'a> {
    pub(super) fn of(batch: &'a Batch) -> Self {
        let Batch { samples, starts, histograms, exemplars, .. } = batch;
        Self { samples, starts, histograms, exemplars }
    }

    /// Takes what belongs to the next series off the front.
    #[inline]
    pub(super) fn take(&mut self, series: &'a BatchSeries) -> SeriesSamples<'a> {
        let samples = split_off(&mut self.samples, series.samples);
        if series.is_plain() {
            return SeriesSamples { series, samples, starts: &[], histograms: &[], exemplars: &[] };
        }
        SeriesSamples {
            series,
            samples,
            starts: split_off(&mut self.starts, series.starts),
            histograms: split_off(&mut self.histograms, series.histograms),
            exemplars: split_off(&mut self.exemplars, series.exemplars),
        }
    }
}

#[inline]
fn split_off<'a, T>(list: &mut &'a [T], n: u32) -> &'a [T] {
    let (own, rest) = list.split_at(n as usize);
    *list = rest;
    own
}

impl SeriesWriter<'_> {
    pub(super) fn write(
        &mut self,
        partition: &mut PartitionBuffer,
        series: &mut BufferedSeries<'_>,
        data: &SeriesSamples<'_>,
    ) -> Result<(), Failure> {
        if data.series.is_surplus {
            return self.reject_surplus(data);
        }
        partition.push_samples(series, data.samples, data.starts);
        for at in data.histograms {
            let buffer = self.histogram.get_or_insert_default();
            // Several histograms of a series are smaller in one chunk.
            if data.histograms.len() == 1
                && let Some(histogram) = self.source.plain_histogram(*at, buffer)
            {
                partition.push_encoded_histogram(series, histogram);
                continue;
            }
            let sent = self.source.histogram(*at, buffer)?;
            let pushed = sent.and_then(|histogram| {
                partition.push_histogram(series, &histogram).map_err(InvalidHistogram::Malformed)
            });
            if let Err(error) = pushed {
                let labels = self.source.labels(self.batch, data.series)?;
                let text = || format!("{error} for series {labels}");
                self.rejections.add(error.reason(), 1, text);
            }
        }
        for at in data.exemplars {
            let mut exemplar = self.source.exemplar(*at)?;
            match exemplar.encode_labels(self.exemplar_labels) {
                Ok(()) => {
                    let (timestamp_ms, value) = (exemplar.timestamp_ms, exemplar.value);
                    partition.push_exemplar(series, timestamp_ms, value, self.exemplar_labels);
                }
                Err(reason) => self.rejections.count(reason, 1),
            }
        }
        Ok(())
    }

    #[cold]
    fn reject_surplus(&mut self, data: &SeriesSamples<'_>) -> Result<(), Failure> {
        let labels = self.source.labels(self.batch, data.series)?;
        for (timestamp_ms, _) in data.samples {
            self.rejections.add(Reason::SameMillisecond, 1, || {
                format!(
                    "another point has the timestamp {timestamp_ms} ms; {MILLISECOND_REMEDY}: {labels}"
                )
            });
        }
        Ok(())
    }

    /// Refuses a series with all that it has.
    pub(super) fn reject(
        &mut self,
        series: &BatchSeries,
        reason: Reason,
        text: impl FnOnce() -> String,
    ) {
        self.rejections.add(reason, series.samples_and_histograms(), text);
        if series.is_generated {
            self.rejections.generated += series.samples_and_histograms();
        }
        self.rejections.count(Reason::InvalidExemplar, u64::from(series.exemplars));
    }
}
