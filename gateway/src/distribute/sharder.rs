//! Shards one request: batches in, the frames of each partition out.
//!
//! Invariant: when a request cannot be read to its end, none of its frames leaves the gateway.

use std::sync::Arc;

use chassis::limits::drop_rules::DropRules;
use cluster::frame::MetadataRecord;
use cluster::{FrameRef, RoutingTable};
use model::labels::METRIC_NAME;
use model::shard::position_of;
use model::{Failure, FailureKind, Position, SeriesRef, TenantId, TimestampMs};

use super::WriteOutcome;
use super::partition_buffer::{BufferedSeries, Frame, LABELS_BYTES_MAX, PartitionBuffer};
use super::series_writer::{RemainingBatch, SeriesSamples, SeriesWriter};
use crate::batch::{Batch, BatchMetadata, BatchSeries, BatchSource, offset32};
use crate::labels::{LabelLimits, SentLabels};
use crate::origins::{CacheKey, Subject};
use crate::rejections::{Reason, Rejections};
use crate::remote_write::{DecodeError, Reserve};
use crate::series_cache::{CacheView, Fingerprint, SeriesLocation};
use crate::warnings::Warning;

/// Batches between two moments at which other requests may run: some 5 ms of work.
const BATCHES_AT_ONCE: u32 = 16;

/// New series with more bytes of labels are charged one by one. Remote write 2.0 can repeat a long symbol in each series of a
/// batch, at a few bytes each.
const WIDE_SERIES_BYTES: usize = 4 << 10;

/// The largest number of remote write's `MetricType`; others become 0, `unknown`.
const METADATA_KIND_MAX: u8 = 7;

/// What one request is sharded with.
#[derive(Debug)]
pub(crate) struct Sharder<'a> {
    pub(crate) tenant: &'a TenantId,
    pub(crate) routes: &'a Arc<RoutingTable>,
    pub(crate) cache: CacheView<'a>,
    pub(crate) label_limits: LabelLimits,
    pub(crate) drop_rules: Option<&'a DropRules>,
    /// The only partitions that get anything, by ascending position; `None` for all.
    pub(crate) only: Option<&'a [u16]>,
}

/// The frames of one request while they grow; all buffers are kept for the next request.
#[derive(Debug, Default)]
pub(crate) struct PartitionBuffers {
    /// One for each partition. If needed, as many follow for generated series, and as many for deltas.
    partitions: Vec<PartitionBuffer>,
    partition_count: usize,
    batch: Batch,
    /// Labels of one new series after the other.
    labels: Vec<u8>,
    /// Labels of one exemplar after the other.
    exemplar_labels: Vec<u8>,
    /// Dropped series that the cache does not know yet, each with the index of its rule.
    pub(super) newly_dropped: Vec<(Fingerprint, SeriesRef)>,
    /// Cached inputs whose series another [origin](crate::origins) has written.
    pub(super) displaced: Vec<CacheKey>,
    pub(crate) cache_hits: u64,
    pub(crate) cache_misses: u64,
}

/// A series that the cache does not know.
#[derive(Debug)]
struct NewSeries<'a> {
    fingerprint: Fingerprint,
    labels: SentLabels<'a>,
    data: SeriesSamples<'a>,
}

impl Sharder<'_> {
    /// Fills `buffers` with all that `source` has.
    ///
    /// A body of samples without fields becomes frames twelve times its size, so memory is set
    /// aside as they grow, not by the size of the body.
    ///
    /// # Errors
    /// When the request cannot be read, or there is no memory for its frames.
    pub(crate) async fn run(
        &self,
        source: &mut dyn BatchSource,
        buffers: &mut PartitionBuffers,
        reserve: Reserve<'_>,
    ) -> Result<WriteOutcome, Failure> {
        source.rewind();
        buffers.start(self.tenant, self.routes.partitions.len());
        let (mut outcome, mut reserved_bytes) = (WriteOutcome::default(), 0);
        let limit = source.expanded_bytes_max();
        let mut cover = |held_bytes: usize| -> Result<(), Failure> {
            if held_bytes > limit {
                return Err(DecodeError::Expanded { limit }.into());
            }
            if held_bytes > reserved_bytes {
                reserve(held_bytes - reserved_bytes)?;
                reserved_bytes = held_bytes;
            }
            Ok(())
        };
        for n in 1_u32.. {
            let more = self.take_batch(source, buffers, &mut outcome, &mut cover)?;
            cover(buffers.held_bytes())?;
            if !more {
                break;
            }
            if n.is_multiple_of(BATCHES_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
        Ok(outcome)
    }

    /// Takes one batch, and returns whether there may be more. `cover` gets the size of all frames after each wide series.
    pub(crate) fn take_batch(
        &self,
        source: &mut dyn BatchSource,
        buffers: &mut PartitionBuffers,
        outcome: &mut WriteOutcome,
        cover: Reserve<'_>,
    ) -> Result<bool, Failure> {
        let batch = &mut buffers.batch;
        let more = source.next_batch(&self.cache, batch, &mut outcome.rejections)?;
        buffers.cache_hits += batch.known as u64;
        buffers.cache_misses += (batch.series.len() - batch.known) as u64;
        outcome.count(batch);
        self.shard(source, buffers, outcome, cover)?;
        Ok(more)
    }

    fn shard(
        &self,
        source: &dyn BatchSource,
        buffers: &mut PartitionBuffers,
        outcome: &mut WriteOutcome,
        cover: Reserve<'_>,
    ) -> Result<(), Failure> {
        let WriteOutcome { rejections, dropped, warnings, .. } = outcome;
        let PartitionBuffers {
            partitions,
            batch,
            labels,
            exemplar_labels,
            newly_dropped,
            displaced,
            ..
        } = buffers;
        let batch = &*batch;
        for metadata in &batch.metadata {
            self.add_metadata(source, metadata, partitions, rejections)?;
        }
        let mut left = RemainingBatch::of(batch);
        let mut writer =
            SeriesWriter { source, batch, exemplar_labels, rejections, histogram: None };
        for (i, (series, location)) in batch.series.iter().zip(&batch.locations).enumerate() {
            let data = left.take(series);
            if let Some(SeriesLocation { position, series: known }) = location {
                if *position == SeriesLocation::DROPPED_BY_TENANT {
                    dropped.add(known.0 as usize, series);
                } else if series.is_plain() {
                    let partition = &mut partitions[usize::from(*position)];
                    partition.push_known(FrameRef::Known(*known), data.samples);
                } else {
                    let mut known = BufferedSeries::Known(FrameRef::Known(*known));
                    writer.write(self.buffer(partitions, *position, series), &mut known, &data)?;
                }
                continue;
            }
            let sent = source.labels(batch, series)?;
            let fingerprint = self.cache.learned_as(batch.fingerprints[i]);
            if let Some(rule) =
                self.drop_rules.and_then(|rules| sent.dropped_by(rules, self.tenant))
            {
                dropped.add(rule, series);
                newly_dropped.push((fingerprint, SeriesRef(offset32(rule))));
                continue;
            }
            let new = NewSeries { fingerprint, labels: sent, data };
            self.add_new(&new, partitions, labels, &mut writer, (warnings, displaced))?;
            if labels.len() > WIDE_SERIES_BYTES {
                cover(partitions.iter().map(PartitionBuffer::held_bytes).sum())?;
            }
        }
        for partition in partitions {
            partition.close_if_full();
        }
        Ok(())
    }

    fn add_new(
        &self,
        new: &NewSeries<'_>,
        partitions: &mut Vec<PartitionBuffer>,
        encoded: &mut Vec<u8>,
        writer: &mut SeriesWriter<'_>,
        (warnings, displaced): (&mut Vec<Warning>, &mut Vec<CacheKey>),
    ) -> Result<(), Failure> {
        let NewSeries { fingerprint, labels: sent, data } = new;
        let mut limits = self.label_limits;
        if data.series.is_generated && !writer.source.uses_reserve() {
            // `target_info` has a label for each resource attribute. Its source limits their total size.
            limits.names_per_series_max = LabelLimits::STORABLE.names_per_series_max;
            limits.series_bytes_max = LabelLimits::STORABLE.series_bytes_max;
        }
        let labels = match sent.check(&limits) {
            Ok(labels) => labels,
            Err(error) => {
                writer.reject(data.series, error.reason(), || sent.describe(&error));
                return Ok(());
            }
        };
        let position = self.owner(labels.position(self.tenant))?;
        if !self.has(position) {
            return Ok(());
        }
        labels.encode(encoded);
        if encoded.len() > LABELS_BYTES_MAX {
            writer.reject(data.series, Reason::SeriesTooLarge, || {
                let bytes = encoded.len();
                format!(
                    "labels of a series take {bytes} bytes, but the limit for a log entry is {LABELS_BYTES_MAX}: {sent}"
                )
            });
            return Ok(());
        }
        let (fingerprint, origins) = (*fingerprint, self.cache.origins());
        if let Some(origin) = data.series.origin
            && origins.has_changed(
                self.tenant,
                encoded,
                (origin, fingerprint.to_bytes()),
                sent,
                displaced,
            )
            && warnings.is_empty()
        {
            warnings.extend(Subject::Spelling.warning(sent));
        }
        let mut series = BufferedSeries::New { labels: encoded, fingerprint, in_frame: None };
        writer.write(self.buffer(partitions, position, data.series), &mut series, data)
    }

    /// The buffer for a series of the partition at `position`.
    #[inline]
    fn buffer<'b>(
        &self,
        partitions: &'b mut Vec<PartitionBuffer>,
        position: u16,
        series: &BatchSeries,
    ) -> &'b mut PartitionBuffer {
        if !series.is_delta && !series.is_generated {
            return &mut partitions[usize::from(position)];
        }
        let count = self.routes.partitions.len();
        if partitions.len() == count {
            partitions.resize_with(2 * count, || PartitionBuffer::for_generated(self.tenant));
        }
        if series.is_delta && partitions.len() == 2 * count {
            partitions.resize_with(3 * count, || PartitionBuffer::for_deltas(self.tenant));
        }
        let first = if series.is_delta { 2 * count } else { count };
        &mut partitions[first + usize::from(position)]
    }

    /// Metadata lives where the series of its family without labels would.
    fn add_metadata(
        &self,
        source: &dyn BatchSource,
        metadata: &BatchMetadata,
        partitions: &mut [PartitionBuffer],
        rejections: &mut Rejections,
    ) -> Result<(), Failure> {
        let text = |at| std::str::from_utf8(source.text(at)).ok();
        let family = text(metadata.family).filter(|family| !family.is_empty());
        let (Some(family), Some(help), Some(unit)) =
            (family, text(metadata.help), text(metadata.unit))
        else {
            rejections.count(Reason::InvalidMetadata, 1);
            return Ok(());
        };
        let position = self.owner(position_of(self.tenant, [(METRIC_NAME, family)]))?;
        if self.has(position) {
            let kind = u8::try_from(metadata.kind).ok().filter(|kind| *kind <= METADATA_KIND_MAX);
            let kind = kind.unwrap_or_default();
            let record = MetadataRecord { kind, family, help, unit };
            partitions[usize::from(position)].push_metadata(&record);
        }
        Ok(())
    }

    fn has(&self, position: u16) -> bool {
        self.only.is_none_or(|only| only.binary_search(&position).is_ok())
    }

    /// The index, in the routes, of the partition that owns a series.
    fn owner(&self, series: Position) -> Result<u16, Failure> {
        let owner = self.routes.regions.owner(series);
        let position = self.routes.partitions.binary_search_by_key(&owner, |p| p.id).ok();
        position.and_then(|position| u16::try_from(position).ok()).ok_or_else(|| {
            // The routes are in the middle of a change.
            let text = format!(
                "slot {} belongs to partition {}, which is missing from the routing table",
                series.slot.0, owner.0
            );
            Failure::new(FailureKind::Unavailable, "err-varve-no-owner", text)
        })
    }
}

impl PartitionBuffers {
    /// Forgets what was gathered before.
    pub(crate) fn start(&mut self, tenant: &TenantId, partitions: usize) {
        self.partition_count = partitions;
        self.partitions.resize_with(partitions, PartitionBuffer::default);
        for partition in &mut self.partitions {
            partition.start(tenant);
        }
        self.newly_dropped.clear();
        self.displaced.clear();
        (self.cache_hits, self.cache_misses) = (0, 0);
    }

    /// The newest sample of all partitions.
    pub(crate) fn newest_ms(&self) -> Option<TimestampMs> {
        self.partitions.iter().filter_map(PartitionBuffer::newest_ms).max()
    }

    /// The frames of all partitions that have any, by position; then likewise those of generated series and of deltas.
    pub(crate) fn take(&mut self) -> Vec<(u16, Vec<Frame>)> {
        let partitions = (0..).take(self.partition_count).cycle().zip(self.partitions.iter_mut());
        partitions
            .map(|(position, partition)| (position, partition.take()))
            .filter(|(_, frames)| !frames.is_empty())
            .collect()
    }

    /// Bytes of the buffers that are kept between requests, roughly.
    pub(crate) fn kept_bytes(&self) -> usize {
        let partitions: usize = self.partitions.iter().map(PartitionBuffer::capacity_bytes).sum();
        partitions + self.batch.kept_bytes() + self.fingerprint_bytes()
    }

    /// Bytes of all that the request has become so far, roughly.
    fn held_bytes(&self) -> usize {
        self.partitions.iter().map(PartitionBuffer::held_bytes).sum::<usize>()
            + self.batch.kept_bytes()
            + self.batch.source_bytes
            + self.fingerprint_bytes()
    }

    const fn fingerprint_bytes(&self) -> usize {
        self.newly_dropped.capacity() * size_of::<(Fingerprint, SeriesRef)>()
            + self.displaced.capacity() * size_of::<CacheKey>()
    }
}
