//! A hash of a head's logical state, by which replicas find out that one of them differs.
//!
//! It covers what commands decide: series with their refs and fingerprints, samples of open chunks, late samples,
//! histograms, starts, exemplars, metadata, records, counters, the partition's region, and which windows there are. It leaves
//! out what a process decides for itself: the numbers of symbols and pairs, whether a sealed chunk has reached the
//! store yet, and how samples are encoded, which another version may do better. The sealed chunks themselves have
//! checksums of their own.
//!
//! A command of the log asks for it, so that each replica takes it at the same entry. It walks everything, on a
//! thread of its own, while reads go on and the partition's next entries wait: by estimate 0.6 µs a series, so 150 ms
//! for a quarter of a million (the bench `head` has it beside the checkpoint, which costs more and comes every
//! minute). A hash that is kept along with each sample would cost every write something, and would not notice what
//! changes without one. Only an evicted page keeps its hash, and is not read.

use std::collections::BTreeSet;

use model::TimestampMs;
use model::chunk::{XorChunk, xor};
use model::closed_days::ClosedDays;
use model::storage::StorageError;
use xxhash_rust::xxh3::Xxh3Default;

use crate::pages::Page;
use crate::record::RecordWriter;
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

impl State {
    /// Equal for equal logical states.
    pub(crate) fn digest(&self) -> u64 {
        let mut hash = Xxh3Default::new();
        self.hash_counters(&mut hash);
        self.hash_ownership(&mut hash);
        self.hash_closed(&mut hash);
        let in_memory = self.pages.iter().map(|(number, page)| hash_page(number, page));
        let pages = in_memory.chain(self.evicted.iter().map(|page| page.hash()));
        // A sum, so that it does not matter which of them are evicted.
        update(&mut hash, [pages.fold(0, u64::wrapping_add)]);
        for (series, late) in self.late.range(0..u32::MAX) {
            update(&mut hash, [u64::from(series), late.len() as u64]);
            for sample in late {
                update(&mut hash, [sample.t.cast_unsigned(), sample.bits]);
            }
        }
        self.hash_side_records(&mut hash);
        self.hash_metadata(&mut hash);
        self.hash_records(&mut hash);
        hash.update(&self.forwarding_digest());
        hash.update(self.deletes.encode(&mut RecordWriter::default()).unwrap_or_default());
        hash.update(self.reuse.encode(&mut RecordWriter::default()).unwrap_or_default());
        hash.digest()
    }

    fn hash_counters(&self, hash: &mut Xxh3Default) {
        let counters = &self.counters;
        update(
            hash,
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
            update(hash, [i64::from(*hour).cast_unsigned(), window.late_chunks]);
        }
    }

    /// What is closed, and what has come late for that. Nothing where nothing was ever closed, as in older versions.
    fn hash_closed(&self, hash: &mut Xxh3Default) {
        if self.closed == ClosedDays::default() {
            return;
        }
        let mut days = Vec::new();
        self.closed.encode(&mut days);
        put_bytes(hash, &days);
        for (hour, sealed_at) in self.sealed.closed.latecomers() {
            update(hash, [i64::from(hour).cast_unsigned(), sealed_at]);
        }
    }

    /// Which region the partition has, and which it gives away. What of others is still on disk is up to each
    /// replica.
    fn hash_ownership(&self, hash: &mut Xxh3Default) {
        let ownership = &self.ownership;
        let (region, split) = ownership.encoded();
        let foreign_from = ownership.foreign_from_page.map_or(u64::MAX, u64::from);
        update(hash, [ownership.epoch, ownership.split_entry(), foreign_from]);
        put_bytes(hash, &region);
        put_bytes(hash, &split);
    }

    /// Histograms and starts as checkpoints write them, and exemplars, whose slots each process gives by
    /// itself.
    fn hash_side_records(&self, hash: &mut Xxh3Default) {
        let histograms = self.histograms.range(0..u32::MAX).map(|(series, _)| series);
        let starts = self.starts.range(0..u32::MAX).map(|(series, _)| series);
        let mut record = RecordWriter::default();
        for series in histograms.chain(starts).collect::<BTreeSet<u32>>() {
            record.start();
            self.put_side_record(series, &mut record);
            hash.update(record.finish());
        }
        hash.update(&self.exemplars.limit().to_le_bytes());
        for (tenant, series, exemplar) in self.exemplars.iter() {
            let timestamp_ms = exemplar.timestamp_ms.cast_unsigned();
            let place = [u64::from(tenant.0), u64::from(series), timestamp_ms];
            update(hash, place);
            hash.update(&exemplar.value.to_le_bytes());
            put_bytes(hash, &exemplar.labels);
        }
    }

    fn hash_metadata(&self, hash: &mut Xxh3Default) {
        for ((tenant, name), family) in self.metadata.families() {
            update(hash, [u64::from(tenant.0), u64::from(family.kind)]);
            for text in [&**name, &family.help, &family.unit] {
                put_bytes(hash, text.as_bytes());
            }
        }
    }

    /// Nothing where there are none, as in older versions.
    fn hash_records(&self, hash: &mut Xxh3Default) {
        for record in self.records.map().below("") {
            put_bytes(hash, record.key.as_bytes());
            put_bytes(hash, &record.value);
            update(hash, [record.revision]);
        }
    }

    /// As [`State::digest`], with the labels' texts: for tests, which may take their time.
    pub(crate) fn digest_of_all(&self, store: &StoreView<'_>) -> Result<u64, StorageError> {
        let mut hash = Xxh3Default::new();
        update(&mut hash, [self.digest()]);
        for number in self.next_pages(0, u32::MAX).0 {
            let Some(page) = self.read_any_page(number, store)? else { continue };
            for (name, value) in
                page.refs(number).flat_map(|(_, at)| self.index.texts(page.pairs(at)))
            {
                put_bytes(&mut hash, name.as_bytes());
                put_bytes(&mut hash, value.as_bytes());
            }
        }
        Ok(hash.digest())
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

fn put_bytes(hash: &mut Xxh3Default, bytes: &[u8]) {
    hash.update(&(bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}
