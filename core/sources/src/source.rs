//! A source, and what its several endpoints mean.
//!
//! For `varve` and `query_api` they lead to the same data: one response is enough. For the other types all are called, and
//! a failure is tolerated only if a replica of the failed endpoint has responded.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join, ready};
use futures::stream::FuturesUnordered;
use model::{Labels, Matcher, TimestampMs};
use tokio::time::{Instant, timeout, timeout_at};

use crate::settings::Definition;
use crate::{
    Advertised, Endpoint, SampleProtocol, SeriesScope, SourceError, SourceType, StockRemoteRead,
};

/// A call is slow after this fraction of its time. Failover then also calls the next endpoint.
const SLOW_DIVISOR: u32 = 4;

/// A query that ends sooner is no evidence that an endpoint hangs.
const HANGING_MIN: Duration = Duration::from_secs(1);

/// Further replicas only fill gaps, so they may take only this many times as long as the first complete result.
const REPLICA_WAIT_FACTOR: u32 = 3;
const REPLICA_WAIT_MIN: Duration = Duration::from_secs(2);

/// Another system that queries read. A discovered entry of the file is one source for each set of target labels.
#[derive(Debug)]
pub struct Source {
    /// Unique. It ends with the discovered labels, if there are any.
    pub name: String,
    /// Its protocol.
    pub kind: SourceType,
    /// Added to all its series.
    pub labels: Labels,
    /// Added to every request.
    pub matchers: Vec<Matcher>,
    /// What `labels` and `matchers` prove about its series.
    pub scope: SeriesScope,
    /// The labels in which its replicas differ.
    pub replica_labels: Vec<String>,
    /// If it has earlier samples of the cluster's series: the last time that it is read for.
    pub until_ms: Option<TimestampMs>,
    /// Whether its failure is only a warning.
    pub is_optional: bool,
    /// For one call, including the wait for a permit and failover.
    pub timeout: Duration,
    /// If it is an entry of `remote_read`.
    pub stock: Option<StockRemoteRead>,
    pub(crate) definition: Arc<Definition>,
    endpoints: Result<Vec<Arc<Endpoint>>, String>,
}

/// The complete result of a source.
#[derive(Debug)]
pub struct Responses<'a, T> {
    /// In the order of the endpoints.
    pub answered: Vec<(&'a Endpoint, T)>,
    /// Each of these has a replica in `answered`.
    pub failed: Vec<(&'a Endpoint, SourceError)>,
}

impl Source {
    /// `discovered` has none of the definition's own labels.
    pub(crate) fn new(
        definition: &Arc<Definition>,
        discovered: &Labels,
        endpoints: Result<Vec<Arc<Endpoint>>, String>,
    ) -> Self {
        let labels = Labels::from_pairs(definition.labels.iter().chain(discovered));
        let suffix = if discovered.is_empty() { String::new() } else { discovered.to_string() };
        Self {
            name: format!("{}{suffix}", definition.name),
            kind: definition.transport.kind,
            scope: SeriesScope::new(&labels, &definition.matchers),
            labels,
            matchers: definition.matchers.clone(),
            replica_labels: definition.replica_labels.clone(),
            until_ms: definition.until_ms,
            is_optional: definition.is_optional,
            timeout: definition.timeout,
            stock: definition.transport.stock.clone(),
            definition: Arc::clone(definition),
            endpoints,
        }
    }

    /// At least one endpoint, in a stable order.
    ///
    /// # Errors
    /// When discovery has not succeeded yet, or has found nothing usable.
    pub fn endpoints(&self) -> Result<&[Arc<Endpoint>], SourceError> {
        self.endpoints.as_deref().map_err(|reason| SourceError::Unavailable(reason.clone()))
    }

    /// Calls as many endpoints as the source's type needs. `request` must read the whole response.
    ///
    /// The caller drops the call after `time_left`, so a hanging endpoint is replaced before that. Replicas replace each other
    /// only with `merges_replicas`.
    ///
    /// # Errors
    /// When data may be missing.
    pub async fn call<'a, T, F: Future<Output = Result<T, SourceError>>>(
        &'a self,
        time_left: Duration,
        merges_replicas: bool,
        request: impl Fn(&'a Endpoint) -> F,
    ) -> Result<Responses<'a, T>, SourceError> {
        let mut responses = Responses { answered: Vec::new(), failed: Vec::new() };
        if self.kind.fails_over() {
            responses.answered.push(self.fail_over(time_left, request).await?);
            return Ok(responses);
        }
        let (started, endpoints) = (Instant::now(), self.endpoints()?);
        let (mut attempts, mut results) = (FuturesUnordered::new(), BTreeMap::new());
        for (index, endpoint) in endpoints.iter().enumerate() {
            attempts.push(join(
                ready(index),
                self.attempt(endpoint, started, time_left, request(endpoint)),
            ));
        }
        // Those for which neither they nor a replica have responded.
        let mut missing: BTreeSet<usize> = (0..endpoints.len()).collect();
        while !missing.is_empty() {
            let Some((index, ended)) = attempts.next().await else { break };
            let (endpoint, result) = ended?;
            if result.is_ok() {
                missing.retain(|other| {
                    let is_replaced =
                        merges_replicas && self.can_replace(endpoint, &endpoints[*other]);
                    *other != index && !is_replaced
                });
            }
            results.insert(index, result);
        }
        // A healthy replica may be slower because it has more samples.
        let awaits_healthy = (endpoints.iter().enumerate())
            .any(|(index, it)| !results.contains_key(&index) && !it.has_failed());
        let patience = if awaits_healthy { self.timeout / SLOW_DIVISOR } else { Duration::ZERO };
        let patience = patience.max(REPLICA_WAIT_MIN).min(time_left / SLOW_DIVISOR);
        let took = started.elapsed();
        let halfway = took + time_left.saturating_sub(took) / 2;
        let limit = (took * REPLICA_WAIT_FACTOR).max(patience).min(halfway);
        while let Ok(Some((index, ended))) = timeout_at(started + limit, attempts.next()).await {
            results.insert(index, ended?.1);
        }
        drop(attempts);
        for (index, endpoint) in endpoints.iter().map(Arc::as_ref).enumerate() {
            match results
                .remove(&index)
                .unwrap_or_else(|| Err(endpoint.abandon(limit, self.hanging_after(time_left))))
            {
                Ok(value) => responses.answered.push((endpoint, value)),
                Err(error) if missing.contains(&index) => return Err(error),
                Err(error) => responses.failed.push((endpoint, error)),
            }
        }
        Ok(responses)
    }

    /// Calls endpoints until one succeeds, healthy ones first. `time_left` is as in [`Self::call`].
    ///
    /// # Errors
    /// When all have failed, or the timeout has passed.
    pub async fn call_any<'a, T, F: Future<Output = Result<T, SourceError>>>(
        &'a self,
        time_left: Duration,
        request: impl Fn(&'a Endpoint) -> F,
    ) -> Result<T, SourceError> {
        Ok(self.fail_over(time_left, request).await?.1)
    }

    /// A slow attempt keeps running beside the next one, because the query may simply be expensive.
    async fn fail_over<'a, T, F: Future<Output = Result<T, SourceError>>>(
        &'a self,
        time_left: Duration,
        request: impl Fn(&'a Endpoint) -> F,
    ) -> Result<(&'a Endpoint, T), SourceError> {
        let mut untried: Vec<&Endpoint> = self.endpoints()?.iter().map(Arc::as_ref).collect();
        untried.sort_by_cached_key(|endpoint| endpoint.claim_preference());
        let (started, mut untried) = (Instant::now(), untried.into_iter());
        let (mut attempts, mut first_error) = (FuturesUnordered::new(), None);
        let patience = (self.timeout.min(time_left) / SLOW_DIVISOR).max(Duration::from_millis(1));
        let mut running: Vec<(&Endpoint, Instant)> = Vec::new();
        loop {
            if let Some(endpoint) = untried.next().filter(|_| started.elapsed() < self.timeout) {
                running.push((endpoint, Instant::now()));
                attempts.push(self.attempt(endpoint, started, time_left, request(endpoint)));
            }
            let Ok(ended) = timeout(patience, attempts.next()).await else {
                continue;
            };
            match ended.transpose()? {
                Some((endpoint, Ok(value))) => {
                    drop(attempts);
                    // The next query starts with the endpoint that has overtaken these.
                    for (slow, since) in running.iter().take_while(|it| !ptr::eq(it.0, endpoint)) {
                        slow.abandon(since.elapsed(), self.hanging_after(time_left));
                    }
                    return Ok((endpoint, value));
                }
                Some((endpoint, Err(error))) if endpoint.has_rejected_query(&error) => {
                    return Err(error);
                }
                Some((endpoint, Err(error))) => {
                    running.retain(|it| !ptr::eq(it.0, endpoint));
                    first_error = first_error.or(Some(error));
                }
                None => return Err(first_error.unwrap_or(SourceError::Timeout(self.timeout))),
            }
        }
    }

    /// A call that is dropped after this time counts as a failure of its endpoint.
    fn hanging_after(&self, time_left: Duration) -> Duration {
        (time_left / 2).max(HANGING_MIN).min(self.timeout / SLOW_DIVISOR)
    }

    /// The outer error is the query's own, and ends all attempts.
    async fn attempt<'a, T>(
        &self,
        endpoint: &'a Endpoint,
        started: Instant,
        time_left: Duration,
        request: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<(&'a Endpoint, Result<T, SourceError>), SourceError> {
        let patience = self.hanging_after(time_left);
        match endpoint.call(started, self.timeout, patience, Box::pin(request)).await {
            Err(error) if !error.is_source_fault() => Err(error),
            result => Ok((endpoint, result)),
        }
    }

    /// Whether `other` has the series of `failed`.
    pub(crate) fn can_replace(&self, other: &Endpoint, failed: &Endpoint) -> bool {
        let advertised =
            |endpoint: &Endpoint| endpoint.samples().and_then(SampleProtocol::advertised);
        match self.kind {
            SourceType::Varve | SourceType::QueryApi => true,
            SourceType::RemoteRead => {
                !self.replica_labels.is_empty()
                    && (failed.labels.is_empty() || other.labels != failed.labels)
            }
            SourceType::ThanosStore => (advertised(other).zip(advertised(failed)))
                .is_some_and(|(other, failed)| is_replica(&other, &failed, &self.replica_labels)),
        }
    }
}

/// Stores with identical labels may be shards. A store gateway and a sidecar differ in the end of their range.
pub(crate) fn is_replica(a: &Advertised, b: &Advertised, replica_labels: &[String]) -> bool {
    let is_kept = |name: &str| !replica_labels.iter().any(|label| label == name);
    let kept = |it: &Advertised| {
        it.label_sets.iter().map(|set| set.retain(is_kept)).collect::<BTreeSet<_>>()
    };
    let shares_labels = a.label_sets.iter().any(|set| b.label_sets.contains(set));
    !a.label_sets.is_empty()
        && !shares_labels
        && kept(a) == kept(b)
        && a.range.end_ms == b.range.end_ms
}
