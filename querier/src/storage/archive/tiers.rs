//! Computes a fragment from the partitions and the archive's tiers, in three stages.
//!
//! ```text
//!  1. fetch     the partitions' samples, or their rollups and late samples     ─► PartitionInput
//!  2. plan      a snapshot of the archive, a tier for each day, its files      ─► ReadPlan
//!  3. execute   selects series and runs the fragment, in shards if large       ─► FragmentStream
//! ```
//!
//! The snapshot is taken after the fetch, so that no sample is missed while it moves to the archive. One that the result cache has
//! taken before is used if no sample has left since.
//!
//! Where the function allows it, a first pass (`attempt.rs`) runs these stages with rollups. Late samples and native histograms are
//! fetched as stored, and rolled up here. Other functions read samples. Where raw samples have expired, they get the
//! distribution of each rollup, or its first and last sample.

mod attempt;
mod cost;
mod execute;
mod expired;
mod fetch;
mod plan;
mod scan;
mod selection;
pub(super) mod shards;

use std::sync::Arc;

use model::Failure;
use promql::fragment::{Fragment, RollupNeeds};

use super::client::ArchiveClient;
use super::local_run::LocalRuntime;
use super::read_basis::{Boundary, ReadBasis, annotated};
use cost::wants_rollups;
pub(super) use execute::ReadOutput;
pub(crate) use expired::Thinned;
use fetch::PartitionInput;
pub(super) use plan::annotations;
use plan::{ReadPlan, demand};

/// One attempt to read a fragment.
struct FragmentRead<'a> {
    client: &'a ArchiveClient,
    fragment: Fragment,
    /// Decided by the result cache, or after the first fetch.
    basis: Option<ReadBasis>,
}

/// Runs `fragment` over the samples of the partitions and the archive.
pub(super) async fn read(
    client: &ArchiveClient,
    fragment: Fragment,
    boundary: Boundary,
    basis: Option<ReadBasis>,
    rt: Arc<LocalRuntime>,
) -> Result<ReadOutput, Failure> {
    let mut read = FragmentRead { client, fragment, basis };
    let ReadOutput { values, partition_costs } = read.run(boundary, rt).await?;
    let warnings = read.basis.map(|basis| basis.warnings(read.fragment.needs()));
    Ok(ReadOutput { values: annotated(values, warnings.unwrap_or_default()), partition_costs })
}

impl FragmentRead<'_> {
    async fn run(
        &mut self,
        boundary: Boundary,
        rt: Arc<LocalRuntime>,
    ) -> Result<ReadOutput, Failure> {
        let since_ms = boundary.whole_days_since_ms();
        let resolution = self.client.resolution;
        let permit = Arc::new(self.client.runs.try_acquire()?);
        if let Some(needs @ RollupNeeds { cuts, distributions: false }) = self.fragment.rolls_up()
            && wants_rollups(
                &self.fragment,
                &demand(resolution, &self.fragment, since_ms, Some(needs)),
            )
            && let Some(output) = self.with_rollups(cuts, since_ms, Arc::clone(&permit)).await?
        {
            return Ok(output);
        }
        let fetched = fetch::samples(self.client, &self.fragment, &rt).await?;
        let partition_costs = fetched.samples.without_series();
        let plan = self.plan(fetched).await?;
        let values = shards::execute(self.client, plan, rt, permit).await?;
        Ok(ReadOutput { values, partition_costs })
    }

    async fn plan(&mut self, fetched: PartitionInput) -> Result<ReadPlan, Failure> {
        let Self { client, fragment, basis } = self;
        let required = fetched.required_catalog();
        let decided =
            client.decide(&fragment.tenant, fragment.needs(), required, basis.take()).await?;
        let basis = basis.insert(decided);
        ReadPlan::new(basis, fragment.clone(), fetched, client.resolution, client.is_bulk).await
    }
}
