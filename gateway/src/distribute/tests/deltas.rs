//! Deltas travel in frames of their own, beside the request's other samples.

use super::*;
use crate::batch::{BatchSeries, ByteRange, RawHistogram, SentHistogram};
use crate::exemplar::SentExemplar;
use crate::labels::SentLabels;
use crate::rejections::InvalidHistogram;
use crate::series_cache::CacheView;

/// Marks every other series as deltas.
struct HalfDeltas<'a>(DecoderV1<'a>);

impl BatchSource for HalfDeltas<'_> {
    fn rewind(&mut self) {
        self.0.rewind();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        let more = self.0.next_batch(cache, batch, rejections)?;
        batch.series.iter_mut().step_by(2).for_each(|series| series.is_delta = true);
        Ok(more)
    }

    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure> {
        self.0.labels(batch, series)
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        self.0.histogram(at, buffer)
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        self.0.exemplar(at)
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        self.0.text(at)
    }
}

async fn write(bench: &mut Bench, request: &WriteRequest) -> Result<WriteOutcome, Failure> {
    bench.write_from(&mut HalfDeltas(DecoderV1::new(&request.encode_to_vec(), REQUEST))).await
}

#[tokio::test]
async fn both_frames_of_a_partition_are_sent_again_once_after_stale_refs() {
    let mut bench = Bench::new(2);
    assert_eq!(write(&mut bench, &scrape(100, 1)).await.unwrap(), whole(100, 0, 0));
    assert_eq!(bench.partitions.traffic(), (4, 100));
    bench.partitions.lose_refs();
    let before = bench.partitions.traffic();
    assert_eq!(write(&mut bench, &scrape(100, 2)).await.unwrap(), whole(100, 0, 0));
    assert_eq!(bench.traffic_since(before), (8, 100));
    bench.write(&scrape(100, 3)).await.unwrap();
    assert_eq!(bench.traffic_since(before), (10, 100), "the next request has no frames of deltas");
}

#[tokio::test]
async fn an_older_leader_is_reported_as_the_cause() {
    let mut bench = Bench::new(1);
    let text = "its mode is unknown".to_owned();
    bench.partitions.fail_with(0, Failure::new(FailureKind::Invalid, "err-varve-bad-frame", text));
    let failure = write(&mut bench, &scrape(2, 1)).await.unwrap_err();
    assert_eq!((failure.id, failure.is_retryable()), ("err-varve-deltas-unsupported", true));
}
