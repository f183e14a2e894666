//! The first stage of an archive read: fetches the partitions' data for a fragment.

use std::collections::BTreeSet;

use cluster::client::CatalogVersion;
use futures::future::try_join;
use model::failure::FailureCause;
use model::rollup::CutGrid;
use model::{Day, Failure, TimeRange, TimestampMs};
use promql::fragment::{Fragment, Selector, Window};
use promql::grid::Grid;
use promql::op::OpError;
use promql::tile::SamplesView;

use super::super::client::{ArchiveClient, stored};
use super::super::local_run::LocalRuntime;
use super::super::partition_answers::PartitionAnswers;

/// The reasons for which a partition sends no rollups: it has native histograms, or its version is too old.
const REFUSALS: [FailureCause; 2] = [FailureCause::NoHistogramRollups, FailureCause::NewerCall];

/// The partitions' input to a fragment.
#[derive(Clone)]
pub(super) struct PartitionInput {
    /// Samples as they are stored.
    pub(super) samples: PartitionAnswers,
    /// The rollups of the samples from `since_ms` on; `None` if `samples` includes those samples.
    pub(super) rollups: Option<PartitionAnswers>,
    /// The time from which the partitions have every sample.
    pub(super) since_ms: TimestampMs,
    /// The days before `since_ms` for which the partitions have samples.
    pub(super) late_days: BTreeSet<Day>,
}

/// Fetches all samples that `fragment` reads.
pub(super) async fn samples(
    client: &ArchiveClient,
    fragment: &Fragment,
    rt: &LocalRuntime,
) -> Result<PartitionInput, Failure> {
    let stream = client.run_unchecked(stored(fragment, fragment.needs())).await?;
    // This check cannot fail. It records the days that have left, which the archive must have.
    let stream = client.completeness.check(stream, TimestampMs::MAX);
    let samples = PartitionAnswers::receive(stream, &client.partitions_of(fragment), rt).await?;
    Ok(PartitionInput::new(samples, None, client.completeness.boundary().whole_days_since_ms())?)
}

/// Fetches rollups between `cuts` from `since_ms` on, and the late samples before that. `None` if a partition sends no rollups.
pub(super) async fn rollups(
    client: &ArchiveClient,
    fragment: &Fragment,
    cuts: CutGrid,
    since_ms: TimestampMs,
    rt: &LocalRuntime,
) -> Result<Option<PartitionInput>, Failure> {
    let partitions = client.partitions_of(fragment);
    let needs = fragment.needs();
    let late_samples = async {
        let range = TimeRange::new(needs.start_ms, needs.end_ms.min(since_ms - 1));
        let stream = client.run_unchecked(stored(fragment, range)).await?;
        let answers = PartitionAnswers::receive(stream, &partitions, rt).await?;
        // Few series have late samples, and the answer with the rollups lists all series.
        Ok(answers.without_idle_series())
    };
    let rollups = async {
        if needs.end_ms < since_ms {
            return Ok(PartitionAnswers::default());
        }
        let stream = client.run_unchecked(rolled_up(fragment, cuts, since_ms)).await?;
        let stream = client.completeness.check(stream, since_ms);
        PartitionAnswers::receive(stream, &partitions, rt).await
    };
    let (mut samples, rollups) = match try_join(late_samples, rollups).await {
        Err(failure) if REFUSALS.iter().any(|cause| failure.is(*cause)) => {
            return Ok(None);
        }
        answers => answers?,
    };
    samples.add_costs(&rollups);
    Ok(Some(PartitionInput::new(samples, Some(rollups), since_ms)?))
}

/// The fragment that rolls up the samples of `fragment` between `cuts`, from `since_ms` on.
fn rolled_up(fragment: &Fragment, cuts: CutGrid, since_ms: TimestampMs) -> Fragment {
    let end_ms = fragment.needs().end_ms;
    // Windows are open on their left.
    let range_ms = end_ms.saturating_sub(since_ms).saturating_add(1);
    let window = Window::Rollups { range_ms, cuts };
    let selector = Selector::new(fragment.selector.matchers.clone());
    Fragment {
        reads_samples: fragment.reads_samples,
        account: fragment.account.clone(),
        ..Fragment::new(fragment.tenant.clone(), Grid::instant(end_ms), selector, window)
    }
}

impl PartitionInput {
    fn new(
        samples: PartitionAnswers,
        rollups: Option<PartitionAnswers>,
        since_ms: TimestampMs,
    ) -> Result<Self, OpError> {
        let mut late_days = BTreeSet::new();
        for (_, tile) in &samples.tiles {
            let tile = SamplesView::new(tile)?;
            let times = |row| [tile.samples(row).0, tile.histogram_times(row)];
            for mut t in (0..tile.len()).flat_map(times) {
                while let Some(first_ms) = t.first().filter(|first_ms| **first_ms < since_ms) {
                    let day = Day::of(*first_ms);
                    late_days.insert(day);
                    t = &t[t.partition_point(|t| *t <= day.end_ms())..];
                }
            }
        }
        Ok(Self { samples, rollups, since_ms, late_days })
    }

    /// The oldest catalog that completes both the samples and the rollups.
    pub(super) fn required_catalog(&self) -> Option<CatalogVersion> {
        let of_rollups = self.rollups.iter().flat_map(PartitionAnswers::catalog_versions);
        CatalogVersion::covering(self.samples.catalog_versions().chain(of_rollups))
    }
}
