//! Records what a query does, for its statistics and its trace.

use std::time::Duration;

use parking_lot::Mutex;
use promql::grid::Grid;
use promql::observe::{
    ArchivePart, OperatorReport, QueryObserver, ShardReport, StepCounts, StepMapping,
};
use tokio::time::Instant;

/// The record of one query.
#[derive(Debug)]
pub(crate) struct QueryRecorder {
    started: Instant,
    counts: Mutex<StepCounts>,
    /// Of the stage that runs.
    operators: Mutex<Vec<OperatorReport>>,
    archive: Mutex<Vec<ArchivePart>>,
    shards: Mutex<Vec<ShardReport>>,
}

impl QueryRecorder {
    /// An empty record of a query at the steps of `grid`.
    pub(crate) fn new(grid: Grid) -> Self {
        Self {
            started: Instant::now(),
            counts: Mutex::new(StepCounts::new(StepMapping::of_query(grid))),
            operators: Mutex::default(),
            archive: Mutex::default(),
            shards: Mutex::default(),
        }
    }

    /// The samples that steps have looked at so far.
    pub(crate) fn counts(&self) -> StepCounts {
        self.counts.lock().clone()
    }

    /// What operators have reported since the last call.
    pub(crate) fn take_operators(&self) -> Vec<OperatorReport> {
        std::mem::take(&mut *self.operators.lock())
    }

    /// The parts of the archive that were read since the last call, each once.
    pub(crate) fn take_archive(&self) -> Vec<ArchivePart> {
        std::mem::take(&mut *self.archive.lock())
    }

    /// The shards that were reported since the last call.
    pub(crate) fn take_shards(&self) -> Vec<ShardReport> {
        std::mem::take(&mut *self.shards.lock())
    }
}

impl QueryObserver for QueryRecorder {
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn operator(&self, report: OperatorReport) {
        self.operators.lock().push(report);
    }

    fn samples(&self, counts: &StepCounts) {
        self.counts.lock().merge(counts);
    }

    fn shard(&self, report: ShardReport) {
        self.shards.lock().push(report);
    }

    fn archive(&self, part: ArchivePart) {
        let mut parts = self.archive.lock();
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
}
