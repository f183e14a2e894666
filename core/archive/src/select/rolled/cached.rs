//! Makes rollups of cached rows when their series is taken, so that they are written only once.

use std::sync::Arc;

use model::rollup::{RolledValues, SampleRollup};
use model::{Rollup, TimeRange};

use super::super::row_cache::CachedRows;
use super::by_stretch;
use crate::raw::{DayBuffer, RollupNumber, RowRollups};

/// The rows of some series in one row group.
#[derive(Debug)]
pub(super) struct CachedPart {
    series: Vec<CachedRows>,
    stretches: Arc<[TimeRange]>,
    of_samples: RowRollups,
    /// Whether the rollups of each stretch become one.
    is_joined: bool,
}

impl CachedPart {
    pub(super) fn new(
        series: Vec<CachedRows>,
        stretches: &Arc<[TimeRange]>,
        needed: &[RollupNumber],
    ) -> Self {
        let of_samples = RowRollups::new(Arc::clone(stretches), needed);
        Self { series, stretches: Arc::clone(stretches), of_samples, is_joined: false }
    }

    pub(super) fn joined(self, is_joined: bool) -> Self {
        Self { is_joined, ..self }
    }

    /// Appends the rollups of the series at `position` to `all`, in which that series starts at `start`.
    pub(super) fn append_to<R: SampleRollup + From<Rollup>>(
        &mut self,
        position: usize,
        all: &mut RolledValues<R>,
        start: usize,
    ) {
        let mut push = |end_ms, rollup: Rollup| {
            // A stretch may span midnight.
            if all.ends_ms[start..].last() == Some(&end_ms) {
                return all.push(end_ms, &rollup.into());
            }
            all.ends_ms.push(end_ms);
            all.rollups.push(rollup.into());
        };
        match &self.series[position] {
            CachedRows::Samples(rows) if rows.len() == 1 => self.of_samples.roll_up(&rows[0], push),
            CachedRows::Samples(rows) => {
                // The first row has the stale markers of all.
                let mut samples = DayBuffer::default();
                rows.iter().for_each(|row| row.append_to(TimeRange::ALL, &mut samples));
                samples.sort();
                let DayBuffer { timestamps_ms, values, .. } = &samples;
                for (end_ms, at) in by_stretch(timestamps_ms, &self.stretches) {
                    push(end_ms, Rollup::of_samples(&timestamps_ms[at.clone()], &values[at]));
                }
            }
            CachedRows::Rollups(windows) if self.is_joined => {
                windows.append_joined(&self.stretches, all);
            }
            CachedRows::Rollups(windows) => windows.append_to(&self.stretches, all),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.series.iter().map(CachedRows::memory_bytes).sum()
    }

    /// The number of rollups, including stretches that fall into a gap between raw samples.
    pub(super) fn rollups(&self) -> usize {
        let rollups = |series: &CachedRows| match series {
            CachedRows::Samples(rows) => rows
                .iter()
                .map(|row| self.of_samples.stretches_in(row.extent()).len())
                .sum::<usize>(),
            CachedRows::Rollups(windows) => windows.count_in(&self.stretches),
        };
        self.series.iter().map(rollups).sum()
    }
}
