//! Reads the samples and windows of one store, in as many requests as its resolutions need ([`super::downsampled`]).

use std::collections::BTreeSet;

use model::labels::METRIC_NAME;
use model::matcher::quote_meta;
use model::{Labels, Tier, TimeRange};
use promql::account::Account;
use proto::thanos as pb;
use tsdb::ChunkSamples;

use super::call::{Call, NO_EXTREMES};
use super::downsampled::{ALWAYS_RAW_MS, Coverage, HOUR_MS, tier_of, whole_hours};
use super::info::StoreDescription;
use super::{SERIES, clamp, labels, next_series, series_request};
use crate::charge::Charge;
use crate::{Endpoint, FetchedSeries, FetchedSeriesBuilder, SampleRequest, SourceError};

/// The series in one message. Fewer messages cost less on both sides.
const BATCH_SERIES: i64 = 16;

/// A batch of longer series could exceed the limit for a message.
const BATCHED_MS_MAX: i64 = 12 * HOUR_MS;

/// What one request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Raw samples, where there are no windows.
    Raw,
    /// Raw samples, after all windows have been read.
    RawAfterWindows,
    /// All aggregates.
    Windows(Tier),
    /// The windows of native histograms, and the names of all metrics with windows.
    Histograms(Tier),
    /// The windows of floats, with their mean in place of their extremes.
    Means(Tier),
}

/// The requests of one selection to one store.
struct SampleReader<'a> {
    endpoint: &'a Endpoint,
    account: &'a Account,
    matchers: Vec<pb::LabelMatcher>,
    /// Of the raw samples that are kept.
    range: TimeRange,
    builder: FetchedSeriesBuilder,
    coverage: Coverage,
    /// The metrics with windows of floats, and of histograms, in a [`Pass::Histograms`].
    names: [BTreeSet<String>; 2],
    names_charge: Charge,
    response_bytes: u64,
}

/// Fetches raw samples, and windows where these may be needed.
pub(super) async fn fetch(
    endpoint: &Endpoint,
    store: &StoreDescription,
    request: SampleRequest<'_>,
) -> Result<FetchedSeries, SourceError> {
    let (account, mut range) = (request.account, clamp(request.range));
    let may_have_windows =
        store.may_downsample && range.start_ms < endpoint.now_ms() - ALWAYS_RAW_MS;
    if may_have_windows {
        // The merge compares each window with the raw samples in it.
        range = whole_hours(range);
    }
    let mut reader = SampleReader {
        endpoint,
        account,
        matchers: store.matchers(request.matchers),
        range,
        builder: FetchedSeriesBuilder::new(SampleRequest { range, ..request }),
        coverage: Coverage::new(range, account),
        names: Default::default(),
        names_charge: Charge::new(account),
        response_bytes: 0,
    };
    match may_have_windows {
        true => reader.read_tiers(request.resolution).await?,
        false => reader.read(Pass::Raw, range, None).await?,
    }
    let mut fetched = reader.builder.finish()?;
    fetched.response_bytes = reader.response_bytes;
    Ok(fetched)
}

impl SampleReader<'_> {
    async fn read_tiers(&mut self, resolution: Tier) -> Result<(), SourceError> {
        self.read_windows(Tier::OneHour, self.range).await?;
        if let Some(range) = self.coverage.downsampled().filter(|_| resolution == Tier::Raw) {
            self.read(Pass::RawAfterWindows, range, None).await?;
        }
        if let Some(range) = self.coverage.hourly().filter(|_| resolution < Tier::OneHour) {
            self.read_windows(Tier::FiveMinutes, range).await?;
        }
        Ok(())
    }

    /// Also reads the windows next to `range`, which show whether a series continues.
    async fn read_windows(&mut self, tier: Tier, range: TimeRange) -> Result<(), SourceError> {
        let width_ms = tier.resolution_ms().unwrap_or(0);
        let range = TimeRange::new(range.start_ms - width_ms, range.end_ms + width_ms);
        match self.read(Pass::Windows(tier), range, None).await {
            Err(SourceError::Rejected(text)) if text == NO_EXTREMES => {}
            result => return result,
        }
        // Thanos fails a request for extremes if it meets a histogram, so metrics are separated by their kind.
        self.read(Pass::Histograms(tier), range, None).await?;
        let [floats, histograms] = std::mem::take(&mut self.names);
        if !floats.is_subset(&histograms) {
            let others = by_name(pb::label_matcher::Type::Nre, histograms.iter());
            self.read(Pass::Windows(tier), range, Some(others)).await?;
        }
        if let Some(name) = floats.intersection(&histograms).next() {
            self.builder.warn(&mixed_kinds(name));
            let mixed = by_name(pb::label_matcher::Type::Re, floats.intersection(&histograms));
            self.read(Pass::Means(tier), range, Some(mixed)).await?;
        }
        Ok(())
    }

    async fn read(
        &mut self,
        pass: Pass,
        range: TimeRange,
        restriction: Option<pb::LabelMatcher>,
    ) -> Result<(), SourceError> {
        use pb::Aggregate::{Count, Counter, Max, Min, Sum};
        let (tier, aggregates): (Tier, &[pb::Aggregate]) = match pass {
            Pass::Raw | Pass::RawAfterWindows => (Tier::Raw, &[]),
            Pass::Windows(tier) => (tier, &[Count, Sum, Min, Max, Counter]),
            Pass::Histograms(tier) | Pass::Means(tier) => (tier, &[Count, Sum, Counter]),
        };
        let is_short = range.end_ms - range.start_ms <= BATCHED_MS_MAX;
        let sent = pb::SeriesRequest {
            max_resolution_window: tier.resolution_ms().unwrap_or(0),
            aggregates: aggregates.iter().copied().map(i32::from).collect(),
            response_batch_size: if is_short { BATCH_SERIES } else { 0 },
            ..series_request(self.matchers.iter().cloned().chain(restriction).collect(), range)
        };
        let mut call = Call::start(self.endpoint, SERIES, &sent, self.account).await?;
        let mut buffer = vec![];
        while let Some(batch) = next_series(&mut call, &mut self.builder).await? {
            for mut series in batch {
                series.chunks.sort_by_key(|chunk| chunk.min_time);
                self.push_series(pass, &labels(&series.labels, &mut buffer)?, &series.chunks)?;
            }
        }
        self.response_bytes += call.into_received_bytes();
        Ok(())
    }

    fn push_series(
        &mut self,
        pass: Pass,
        labels: &Labels,
        chunks: &[pb::TimedChunk],
    ) -> Result<(), SourceError> {
        if !self.builder.begin(labels.clone())? {
            return Ok(());
        }
        for chunk in chunks {
            let times = TimeRange::new(chunk.min_time, chunk.max_time);
            match (&chunk.raw, pass) {
                (Some(raw), _) => {
                    let (encoding, bytes) = encoded(raw)?;
                    self.coverage.add_raw(labels, times.start_ms);
                    if times.overlaps(self.range) {
                        self.builder.push_chunk(encoding, bytes)?;
                    }
                }
                (None, Pass::Raw) => {
                    return Err(SourceError::invalid("a chunk has no raw samples"));
                }
                // A Varve cluster sends its windows whatever the requested resolution is.
                (None, Pass::RawAfterWindows) => {}
                (None, Pass::Windows(asked) | Pass::Histograms(asked) | Pass::Means(asked)) => {
                    if let Some(tier) = self.push_windows(pass, asked, labels, chunk)? {
                        self.coverage.add_windows(labels, tier, times)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the tier of the chunk, unless another pass reads it.
    fn push_windows(
        &mut self,
        pass: Pass,
        asked: Tier,
        labels: &Labels,
        chunk: &pb::TimedChunk,
    ) -> Result<Option<Tier>, SourceError> {
        let (Some(count), Some(sum)) = (&chunk.count, &chunk.sum) else {
            return Err(SourceError::invalid("a chunk has neither raw samples nor aggregates"));
        };
        let is_histogram = sum.r#type != i32::from(pb::chunk::Encoding::Xor);
        if matches!(pass, Pass::Histograms(_)) {
            let name = labels.metric_name();
            if self.names[usize::from(is_histogram)].insert(name.to_owned()) {
                self.names_charge.grow(2 * size_of::<String>() + name.len())?;
            }
        }
        if matches!((pass, is_histogram), (Pass::Means(_), true) | (Pass::Histograms(_), false)) {
            return Ok(None);
        }
        let counts = decoded(Some(count))?;
        let counter = decoded(chunk.counter.as_ref().filter(|_| !is_histogram))?;
        let has_first = counter.values.len() == counts.values.len() + 2;
        let first_ms = counter.timestamps_ms.first().copied().filter(|_| has_first);
        // The chunks of a Varve cluster start with their first sample, and those of Thanos with their first timestamp.
        let is_start_known = counts.timestamps_ms.first().is_some_and(|t| chunk.min_time < *t);
        let first_ms = first_ms.or(is_start_known.then_some(chunk.min_time));
        let tier = tier_of(&counts.timestamps_ms, first_ms, asked);
        if matches!(pass, Pass::Means(_)) {
            let sums = decoded(Some(sum))?;
            let values = sums.values.iter().zip(&counts.values).map(|(sum, count)| sum / count);
            let times = counts.timestamps_ms.iter().copied();
            let (timestamps_ms, values) = times.zip(values).unzip();
            let means = ChunkSamples { timestamps_ms, values, ..ChunkSamples::default() };
            self.builder.push_window_columns(tier, [&counts, &sums, &means, &means, &counter])?;
            return Ok(Some(tier));
        }
        let mut aggregates = [None; 5];
        let sent = [&chunk.count, &chunk.sum, &chunk.min, &chunk.max, &chunk.counter];
        for (aggregate, sent) in aggregates.iter_mut().zip(sent) {
            *aggregate = sent.as_ref().map(encoded).transpose()?;
        }
        self.builder.push_windows(tier, aggregates.each_ref().map(Option::as_slice))?;
        Ok(Some(tier))
    }
}

/// The warning for a metric whose extremes Thanos does not return.
pub(crate) fn mixed_kinds(name: &str) -> String {
    format!(
        "{name} has downsampled floats and native histograms, so the means of these floats replace their minima and maxima"
    )
}

/// Prometheus' number for the encoding of a chunk, and its bytes.
fn encoded(chunk: &pb::Chunk) -> Result<(u8, &[u8]), SourceError> {
    let encoding = u8::try_from(i64::from(chunk.r#type) + 1)
        .map_err(|_| SourceError::invalid(format!("unknown chunk encoding {}", chunk.r#type)))?;
    Ok((encoding, &chunk.data))
}

fn decoded(chunk: Option<&pb::Chunk>) -> Result<ChunkSamples, SourceError> {
    let mut samples = ChunkSamples::default();
    if let Some((encoding, bytes)) = chunk.map(encoded).transpose()? {
        samples.decode(encoding, bytes).map_err(SourceError::invalid)?;
    }
    Ok(samples)
}

fn by_name<'a>(
    op: pb::label_matcher::Type,
    names: impl Iterator<Item = &'a String>,
) -> pb::LabelMatcher {
    let value = names.map(|name| quote_meta(name)).collect::<Vec<_>>().join("|");
    pb::LabelMatcher { r#type: op.into(), name: METRIC_NAME.to_owned(), value }
}
