//! A source, and what its several endpoints mean.
//!
//! For `varve` and `query_api` they lead to the same data: one response is enough. For the other types each is a store of its
//! own ([`fan_out`]).

mod fan_out;

use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::{Labels, Matcher, TimestampMs};
use tokio::time::{Instant, timeout};

pub use self::fan_out::{Responses, SourceCall};
use crate::settings::Definition;
use crate::targets::ADDRESS;
use crate::{Endpoint, SeriesScope, SourceError, SourceType, StockRemoteRead};

/// A call is slow after this fraction of its time. Failover then also calls the next endpoint.
const SLOW_DIVISOR: u32 = 4;

/// A query that ends sooner is no evidence that an endpoint hangs.
const HANGING_MIN: Duration = Duration::from_secs(1);

/// Another system that queries read. A discovered entry of the file is one source for each set of target labels.
#[derive(Debug, Clone)]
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
    /// How many of `endpoints` have each series.
    pub(crate) replication_factor: usize,
    endpoints: Result<Vec<Arc<Endpoint>>, String>,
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
            replication_factor: definition.replication_factor,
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

    /// The source with only the endpoints that one of `selectors` chooses; `None` if there is none. As in Thanos'
    /// `storeMatch[]`, only matchers on `__address__` count.
    #[must_use]
    pub fn with_matching_stores(&self, selectors: &[Vec<Matcher>]) -> Option<Self> {
        let mut source = self.clone();
        let Ok(endpoints) = &mut source.endpoints else { return Some(source) };
        let count = endpoints.len();
        endpoints.retain(|endpoint| {
            let allows = |it: &Matcher| it.name() != ADDRESS || it.matches(endpoint.address());
            selectors.iter().any(|selector| selector.iter().all(allows))
        });
        // Each store that is not read may have one of the copies.
        let excluded = count - endpoints.len();
        source.replication_factor = self.replication_factor.saturating_sub(excluded).max(1);
        if endpoints.is_empty() { None } else { Some(source) }
    }

    /// Calls endpoints until one succeeds, healthy ones first. The caller drops the call after `time_left`.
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
}
