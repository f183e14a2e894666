//! Takes the label that tells replicas apart off all series of a request.
//!
//! Only series that the cache does not know have their labels looked at. Known ones are found by the bytes that came, with the
//! label; so they are hashed apart from the same bytes of a tenant whose series keep it.

use model::chunk::histogram::EncodedHistogram;
use model::{Failure, TimestampMs};

use crate::batch::{Batch, BatchSeries, BatchSource, ByteRange, RawHistogram, SentHistogram};
use crate::exemplar::SentExemplar;
use crate::labels::SentLabels;
use crate::rejections::{InvalidHistogram, Rejections};
use crate::series_cache::CacheView;

/// A request of the elected replica of an HA pair.
pub(crate) struct WithoutReplicaLabel<'a> {
    pub(crate) source: Box<dyn BatchSource + 'a>,
    /// The label that is removed.
    pub(crate) label: &'a str,
    /// As in [`cluster::Destination`].
    pub(crate) covered_ms: Option<TimestampMs>,
}

impl BatchSource for WithoutReplicaLabel<'_> {
    fn rewind(&mut self) {
        self.source.rewind();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        self.source.next_batch(&cache.without_label(self.label), batch, rejections)
    }

    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure> {
        let mut labels = self.source.labels(batch, series)?;
        labels.remove(self.label);
        Ok(labels)
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        self.source.histogram(at, buffer)
    }

    fn plain_histogram<'s>(
        &self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Option<EncodedHistogram<'s>> {
        self.source.plain_histogram(at, buffer)
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        self.source.exemplar(at)
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        self.source.text(at)
    }

    fn expanded_bytes_max(&self) -> usize {
        self.source.expanded_bytes_max()
    }

    fn covered_ms(&self) -> Option<TimestampMs> {
        self.covered_ms
    }
}
