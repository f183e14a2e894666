//! Selects the archived series of a plan, and charges the query for them.
//!
//! A page of an export or a remote read is not charged. It selects the series of all pages, because pages follow another order than
//! the archive, and is subject to the archive's fixed limit instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ::archive::select::{ArchivedSeries, RolledSelection, Selected, SelectionLimit, SeriesRange};
use futures::future::try_join;
use model::Failure;
use promql::op::OperatorRuntime;

use super::super::local_run::LocalRuntime;
use super::plan::{ArchiveSearch, ReadPlan};

/// The series that were selected in the tiers of a plan.
#[derive(Clone)]
pub(super) struct ArchiveSelection {
    pub(super) samples: ArchivedSeries,
    pub(super) rollups: RolledSelection,
}

/// Charges a query for the greatest size of one selection, until that is dropped.
#[derive(Debug)]
struct SelectionCharge {
    rt: LocalRuntime,
    bytes: AtomicUsize,
}

impl ReadPlan {
    /// Selects the series for one pass without shards.
    pub(super) async fn select_all(&self) -> Result<ArchiveSelection, Failure> {
        let Self { fragment, search, .. } = self;
        if fragment.page().is_some_and(|page| page.after.is_some() || page.until.is_some()) {
            return search.select_within(SeriesRange::ALL, || None).await;
        }
        search.select(SeriesRange::ALL, || LocalRuntime::new(fragment.account.clone())).await
    }
}

impl ArchiveSearch {
    /// Selects the `series` of the plan. The runtimes that `runtime` returns are charged for them.
    pub(super) async fn select(
        &self,
        series: &SeriesRange,
        runtime: impl Fn() -> LocalRuntime + Send,
    ) -> Result<ArchiveSelection, Failure> {
        self.select_within(series, move || Some(SelectionCharge::shared(runtime()))).await
    }

    async fn select_within(
        &self,
        series: &SeriesRange,
        limit: impl Fn() -> Option<Arc<dyn SelectionLimit>> + Send,
    ) -> Result<ArchiveSelection, Failure> {
        let samples = self.samples.select(series, limit());
        let rollups = self.rollups.select(series, limit());
        let (samples, rollups) = try_join(samples, rollups).await?;
        Ok(self.selection(samples, rollups))
    }

    /// As [`Self::select`] for all series, unless those of the samples or of the rollups take more than `bytes_max`.
    pub(super) async fn select_up_to(
        &self,
        bytes_max: usize,
        runtime: impl Fn() -> LocalRuntime + Send,
    ) -> Result<Selected<ArchiveSelection>, Failure> {
        let samples = self.samples.select_up_to(bytes_max, SelectionCharge::shared(runtime()));
        let rollups = self.rollups.select_up_to(bytes_max, SelectionCharge::shared(runtime()));
        Ok(match try_join(samples, rollups).await? {
            (Selected::All(samples), Selected::All(rollups)) => {
                Selected::All(self.selection(samples, rollups))
            }
            (samples, rollups) => {
                let samples = samples.into_subset(ArchivedSeries::subset);
                Selected::Subset(samples.and(rollups.into_subset(RolledSelection::subset)))
            }
        })
    }

    fn selection(&self, mut samples: ArchivedSeries, rollups: RolledSelection) -> ArchiveSelection {
        if self.is_bulk {
            samples.set_bulk();
        }
        let rollups = rollups.with_numbers(&self.numbers).joined_up_to(self.coarsest_joined);
        ArchiveSelection { samples, rollups }
    }
}

impl SelectionCharge {
    fn shared(rt: LocalRuntime) -> Arc<dyn SelectionLimit> {
        Arc::new(Self { rt, bytes: AtomicUsize::new(0) })
    }
}

impl SelectionLimit for SelectionCharge {
    fn check(&self, bytes: usize) -> Result<(), Failure> {
        self.rt.check()?;
        let charged = self.bytes.load(Ordering::Relaxed);
        if bytes > charged {
            self.rt.reserve(bytes - charged)?;
            self.bytes.store(bytes, Ordering::Relaxed);
        }
        Ok(())
    }
}
