//! Decodes chunks of raw samples, in any encoding, into reusable columns.

use model::chunk::prometheus::{ChunkDecodeError, Encoding, decode_histograms, decode_xor2};
use model::chunk::xor;
use model::histogram::ResetHint;
use model::{Histogram, TimestampMs};

use crate::FormatProblem;

/// The samples of some chunks of one series.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct ChunkSamples {
    /// The timestamps of `values`.
    pub timestamps_ms: Vec<TimestampMs>,
    /// Floats, including staleness markers.
    pub values: Vec<f64>,
    /// Their start timestamps, 0 where unknown; empty if none is known.
    pub starts_ms: Vec<TimestampMs>,
    /// The timestamps of `histograms`.
    pub histogram_timestamps_ms: Vec<TimestampMs>,
    /// Native histograms, which have not been validated.
    pub histograms: Vec<Histogram>,
}

impl ChunkSamples {
    /// Appends the samples of a chunk. Blocks and remote read have the same numbers for encodings.
    ///
    /// # Errors
    /// When the chunk is invalid, or its encoding is not supported. Nothing is appended then.
    pub fn decode(&mut self, encoding: u8, chunk: &[u8]) -> Result<(), FormatProblem> {
        let (times, histograms) = (&mut self.histogram_timestamps_ms, &mut self.histograms);
        match encoding {
            1 => {
                xor::decode(chunk, &mut self.timestamps_ms, &mut self.values)
                    .map_err(|_| ChunkDecodeError::Truncated)?;
            }
            2 => decode_histograms(Encoding::Histogram, chunk, times, histograms)?,
            3 => decode_histograms(Encoding::FloatHistogram, chunk, times, histograms)?,
            4 => self.decode_xor2(chunk)?,
            _ => return Err(FormatProblem::Encoding(encoding)),
        }
        if !self.starts_ms.is_empty() {
            self.starts_ms.resize(self.values.len(), 0);
        }
        Ok(())
    }

    fn decode_xor2(&mut self, chunk: &[u8]) -> Result<(), ChunkDecodeError> {
        let (samples, starts) = (self.values.len(), self.starts_ms.len());
        let result = decode_xor2(chunk, |t, value, start_ms| {
            if start_ms != 0 {
                self.starts_ms.resize(self.values.len(), 0);
                self.starts_ms.push(start_ms);
            }
            self.timestamps_ms.push(t);
            self.values.push(value);
        });
        if result.is_err() {
            self.timestamps_ms.truncate(samples);
            self.values.truncate(samples);
            self.starts_ms.truncate(starts);
        }
        result
    }

    /// Sorts the floats and the histograms by time. Of equal timestamps, the one that was decoded first remains.
    pub fn sort(&mut self) {
        self.select(|times| {
            (!times.is_sorted_by(|a, b| a < b)).then(|| {
                let mut order: Vec<usize> = (0..times.len()).collect();
                order.sort_by_key(|index| times[*index]);
                order.dedup_by_key(|index| times[*index]);
                order
            })
        });
    }

    /// Keeps the samples whose timestamps `keep` accepts.
    pub fn retain(&mut self, keep: impl Fn(TimestampMs) -> bool) {
        self.select(|times| {
            let kept = || (0..times.len()).filter(|index| keep(times[*index])).collect();
            times.iter().any(|t| !keep(*t)).then(kept)
        });
    }

    /// Keeps the samples at the indexes that `choose` returns, or all with `None`.
    fn select(&mut self, choose: impl Fn(&[TimestampMs]) -> Option<Vec<usize>>) {
        if let Some(indexes) = choose(&self.timestamps_ms) {
            pick(&mut self.timestamps_ms, &indexes);
            pick(&mut self.values, &indexes);
            pick(&mut self.starts_ms, &indexes);
        }
        if let Some(indexes) = choose(&self.histogram_timestamps_ms) {
            // A hint is about the previous sample, so it is void if that changes.
            let mut expected = 0;
            for index in &indexes {
                let hint = &mut self.histograms[*index].hint;
                if *index != expected && *hint == ResetHint::NotReset {
                    *hint = ResetHint::Unknown;
                }
                expected = index + 1;
            }
            pick(&mut self.histogram_timestamps_ms, &indexes);
            pick(&mut self.histograms, &indexes);
        }
    }

    /// Removes all samples, and keeps the buffers.
    pub fn clear(&mut self) {
        self.timestamps_ms.clear();
        self.values.clear();
        self.starts_ms.clear();
        self.histogram_timestamps_ms.clear();
        self.histograms.clear();
    }

    /// The number of samples.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.values.len() + self.histograms.len()
    }

    /// Whether there is no sample.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

fn pick<T: Default>(column: &mut Vec<T>, indexes: &[usize]) {
    if !column.is_empty() {
        *column = indexes.iter().map(|index| std::mem::take(&mut column[*index])).collect();
    }
}
