//! Decoded timestamps, kept for other series that have the same.
//!
//! The series of a target share their timestamps, but a scan alternates between targets. An entry is used only for the
//! very bytes that it was decoded from, so it is never stale, and may serve any scan.

use std::ops::Range;

use hashbrown::HashMap;
use model::block::BlockTimestamps;
use model::chunk::xor::ChunkParts;
use model::{TimeRange, TimestampMs};
use promql::fragment::NeededWindows;
use promql::source::capacity_bytes;

/// The size at which all entries are dropped: a day of 40 targets that are scraped every 30 seconds.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// So many entries fit whatever their size: the blocks of one series for more than five days.
const KEPT_ENTRIES_MIN: usize = 64;

/// The timestamps of recent blocks, and of recent chunks whose values are constant.
#[derive(Debug, Default)]
pub(super) struct TimestampCache {
    /// By first timestamp and encoded length, which nearly always tell targets apart.
    entries: HashMap<(TimestampMs, usize), Entry>,
    /// How many entries the buffers hold, including replaced ones.
    added: usize,
    encoded: Vec<u8>,
    timestamps_ms: Vec<TimestampMs>,
    positions: Vec<u32>,
}

/// The needed samples of a block.
#[derive(Debug)]
pub(super) struct NeededSamples<'a> {
    pub(super) timestamps_ms: &'a [TimestampMs],
    /// The positions of those in the range.
    pub(super) in_range: Range<usize>,
    /// The positions of those that the windows need, if there are windows.
    pub(super) in_windows: &'a [u32],
}

#[derive(Debug)]
struct Entry {
    origin: Origin,
    encoded: Range<usize>,
    decoded: Decoded,
}

/// What determines an entry, beside its first timestamp and its bytes.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Block { range: TimeRange, windows: Option<NeededWindows> },
    ConstantChunk { samples: usize },
}

/// Where the parts of [`NeededSamples`] are in the buffers.
#[derive(Debug, Clone)]
struct Decoded {
    timestamps: Range<usize>,
    in_range: Range<usize>,
    in_windows: Range<usize>,
}

impl TimestampCache {
    /// The samples in `range` that `windows` need, of the block whose `timestamps` were parsed from `encoded`. `None` when
    /// it is damaged.
    #[inline]
    pub(super) fn of_block(
        &mut self,
        timestamps: &BlockTimestamps<'_>,
        encoded: &[u8],
        range: TimeRange,
        windows: Option<NeededWindows>,
    ) -> Option<NeededSamples<'_>> {
        let (first_ms, origin) = (timestamps.first_ms(), Origin::Block { range, windows });
        let decoded = if let Some(decoded) = self.get(first_ms, encoded, &origin) {
            decoded.clone()
        } else {
            self.make_room();
            let decoded = self.select(timestamps, range, windows)?;
            self.insert(first_ms, encoded, origin, decoded.clone());
            decoded
        };
        Some(NeededSamples {
            timestamps_ms: &self.timestamps_ms[decoded.timestamps],
            in_range: decoded.in_range,
            in_windows: &self.positions[decoded.in_windows],
        })
    }

    /// The timestamps of a chunk, if it is known to have only its first value.
    #[inline]
    pub(super) fn of_constant(&self, chunk: &ChunkParts<'_>) -> Option<&[TimestampMs]> {
        let origin = Origin::ConstantChunk { samples: chunk.samples };
        let decoded = self.get(chunk.first_ms, chunk.differences, &origin)?;
        Some(&self.timestamps_ms[decoded.timestamps.clone()])
    }

    /// Keeps the timestamps of a decoded chunk, if its values are constant.
    #[inline]
    pub(super) fn offer(
        &mut self,
        chunk: &ChunkParts<'_>,
        timestamps_ms: &[TimestampMs],
        values: &[f64],
    ) {
        if values.iter().rev().any(|value| value.to_bits() != chunk.first_value.to_bits()) {
            return;
        }
        self.make_room();
        let start = self.timestamps_ms.len();
        self.timestamps_ms.extend_from_slice(timestamps_ms);
        let timestamps = start..self.timestamps_ms.len();
        let decoded = Decoded { timestamps, in_range: 0..0, in_windows: 0..0 };
        let origin = Origin::ConstantChunk { samples: chunk.samples };
        self.insert(chunk.first_ms, chunk.differences, origin, decoded);
    }

    /// About how much memory the buffers take.
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>()
            + capacity_bytes(&self.encoded)
            + capacity_bytes(&self.timestamps_ms)
            + capacity_bytes(&self.positions)
    }

    #[inline]
    fn get(&self, first_ms: TimestampMs, encoded: &[u8], origin: &Origin) -> Option<&Decoded> {
        let entry = self.entries.get(&(first_ms, encoded.len()))?;
        let is_same = entry.origin == *origin && self.encoded[entry.encoded.clone()] == *encoded;
        is_same.then_some(&entry.decoded)
    }

    fn insert(&mut self, first_ms: TimestampMs, bytes: &[u8], origin: Origin, decoded: Decoded) {
        let start = self.encoded.len();
        self.encoded.extend_from_slice(bytes);
        let encoded = start..self.encoded.len();
        self.entries.insert((first_ms, bytes.len()), Entry { origin, encoded, decoded });
        self.added += 1;
    }

    fn make_room(&mut self) {
        let bytes = self.added * size_of::<Entry>()
            + self.encoded.len()
            + size_of_val(self.timestamps_ms.as_slice())
            + size_of_val(self.positions.as_slice());
        if bytes >= KEPT_BYTES_MAX && self.added >= KEPT_ENTRIES_MIN {
            self.entries.clear();
            self.added = 0;
            self.encoded.clear();
            self.timestamps_ms.clear();
            self.positions.clear();
        }
    }

    /// Appends the needed timestamps of a block to the buffers.
    fn select(
        &mut self,
        timestamps: &BlockTimestamps<'_>,
        range: TimeRange,
        windows: Option<NeededWindows>,
    ) -> Option<Decoded> {
        let (base, positions_base) = (self.timestamps_ms.len(), self.positions.len());
        timestamps.decode(0..timestamps.count(), &mut self.timestamps_ms).ok()?;
        let all = &mut self.timestamps_ms[base..];
        let start = all.iter().take_while(|t| **t < range.start_ms).count();
        let end = all.len() - all[start..].iter().rev().take_while(|t| **t > range.end_ms).count();
        let mut needed = base + start..base + end;
        if let Some(windows) = windows {
            windows.put_positions(&all[start..end], &mut self.positions);
            let start = u32::try_from(start).ok()?;
            for (i, position) in self.positions[positions_base..].iter_mut().enumerate() {
                *position += start;
                all[i] = all[*position as usize];
            }
            needed = base..base + self.positions.len() - positions_base;
        }
        self.timestamps_ms.truncate(needed.end);
        let in_windows = positions_base..self.positions.len();
        Some(Decoded { timestamps: needed, in_range: start..end, in_windows })
    }
}

#[cfg(test)]
mod tests {
    use model::block::BlockEncoder;
    use model::chunk::XorChunk;
    use promql::source::SampleBlock;
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;
    use crate::sealed_chunks::ChunkContent;
    use crate::select::decode::{Decoder, EncodedChunk};

    fn scrapes(delays_ms: &[i64]) -> Vec<TimestampMs> {
        delays_ms.iter().zip(0_i64..).map(|(delay_ms, i)| 10 * i + delay_ms).collect()
    }

    fn needed(cache: &mut TimestampCache, all: &[TimestampMs], range: TimeRange) -> Vec<i64> {
        let mut encoded = Vec::new();
        BlockEncoder::default().put_timestamps(0, all, &mut encoded);
        let timestamps = BlockTimestamps::parse(0, &encoded).unwrap();
        let needed = cache.of_block(&timestamps, &encoded, range, None).unwrap();
        assert_eq!(needed.timestamps_ms, &all[needed.in_range.clone()]);
        needed.timestamps_ms.to_vec()
    }

    #[test]
    fn alternating_targets_are_decoded_once_and_memory_is_bounded() {
        let mut cache = TimestampCache::default();
        for target in [1, 2, 1, 2] {
            needed(&mut cache, &scrapes(&[target, 0, 5]), TimeRange::ALL);
        }
        assert_eq!(cache.added, 2);
        for target in 0..3_000 {
            let all = scrapes(&[target; 240]);
            assert_eq!(needed(&mut cache, &all, TimeRange::ALL), all);
        }
        assert!(cache.bytes() < 3 * KEPT_BYTES_MAX);
    }

    proptest! {
        #[test]
        fn a_block_has_its_own_timestamps_whatever_came_before(
            blocks in prop::collection::vec((prop::collection::vec(0..2_i64, 3..6), 0..2_i64), 1..60),
        ) {
            let mut cache = TimestampCache::default();
            for (delays_ms, skipped) in blocks {
                let (mut all, range) = (scrapes(&delays_ms), TimeRange::new(skipped * 10, 30));
                let found = needed(&mut cache, &all, range);
                all.retain(|t| range.contains(*t));
                prop_assert_eq!(found, all);
            }
        }

        #[test]
        fn a_chunk_has_its_own_samples_whatever_came_before(
            chunks in prop::collection::vec(
                (prop::collection::vec(0..2_i64, 1..5), 0..3_u32, 0..6_usize, 0..25_i64),
                1..100,
            ),
        ) {
            let (mut decoder, mut block) = (Decoder::default(), SampleBlock::default());
            let (mut expected_ms, mut expected) = (Vec::new(), Vec::new());
            for (delays_ms, first_value, changed, start_ms) in chunks {
                let (mut chunk, mut bytes) = (XorChunk::default(), Vec::new());
                for (i, t) in scrapes(&delays_ms).into_iter().enumerate() {
                    let value = f64::from(first_value + u32::from(i == changed));
                    chunk.append(t, value);
                    if (start_ms..=25).contains(&t) {
                        expected_ms.push(t);
                        expected.push(value);
                    }
                }
                chunk.write_to(&mut bytes);
                let (first_ms, content) = (delays_ms[0], ChunkContent::Floats);
                let encoded = EncodedChunk { first_ms, is_late: false, content, bytes: &bytes };
                decoder.begin(start_ms..=25, &block);
                decoder.add(&encoded, &mut block).unwrap();
                decoder.finish(&mut block);
            }
            prop_assert_eq!(block.timestamps_ms, expected_ms);
            prop_assert_eq!(block.values, expected);
        }
    }
}
