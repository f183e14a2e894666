//! The memory of open chunks: how large they will become, and which pages to seal when memory is short.

use model::TimestampMs;
use model::chunk::XorChunk;
use model::chunk::xor::SAMPLES_MAX;
use model::sample::STALE_NAN_BITS;

use crate::dirty_pages::{PAGE_LEN, refs_of};
use crate::head::Head;
use crate::histograms::{OPEN_BYTES, SeriesHistograms};
use crate::pages::Page;
use crate::sealed_chunks::WINDOW_MS;
use crate::state::State;

/// The size of a chunk with fewer samples does not show how it will grow, because its first sample is not compressed.
const MEASURED_SAMPLES_MIN: usize = 4;
/// A histogram chunk needs more samples, because its first one also has the layout of the buckets.
const MEASURED_HISTOGRAMS_MIN: usize = 16;
/// The first timestamp and value of a float chunk, and its first interval.
const FIRST_FLOAT_BITS: usize = 128;
/// A series whose newest sample is this much older than the partition's has ended.
const ENDED_MS: i64 = 3_600_000;
/// Sealing a page with less per series would write more for the chunks' headers than it frees.
const SEALED_BYTES_MIN: u64 = 32;

/// The open chunks of some series, by their kind.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct OpenChunks {
    /// The chunks of float samples.
    pub floats: ChunkSizes,
    /// The chunks of native histograms.
    pub histograms: ChunkSizes,
}

/// The open chunks of one kind, of the series that have not ended.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ChunkSizes {
    /// The current size of all chunks.
    pub bytes: u64,
    /// The number of chunks that have enough samples to show how they grow.
    pub measured: u64,
    /// The size of the measured chunks when they are full.
    pub full_bytes: u64,
    /// The number of the other chunks.
    pub young: u64,
}

impl ChunkSizes {
    /// Adds a chunk that stands for `count` others.
    const fn add(&mut self, count: u64, bytes: usize, full_bytes: Option<usize>) {
        self.bytes += count * bytes as u64;
        match full_bytes {
            Some(full_bytes) => {
                self.measured += count;
                self.full_bytes += count * full_bytes as u64;
            }
            None => self.young += count,
        }
    }
}

impl Head {
    /// Estimates the open chunks of all series in memory from about `pages` of their pages.
    #[must_use]
    pub fn open_chunks(&self, pages: usize) -> OpenChunks {
        let state = self.read();
        let in_memory = state.counters.series.saturating_sub(state.evicted.series());
        let stride = (in_memory.div_ceil(PAGE_LEN) as usize / pages.max(1)).max(1);
        let ended_before_ms = state.counters.newest_ms.saturating_sub(ENDED_MS);
        let mut chunks = OpenChunks::default();
        for (number, page) in state.pages.iter().skip(stride / 2).step_by(stride) {
            for (series, at) in page.refs(number) {
                let open = page.open(at);
                if open.last_ms() < ended_before_ms {
                    continue;
                }
                if !open.newest_is_float() {
                    let own = state.histograms.of(series);
                    let bytes = own.map_or(0, |own| own.open_chunk().bytes().len());
                    let full_bytes = own.and_then(|own| full_histograms(own, open.last_ms()));
                    chunks.histograms.add(stride as u64, bytes, full_bytes);
                } else if open.last_bits() != STALE_NAN_BITS {
                    chunks.floats.add(stride as u64, open.buffer_bytes(), full_floats(open));
                }
            }
        }
        chunks
    }

    /// The fullest pages, each with the bytes that sealing it frees. Together they have a quarter of what is worth sealing.
    #[must_use]
    pub fn fullest_pages(&self) -> Vec<(u32, u64)> {
        let state = self.read();
        let mut pages: Vec<(u32, u64)> = Vec::new();
        for (number, page) in state.pages.iter() {
            let bytes = state.open_bytes(number, page);
            if bytes >= SEALED_BYTES_MIN * u64::from(page.len()) {
                pages.push((number, bytes));
            }
        }
        drop(state);
        pages.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        let mut wanted_bytes = pages.iter().map(|(_, bytes)| bytes).sum::<u64>().div_ceil(4);
        pages.retain(|(_, bytes)| {
            let is_wanted = wanted_bytes > 0;
            wanted_bytes = wanted_bytes.saturating_sub(*bytes);
            is_wanted
        });
        pages
    }
}

impl State {
    /// The memory that sealing a page frees for longer than until the next sample.
    fn open_bytes(&self, number: u32, page: &Page) -> u64 {
        let floats =
            page.open_chunks().iter().filter(|chunk| chunk.samples() >= MEASURED_SAMPLES_MIN);
        let floats = floats.map(XorChunk::buffer_bytes);
        let late = self.late.range(refs_of(number)).map(|(_, samples)| size_of_val(samples));
        let histograms = self.histograms.range(refs_of(number)).map(|(_, it)| it.open_chunk());
        let histograms = histograms.filter(|chunk| chunk.samples() >= MEASURED_SAMPLES_MIN);
        floats.chain(late).chain(histograms.map(|chunk| chunk.bytes().len())).sum::<usize>() as u64
    }
}

/// The size of a chunk's buffer just before it is sealed, if it goes on as it has begun.
fn full_floats(open: &XorChunk) -> Option<usize> {
    let state = (open.samples() >= MEASURED_SAMPLES_MIN).then(|| open.state())?;
    let samples = full_samples(state.delta_ms);
    let later_bits = usize::from(state.body_bits).saturating_sub(FIRST_FLOAT_BITS);
    let bits = FIRST_FLOAT_BITS + later_bits * samples / open.samples();
    // A buffer grows by half, so on average it is a fifth larger than its content.
    Some(open.buffer_bytes().max(bits / 8 * 6 / 5))
}

/// The size of the full histogram chunk of a series whose newest sample is at `last_ms`.
fn full_histograms(series: &SeriesHistograms, last_ms: TimestampMs) -> Option<usize> {
    let open = series.open_chunk();
    let samples = Some(open.samples()).filter(|samples| *samples >= MEASURED_HISTOGRAMS_MIN)?;
    let interval_ms = series.open_for_ms(last_ms) / (samples as u64 - 1);
    let bytes = open.bytes().len();
    Some((bytes * full_samples(interval_ms) / samples).min(OPEN_BYTES).max(bytes))
}

/// The number of samples at which a chunk is sealed, because it is full or its window ends.
fn full_samples(interval_ms: u64) -> usize {
    let per_window = WINDOW_MS.unsigned_abs() / interval_ms.max(1);
    usize::try_from(per_window).unwrap_or(usize::MAX).min(SAMPLES_MAX)
}

#[cfg(test)]
mod tests {
    use model::Labels;

    use super::*;
    use crate::command::encode_seal_pages;
    use crate::testing::{BASE_MS, TestHead, labels};

    /// Sends the samples `ticks` of four pages of series. The first page has noisy values, and the others constant ones.
    fn send(rig: &mut TestHead, ticks: std::ops::Range<u64>) {
        let series = |id: u64| -> Labels { labels(&[("__name__", "m"), ("id", &id.to_string())]) };
        for tick in ticks {
            let noise = |id: u64| xxhash_rust::xxh3::xxh3_64(&(id << 8 | tick).to_le_bytes()) >> 2;
            let at_ms = BASE_MS + 15_000 * tick.cast_signed();
            let sample = |id| (series(id), at_ms, if id < 256 { noise(id) } else { 1 });
            rig.write(&(0..1_024).map(sample).collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_first_samples_predict_the_size_of_full_chunks() {
        let mut rig = TestHead::new();
        send(&mut rig, 0..1);
        let young = ChunkSizes { young: 1_024, ..ChunkSizes::default() };
        assert_eq!(rig.head.open_chunks(4), OpenChunks { floats: young, ..OpenChunks::default() });
        assert_eq!(rig.head.open_chunks(2).floats, young, "a page stands for two");
        send(&mut rig, 1..10);
        let predicted = rig.head.open_chunks(4).floats.full_bytes;
        send(&mut rig, 10..119);
        let full = rig.head.open_chunks(4).floats.bytes;
        assert!(predicted.abs_diff(full) < full / 5, "{predicted} {full}");
    }

    #[test]
    fn only_pages_that_are_worth_it_are_sealed_and_the_fullest_first() {
        let mut rig = TestHead::new();
        let numbers = |rig: &TestHead| -> Vec<u32> {
            rig.head.fullest_pages().into_iter().map(|(number, _)| number).collect()
        };
        send(&mut rig, 0..2);
        assert_eq!(numbers(&rig), [0_u32; 0]);
        send(&mut rig, 2..100);
        assert_eq!(numbers(&rig), [0]);
        rig.apply(encode_seal_pages(&[0]));
        assert_eq!(numbers(&rig), [1]);
    }
}
