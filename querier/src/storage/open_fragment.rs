//! A fragment that was sent, and of which all rosters have arrived.
//!
//! Binding needs the series of all sources, so tiles that arrive before the last roster are queued.

mod late_partitions;
pub(crate) mod unordered;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId, StoreReads};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};
use futures::stream::{self, StreamExt};
use model::failure::FailureCause;
use model::{Failure, FailureKind, TenantId};
use promql::fragment::Fragment;
use promql::observe::QueryObserver;
use promql::op::OperatorRuntime;
use promql::roster::SharedRoster;
use promql::tile::{hold, release};

use super::cache::Cache;
use crate::metrics::QuerierMetrics;
use crate::query::failure::{cut_off, routes_changed};
use crate::query::limiter::QueryLimiter;

/// The metric for the samples that a source has read.
pub(crate) const SAMPLES_READ: &str = "samples_read";

/// The metrics for what was read from the archive's store.
pub(crate) const STORE_READS: [&str; 3] = ["files", "requests", "bytes"];

/// The label of metrics that names their source.
pub(crate) const SOURCE: &str = "source";

/// How often a fragment is sent again because the routes have changed, or samples have moved to the archive.
pub(crate) const RETRIES_MAX: usize = 3;
/// The failures after which a fragment is sent again.
pub(crate) const REPEATED_FAILURES: [FailureCause; 3] =
    [FailureCause::RoutesChanged, FailureCause::StaleRoutes, FailureCause::SamplesArchived];

/// A running fragment of one tenant, of which all rosters have arrived.
pub(crate) struct OpenFragment {
    stream: FragmentStream,
    sources: Vec<Source>,
    /// Whom traces name beside the sources, if the query asks several tenants.
    tenant: Option<TenantId>,
    /// Its name in plans and traces, unless it comes from the partitions of this cluster.
    pub(crate) origin: Option<String>,
    /// The source whose tiles are being passed on.
    current: usize,
    limiter: Arc<QueryLimiter>,
    metrics: Arc<QuerierMetrics>,
    /// What each source has done, if the query is recorded.
    pub(crate) report: Option<ExecutionPlanMetricsSet>,
}

/// What one source has sent.
struct Source {
    id: SourceId,
    roster: Option<SharedRoster>,
    queued: VecDeque<RecordBatch>,
    rows: usize,
    samples_read: u64,
    has_ended: bool,
}

impl OpenFragment {
    /// Sends `fragment` to all sources and waits for their rosters. When a partition is split in the meantime, or gives
    /// samples to the archive, it is sent again: nothing of the answer has been used yet. Traces name `tenant`, if
    /// there is one, beside each source.
    pub(crate) async fn open(
        cache: &Cache,
        fragment: Fragment,
        tenant: Option<TenantId>,
        limiter: Arc<QueryLimiter>,
        metrics: Arc<QuerierMetrics>,
    ) -> Result<Self, Failure> {
        metrics.fragments.inc();
        for _ in 0..RETRIES_MAX {
            let (limiter, metrics) = (Arc::clone(&limiter), Arc::clone(&metrics));
            let (fragment, tenant) = (fragment.clone(), tenant.clone());
            match Self::open_once(cache, fragment, tenant, limiter, metrics).await {
                Err(failure) if failure.is_any(&REPEATED_FAILURES) => {}
                opened => return opened,
            }
        }
        Self::open_once(cache, fragment, tenant, limiter, metrics).await
    }

    async fn open_once(
        cache: &Cache,
        fragment: Fragment,
        tenant: Option<TenantId>,
        limiter: Arc<QueryLimiter>,
        metrics: Arc<QuerierMetrics>,
    ) -> Result<Self, Failure> {
        let (stream, partitions) = cache.run(fragment, &limiter).await?;
        let sources = partitions.into_iter().map(|id| Source::new(id.into())).collect();
        let report = limiter.recorder().map(|_| ExecutionPlanMetricsSet::new());
        let mut open =
            Self { stream, sources, tenant, origin: None, current: 0, limiter, metrics, report };
        // Without partitions, the archive is the only source.
        while open.sources.is_empty() || open.sources.iter().any(|source| source.roster.is_none()) {
            open.receive().await?;
        }
        let rest = std::mem::replace(&mut open.stream, stream::empty().boxed());
        open.stream = late_partitions::without_empty_answers(rest);
        Ok(open)
    }

    /// Waits for the roster of a `stream` whose only source is [`SourceId::Archive`], and calls it `origin`.
    pub(crate) async fn of_origin(
        stream: FragmentStream,
        origin: String,
        tenant: Option<TenantId>,
        limiter: Arc<QueryLimiter>,
        metrics: Arc<QuerierMetrics>,
    ) -> Result<Self, Failure> {
        let report = limiter.recorder().map(|_| ExecutionPlanMetricsSet::new());
        let (sources, origin) = (vec![], Some(origin));
        let mut open =
            Self { stream, sources, tenant, origin, current: 0, limiter, metrics, report };
        open.receive().await?;
        Ok(open)
    }

    /// The rosters, in the order of the sources.
    pub(crate) fn rosters(&self) -> impl Iterator<Item = &SharedRoster> {
        self.sources.iter().filter_map(|source| source.roster.as_ref())
    }

    /// The samples read by the sources that have ended.
    pub(crate) fn samples_read(&self) -> u64 {
        self.sources.iter().map(|source| source.samples_read).sum()
    }

    /// How many sources there are.
    pub(crate) const fn sources(&self) -> usize {
        self.sources.len()
    }

    /// The next tile and the number of its source.
    pub(crate) async fn next(&mut self) -> Result<Option<(usize, RecordBatch)>, Failure> {
        while self.current < self.sources.len() {
            let source = self.current;
            if let Some(tile) = self.next_of(source).await? {
                return Ok(Some((source, tile)));
            }
        }
        Ok(None)
    }

    /// The next tile of a source; `None` at its end, after which the next source can be read.
    pub(crate) async fn next_of(&mut self, source: usize) -> Result<Option<RecordBatch>, Failure> {
        if source != self.current {
            let text = "the sources of a fragment are not read in their order";
            return Err(Failure::new(FailureKind::Internal, "err-varve-internal", text));
        }
        loop {
            let state = &mut self.sources[source];
            if let Some(tile) = state.queued.pop_front() {
                release(&tile, &*self.limiter);
                return Ok(Some(tile));
            }
            if state.has_ended {
                self.current += 1;
                return Ok(None);
            }
            self.receive().await?;
        }
    }

    /// Receives one message.
    async fn receive(&mut self) -> Result<(), Failure> {
        let message = self.stream.next().await.ok_or_else(cut_off)??;
        match message {
            FragmentMessage::Roster { source, roster, .. } => {
                // The result may share these labels until it is sent.
                self.limiter.reserve(roster.bytes())?;
                if source == SourceId::Archive {
                    // It answers only some fragments, and then before the last partition does.
                    self.sources.push(Source::new(source));
                }
                self.source(source)?.roster = Some(roster);
            }
            FragmentMessage::Tile { source, tile } => {
                self.metrics.fragment_rows.inc_by(tile.num_rows() as u64);
                hold(&tile, &*self.limiter)?;
                let source = self.source(source)?;
                source.rows += tile.num_rows();
                source.queued.push_back(tile);
            }
            FragmentMessage::End {
                source,
                samples_read,
                counts,
                took,
                annotations,
                store_reads,
            } => {
                self.metrics.samples_read.inc_by(samples_read);
                annotations.into_iter().for_each(|annotation| self.limiter.annotate(annotation));
                self.report(source, samples_read, took, store_reads);
                if let (Some(recorder), Some(counts)) = (self.limiter.recorder(), counts) {
                    recorder.samples(&counts);
                }
                let source = self.source(source)?;
                (source.samples_read, source.has_ended) = (samples_read, true);
                if source.roster.is_none() {
                    return Err(cut_off());
                }
            }
        }
        Ok(())
    }

    /// Records what a source has done.
    fn report(
        &self,
        id: SourceId,
        samples_read: u64,
        took: Duration,
        store_reads: Option<StoreReads>,
    ) {
        let Some(report) = &self.report else { return };
        let Some(number) = self.sources.iter().position(|source| source.id == id) else { return };
        let size = |count| usize::try_from(count).unwrap_or(usize::MAX);
        let name = self.origin.clone().unwrap_or_else(|| id.to_string());
        let source = match &self.tenant {
            Some(tenant) => format!("{name} of tenant {tenant}"),
            None => name,
        };
        let metric = || MetricBuilder::new(report).with_new_label(SOURCE, source.clone());
        metric().output_rows(number).add(self.sources[number].rows);
        metric().counter(SAMPLES_READ, number).add(size(samples_read));
        metric().elapsed_compute(number).add_duration(took);
        if let Some(StoreReads { files, requests, bytes }) = store_reads {
            for (name, count) in STORE_READS.into_iter().zip([files, requests, bytes]) {
                metric().counter(name, number).add(size(count));
            }
        }
    }

    fn source(&mut self, id: SourceId) -> Result<&mut Source, Failure> {
        self.sources.iter_mut().find(|source| source.id == id).ok_or_else(routes_changed)
    }
}

impl Drop for OpenFragment {
    /// The query goes on if the fragment is sent again.
    fn drop(&mut self) {
        for tile in self.sources.iter().flat_map(|source| &source.queued) {
            release(tile, &*self.limiter);
        }
    }
}

impl Source {
    const fn new(id: SourceId) -> Self {
        Self {
            id,
            roster: None,
            queued: VecDeque::new(),
            rows: 0,
            samples_read: 0,
            has_ended: false,
        }
    }
}
