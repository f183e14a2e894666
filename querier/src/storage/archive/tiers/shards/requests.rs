//! Builds the requests of shards, one batch at a time, because each has a copy of its part of the partitions' rows.

use std::ops::Range;

use ::archive::select::{CatalogProgress, SeriesRange};
use cluster::client::CatalogVersion;
use cluster::client::reads::SourceResolution;
use cluster::shards::ShardRequest;
use model::Labels;
use promql::op::OpError;

use super::super::super::local_run::LocalRuntime;
use super::super::plan::ReadPlan;
use super::rows::DividedRows;

/// The inputs of all shards of a read.
pub(super) struct ShardRequests {
    whole: ReadPlan,
    resolution: SourceResolution,
    ranges: Vec<SeriesRange>,
    samples: DividedRows,
    rollups: Option<DividedRows>,
    /// The runtime that is charged for the indexes of the rows.
    _memory: LocalRuntime,
}

impl ShardRequests {
    /// Divides `whole` into the shards before, between and after `bounds`.
    pub(super) fn new(
        whole: ReadPlan,
        bounds: &[Labels],
        resolution: SourceResolution,
    ) -> Result<Self, OpError> {
        let memory = LocalRuntime::new(whole.fragment.account.clone());
        let samples = DividedRows::new(&whole.fetched.samples, bounds, &memory)?;
        let rollups = whole.fetched.rollups.as_ref();
        let rollups = rollups.map(|it| DividedRows::new(it, bounds, &memory)).transpose()?;
        let ranges = SeriesRange::between(bounds);
        Ok(Self { whole, resolution, ranges, samples, rollups, _memory: memory })
    }

    /// The number of shards.
    pub(super) const fn count(&self) -> usize {
        self.ranges.len()
    }

    /// The requests of the shards with these `numbers`. `rt` is charged for their rows.
    pub(super) fn batch(
        &self,
        numbers: Range<usize>,
        rt: &LocalRuntime,
    ) -> Result<Vec<ShardRequest>, OpError> {
        numbers.map(|number| self.request(number, rt)).collect()
    }

    fn request(&self, number: usize, rt: &LocalRuntime) -> Result<ShardRequest, OpError> {
        let ReadPlan { fragment, fetched, search } = &self.whole;
        let CatalogProgress { merge, deletes, day } = search.catalog;
        let SeriesRange { from, until } = self.ranges[number].clone();
        Ok(ShardRequest {
            fragment: fragment.clone(),
            from,
            until,
            samples: self.samples.copy(number, rt)?,
            rollups: self.rollups.as_ref().map(|it| it.copy(number, rt)).transpose()?,
            since_ms: fetched.since_ms,
            late_days: fetched.late_days.clone(),
            archived: day,
            catalog: Some(CatalogVersion { merge, deletes }),
            resolution: self.resolution,
        })
    }
}
