//! The floats of a response. They are kept as [blocks](model::block), which are much smaller than XOR chunks, and faster
//! to decode.

use model::TimestampMs;
use model::block::{BlockEncoder, BlockTimestamps, BlockValues, DamagedBlock};

/// Marks a block among chunks. No chunk of Prometheus has this encoding.
pub(super) const BLOCK_ENCODING: u8 = 0;

/// A block is written once it has this many samples. Its header is negligible by then.
const BLOCK_SAMPLES: usize = 1 << 10;

/// Collects the floats of a series until they fill a block.
#[derive(Debug, Default)]
pub(super) struct FloatBuffer {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    encoder: BlockEncoder,
    block: Vec<u8>,
}

impl FloatBuffer {
    pub(super) fn extend(&mut self, timestamps_ms: &[TimestampMs], values: &[f64]) {
        self.timestamps_ms.extend_from_slice(timestamps_ms);
        self.values.extend_from_slice(values);
    }

    pub(super) const fn is_full(&self) -> bool {
        self.values.len() >= BLOCK_SAMPLES
    }

    /// Removes the samples, if there are any. Returns their timestamps, their values, and the length of the timestamps.
    pub(super) fn take_block(&mut self) -> Option<&[u8]> {
        if self.values.is_empty() {
            return None;
        }
        self.block.clear();
        self.encoder.put_timestamps(0, &self.timestamps_ms, &mut self.block);
        let timestamp_bytes = self.block.len();
        self.encoder.put_values(&self.values, &mut self.block);
        self.block.extend(timestamp_bytes.to_ne_bytes());
        self.timestamps_ms.clear();
        self.values.clear();
        Some(&self.block)
    }
}

/// Appends the samples of a block from [`FloatBuffer::take_block`].
pub(super) fn decode(block: &[u8], timestamps_ms: &mut Vec<TimestampMs>, values: &mut Vec<f64>) {
    let mut decode = || {
        let (columns, timestamp_bytes) = block.split_last_chunk().ok_or(DamagedBlock)?;
        let columns = columns.split_at(usize::from_ne_bytes(*timestamp_bytes));
        let timestamps = BlockTimestamps::parse(0, columns.0)?;
        timestamps.decode(0..timestamps.count(), timestamps_ms)?;
        BlockValues::parse(columns.1, timestamps.count())?.decode(0..timestamps.count(), values)
    };
    decode().expect("the block was encoded by this process");
}
