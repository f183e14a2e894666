//! A record of the spill: some samples of one series, kind and day, in the encodings of the head.
//!
//! ```text
//!  length u32 │ crc32c u32 │ kind u8 │ origin u64 │ labels │ replica │ columns or chunks      each part behind its length
//! ```
//!
//! Only the process that has written a record reads it, so there is no version.

use std::io::{self, Read};
use std::sync::Arc;

use archive::raw::{DayBuffer, DaySamples};
use model::block::{BlockEncoder, BlockTimestamps, BlockValues};
use model::chunk::histogram::{self, Columns, HistogramChunk};
use model::{Histogram, Labels, Rollup, Tier};

use super::options::ReplicaSeries;

const HEADER_BYTES: usize = 8;

/// The origin of Varve's own samples. Units count from 1.
pub(super) const LIVE: u64 = 0;

/// What a record holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// Floats, or their rollups.
    Floats(Tier),
    Histograms,
    /// Exact rollups of floats.
    StoredFloats(Tier),
    /// Exact rollups of histograms.
    StoredHistograms(Tier),
    /// Estimated rollups of histograms.
    EstimatedHistograms(Tier),
}

/// A record as it was read.
#[derive(Debug)]
pub(super) struct SpillRecord {
    pub(super) series: ReplicaSeries,
    pub(super) kind: RecordKind,
    pub(super) origin: u64,
    /// All of it, with the header.
    pub(super) bytes: Vec<u8>,
    samples_at: usize,
}

/// A value that can be spilled.
pub(super) trait SpillValue: Clone {
    /// Appends at least one sample.
    fn encode(samples: DaySamples<'_, Self>, encoder: &mut BlockEncoder, out: &mut Vec<u8>);

    /// Fills an empty buffer.
    fn decode(bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()>;
}

/// Appends a record, whose samples `encode` writes.
pub(super) fn put_record(
    out: &mut Vec<u8>,
    series: &ReplicaSeries,
    kind: RecordKind,
    origin: u64,
    encode: impl FnOnce(&mut Vec<u8>),
) {
    let start = out.len();
    put_part(out, |out| {
        out.extend([0; 4]);
        out.push(match kind {
            RecordKind::Floats(tier) => tier as u8,
            RecordKind::Histograms => 0x10,
            RecordKind::StoredFloats(tier) => 0x20 | tier as u8,
            RecordKind::StoredHistograms(tier) => 0x30 | tier as u8,
            RecordKind::EstimatedHistograms(tier) => 0x40 | tier as u8,
        });
        out.extend(origin.to_le_bytes());
        put_part(out, |out| out.extend_from_slice(series.labels.encoded()));
        put_part(out, |out| out.extend_from_slice(series.replica.encoded()));
        encode(out);
    });
    let checksum = crc32c::crc32c(&out[start + HEADER_BYTES..]);
    out[start + 4..start + HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
}

impl SpillRecord {
    /// Reads the next record of `input`, which has `bytes_max` left.
    pub(super) fn read(input: &mut impl Read, bytes_max: u64) -> io::Result<Self> {
        let mut prefix = [0; 4];
        input.read_exact(&mut prefix)?;
        let length = u32::from_le_bytes(prefix) as usize + prefix.len();
        if length as u64 > bytes_max {
            return Err(corrupt());
        }
        let mut bytes = vec![0; length];
        bytes[..4].copy_from_slice(&prefix);
        input.read_exact(&mut bytes[4..])?;
        Self::parse(bytes).ok_or_else(corrupt)
    }

    fn parse(bytes: Vec<u8>) -> Option<Self> {
        let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
        (header[4..] == crc32c::crc32c(body).to_le_bytes()).then_some(())?;
        let (kind, rest) = body.split_first()?;
        let tier = *Tier::ALL.get(usize::from(kind & 0xf))?;
        let kind = match kind >> 4 {
            0 => RecordKind::Floats(tier),
            1 => RecordKind::Histograms,
            2 => RecordKind::StoredFloats(tier),
            3 => RecordKind::StoredHistograms(tier),
            _ => RecordKind::EstimatedHistograms(tier),
        };
        let (origin, mut rest) = rest.split_first_chunk()?;
        let labels = Labels::from_encoded(take_part(&mut rest)?).ok()?;
        let replica = Labels::from_encoded(take_part(&mut rest)?).ok()?;
        Some(Self {
            series: ReplicaSeries { labels, replica },
            kind,
            origin: u64::from_le_bytes(*origin),
            samples_at: bytes.len() - rest.len(),
            bytes,
        })
    }

    /// Appends the samples to `out`.
    pub(super) fn decode<V: SpillValue>(&self, out: &mut DayBuffer<V>) -> io::Result<()> {
        let bytes = &self.bytes[self.samples_at..];
        if out.values.is_empty() {
            return V::decode(bytes, out).ok_or_else(corrupt);
        }
        let mut more = DayBuffer::default();
        V::decode(bytes, &mut more).ok_or_else(corrupt)?;
        out.append(more.samples());
        Ok(())
    }
}

fn corrupt() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a temporary file is corrupt")
}

pub(super) fn put_part(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([0; 4]);
    put(out);
    let length = u32::try_from(out.len() - start - 4).expect("the sink limits a record's samples");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

pub(super) fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    Some(part)
}

fn take_integers(bytes: &mut &[u8], out: &mut Vec<i64>) -> Option<usize> {
    let integers = BlockTimestamps::parse(0, take_part(bytes)?).ok()?;
    integers.decode(0..integers.count(), out).ok()?;
    Some(integers.count())
}

fn take_floats(bytes: &mut &[u8], count: usize, out: &mut Vec<f64>) -> Option<()> {
    BlockValues::parse(take_part(bytes)?, count).ok()?.decode(0..count, out).ok()
}

impl SpillValue for f64 {
    fn encode(samples: DaySamples<'_, Self>, encoder: &mut BlockEncoder, out: &mut Vec<u8>) {
        put_part(out, |out| encoder.put_timestamps(0, samples.timestamps_ms, out));
        put_part(out, |out| encoder.put_values(samples.values, out));
        if !samples.starts_ms.is_empty() {
            put_part(out, |out| encoder.put_timestamps(0, samples.starts_ms, out));
        }
    }

    fn decode(mut bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()> {
        let count = take_integers(&mut bytes, &mut out.timestamps_ms)?;
        take_floats(&mut bytes, count, &mut out.values)?;
        if !bytes.is_empty() {
            take_integers(&mut bytes, &mut out.starts_ms)?;
        }
        Some(())
    }
}

impl SpillValue for Rollup {
    fn encode(samples: DaySamples<'_, Self>, encoder: &mut BlockEncoder, out: &mut Vec<u8>) {
        put_part(out, |out| encoder.put_timestamps(0, samples.timestamps_ms, out));
        for column in 0..6 {
            let (integers, floats): (Vec<i64>, Vec<f64>) = (samples.values.iter())
                .map(|it| {
                    let [count, resets, changes] =
                        [it.count, it.resets, it.changes].map(u64::cast_signed);
                    (
                        [count, resets, changes, it.first_ms, it.last_ms, it.is_stale.into()]
                            [column],
                        [it.first, it.last, it.sum, it.min, it.max, it.corrections][column],
                    )
                })
                .unzip();
            put_part(out, |out| encoder.put_timestamps(0, &integers, out));
            put_part(out, |out| encoder.put_values(&floats, out));
        }
    }

    fn decode(mut bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()> {
        let rows = take_integers(&mut bytes, &mut out.timestamps_ms)?;
        let (mut integers, mut floats) = (Vec::new(), Vec::new());
        for _ in 0..6 {
            take_integers(&mut bytes, &mut integers).filter(|count| *count == rows)?;
            take_floats(&mut bytes, rows, &mut floats)?;
        }
        out.values.extend((0..rows).map(|row| {
            let [count, resets, changes, first_ms, last_ms, stale] =
                std::array::from_fn(|column| integers[column * rows + row]);
            let [first, last, sum, min, max, corrections] =
                std::array::from_fn(|column| floats[column * rows + row]);
            let [count, resets, changes] = [count, resets, changes].map(i64::cast_unsigned);
            let is_stale = stale != 0;
            Self {
                count,
                first_ms,
                last_ms,
                first,
                last,
                sum,
                min,
                max,
                corrections,
                resets,
                changes,
                is_stale,
            }
        }));
        Some(())
    }
}

impl SpillValue for Arc<Histogram> {
    fn encode(samples: DaySamples<'_, Self>, _: &mut BlockEncoder, out: &mut Vec<u8>) {
        let mut chunk = HistogramChunk::default();
        for (at, (t, value)) in samples.timestamps_ms.iter().zip(samples.values).enumerate() {
            let start_ms = samples.starts_ms.get(at).copied().filter(|start_ms| *start_ms != 0);
            chunk.append(*t, start_ms, Some(value)).expect("the sink has validated it");
            if chunk.samples() == histogram::SAMPLES_MAX || at + 1 == samples.values.len() {
                put_part(out, |out| out.extend_from_slice(std::mem::take(&mut chunk).bytes()));
            }
        }
    }

    fn decode(mut bytes: &[u8], out: &mut DayBuffer<Self>) -> Option<()> {
        let mut columns = Columns::default();
        while !bytes.is_empty() {
            histogram::decode(take_part(&mut bytes)?, &mut columns).ok()?;
        }
        out.values.extend((0..columns.len()).map(|at| {
            let mut value = Histogram::default();
            columns.get(at, &mut value);
            Self::new(value)
        }));
        if columns.starts_ms.iter().any(Option::is_some) {
            out.starts_ms.extend(columns.starts_ms.iter().map(|it| it.unwrap_or_default()));
        }
        out.timestamps_ms = columns.timestamps_ms;
        Some(())
    }
}
