//! Counts what a delete would remove from the partitions and from the archive.

use std::collections::{BTreeMap, HashSet};

use ::archive::select::TierPreview;
use model::{Failure, Matcher, SeriesKey, TenantId, Tier, TimeRange};
use promql::account::Account;
use promql::ast::Span;
use promql::fragment::{CounterSign, Fragment, RangeFunction, Selector, Window};
use promql::grid::Grid;
use promql::op::OperatorRuntime;
use promql::roster::NameRemoval;
use promql::tile::TileView;

use super::{ArchiveClient, LocalRuntime, PartitionAnswers};

/// An unbounded range is counted so far around 1970. Twice as much, 278 years, is still a valid PromQL range.
const COUNTED_MS_MAX: i64 = 1 << 42;

/// What a selection has in each place.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DeleteCounts {
    /// Distinct series in all places.
    pub(crate) series: usize,
    pub(crate) ingester_series: usize,
    /// Without staleness markers.
    pub(crate) ingester_samples: u64,
    pub(crate) tiers: BTreeMap<Tier, TierPreview>,
}

impl ArchiveClient {
    /// As [`::archive::select::ArchiveSnapshot::widened_delete`].
    pub(crate) async fn widened_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        range: TimeRange,
    ) -> Result<TimeRange, Failure> {
        if self.archive.is_absent() {
            return Ok(range);
        }
        self.archive.snapshot().await?.widened_delete(tenant, selectors, range).await
    }

    /// Counts the visible data of the series that match any selector.
    ///
    /// # Errors
    /// When a partition or the archive cannot be read, or the series exceed the memory of `account`.
    pub(crate) async fn count_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        range: TimeRange,
        account: Account,
    ) -> Result<DeleteCounts, Failure> {
        let (mut counts, mut series) = (DeleteCounts::default(), HashSet::new());
        let keys = LocalRuntime::new(account.clone());
        for selector in selectors {
            let fragment =
                Fragment { account: account.clone(), ..counting(tenant, selector, range) };
            let partitions = self.partitions_of(&fragment);
            let (messages, rt) =
                (self.run_unchecked(fragment).await?, LocalRuntime::new(account.clone()));
            let answers = PartitionAnswers::receive(messages, &partitions, &rt).await?;
            counts.ingester_samples += add_series(&answers, &mut series)?;
            keys.reserve((series.len() - counts.ingester_series) * 2 * size_of::<SeriesKey>())?;
            counts.ingester_series = series.len();
        }
        if !self.archive.is_absent() {
            let archive = self.archive.snapshot().await?;
            counts.tiers = archive.preview_delete(tenant, selectors, range, &mut series).await?;
        }
        Ok(DeleteCounts { series: series.len(), ..counts })
    }
}

/// `count_over_time` of each series, which keeps its name.
fn counting(tenant: &TenantId, selector: &[Matcher], range: TimeRange) -> Fragment {
    let [start_ms, end_ms] =
        [range.start_ms, range.end_ms].map(|t| t.clamp(-COUNTED_MS_MAX, COUNTED_MS_MAX));
    let window = Window::Range {
        function: RangeFunction::CountOverTime,
        range_ms: end_ms - start_ms + 1,
        args: vec![],
        span: Span::new(0, 0),
        counters: CounterSign::Name,
    };
    let selector = Selector::new(selector.to_vec());
    let fragment = Fragment::new(tenant.clone(), Grid::instant(end_ms), selector, window);
    Fragment { removal: NameRemoval::Delayed, ..fragment }
}

/// Adds the series that have samples, and returns the number of samples of those that are new.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the values are counts"
)]
fn add_series(answers: &PartitionAnswers, known: &mut HashSet<SeriesKey>) -> Result<u64, Failure> {
    let (rosters, anonymous) = (answers.rosters().collect::<Vec<_>>(), TenantId::anonymous());
    let mut samples = 0;
    for (partition, tile) in &answers.tiles {
        let tile = TileView::new(tile, 1)?;
        for (row, series) in tile.series().iter().enumerate() {
            if let Some(count) = tile.cell(row, 0)
                && let Some(labels) = rosters[*partition].series.get(*series as usize)
                && known.insert(SeriesKey::new(&anonymous, labels))
            {
                samples += count as u64;
            }
        }
    }
    Ok(samples)
}
