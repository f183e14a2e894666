//! Tries to compute a fragment from the rollups of the partitions, which are much smaller than their samples.

use std::sync::Arc;

use model::rollup::CutGrid;
use model::{Failure, TimestampMs};
use tokio::sync::OwnedSemaphorePermit;

use super::super::local_run::{LocalRuntime, prefetch};
use super::cost::may_check_sums;
use super::execute::ReadOutput;
use super::plan::ScanKind;
use super::scan::SumCheck;
use super::{FragmentRead, fetch, shards};

impl FragmentRead<'_> {
    /// Runs the fragment over the archive and the partitions' rollups between `cuts`, from `since_ms` on. `None` if samples are
    /// needed instead: a partition sends no rollups, or a sum of rollups would be inaccurate.
    pub(super) async fn with_rollups(
        &mut self,
        cuts: CutGrid,
        since_ms: TimestampMs,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Result<Option<ReadOutput>, Failure> {
        // With its own runtime, an attempt without a result releases its memory.
        let rt = Arc::new(LocalRuntime::new(self.fragment.account.clone()));
        let Some(fetched) =
            fetch::rollups(self.client, &self.fragment, cuts, since_ms, &rt).await?
        else {
            return Ok(None);
        };
        let partition_costs = fetched.samples.without_series();
        let plan = self.plan(fetched).await?;
        let sum_check = match &plan.search.tiers.scan {
            Some(ScanKind::Rollups(layout)) => layout.sum_check.clone(),
            Some(ScanKind::Samples(_)) | None => None,
        };
        // No value is passed on before all sums are checked.
        let bytes_max = if may_check_sums(&self.fragment) { usize::MAX } else { 0 };
        let values = match shards::execute(self.client, plan, Arc::clone(&rt), permit).await {
            Ok(values) => prefetch(values, bytes_max, &rt).await,
            Err(failure) => Err(failure),
        };
        if sum_check.as_ref().is_some_and(SumCheck::has_failed) {
            return Ok(None);
        }
        Ok(Some(ReadOutput { values: values?, partition_costs }))
    }
}
