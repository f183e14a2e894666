//! The gateway's private stages for the benches, one at a time.
//!
//! Exists only with the feature `bench`, which nothing but the benches switches on.

mod pages;

use std::sync::Arc;

use cluster::{PartitionRoute, RoutingTable};
use config::scrape_job::HistogramSettings;
use model::{PartitionId, RegionMap, SeriesRef, TenantId};

use crate::batch::{Batch, BatchSource};
use crate::distribute::WriteOutcome;
use crate::distribute::sharder::{PartitionBuffers, Sharder};
use crate::exposition::{Format, PageEntry, PageReader};
use crate::labels::LabelLimits;
use crate::rejections::Rejections;
use crate::remote_write::recent_metadata::RecentMetadata;
use crate::remote_write::v1::DecoderV1;
use crate::remote_write::v2::BuffersV2;
use crate::remote_write::{RequestLimits, Version, decoded_len, decoder, decompress};
use crate::series_cache::{Fingerprint, SeriesCache};

pub use pages::Pages;

const LIMITS: RequestLimits = RequestLimits { samples_max: 1 << 21, buckets_max: 160 };
const BODY_MAX: usize = 32 << 20;

/// Everything that the stages of one request need, buffers included.
#[derive(Debug)]
pub struct Stages {
    tenant: TenantId,
    routes: Arc<RoutingTable>,
    cache: SeriesCache,
    limits: LabelLimits,
    version: Version,
    decoded: Vec<u8>,
    decoded_len: usize,
    batch: Batch,
    v2: BuffersV2,
    recent_metadata: RecentMetadata,
    partitions: PartitionBuffers,
}

/// The fingerprints of one request's series, batch by batch.
#[derive(Debug)]
pub struct Probes(Vec<Vec<Fingerprint>>);

impl Stages {
    /// An empty cache over `partitions` partitions, for requests of remote write 1.0.
    #[must_use]
    pub fn new(partitions: u32) -> Self {
        let ids = (0..partitions).map(|id| PartitionRoute { id: PartitionId(id), generation: 1 });
        let regions = RegionMap::even(1, partitions);
        let routes = Arc::new(RoutingTable { regions, partitions: ids.collect() });
        Self {
            tenant: TenantId::anonymous(),
            cache: SeriesCache::new(4_000_000, Arc::clone(&routes)),
            routes,
            limits: LabelLimits::of(&chassis::limits::TenantLimits::default()),
            version: Version::V1,
            decoded: Vec::new(),
            decoded_len: 0,
            batch: Batch::default(),
            v2: BuffersV2::default(),
            recent_metadata: RecentMetadata::default(),
            partitions: PartitionBuffers::default(),
        }
    }

    /// The same for remote write 2.0.
    #[must_use]
    pub fn new_v2(partitions: u32) -> Self {
        Self { version: Version::V2, ..Self::new(partitions) }
    }

    /// Decompresses a body and keeps the result for the stages that follow.
    pub fn decompress(&mut self, compressed: &[u8]) -> usize {
        let len = decoded_len(compressed, BODY_MAX).expect("a snappy block");
        self.decoded_len =
            decompress(compressed, len, &mut self.decoded).expect("a snappy block").len();
        self.decoded_len
    }

    /// Reads the decompressed body of remote write 1.0 and hashes labels; returns the number of samples.
    pub fn walk(&mut self) -> usize {
        let hasher = self.cache.hasher(&self.tenant);
        let mut decoder = DecoderV1::new(&self.decoded[..self.decoded_len], LIMITS);
        let mut samples = 0;
        while decoder.fill(&hasher, &mut self.batch, true).expect("a request") {
            samples += self.batch.samples.len();
        }
        samples + self.batch.samples.len()
    }

    /// The fingerprints of the decompressed body.
    #[must_use]
    pub fn probes(&mut self) -> Probes {
        let cache = self.cache.view(&self.tenant, &self.routes, true);
        let (mut probes, mut more) = (Vec::new(), true);
        let mut decoder = DecoderV1::new(&self.decoded[..self.decoded_len], LIMITS);
        while more {
            more = decoder
                .next_batch(&cache, &mut self.batch, &mut Rejections::default())
                .expect("a request");
            probes.push(self.batch.fingerprints.clone());
        }
        Probes(probes)
    }

    /// Looks all series up; returns how many are known.
    pub fn probe(&mut self, probes: &Probes) -> usize {
        let locations = &mut self.batch.locations;
        probes.0.iter().map(|batch| self.cache.probe(&self.routes, 0, batch, locations)).sum()
    }

    /// Reads, probes and shards the decompressed body; returns the number of samples.
    pub fn shard(&mut self) -> u64 {
        let sharder = Sharder {
            tenant: &self.tenant,
            routes: &self.routes,
            cache: self.cache.view(&self.tenant, &self.routes, true),
            label_limits: self.limits,
            drop_rules: None,
            only: None,
        };
        let body = &self.decoded[..self.decoded_len];
        let mut reserve = |_| Ok(());
        let (v2, recent) = (&mut self.v2, &self.recent_metadata);
        let mut source =
            decoder(self.version, body, LIMITS, v2, recent, &mut reserve).expect("a request");
        let mut outcome = WriteOutcome::default();
        self.partitions.start(&self.tenant, self.routes.partitions.len());
        while sharder
            .take_batch(&mut *source, &mut self.partitions, &mut outcome, &mut |_| Ok(()))
            .expect("a request")
        {}
        drop(source);
        self.recent_metadata.add(&mut self.v2.metadata);
        outcome.samples()
    }

    /// Encodes the frames of what was sharded last; returns their bytes.
    pub fn encode(&mut self) -> usize {
        self.partitions
            .take()
            .iter()
            .flat_map(|(_, frames)| frames)
            .map(|frame| frame.bytes.len())
            .sum()
    }

    /// Takes in what was sharded last as if all partitions had acknowledged it.
    pub fn learn(&mut self) {
        let mut next = self.cache.size().entries;
        for (position, frames) in self.partitions.take() {
            for fingerprint in frames.into_iter().flat_map(|frame| frame.new) {
                let series = SeriesRef(u32::try_from(next).expect("few series"));
                let learned = std::iter::once((fingerprint, series));
                self.cache.learn(&self.routes, position, None, learned);
                next += 1;
            }
        }
    }

    /// Reads a page of a target and hashes its series; returns the number of samples.
    #[must_use]
    pub fn read_page(&self, page: &[u8], guesses: bool) -> usize {
        let hasher = self.cache.hasher(&self.tenant);
        let format = if page.ends_with(b"# EOF\n") { Format::OpenMetrics } else { Format::Text };
        let mut reader = PageReader::new(page, format, HistogramSettings::default());
        let mut samples = 0;
        while let Some(entry) = reader.next(guesses).expect("a page") {
            if let PageEntry::Sample(sample) = entry {
                std::hint::black_box((
                    hasher.fingerprint(reader.text(sample.series)),
                    sample.value,
                ));
                samples += 1;
            }
        }
        samples
    }

    /// Entries of the cache and the bytes that they take.
    #[must_use]
    pub fn cache_size(&self) -> (usize, usize) {
        let size = self.cache.size();
        (size.entries, size.bytes)
    }
}
