//! Reads the partitions and the archive as one.

mod archive_only;
mod deletes;
mod downsampled;
mod oldest;
mod resume;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use ::archive::incomplete::IncompleteReason;
use ::archive::select::{ArchiveSnapshot, TierDays};
use ::archive::store::ArchiveStore;
use async_trait::async_trait;
use cluster::client::reads::{Consistency, ReadOptions, SourceResolution};
use cluster::client::{
    CachedSteps, Cardinality, CatalogVersion, FamilyMetadata, FragmentStream, IngesterReader,
    LabelCardinalityRequest, PartitionState, SelectedCardinality, SeriesExemplars, SeriesRequest,
    SourceId, fragment_keys, selected_keys,
};
use futures::future::{BoxFuture, try_join};
use futures::stream::{self, StreamExt};
use model::{
    Day, Failure, KeyRange, Labels, Matcher, PartitionId, TenantId, Tenants, TimeRange, TimestampMs,
};
use promql::fragment::{Fragment, Selector, StoredPart, Window};
use promql::grid::Grid;

use super::completeness::Completeness;
use super::divided::{DividedFragment, without_names};
use super::local_run::{LocalRuns, LocalRuntime, prefetch};
use super::partition_answers::PartitionAnswers;
use super::read_basis::{Boundary, ReadBasis};
use super::tiers::{self, ReadOutput};
use super::{Archive, ArchiveAccess, Sharding};
use crate::query::failure::cut_off;
use crate::query::lists::sort_distinct;
use crate::storage::selection::StoredSelection;

pub(crate) use deletes::DeleteCounts;
pub(crate) use resume::{ArchiveBasis, ClusterVersion, ResumableAnswer};

/// The bytes of the archive's or the partitions' answer that are buffered while the other one is computed.
const PREFETCH_BYTES: usize = 1 << 20;

/// Reads the partitions, and the archive for samples that have left them. Only the partitions have exemplars and metadata.
#[derive(Debug, Clone)]
pub(crate) struct ArchiveClient {
    /// `None` in a querier that belongs to no cluster.
    ingesters: Option<Arc<dyn IngesterReader>>,
    pub(super) archive: Archive,
    pub(super) completeness: Completeness,
    pub(super) resolution: SourceResolution,
    pub(super) runs: LocalRuns,
    /// See [`Self::bulk`].
    pub(super) is_bulk: bool,
    /// Whether reads are neither stale nor partial, so that the partitions' answers reflect all acknowledged changes.
    is_linearizable: bool,
    /// The number of snapshots that all clones have taken during a restore.
    restoring_reads: Arc<AtomicU64>,
    /// Set by the engine, for all clones.
    pub(crate) sharding: Arc<OnceLock<Sharding>>,
}

impl ArchiveClient {
    pub(crate) fn new(ingesters: Option<Arc<dyn IngesterReader>>, archive: Archive) -> Self {
        Self {
            ingesters,
            completeness: archive.completeness.clone(),
            archive,
            resolution: SourceResolution::default(),
            runs: LocalRuns::default(),
            is_bulk: false,
            is_linearizable: true,
            restoring_reads: Arc::default(),
            sharding: Arc::default(),
        }
    }

    /// Without an archive: the partitions have all samples that there are.
    pub(crate) fn of_partitions(partitions: Arc<dyn IngesterReader>) -> Self {
        let archive = Archive::default();
        archive.set_absent();
        Self::new(Some(partitions), archive)
    }

    /// A client for bulk reads, which add nothing to the archive's row cache and read less ahead.
    pub(crate) fn bulk(&self) -> Self {
        Self { is_bulk: true, ..self.clone() }
    }

    /// Whether `fragment` reads samples that have left the partitions, according to their earlier answers.
    fn needs_archive(&self, fragment: &Fragment) -> bool {
        fragment.needs().start_ms < self.completeness.since_ms()
    }

    /// Whether a read of samples from `start_ms` on may have to wait for the archive.
    pub(crate) fn may_read_archive(&self, start_ms: TimestampMs) -> bool {
        start_ms < self.completeness.since_ms()
            || (!self.completeness.is_known() && !self.archive.is_absent())
    }

    /// The archive's store, if it is open and on another machine.
    pub(crate) fn bucket(&self) -> Option<ArchiveStore> {
        let ArchiveAccess::Open(reader) = self.archive.access.borrow().clone() else { return None };
        Some(reader.store().clone()).filter(ArchiveStore::is_remote)
    }

    /// The times of which the partitions have every sample.
    pub(crate) fn complete(&self) -> TimeRange {
        self.completeness.boundary().complete()
    }

    /// The partitions that answer `fragment` now.
    pub(super) fn partitions_of(&self, fragment: &Fragment) -> Vec<PartitionId> {
        self.partitions(&fragment_keys(fragment))
    }

    /// The partitions' answer to `fragment`, whether or not they are complete.
    pub(super) async fn run_unchecked(
        &self,
        fragment: Fragment,
    ) -> Result<FragmentStream, Failure> {
        match &self.ingesters {
            Some(ingesters) => ingesters.run(fragment).await,
            None => Ok(stream::empty().boxed()),
        }
    }

    /// Runs `fragment` on the partitions. The stream fails if samples that it reads have left them.
    async fn run_on_partitions(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
    ) -> Result<FragmentStream, Failure> {
        let needed_ms = fragment.needs().start_ms;
        let stream = match (&self.ingesters, known) {
            (Some(ingesters), Some(known)) => ingesters.run_since(fragment, known).await?,
            _ => self.run_unchecked(fragment).await?,
        };
        // Also without an archive: if they say that days have left, this process has not heard of it yet.
        Ok(self.completeness.check(stream, needed_ms))
    }

    /// Runs `fragment` over the partitions and the archive. Partitions compute the steps that read nothing before
    /// `boundary`. `basis` is set if the result cache has decided it. Series have their names, see [`without_names`].
    async fn run_with_archive(
        &self,
        fragment: &Fragment,
        boundary: Boundary,
        basis: Option<ReadBasis>,
    ) -> Result<FragmentStream, Failure> {
        let divided = DividedFragment::new(fragment, boundary.complete())?;
        let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
        let older = Box::pin(async {
            let Some(older) = divided.older() else {
                let values = PartitionAnswers::empty([SourceId::Archive]).without_series();
                return Ok(ReadOutput { values, partition_costs: stream::empty().boxed() });
            };
            tiers::read(self, older, boundary, basis, Arc::clone(&rt)).await
        });
        let Some(newer) = divided.newer() else {
            let ReadOutput { values, partition_costs } = older.await?;
            return begin_with_archive(values, partition_costs).await;
        };
        let older = async { prefetch(older.await?.values, PREFETCH_BYTES, &rt).await };
        let newer = async {
            prefetch(self.run_on_partitions(newer, None).await?, PREFETCH_BYTES, &rt).await
        };
        let (older, newer) = try_join(older, newer).await?;
        if divided.has_groups() {
            let older = divided.pad_older(older, &rt);
            let newer = divided.pad_newer(newer, &rt);
            return begin_with_archive(older, newer).await;
        }
        let newer = PartitionAnswers::receive(newer, &self.partitions_of(fragment), &*rt).await?;
        let joined = divided.join(older, &newer, Arc::clone(&rt)).await?;
        begin_with_archive(joined, newer.without_series()).await
    }

    /// Decides how the archive completes the partitions' answers to a read of `range`. `required` comes from these answers;
    /// without it, the store is checked for changes. An `earlier` decision of the same attempt stands unless samples have left
    /// since.
    ///
    /// # Errors
    /// When the archive cannot be read, or lacks samples that have left the partitions.
    pub(super) async fn decide(
        &self,
        tenant: &TenantId,
        range: TimeRange,
        required: Option<CatalogVersion>,
        earlier: Option<ReadBasis>,
    ) -> Result<ReadBasis, Failure> {
        // Before the snapshot: samples that had left by then were in the archive.
        let boundary = self.completeness.boundary();
        let required = required.filter(|_| self.is_linearizable);
        if let Some(earlier) = earlier.filter(|it| it.completes(boundary, required)) {
            return Ok(earlier);
        }
        // That day may have left only a partition that this read has not asked. An older catalog would show it as a gap.
        let left = Day::of(boundary.since_ms.saturating_sub(1));
        let archive = self.archive.snapshot_at_least(required, left).await?;
        archive.check_complete(tenant, range, boundary.since_ms).await?;
        self.count_if_restoring(&archive);
        Ok(ReadBasis { boundary, required, archive })
    }

    /// Records a read for [`Self::watch_restore`].
    fn count_if_restoring(&self, archive: &ArchiveSnapshot) {
        if archive.is_restoring() {
            self.restoring_reads.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// As [`ArchiveSnapshot::tier_days_in`]. Lost days are no error until they are read.
    pub(crate) async fn tier_days(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<TierDays, Failure> {
        let archive = self.archive.snapshot().await?;
        self.count_if_restoring(&archive);
        archive.tier_days_in(tenant, matchers, range).await
    }

    /// For reads from `start_ms` on whose results have no annotations. Call it before them, and the returned function
    /// afterwards: it gives the reason if they have overlapped a restore, even one that has ended since, or if samples may be
    /// missing for another reason.
    pub(crate) fn watch_restore(
        &self,
        start_ms: TimestampMs,
    ) -> impl FnOnce() -> Option<IncompleteReason> + Send {
        let before = self.restoring_reads.load(Ordering::Relaxed);
        let earlier = self.incomplete_reason(start_ms);
        move || {
            let was_restoring = self.restoring_reads.load(Ordering::Relaxed) != before;
            let is_affected = was_restoring && start_ms < self.completeness.since_ms();
            let is_affected = is_affected || earlier == Some(IncompleteReason::Restoring);
            is_affected
                .then_some(IncompleteReason::Restoring)
                .or_else(|| self.incomplete_reason(start_ms))
                .or(earlier)
        }
    }

    /// As [`Archive::incomplete_reason`].
    pub(crate) fn incomplete_reason(&self, start_ms: TimestampMs) -> Option<IncompleteReason> {
        self.archive.incomplete_reason(start_ms)
    }

    /// Whether the partitions of `matcher_sets` have all series and samples from `since_ms` on. Call it after they have
    /// answered: days only leave, so they were complete before if they are now.
    pub(crate) async fn is_complete(
        &self,
        tenant: &TenantId,
        matcher_sets: &[Vec<Matcher>],
        since_ms: TimestampMs,
    ) -> Result<bool, Failure> {
        if since_ms < self.completeness.since_ms() {
            return Ok(false);
        }
        if self.archive.is_absent() && !self.completeness.has_forgotten() {
            return Ok(true);
        }
        if self.ingesters.is_none() {
            self.observe_archive_end().await?;
            return Ok(since_ms >= self.completeness.since_ms());
        }
        let states = self.states_at(tenant, matcher_sets, since_ms).await?;
        let latest_ms = states.iter().map(|state| state.complete.start_ms).max();
        Ok(latest_ms.is_none_or(|start_ms| self.completeness.observe(start_ms, since_ms)))
    }

    /// The current state of the partitions of `matcher_sets`, from an empty read at `at_ms`.
    async fn states_at(
        &self,
        tenant: &TenantId,
        matcher_sets: &[Vec<Matcher>],
        at_ms: TimestampMs,
    ) -> Result<Vec<PartitionState>, Failure> {
        let Some(ingesters) = &self.ingesters else { return Ok(vec![]) };
        let selector = Selector::new(vec![]);
        let window = Window::Instant { lookback_ms: 1 };
        let fragment = Fragment::new(tenant.clone(), Grid::instant(at_ms), selector, window);
        let keys = selected_keys(tenant, matcher_sets);
        ingesters.partition_states(&fragment, &keys, None).await
    }

    /// The snapshot that completes the partitions' answer to `request`; `None` if that is complete. Call it after they have
    /// answered: lists have no roster, but a later state requires at least the same catalog.
    async fn snapshot_for_list(
        &self,
        request: &SeriesRequest,
    ) -> Result<Option<ArchiveSnapshot>, Failure> {
        let SeriesRequest { tenant, matcher_sets, range, .. } = request;
        if self.is_complete(tenant, matcher_sets, range.start_ms).await? {
            return Ok(None);
        }
        let mut required = None;
        // The additional call is only worthwhile if it can save requests to a bucket.
        if self.is_linearizable && self.archive.is_remote() {
            let states = self.states_at(tenant, matcher_sets, range.start_ms).await;
            // After a failure, such as a concurrent split, the store is checked instead.
            required = CatalogVersion::covering(states.iter().flatten().map(|state| state.catalog));
        }
        Ok(Some(self.decide(tenant, *range, required, None).await?.archive))
    }

    /// The same client with other `options` for the partitions, unless these change nothing.
    fn with_options(&self, options: ReadOptions) -> Option<Self> {
        let is_linearizable =
            options.consistency != Consistency::Stale && options.omissions.is_none();
        let ingesters = self.ingesters.as_ref()?.reading(options)?;
        Some(Self { ingesters: Some(ingesters), is_linearizable, ..self.clone() })
    }
}

#[async_trait]
impl IngesterReader for ArchiveClient {
    fn partitions(&self, keys: &[KeyRange]) -> Vec<PartitionId> {
        self.ingesters.as_ref().map_or_else(Vec::new, |ingesters| ingesters.partitions(keys))
    }

    fn reading(&self, options: ReadOptions) -> Option<Arc<dyn IngesterReader>> {
        let resolution = options.resolution;
        let client = self.with_options(options);
        let client = client.or_else(|| (resolution != self.resolution).then(|| self.clone()))?;
        Some(Arc::new(Self { resolution, ..client }))
    }

    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        if self.ingesters.is_none() {
            return Box::pin(self.run_on_archive_only(fragment)).await;
        }
        if !self.needs_archive(&fragment) {
            return self.run_on_partitions(fragment, None).await;
        }
        // Boxed, so that other fragments do not take the memory of all that this may need.
        let boundary = self.completeness.boundary();
        let messages = Box::pin(self.run_with_archive(&fragment, boundary, None)).await?;
        Ok(without_names(&fragment, messages))
    }

    async fn series(&self, request: SeriesRequest) -> Result<Vec<Labels>, Failure> {
        let recent = or_empty(self.ingesters.as_ref().map(|it| it.series(request.clone()))).await?;
        // A limited list may have any of the matching series.
        if request.limit > 0 && recent.len() >= request.limit {
            return Ok(recent);
        }
        let Some(archive) = self.snapshot_for_list(&request).await? else { return Ok(recent) };
        let archived = archive.series(&request).await?;
        Ok(sorted_union(recent, archived, request.limit))
    }

    async fn label_names(&self, request: SeriesRequest) -> Result<Vec<String>, Failure> {
        let recent =
            or_empty(self.ingesters.as_ref().map(|it| it.label_names(request.clone()))).await?;
        let Some(archive) = self.snapshot_for_list(&request).await? else { return Ok(recent) };
        let archived = archive.label_names(&request).await?;
        Ok(sorted_union(recent, archived, request.limit))
    }

    async fn label_values(
        &self,
        name: &str,
        request: SeriesRequest,
    ) -> Result<Vec<String>, Failure> {
        let recent =
            or_empty(self.ingesters.as_ref().map(|it| it.label_values(name, request.clone())))
                .await?;
        let Some(archive) = self.snapshot_for_list(&request).await? else { return Ok(recent) };
        let archived = archive.label_values(name, &request).await?;
        Ok(sorted_union(recent, archived, request.limit))
    }

    async fn metadata(
        &self,
        tenant: &TenantId,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        or_empty(self.ingesters.as_ref().map(|it| it.metadata(tenant, family))).await
    }

    async fn exemplars(
        &self,
        tenant: &TenantId,
        matcher_sets: Vec<Vec<Matcher>>,
        range: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        or_empty(self.ingesters.as_ref().map(|it| it.exemplars(tenant, matcher_sets, range))).await
    }

    async fn cardinality(&self, tenants: &Tenants, top: usize) -> Result<Cardinality, Failure> {
        or_empty(self.ingesters.as_ref().map(|it| it.cardinality(tenants, top))).await
    }

    async fn label_cardinality(
        &self,
        request: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure> {
        or_empty(self.ingesters.as_ref().map(|it| it.label_cardinality(request))).await
    }
}

/// The fragment that returns the stored samples which `fragment` reads in `range`.
pub(super) fn stored(fragment: &Fragment, range: TimeRange) -> Fragment {
    let selection = StoredSelection {
        tenants: fragment.tenant.clone().into(),
        matchers: fragment.selector.matchers.clone(),
        range,
    };
    let part = match fragment.page() {
        None if fragment.looks_at_newest_only() => StoredPart::Newest,
        page => StoredPart::Page(page.cloned().unwrap_or_default()),
    };
    let stored = selection.fragment(part);
    Fragment {
        selector: Selector { uses_starts: fragment.selector.uses_starts, ..stored.selector },
        reads_samples: fragment.reads_samples,
        account: fragment.account.clone(),
        ..stored
    }
}

/// The answer of the ingesters, or an empty one if there are none.
async fn or_empty<T: Default>(
    answer: Option<BoxFuture<'_, Result<T, Failure>>>,
) -> Result<T, Failure> {
    let Some(answer) = answer else { return Ok(T::default()) };
    answer.await
}

/// Puts the archive's roster before everything else: the reader of the answer knows only the partitions, and waits
/// for their rosters.
async fn begin_with_archive(
    mut archive: FragmentStream,
    partitions: FragmentStream,
) -> Result<FragmentStream, Failure> {
    let roster = archive.next().await.ok_or_else(cut_off)??;
    let rest = stream::select(archive, partitions);
    Ok(stream::iter([Ok(roster)]).chain(rest).boxed())
}

/// The sorted union of two lists, with at most `limit` entries (0 for no limit).
fn sorted_union<T: Ord>(mut all: Vec<T>, archived: Vec<T>, limit: usize) -> Vec<T> {
    all.extend(archived);
    sort_distinct(&mut all, limit);
    all
}
