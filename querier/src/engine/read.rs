//! Samples as they are stored, for remote read and federation.
//!
//! Readers want series in the order of their labels, and all of them may not fit into memory. So a selection is read
//! page by page: first the labels of its series, then the samples of a few series at a time, so that all pages have
//! about the same size.
//!
//! Readers do not see the stored labels: external ones are added. Pages follow the order that readers see, and
//! series that look the same to them are on one page. Where that order differs from the store's, a page is read in
//! several runs, of which it has a few at most. A run has series of one tenant.

pub(crate) mod with_rollups;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use ::archive::incomplete::IncompleteReason;
use cluster::client::{IngesterReader, SeriesRequest};
use datafusion::execution::memory_pool::MemoryReservation;
use futures::future::try_join_all;
use model::{Failure, FailureKind, Labels, Tenants, TimestampMs};
use promql::fragment::{Fragment, SeriesPage, StoredPart};
use promql::meter::Meter;
use promql::roster::{labels_bytes, series_index};
use tokio::time::Instant;

use super::execution::Execution;
use super::{QueryEngine, finish_by};
use crate::exec::offload::{LIGHT_SERIES_MAX, Offload, run_offloadable};
use crate::federation::tenants::FederatedTenant;
use crate::query::cache_use::CacheUse;
use crate::query::limiter::QueryLimiter;
use crate::query::recorder::QueryRecorder;
use crate::query::report::Timings;
use crate::query::value::ResultRows;
use crate::series_filter::SeriesFilter;
use crate::storage::selection::StoredSelection;

/// Bytes of samples that a page should have.
const PAGE_BYTES: usize = 16 << 20;

/// Series of the first page, when it is not known yet how many samples they have.
const FIRST_PAGE_SERIES: usize = 16;

/// By how much the number of series may grow from one page to the next.
const PAGE_GROWTH: usize = 4;

/// Runs of a page. Each is a query of its own.
const PAGE_RUNS_MAX: usize = 8;

/// A selection that is read page by page.
#[derive(Debug)]
pub(crate) struct Pages {
    /// Of each tenant.
    parts: Vec<TenantPart>,
    /// The labels of the series as they are stored: tenant by tenant, and of each ascending.
    stored: Vec<Labels>,
    /// The series that no page has had yet, in the order in which they are shown.
    left: std::vec::IntoIter<Listed>,
    /// Of the list of series, which outlives the queries that read the pages.
    _memory: MemoryReservation,
    page_series: usize,
    /// Reads the samples, if the request has options.
    client: Option<Arc<dyn IngesterReader>>,
}

/// The part of a selection that one tenant has.
#[derive(Debug)]
struct TenantPart {
    tenant: FederatedTenant,
    /// What this tenant is asked.
    selection: StoredSelection,
    /// Where its series are in the list of all.
    series: Range<usize>,
}

/// A series of a selection.
#[derive(Debug, Clone, Copy)]
struct Listed {
    /// Its position in the list of stored labels.
    stored: u32,
    /// Whether the reader sees the same labels as of the one before.
    is_continued: bool,
}

impl QueryEngine {
    /// Runs `work` under the rules of a query: it waits for admission, and has the limits and the time of one.
    ///
    /// # Errors
    /// Those of `work`, and when the query is not admitted or takes too long.
    pub(crate) async fn as_query<T, F>(
        &self,
        tenants: &Tenants,
        work: impl FnOnce(Arc<QueryLimiter>) -> F + Send,
    ) -> Result<T, Failure>
    where
        T: Send,
        F: Future<Output = Result<T, Failure>> + Send,
    {
        self.as_query_holding(tenants, 0, work).await
    }

    /// As [`Self::as_query`], for a request whose parameters take `held_bytes` while it waits.
    pub(crate) async fn as_query_holding<T, F>(
        &self,
        tenants: &Tenants,
        held_bytes: usize,
        work: impl FnOnce(Arc<QueryLimiter>) -> F + Send,
    ) -> Result<T, Failure>
    where
        T: Send,
        F: Future<Output = Result<T, Failure>> + Send,
    {
        self.as_query_with(tenants, held_bytes, None, None, work).await
    }

    /// As [`Self::as_query`], with statistics and the result cache if they are wanted.
    pub(super) async fn as_query_with<T, F>(
        &self,
        tenants: &Tenants,
        held_bytes: usize,
        recorder: Option<QueryRecorder>,
        cache_use: Option<CacheUse>,
        work: impl FnOnce(Arc<QueryLimiter>) -> F + Send,
    ) -> Result<T, Failure>
    where
        T: Send,
        F: Future<Output = Result<T, Failure>> + Send,
    {
        let deadline = Instant::now() + self.timeout;
        let outcome = async {
            let _place = self.allowance.begin(tenants.ids())?;
            let permit = self.admission.acquire_holding(tenants, held_bytes, deadline).await?;
            let limits = self.allowance.per_query(tenants.ids());
            let limiter = QueryLimiter::new(&self.pool, tenants.ids(), limits, deadline, permit);
            let limiter = Arc::new(limiter.with(recorder, cache_use));
            let _stop = limiter.stop().clone().drop_guard();
            let outcome = finish_by(deadline, work(Arc::clone(&limiter))).await;
            outcome
                .map_err(|failure| self.explain_timeout(failure, &limiter))
                .map_err(|failure| self.pool.explain_exhaustion(failure, limiter.memory()))
        };
        let count = |failure: &Failure| self.shared.metrics.count_failure(failure.id);
        outcome.await.inspect_err(count)
    }

    /// As [`crate::storage::cache::Cache::enter_archive_from`], for requests that do not run fragments.
    pub(crate) async fn enter_archive_from(
        &self,
        start_ms: TimestampMs,
        limiter: &QueryLimiter,
    ) -> Result<(), Failure> {
        self.shared.cache.enter_archive_from(start_ms, limiter).await
    }

    /// As [`crate::storage::archive::ArchiveClient::watch_restore`].
    pub(crate) fn watch_restore(
        &self,
        start_ms: TimestampMs,
    ) -> impl FnOnce() -> Option<IncompleteReason> + Send {
        self.shared.cache.origin().watch_restore(start_ms)
    }

    /// The newest sample of each selected series, stale markers among them; sorted by labels.
    pub(crate) async fn newest(
        &self,
        selection: &StoredSelection,
        limiter: Arc<QueryLimiter>,
    ) -> Result<ResultRows, Failure> {
        let fragment = selection.fragment(StoredPart::Newest);
        let incomplete = self.watch_restore(selection.range.start_ms);
        let rows =
            self.run_stored(fragment, &selection.tenants, None, Arc::clone(&limiter)).await?;
        check_restored(incomplete(), &limiter)?;
        Ok(rows)
    }

    async fn run_stored(
        &self,
        fragment: Fragment,
        tenants: &Tenants,
        client: Option<Arc<dyn IngesterReader>>,
        limiter: Arc<QueryLimiter>,
    ) -> Result<ResultRows, Failure> {
        let (offload, stop) = (Offload::default(), limiter.stop().clone());
        let mut shared = self.shared.clone();
        if let Some(client) = client {
            shared.cache = Arc::new(shared.cache.bypass(client));
        }
        let mut execution = Execution {
            shared,
            tenants: tenants.clone(),
            filter: SeriesFilter::NONE,
            view: None,
            grid: fragment.grid,
            is_range: true,
            limiter,
            offload: offload.clone(),
            looks: 1,
            timings: Timings::default(),
            traces: vec![],
        };
        let work = async move { execution.run_samples(fragment).await };
        run_offloadable(work, offload, stop).await
    }

    /// Finds the series of `selection`, whose samples are then read page by page. `show` turns stored labels into
    /// those that the reader sees, or leaves a series out.
    ///
    /// # Errors
    /// When a partition cannot be read, the range is being restored, or the list of series takes more memory than a query may have.
    pub(crate) async fn pages(
        &self,
        selection: StoredSelection,
        show: impl Fn(&Labels) -> Option<Cow<'_, Labels>> + Send + 'static,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<Pages, Failure> {
        let StoredSelection { tenants, range, .. } = &selection;
        let range_ms = range.end_ms.saturating_sub(range.start_ms);
        self.allowance.check_length(tenants.ids(), range_ms)?;
        limiter.reserve_regexes(&selection.matchers)?;
        let (mut parts, mut stored) = (selection.parts(), vec![]);
        if !selection.range.is_empty() {
            self.enter_archive_from(selection.range.start_ms, limiter).await?;
            // No page is read if there is no series.
            if let Some(text) = self.archive_client().archive_end_warning(range.end_ms).await? {
                limiter.warn(text);
            }
            let client = self.shared.cache.client();
            let asked = parts.iter().map(|part| client.series(part.request()));
            let incomplete = self.watch_restore(selection.range.start_ms);
            let answers = try_join_all(asked).await?;
            check_restored(incomplete(), limiter)?;
            for (part, series) in parts.iter_mut().zip(answers) {
                part.series = stored.len()..stored.len() + series.len();
                stored.extend(series);
            }
        }
        let (offload, stop, limiter) =
            (Offload::default(), limiter.stop().clone(), Arc::clone(limiter));
        let own_offload = offload.clone();
        let list = async move {
            if stored.len() > LIGHT_SERIES_MAX {
                own_offload.begin().await;
            }
            let mut meter = Meter::new(&*limiter);
            let bytes = |labels: &Labels| labels_bytes(labels) + size_of::<Listed>();
            stored.iter().try_for_each(|labels| meter.series(bytes(labels)))?;
            let bytes = meter.finish()?;
            let left = in_order(&parts, &stored, show, &limiter)?.into_iter();
            let _memory = limiter.split_off(bytes);
            let page_series = FIRST_PAGE_SERIES;
            Ok::<_, Failure>(Pages { parts, stored, left, _memory, page_series, client: None })
        };
        run_offloadable(list, offload, stop).await
    }
}

/// Most clients of remote read and federation ignore warnings, so these fail during a restore. A copy only warns, since exports
/// read from it.
fn check_restored(reason: Option<IncompleteReason>, limiter: &QueryLimiter) -> Result<(), Failure> {
    let (id, text) = match reason {
        None => return Ok(()),
        Some(reason @ (IncompleteReason::OutdatedCopy | IncompleteReason::PartitionRecovered)) => {
            limiter.warn(reason.warning());
            return Ok(());
        }
        Some(reason @ IncompleteReason::ArchiveUnreached) => {
            ("err-varve-archive-away", reason.warning().to_owned())
        }
        Some(reason @ IncompleteReason::Restoring) => (
            "err-varve-restore-in-progress",
            format!("{}; retry when it is complete", reason.warning()),
        ),
    };
    Err(Failure::new(FailureKind::Unavailable, id, text))
}

/// The series that the reader sees, in the order in which it sees them.
fn in_order(
    parts: &[TenantPart],
    stored: &[Labels],
    show: impl Fn(&Labels) -> Option<Cow<'_, Labels>>,
    limiter: &QueryLimiter,
) -> Result<Vec<Listed>, Failure> {
    let (mut meter, mut shown, mut buffer) = (Meter::new(limiter), vec![], vec![]);
    for part in parts {
        for place in part.series.clone() {
            let stored = &stored[place];
            let labels = if part.tenant.is_alone() {
                show(stored)
            } else {
                let labels = part.tenant.labels(stored, &mut buffer);
                show(&labels).map(|labels| Cow::Owned(labels.into_owned()))
            };
            let Some(labels) = labels else { continue };
            let bytes = match &labels {
                Cow::Borrowed(_) => 0,
                Cow::Owned(labels) => labels_bytes(labels),
            };
            meter.series(bytes + size_of::<(Cow<'_, Labels>, u32, usize)>())?;
            shown.push((labels, series_index(place)));
        }
    }
    let mut order: Vec<usize> = (0..shown.len()).collect();
    // Mostly they are sorted already.
    if !shown.is_sorted_by(|(a, _), (b, _)| a <= b) {
        meter.sort_by(&mut order, |a, b| shown[*a].0.cmp(&shown[*b].0))?;
    }
    let mut before = None;
    let list = order.iter().map(|at| {
        let (labels, stored) = &shown[*at];
        let is_continued = before.replace(labels) == Some(labels);
        Listed { stored: *stored, is_continued }
    });
    let list = list.collect();
    meter.release();
    Ok(list)
}

/// Parts of a page that are read together with what lies between their series, as long as that is no more than they are.
fn runs_of(page: &[u32]) -> Vec<&[u32]> {
    let (mut runs, mut start) = (vec![], 0);
    for end in 1..=page.len() {
        let is_far = |next: &u32| (next - page[start]) as usize >= 2 * (end - start + 1);
        if page.get(end).is_none_or(is_far) {
            runs.push(&page[start..end]);
            start = end;
        }
    }
    runs
}

impl StoredSelection {
    /// What each tenant is asked, whose series are not known yet.
    fn parts(&self) -> Vec<TenantPart> {
        let part = |tenant: FederatedTenant| {
            let matchers = tenant.matchers(&self.matchers)?;
            let tenants = tenant.id().clone().into();
            let selection = Self { tenants, matchers, range: self.range };
            Some(TenantPart { tenant, selection, series: 0..0 })
        };
        FederatedTenant::all(&self.tenants).filter_map(part).collect()
    }
}

impl TenantPart {
    /// Asks for its series.
    fn request(&self) -> SeriesRequest {
        let StoredSelection { tenants, matchers, range } = &self.selection;
        let (tenant, matcher_sets) = (tenants.first().clone(), vec![matchers.clone()]);
        SeriesRequest { tenant, matcher_sets, range: *range, limit: 0 }
    }
}

impl Pages {
    /// Reads the samples through `client`, if there is one.
    pub(crate) fn with_client(self, client: Option<Arc<dyn IngesterReader>>) -> Self {
        Self { client, ..self }
    }

    /// Whether all series have been read.
    pub(crate) fn is_done(&self) -> bool {
        self.left.len() == 0
    }

    /// The samples of the next series, run by run, each sorted by its labels as they are stored; `None` when there
    /// are no more.
    pub(crate) async fn next(
        &mut self,
        engine: &QueryEngine,
        limiter: Arc<QueryLimiter>,
    ) -> Result<Option<Vec<ResultRows>>, Failure> {
        let page = self.take_page();
        if page.is_empty() {
            return Ok(None);
        }
        let mut runs = vec![];
        for run in self.runs_of(&page) {
            runs.push(self.read_run(run, engine, &limiter).await?);
        }
        let bytes: usize = runs.iter().map(ResultRows::bytes).sum();
        let fitting = PAGE_BYTES / (bytes / page.len()).max(1);
        self.page_series = fitting.clamp(1, page.len() * PAGE_GROWTH);
        Ok(Some(runs))
    }

    /// The samples of a run, as the tenant's series are shown.
    async fn read_run(
        &self,
        run: &[u32],
        engine: &QueryEngine,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<ResultRows, Failure> {
        let (first, last, part) = (run[0] as usize, run[run.len() - 1] as usize, self.part(run[0]));
        let (fragment, tenants) = (self.fragment(part, first..last + 1), &part.selection.tenants);
        let mut rows =
            engine.run_stored(fragment, tenants, self.client.clone(), Arc::clone(limiter)).await?;
        if last - first >= run.len() {
            rows.retain(|labels| run.binary_search(&self.place(part, labels)).is_ok());
        }
        if !part.tenant.is_alone() {
            let mut buffer = vec![];
            rows.rename(|labels| part.tenant.labels(labels, &mut buffer), limiter)?;
        }
        Ok(rows)
    }

    /// The part to which a series belongs.
    fn part(&self, place: u32) -> &TenantPart {
        &self.parts[self.parts.partition_point(|part| part.series.end <= place as usize)]
    }

    /// The runs of a page, each of one tenant.
    fn runs_of<'a>(&self, page: &'a [u32]) -> Vec<&'a [u32]> {
        let of_tenants = page.chunk_by(|a, b| std::ptr::eq(self.part(*a), self.part(*b)));
        of_tenants.flat_map(runs_of).collect()
    }

    /// The places of the next series in the store, ascending; fewer where they would make too many runs.
    fn take_page(&mut self) -> Vec<u32> {
        let left = self.left.as_slice();
        let mut count = self.page_series;
        loop {
            // Those that look the same stay together.
            let end = (count..left.len()).find(|at| !left[*at].is_continued).unwrap_or(left.len());
            let mut page: Vec<u32> = left[..end].iter().map(|listed| listed.stored).collect();
            page.sort_unstable();
            if count > 1 && self.runs_of(&page).len() > PAGE_RUNS_MAX {
                count /= 2;
                continue;
            }
            self.left.by_ref().take(end).for_each(drop);
            return page;
        }
    }

    /// The place of stored labels. One that came meanwhile is read with the series that follows.
    fn place(&self, part: &TenantPart, labels: &Labels) -> u32 {
        let Range { start, end } = part.series;
        let place = start + self.stored[start..end].partition_point(|stored| stored < labels);
        series_index(place.min(end - 1))
    }

    /// Reads series that are neighbours in the store. Series that came meanwhile and sort last are read with the last
    /// one.
    fn fragment(&self, part: &TenantPart, run: Range<usize>) -> Fragment {
        let after = (run.start > part.series.start).then(|| self.stored[run.start - 1].clone());
        let until = (run.end < part.series.end).then(|| self.stored[run.end - 1].clone());
        part.selection.fragment(StoredPart::Page(SeriesPage { after, until }))
    }
}

#[cfg(test)]
mod tests;
