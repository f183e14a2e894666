//! Runs a fragment over inputs that may have the same series: replicas, and sources of older samples.
//!
//! ```text
//!  inputs ─► fetch stored samples ─► remove replica labels ─► deduplicate ─► run the fragment here
//!            input                   scan                     dedup, windows computation
//! ```
//!
//! Fetching samples costs much more than pushing a fragment down. So if all inputs but one cluster have an `until`, that
//! cluster still computes the steps after it, for its series without a replica label.
//!
//! Invariants: each series is in one part of the result. The samples of a series that only one input has are not changed.
//! Everything that is held is charged to the query.

mod computation;
mod dedup;
mod downsampled;
mod input;
mod oldest;
mod scan;
mod streams;
mod windows;

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use cluster::client::FragmentStream;
use cluster::client::reads::ResolutionMode;
use futures::future::try_join_all;
use futures::stream::{self, StreamExt};
use model::{Failure, FailureKind, MatchOp, Matcher, TenantId, TimeRange, TimestampMs};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::labels_bytes;
use tokio::sync::Semaphore;

use crate::storage::archive::{DividedFragment, LocalRuntime, PartitionAnswers, without_names};
use crate::storage::cache::Cache;
use computation::Computed;
use input::{ClusterResponse, FetchedInput};
pub(crate) use input::{
    EndpointSamples, FragmentReader, InputReader, LocalReader, MergeInput, SampleReader,
};
use oldest::OldestSamples;
use scan::without_replica_labels;
pub(crate) use windows::coarsest_tier;

/// Samples are fetched this far beyond both ends of a range, so that deduplication sees their neighbors.
pub(crate) const MARGIN_MS: i64 = 300_000;

/// Concurrent computations for each core. More than one, so that a small one rarely waits for large ones.
const THREADS_PER_CORE: usize = 8;

/// Runs fragments over merged inputs. Clones share threads and caches.
#[derive(Debug, Clone)]
pub(crate) struct Merger {
    threads: Arc<Semaphore>,
    oldest: Arc<OldestSamples>,
    /// How ranges treat the downsampled windows of sources.
    mode: ResolutionMode,
}

/// The result of a fragment, in parts with disjoint series.
pub(crate) struct MergedAnswer {
    /// The caller runs this on the first input without `until`, which is a cluster.
    pub(crate) direct: Option<Fragment>,
    /// Each has one source, with the id of the archive.
    pub(crate) streams: Vec<FragmentStream>,
}

/// A [`MergedAnswer`] before it is sent.
#[derive(Default)]
struct Parts {
    direct: Option<Fragment>,
    computed: Option<Computed>,
}

impl Default for Merger {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let threads = (cores * THREADS_PER_CORE).min(chassis::blocking::THREADS_MAX / 8);
        let (threads, mode) = (Arc::new(Semaphore::new(threads)), ResolutionMode::default());
        Self { threads, oldest: Arc::default(), mode }
    }
}

impl Merger {
    /// A clone for a request with this `resolution_mode`.
    pub(crate) fn with_mode(&self, mode: ResolutionMode) -> Self {
        Self { mode, ..self.clone() }
    }

    /// The time up to which a `remote_read` endpoint is read: the tenant's oldest sample, counting the archive. If that
    /// is not known there is no limit, which is slower but loses nothing.
    pub(crate) async fn oldest_ms(&self, cache: &Cache, tenant: &TenantId) -> TimestampMs {
        self.oldest.get(cache.origin(), tenant).await.unwrap_or(TimestampMs::MAX)
    }

    /// Runs `fragment` over `inputs`, which are in order of preference. Those with `until` come after all others.
    ///
    /// # Errors
    /// When an input fails, or the query exceeds a limit.
    pub(crate) async fn open(
        &self,
        inputs: &[MergeInput<'_>],
        fragment: &Fragment,
    ) -> Result<MergedAnswer, Failure> {
        let start_ms = fragment.needs().start_ms;
        let (current, mut history): (Vec<_>, Vec<_>) =
            inputs.iter().partition(|input| input.until_ms.is_none());
        history.retain(|input| input.until_ms >= Some(start_ms));
        let all = [&current[..], &history[..]].concat();
        if let [input, beside @ ..] = &current[..]
            && let InputReader::Cluster(reader) = &input.reader
            && beside.iter().all(|input| matches!(input.reader, InputReader::Samples(_)))
        {
            // The others first: they often have none of these series, and then the cluster sends no samples.
            let mut others = fetch_all(&all[1..], fragment, MARGIN_MS).await?;
            others.retain(|fetched| !fetched.series.is_empty());
            if others.is_empty() {
                return Ok(Box::pin(self.open_cluster(input, &**reader, fragment)).await?.into());
            }
            return Box::pin(self.open_divided(input, &**reader, others, fragment)).await;
        }
        let is_alone = matches!(all[..], [input] if input.replica_labels.is_empty());
        let fetched = fetch_all(&all, fragment, if is_alone { 0 } else { MARGIN_MS }).await?;
        Ok(Parts { direct: None, computed: Some(self.compute(fetched, fragment).await?) }.into())
    }

    /// Merges the replicas that one cluster stores, and leaves its other series to it.
    async fn open_cluster(
        &self,
        input: &MergeInput<'_>,
        reader: &dyn FragmentReader,
        fragment: &Fragment,
    ) -> Result<Parts, Failure> {
        // Disjoint selections: by the first replica label that a series has, and the series without any.
        let (mut replicas, mut plain) = (vec![], fragment.clone());
        for name in &input.replica_labels {
            let mut selection = plain.clone();
            let has_label = Matcher::new(name, MatchOp::NotEqual, "").map_err(|error| {
                Failure::new(FailureKind::Internal, "err-varve-internal", error.to_string())
            })?;
            selection.selector.matchers.push(has_label);
            replicas.push(input.fetch(selection, MARGIN_MS));
            plain.selector.matchers.push(Matcher::equal(name, ""));
        }
        let mut fetched = try_join_all(replicas).await?;
        fetched.retain(|fetched| !fetched.series.is_empty());
        if fetched.is_empty() {
            return Ok(Parts { direct: Some(plain), computed: None });
        }
        let listing = Fragment { reads_samples: false, ..input::stored(&plain, plain.needs()) };
        let listed = ClusterResponse::receive(reader, listing).await?;
        let mut parts = Parts::default();
        if listed.answers.rosters().any(|roster| !roster.is_empty()) {
            if has_replica_of(&fetched, &listed)? {
                fetched.push(input.fetch(plain, MARGIN_MS).await?);
            } else {
                parts.direct = Some(plain);
            }
        }
        parts.computed = Some(self.compute(fetched, fragment).await?);
        Ok(parts)
    }

    /// Merges a cluster with `others` for the steps that read their samples, and leaves later steps to the cluster.
    async fn open_divided<'a>(
        &self,
        input: &'a MergeInput<'_>,
        reader: &dyn FragmentReader,
        mut others: Vec<FetchedInput<'a>>,
        fragment: &Fragment,
    ) -> Result<MergedAnswer, Failure> {
        let until_ms = others.iter().map(|it| it.series.until_ms.unwrap_or(TimestampMs::MAX)).max();
        let since_ms = until_ms.unwrap_or(TimestampMs::MAX).min(fragment.needs().end_ms);
        let recent = TimeRange::new(since_ms.saturating_add(1), TimestampMs::MAX);
        let divided = DividedFragment::new(fragment, recent)?;
        let halves = divided.older().zip(divided.newer());
        let older = halves.as_ref().map_or(fragment, |(older, _)| older);
        others.insert(0, input.fetch(older.clone(), MARGIN_MS).await?);
        let mut older = self.compute(others, older).await?;
        let Some((_, newer)) = halves else {
            return Ok(Parts { direct: None, computed: Some(older) }.into());
        };
        let Parts { direct, computed } = self.open_cluster(input, reader, &newer).await?;
        let mut newer: Vec<Computed> = computed.into_iter().collect();
        if let Some(direct) = direct {
            let response = ClusterResponse::receive(reader, direct).await?;
            older.add_report(&response.answers);
            newer.extend(Computed::of_sources(&response));
        }
        let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
        let newer: Vec<FragmentStream> = newer.into_iter().map(Computed::into_stream).collect();
        if divided.has_groups() {
            let mut streams = vec![divided.pad_older(older.into_stream(), &rt)];
            streams.extend(newer.into_iter().map(|part| divided.pad_newer(part, &rt)));
            return Ok(MergedAnswer { direct: None, streams });
        }
        // The join copies these rows, so they are charged only until then.
        let held = LocalRuntime::new(fragment.account.clone());
        let newer = stream::iter(newer).flatten().boxed();
        let newer = PartitionAnswers::receive(newer, &[], &held).await?;
        older.add_report(&newer);
        let joined = divided.join(older.into_stream(), &newer, rt).await?;
        Ok(MergedAnswer { direct: None, streams: vec![without_names(fragment, joined)] })
    }
}

impl From<Parts> for MergedAnswer {
    fn from(Parts { direct, computed }: Parts) -> Self {
        Self { direct, streams: computed.into_iter().map(Computed::into_stream).collect() }
    }
}

async fn fetch_all<'a>(
    inputs: &[&'a MergeInput<'_>],
    fragment: &Fragment,
    margin_ms: i64,
) -> Result<Vec<FetchedInput<'a>>, Failure> {
    let mut fetches = vec![];
    for input in inputs {
        fetches.push(input.fetch(fragment.clone(), margin_ms));
    }
    try_join_all(fetches).await
}

/// Whether one of `replicas` is a `listed` series once its replica labels are removed, as after these were introduced.
fn has_replica_of(
    replicas: &[FetchedInput<'_>],
    listed: &ClusterResponse,
) -> Result<bool, OpError> {
    let (mut merged, mut meter) = (HashSet::new(), Meter::new(&*listed.rt));
    for FetchedInput { series, .. } in replicas {
        for labels in series.batches.iter().flat_map(|batch| &batch.labels) {
            meter.series(labels_bytes(labels))?;
            merged.insert(without_replica_labels(labels, &series.replica_labels));
        }
    }
    meter.release();
    let mut series = listed.answers.rosters().flat_map(|roster| &roster.series);
    Ok(series.any(|labels| merged.contains(labels)))
}
