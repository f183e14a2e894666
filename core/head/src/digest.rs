//! A hash of a head's logical state, by which replicas find out that one of them differs.
//!
//! It covers what commands decide: series with their refs and fingerprints, samples of open chunks, late samples,
//! histograms, starts, exemplars, metadata, records, counters, the partition's region, and which windows there are. It leaves
//! out what a process decides for itself: the numbers of symbols and pairs, whether a sealed chunk has reached the
//! store yet, and how samples are encoded, which another version may do better. The sealed chunks themselves have
//! checksums of their own.
//!
//! A log command requests it, so that each replica takes it at the same entry. It reads all open chunks, from
//! [shared pages](crate::shared_series) and beside later commands. Updating a hash with each sample would slow every write,
//! and miss changes that no sample causes. Only an evicted page keeps its hash, and is not read.

use model::TimestampMs;
use model::chunk::{XorChunk, xor};
use model::closed_days::ClosedDays;
use model::storage::StorageError;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use crate::pages::Page;
use crate::record::RecordWriter;
use crate::shared_series::SharedSeries;
use crate::state::{State, StoreView};

/// What is hashed, in which order, and how commands arrive at it. A replica that goes by another rule takes no
/// digest, so that two versions are never compared: up to rule 4, pages had no hashes of their own.
pub(crate) const RULE: u8 = 5;

/// The state after an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateDigest {
    /// The entry's index.
    pub index: u64,
    /// Equal for equal logical states.
    pub hash: u64,
}

/// A state as of one entry, in the order in which its parts are hashed.
#[derive(Debug)]
pub(crate) struct DigestInput {
    before_series: Vec<u8>,
    /// The sum of the hashes of evicted pages.
    evicted: u64,
    series: SharedSeries,
    after_series: Vec<u8>,
}

impl DigestInput {
    /// Equal for equal logical states.
    pub(crate) fn hash(self) -> u64 {
        let SharedSeries { pages, late, mut side } = self.series;
        let mut hash = Xxh3Default::new();
        hash.update(&self.before_series);
        // A sum, so that it does not matter which pages are evicted.
        let in_memory = pages.into_iter().map(|(number, page)| hash_page(number, &page));
        update(&mut hash, [in_memory.fold(self.evicted, u64::wrapping_add)]);
        for (series, late) in late.range(0..u32::MAX) {
            update(&mut hash, [u64::from(series), late.len() as u64]);
            for sample in late {
                update(&mut hash, [sample.t.cast_unsigned(), sample.bits]);
            }
        }
        let mut record = RecordWriter::default();
        for series in side.series(0..u32::MAX) {
            side.put_series(series, record.start());
            hash.update(record.finish());
            side.release_before(series);
        }
        hash.update(&self.after_series);
        hash.digest()
    }
}

impl State {
    /// Copies what the digest covers beside `series`, which must be all that are in memory now.
    pub(crate) fn digest_input(&self, series: SharedSeries) -> DigestInput {
        let mut before_series = Vec::new();
        self.hash_counters(&mut before_series);
        self.hash_ownership(&mut before_series);
        self.hash_closed(&mut before_series);
        let mut after_series = Vec::new();
        self.hash_exemplars(&mut after_series);
        self.hash_metadata(&mut after_series);
        self.hash_records(&mut after_series);
        let mut record = RecordWriter::default();
        after_series.extend(self.forwarding_digest());
        after_series.extend(self.deletes.encode(&mut record).unwrap_or_default());
        after_series.extend(self.reuse.encode(&mut record).unwrap_or_default());
        let evicted = self.evicted.iter().map(|page| page.hash()).fold(0, u64::wrapping_add);
        DigestInput { before_series, evicted, series, after_series }
    }

    fn hash_counters(&self, input: &mut Vec<u8>) {
        let counters = &self.counters;
        put_numbers(
            input,
            [
                counters.applied,
                u64::from(counters.next_ref),
                u64::from(counters.series),
                counters.newest_ms.cast_unsigned(),
                counters.dropped_before_ms.cast_unsigned(),
                counters.samples,
            ],
        );
        for (hour, window) in self.sealed.windows() {
            put_numbers(input, [i64::from(*hour).cast_unsigned(), window.late_chunks]);
        }
    }

    /// What is closed, and what has come late for that. Nothing where nothing was ever closed, as in older versions.
    fn hash_closed(&self, input: &mut Vec<u8>) {
        if self.closed == ClosedDays::default() {
            return;
        }
        let mut days = Vec::new();
        self.closed.encode(&mut days);
        put_bytes(input, &days);
        for (hour, sealed_at) in self.sealed.closed.latecomers() {
            put_numbers(input, [i64::from(hour).cast_unsigned(), sealed_at]);
        }
    }

    /// Which region the partition has, and which it gives away. What of others is still on disk is up to each
    /// replica.
    fn hash_ownership(&self, input: &mut Vec<u8>) {
        let ownership = &self.ownership;
        let (region, split) = ownership.encoded();
        let foreign_from = ownership.foreign_from_page.map_or(u64::MAX, u64::from);
        put_numbers(input, [ownership.epoch, ownership.split_entry(), foreign_from]);
        put_bytes(input, &region);
        put_bytes(input, &split);
    }

    /// Leaves out their slots, which each process assigns by itself.
    fn hash_exemplars(&self, input: &mut Vec<u8>) {
        input.extend(self.exemplars.limit().to_le_bytes());
        for (tenant, series, exemplar) in self.exemplars.iter() {
            let timestamp_ms = exemplar.timestamp_ms.cast_unsigned();
            let place = [u64::from(tenant.0), u64::from(series), timestamp_ms];
            put_numbers(input, place);
            input.extend(exemplar.value.to_le_bytes());
            put_bytes(input, &exemplar.labels);
        }
    }

    fn hash_metadata(&self, input: &mut Vec<u8>) {
        for ((tenant, name), family) in self.metadata.families() {
            put_numbers(input, [u64::from(tenant.0), u64::from(family.kind)]);
            for text in [&**name, &family.help, &family.unit] {
                put_bytes(input, text.as_bytes());
            }
        }
    }

    /// Nothing where there are none, as in older versions.
    fn hash_records(&self, input: &mut Vec<u8>) {
        for record in self.records.map().below("") {
            put_bytes(input, record.key.as_bytes());
            put_bytes(input, &record.value);
            put_numbers(input, [record.revision]);
        }
    }

    /// The digest together with the texts of all labels, for tests.
    pub(crate) fn digest_of_all(&mut self, store: &StoreView<'_>) -> Result<u64, StorageError> {
        let series = self.share_series(|_, _| true);
        let mut input = self.digest_input(series).hash().to_le_bytes().to_vec();
        for number in self.next_pages(0, u32::MAX).0 {
            let Some(page) = self.read_any_page(number, store)? else { continue };
            for (name, value) in
                page.refs(number).flat_map(|(_, at)| self.index.texts(page.pairs(at)))
            {
                put_bytes(&mut input, name.as_bytes());
                put_bytes(&mut input, value.as_bytes());
            }
        }
        Ok(xxh3_64(&input))
    }
}

/// The series of a page, and the samples of their open chunks.
pub(crate) fn hash_page(number: u32, page: &Page) -> u64 {
    let (mut hash, mut samples) = (Xxh3Default::new(), Samples::default());
    for (series, at) in page.refs(number) {
        let (known, open) = (page.series(at), page.open(at));
        update(
            &mut hash,
            [
                u64::from(series),
                known.fingerprint,
                i64::from(known.first_hour()).cast_unsigned(),
                open.last_ms().cast_unsigned(),
                open.last_bits(),
                open.samples() as u64,
            ],
        );
        hash.update(samples.of(open));
    }
    hash.digest()
}

/// The samples of one chunk after the other; buffers are kept.
#[derive(Debug, Default)]
struct Samples {
    chunk: Vec<u8>,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    bytes: Vec<[u8; 8]>,
}

impl Samples {
    fn of(&mut self, open: &XorChunk) -> &[u8] {
        let Self { chunk, timestamps_ms, values, bytes } = self;
        chunk.clear();
        open.write_to(chunk);
        timestamps_ms.clear();
        values.clear();
        // It has been written just now. If it could not be read, it would still differ from one that can.
        _ = xor::decode(chunk, timestamps_ms, values);
        bytes.clear();
        bytes.extend(timestamps_ms.iter().map(|t| t.to_le_bytes()));
        bytes.extend(values.iter().map(|value| value.to_le_bytes()));
        bytes.as_flattened()
    }
}

/// Hashes numbers in one piece, which is faster than one by one.
fn update<const N: usize>(hash: &mut Xxh3Default, numbers: [u64; N]) {
    let mut bytes = [[0; 8]; N];
    for (place, number) in bytes.iter_mut().zip(numbers) {
        *place = number.to_le_bytes();
    }
    hash.update(bytes.as_flattened());
}

fn put_numbers<const N: usize>(input: &mut Vec<u8>, numbers: [u64; N]) {
    input.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
}

fn put_bytes(input: &mut Vec<u8>, bytes: &[u8]) {
    put_numbers(input, [bytes.len() as u64]);
    input.extend_from_slice(bytes);
}
