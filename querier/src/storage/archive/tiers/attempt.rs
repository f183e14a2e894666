//! Tries to compute a fragment from the rollups of the partitions, which are much smaller than their samples.

use std::sync::Arc;

use futures::future::try_join;
use model::failure::FailureCause;
use model::rollup::CutGrid;
use model::{Failure, TimeRange, TimestampMs};
use promql::fragment::{Fragment, Selector, Window};
use promql::grid::Grid;
use tokio::sync::OwnedSemaphorePermit;

use super::super::client::{ArchiveClient, stored};
use super::super::local_run::{LocalRuntime, prefetch};
use super::super::partition_answers::PartitionAnswers;
use super::cost::may_check_sums;
use super::scan::SumCheck;
use super::{Computed, Form, Sent, join_with_archive, shards};

/// How a partition refuses to send rollups: it has native histograms, or its version has no rollups.
const REFUSALS: [FailureCause; 2] = [FailureCause::NoHistogramRollups, FailureCause::NewerCall];

/// The outcome of an attempt with rollups that has not failed.
pub(super) enum Attempt<T> {
    Done(T),
    /// A partition sends no rollups, or a sum of rollups would be inaccurate.
    NeedsSamples,
}

/// Runs `fragment` over the archive, and over what the partitions' samples from `since_ms` on come to between `cuts`.
pub(super) async fn with_rollups(
    client: &ArchiveClient,
    fragment: &Fragment,
    cuts: CutGrid,
    since_ms: TimestampMs,
    place: Arc<OwnedSemaphorePermit>,
) -> Result<Attempt<Computed>, Failure> {
    // With its own runtime, an attempt without a result releases its memory.
    let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
    let Attempt::Done(sent) = ask_for_rollups(client, fragment, cuts, since_ms, &rt).await? else {
        return Ok(Attempt::NeedsSamples);
    };
    let answers = sent.samples.without_series();
    let whole = join_with_archive(client, fragment.clone(), sent, &rt).await?;
    let sum_check = match &whole.selected.plan.form {
        Some(Form::Rollups(form)) => form.sum_check.clone(),
        Some(Form::Samples(_)) | None => None,
    };
    // No value is passed on before all sums are checked.
    let bytes_max = if may_check_sums(fragment) { usize::MAX } else { 0 };
    let values = match shards::run(client, whole, Arc::clone(&rt), place).await {
        Ok(values) => prefetch(values, bytes_max, &rt).await,
        Err(failure) => Err(failure),
    };
    if sum_check.as_ref().is_some_and(SumCheck::has_failed) {
        return Ok(Attempt::NeedsSamples);
    }
    Ok(Attempt::Done((values?, answers)))
}

/// Asks the partitions for what their samples come to between `cuts`, and for latecomers.
async fn ask_for_rollups(
    client: &ArchiveClient,
    fragment: &Fragment,
    cuts: CutGrid,
    since_ms: TimestampMs,
    rt: &LocalRuntime,
) -> Result<Attempt<Sent>, Failure> {
    let (partitions, needs) = (client.partitions_of(fragment), fragment.needs());
    let latecomers = async {
        let range = TimeRange::new(needs.start_ms, needs.end_ms.min(since_ms - 1));
        let stream = client.run_unchecked(stored(fragment, range)).await?;
        let answers = PartitionAnswers::receive(stream, &partitions, rt).await?;
        // Hardly any series has latecomers, and all of them are in the other answer.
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
    let (mut samples, rollups) = match try_join(latecomers, rollups).await {
        Err(failure) if REFUSALS.iter().any(|cause| failure.is(*cause)) => {
            return Ok(Attempt::NeedsSamples);
        }
        answers => answers?,
    };
    samples.add_costs(&rollups);
    Ok(Attempt::Done(Sent::new(samples, Some(rollups), since_ms)?))
}

/// What the samples of `fragment` from `since_ms` on come to between `cuts`.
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
