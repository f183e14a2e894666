//! The inputs of a merge, and how their samples are fetched.
//!
//! The caller's readers rewrite matchers, add labels, and decide whether a failure fails the query.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Poll, ready};

use async_trait::async_trait;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId};
use futures::stream::{self, StreamExt};
use model::{Failure, Labels, Matcher, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, SeriesPage, StoredPart};
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use sources::FetchedSeries;

use super::scan::{Batch, BatchSamples, InputSeries};
use crate::query::failure::{cut_off, routes_changed};
use crate::query::limiter::QueryLimiter;
use crate::storage::archive::{LocalRuntime, PartitionAnswers};
use crate::storage::cache::Cache;
use crate::storage::open_fragment::{REPEATED_FAILURES, RETRIES_MAX};
use crate::storage::selection::StoredSelection;

/// This cluster, or another one.
#[async_trait]
pub(crate) trait FragmentReader: Send + Sync {
    /// Runs `fragment`. The stream is empty if the cluster is pruned, or its failure is tolerated.
    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure>;
}

/// A source that only returns samples.
#[async_trait]
pub(crate) trait SampleReader: Send + Sync {
    /// The series that `fragment` selects in `range`, from each endpoint that responds, in a stable order.
    async fn fetch(
        &self,
        fragment: &Fragment,
        range: TimeRange,
    ) -> Result<Vec<EndpointSamples>, Failure>;
}

/// The response of one endpoint.
pub(crate) struct EndpointSamples {
    /// Of each series in `samples`, as the fragment sees them, but with their replica labels.
    pub(crate) labels: Vec<Labels>,
    pub(crate) samples: FetchedSeries,
}

/// How an input is read.
pub(crate) enum InputReader<'a> {
    Cluster(Box<dyn FragmentReader + 'a>),
    Samples(Box<dyn SampleReader + 'a>),
}

/// One of the inputs that may have the same series.
pub(crate) struct MergeInput<'a> {
    pub(crate) reader: InputReader<'a>,
    /// Are removed from its series, after the matchers have selected these.
    pub(crate) replica_labels: Vec<String>,
    /// For a source of older samples: they count up to and including this time.
    pub(crate) until_ms: Option<TimestampMs>,
}

/// Reads this cluster.
pub(crate) struct LocalReader<'a> {
    pub(crate) cache: &'a Cache,
    pub(crate) limiter: &'a QueryLimiter,
}

/// The whole response of a cluster.
pub(super) struct ClusterResponse {
    pub(super) answers: PartitionAnswers,
    /// Is charged for it.
    pub(super) rt: Arc<LocalRuntime>,
}

/// What an input has returned.
pub(super) struct FetchedInput<'a> {
    pub(super) series: InputSeries,
    pub(super) annotations: Vec<Annotation>,
    /// If it is a cluster: how to select the same series again.
    pub(super) cluster: Option<(&'a dyn FragmentReader, Vec<Matcher>)>,
}

impl MergeInput<'_> {
    /// The samples that `fragment` needs, and those within `margin_ms` of them.
    pub(super) async fn fetch(
        &self,
        fragment: Fragment,
        margin_ms: i64,
    ) -> Result<FetchedInput<'_>, Failure> {
        let margin_ms = if fragment.reads_samples { margin_ms } else { 0 };
        let TimeRange { start_ms, end_ms } = fragment.needs();
        let end_ms = end_ms.min(self.until_ms.unwrap_or(TimestampMs::MAX));
        let range =
            TimeRange::new(start_ms.saturating_sub(margin_ms), end_ms.saturating_add(margin_ms));
        let (mut batches, mut annotations, mut cluster) = (vec![], vec![], None);
        let charged = match &self.reader {
            InputReader::Samples(reader) => {
                let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
                for EndpointSamples { labels, samples } in reader.fetch(&fragment, range).await? {
                    rt.reserve(labels.iter().map(labels_bytes).sum())?;
                    batches
                        .push(Batch { labels, samples: BatchSamples::Fetched(Box::new(samples)) });
                }
                rt
            }
            InputReader::Cluster(reader) => {
                let reader: &dyn FragmentReader = &**reader;
                let stored = stored(&fragment, range);
                let response = ClusterResponse::receive(reader, stored.clone()).await?;
                batches = response.batches(&stored)?;
                annotations.extend(response.answers.annotations().cloned());
                cluster = Some((reader, fragment.selector.matchers));
                response.rt
            }
        };
        let (replica_labels, until_ms) = (self.replica_labels.clone(), self.until_ms);
        let series = InputSeries { batches, replica_labels, until_ms, _charged: charged };
        Ok(FetchedInput { series, annotations, cluster })
    }
}

impl ClusterResponse {
    /// Runs `fragment`, and retries if partitions were split or samples were archived in the meantime.
    pub(super) async fn receive(
        reader: &dyn FragmentReader,
        fragment: Fragment,
    ) -> Result<Self, Failure> {
        for _ in 0..RETRIES_MAX {
            match Self::receive_once(reader, fragment.clone()).await {
                Err(failure) if failure.is_any(&REPEATED_FAILURES) => {}
                received => return received,
            }
        }
        Self::receive_once(reader, fragment).await
    }

    async fn receive_once(
        reader: &dyn FragmentReader,
        fragment: Fragment,
    ) -> Result<Self, Failure> {
        let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
        let answers = PartitionAnswers::receive(reader.run(fragment).await?, &[], &*rt).await?;
        Ok(Self { answers, rt })
    }

    /// Its series, if it is the response to `fragment`.
    pub(super) fn batches(&self, fragment: &Fragment) -> Result<Vec<Batch>, Failure> {
        let rosters: Vec<_> = self.answers.rosters().collect();
        if !fragment.reads_samples {
            let labels = rosters.iter().flat_map(|roster| &roster.series).cloned().collect();
            return Ok(vec![Batch { labels, samples: BatchSamples::None }]);
        }
        let tiles = self.answers.tiles.iter();
        tiles.map(|(source, tile)| Batch::of_tile(fragment, rosters[*source], tile)).collect()
    }
}

#[async_trait]
impl FragmentReader for LocalReader<'_> {
    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        let (messages, partitions) = self.cache.run(fragment, self.limiter).await?;
        Ok(checked(messages, partitions.into_iter().map(SourceId::from).collect()))
    }
}

/// Fails unless exactly the `pending` partitions respond completely, and the archive if it starts to.
fn checked(mut messages: FragmentStream, mut pending: BTreeSet<SourceId>) -> FragmentStream {
    let checked = stream::poll_fn(move |context| {
        let message = ready!(messages.poll_next_unpin(context));
        match &message {
            Some(Ok(FragmentMessage::Roster { source: SourceId::Archive, .. })) => {
                pending.insert(SourceId::Archive);
            }
            Some(Ok(FragmentMessage::Roster { source, .. })) if !pending.contains(source) => {
                return Poll::Ready(Some(Err(routes_changed())));
            }
            Some(Ok(FragmentMessage::End { source, .. })) => {
                pending.remove(source);
            }
            None if !pending.is_empty() => return Poll::Ready(Some(Err(cut_off()))),
            _ => {}
        }
        Poll::Ready(message)
    });
    checked.boxed()
}

/// Asks for all samples that the series of `fragment` have in `range`.
pub(super) fn stored(fragment: &Fragment, range: TimeRange) -> Fragment {
    let (tenants, matchers) = (fragment.tenant.clone().into(), fragment.selector.matchers.clone());
    let all = StoredPart::Page(SeriesPage::default());
    let mut stored = StoredSelection { tenants, matchers, range }.fragment(all);
    stored.selector.uses_starts = fragment.selector.uses_starts;
    stored.selector.span = fragment.selector.span;
    Fragment { reads_samples: fragment.reads_samples, account: fragment.account.clone(), ..stored }
}
