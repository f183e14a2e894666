//! Rewrites stored chunks without their deleted samples. Each becomes at most one chunk of the same kind.

use model::chunk::histogram::{self, Columns};
use model::chunk::{HistogramChunk, XorChunk, xor};
use model::histogram::ResetHint;
use model::storage::{Column, ReadMode, StateBatch, StorageError};
use model::{Histogram, TimeRange, TimestampMs};

use super::{PurgedSeries, window_range};
use crate::closed::left_by;
use crate::sealed_chunks::{ChunkContent, ChunkKey, SealedChunk};
use crate::start_timestamps::{StartRun, put_runs, take_runs};
use crate::state::{State, StoreView};

/// The decoded samples of a chunk or block.
#[derive(Debug, Default)]
pub(crate) struct Floats {
    pub(crate) timestamps_ms: Vec<TimestampMs>,
    pub(crate) values: Vec<f64>,
    pub(crate) runs: Vec<StartRun>,
}

/// What becomes of a chunk.
pub(super) enum PurgedChunk {
    Unchanged,
    Removed,
    Replaced(TimeRange, Vec<u8>),
}

impl Floats {
    /// Removes the deleted samples, and returns whether there were any.
    pub(crate) fn purge(&mut self, series: &mut PurgedSeries) -> bool {
        let before = self.values.len();
        let samples = self.timestamps_ms.iter().copied().zip(self.values.iter().copied());
        let kept: (Vec<_>, Vec<_>) = samples.filter(|(t, _)| !series.removes(*t)).unzip();
        (self.timestamps_ms, self.values) = kept;
        let times = &self.timestamps_ms;
        self.runs.retain_mut(|run| {
            let from = times.partition_point(|t| *t < run.from_ms);
            let to = times.partition_point(|t| *t <= run.to_ms);
            if from < to {
                (run.from_ms, run.to_ms) = (times[from], times[to - 1]);
            }
            from < to
        });
        self.values.len() < before
    }

    /// From the first sample to the last one.
    pub(crate) fn range(&self) -> Option<TimeRange> {
        Some(TimeRange::new(*self.timestamps_ms.first()?, *self.timestamps_ms.last()?))
    }
}

impl State {
    /// Adds the changes to the chunks of one window to `rows`, and returns the bytes that they free.
    pub(super) fn purge_chunks(
        &self,
        hour: i32,
        batch: &mut [&mut PurgedSeries],
        store: &StoreView<'_>,
        rows: &mut StateBatch,
    ) -> Result<u64, StorageError> {
        if !self.sealed.blocks.content(hour).has_chunks {
            return Ok(0);
        }
        let last_hour = hour + i32::from(hour < self.sealed.closed.left_before());
        let mut freed = 0;
        for filed_hour in hour..=last_hour {
            let first_key = |series| ChunkKey::first(filed_hour, series).encode(store.state_id);
            let end = first_key(batch.last().map_or(0, |last| last.series + 1));
            let mut cursor = store.store.cursor(Column::Chunks, &end, ReadMode::Uncached);
            for series in batch.iter_mut() {
                let to = first_key(series.series + 1);
                cursor.seek(&first_key(series.series));
                while let Some(row) = cursor.row().filter(|(key, _)| **key < to[..]) {
                    freed += self.purge_chunk(row, series, store.state_id, rows)?;
                    cursor.advance();
                }
            }
            cursor.status()?;
        }
        Ok(freed as u64)
    }

    fn purge_chunk(
        &self,
        (raw_key, value): (&[u8], &[u8]),
        series: &mut PurgedSeries,
        state_id: u64,
        rows: &mut StateBatch,
    ) -> Result<usize, StorageError> {
        let Some(key) = ChunkKey::decode(raw_key) else { return Ok(0) };
        let bounds = TimeRange::new(key.first_ms, window_range(key.hour).end_ms);
        if !series.ranges.overlaps(bounds) {
            return Ok(0);
        }
        // In a replay, newer chunks may have samples that were written after the delete had ended.
        let visible = left_by(&self.closed, key.hour) + 1..self.counters.applied;
        let purged = SealedChunk::decode(key, value).and_then(|sealed| {
            let purged = match sealed.origin.content {
                _ if !visible.contains(&sealed.origin.sealed_at) => PurgedChunk::Unchanged,
                ChunkContent::Histograms => purge_histograms(sealed.chunk, series)?,
                content => purge_floats(content, sealed.chunk, series)?,
            };
            Some((sealed.origin, purged))
        });
        match purged {
            Some((_, PurgedChunk::Unchanged)) => Ok(0),
            Some((origin, PurgedChunk::Replaced(range, chunk))) => {
                let (key, mut new) = (ChunkKey { first_ms: range.start_ms, ..key }, Vec::new());
                SealedChunk { origin, last_ms: range.end_ms, chunk: &chunk }.put(key, &mut new);
                rows.delete(Column::Chunks, raw_key);
                key.put(state_id, &new, rows);
                Ok(value.len().saturating_sub(new.len()))
            }
            None if !series.ranges.covers(bounds) => Err(StorageError::Damaged {
                what: format!("{key:?}"),
                reason: "its checksum or encoding is wrong".to_owned(),
            }),
            None | Some((_, PurgedChunk::Removed)) => {
                rows.delete(Column::Chunks, raw_key);
                Ok(raw_key.len() + value.len())
            }
        }
    }
}

/// `None` if the chunk is damaged.
pub(super) fn purge_floats(
    content: ChunkContent,
    mut chunk: &[u8],
    series: &mut PurgedSeries,
) -> Option<PurgedChunk> {
    let (mut floats, has_runs) = (Floats::default(), content == ChunkContent::StartedFloats);
    if has_runs {
        chunk = take_runs(chunk, &mut floats.runs)?;
    }
    xor::decode(chunk, &mut floats.timestamps_ms, &mut floats.values).ok()?;
    if !floats.purge(series) {
        return Some(PurgedChunk::Unchanged);
    }
    let Some(range) = floats.range() else { return Some(PurgedChunk::Removed) };
    let (mut rest, mut bytes) = (XorChunk::default(), Vec::new());
    for (t, value) in floats.timestamps_ms.iter().zip(&floats.values) {
        rest.append(*t, *value);
    }
    if has_runs {
        put_runs(&mut bytes, &floats.runs);
    }
    rest.write_to(&mut bytes);
    Some(PurgedChunk::Replaced(range, bytes))
}

/// `None` if the chunk is damaged.
pub(super) fn purge_histograms(chunk: &[u8], series: &mut PurgedSeries) -> Option<PurgedChunk> {
    let (mut columns, mut rest) = (Columns::default(), HistogramChunk::default());
    histogram::decode(chunk, &mut columns).ok()?;
    let (mut first_ms, mut follows_gap) = (None, false);
    for (i, t) in columns.timestamps_ms.iter().copied().enumerate() {
        if series.removes(t) {
            follows_gap = true;
            continue;
        }
        let mut value = Histogram::default();
        columns.get(i, &mut value);
        // The hint was relative to a deleted sample.
        if std::mem::take(&mut follows_gap) && value.hint != ResetHint::Gauge {
            value.hint = ResetHint::Unknown;
        }
        rest.append(t, columns.starts_ms[i], Some(&value)).ok()?;
        first_ms.get_or_insert(t);
    }
    Some(match first_ms.zip(rest.last_ms()) {
        _ if rest.samples() == columns.len() => PurgedChunk::Unchanged,
        Some((first_ms, last_ms)) => {
            PurgedChunk::Replaced(TimeRange::new(first_ms, last_ms), rest.bytes().to_vec())
        }
        None => PurgedChunk::Removed,
    })
}
