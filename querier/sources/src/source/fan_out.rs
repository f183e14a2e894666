//! Calls the stores of a source in parallel, and tells which of the failed ones are missing from the result.
//!
//! A store that the request does not need is in no list of the result, whether it works or not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join, ready};
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::{SLOW_DIVISOR, Source};
use crate::redundancy::{Presence, Redundancy};
use crate::{Advertised, Endpoint, SourceError, SourceSelection, SourceType};

/// Further replicas only fill gaps, so they may take only this many times as long as the first complete result.
const REPLICA_WAIT_FACTOR: u32 = 3;
const REPLICA_WAIT_MIN: Duration = Duration::from_secs(2);

/// A call ends this fraction of its time early, so that the responses that have arrived are not dropped with it.
const RESERVE_DIVISOR: u32 = 10;

/// How long the description of a working Thanos store excludes it. Probes renew it well before that.
const ADVERTISED_AGE_MAX_MS: i64 = 30_000;

/// How a source is called for one request.
#[derive(Debug)]
pub struct SourceCall<'a> {
    /// Decides which stores are needed.
    pub selection: SourceSelection<'a>,
    /// The caller drops the call after this time.
    pub time_left: Duration,
    /// Whether the request removes the source's replica labels, so that replicas replace each other.
    pub merges_replicas: bool,
    /// Whether a partial result is acceptable. A store whose probe has timed out is then awaited only briefly.
    pub may_omit: bool,
    /// The stores that the query already lacks, by their displayed URL. They are not called again.
    pub failed: BTreeMap<String, SourceError>,
}

/// The result of a source. Each list is in the order of the endpoints.
#[derive(Debug)]
pub struct Responses<'a, T> {
    /// The stores that have responded.
    pub answered: Vec<(&'a Endpoint, T)>,
    /// Failed stores whose series others have.
    pub replaced: Vec<(&'a Endpoint, SourceError)>,
    /// Failed stores without which the result may be incomplete. Each error names its store.
    pub missing: Vec<(&'a Endpoint, SourceError)>,
}

enum Outcome<T> {
    Pending,
    Skipped,
    Ended(Result<T, SourceError>),
}

impl<'a> SourceCall<'a> {
    /// A call that merges replicas, and waits for all stores that it needs.
    #[must_use]
    pub const fn new(selection: SourceSelection<'a>, time_left: Duration) -> Self {
        Self {
            selection,
            time_left,
            merges_replicas: true,
            may_omit: false,
            failed: BTreeMap::new(),
        }
    }

    /// In remote read, a stored label overrides an external one, so external labels exclude no server.
    fn needs(&self, kind: SourceType, endpoint: &Endpoint) -> bool {
        kind != SourceType::ThanosStore || self.selection.needs(endpoint)
    }

    fn skips(&self, kind: SourceType, endpoint: &Endpoint) -> bool {
        let is_current = |it: Arc<Advertised>| {
            (0..ADVERTISED_AGE_MAX_MS).contains(&(endpoint.now_ms() - it.received_ms))
        };
        !self.needs(kind, endpoint)
            && (endpoint.has_failed() || endpoint.advertised().is_some_and(is_current))
    }
}

impl Source {
    /// Calls as many endpoints as the request needs. `request` must read the whole response.
    ///
    /// # Errors
    /// When the endpoints are unknown, all alternatives have failed, or the query exceeds a limit. The failure of a single
    /// store is in [`Responses::missing`] instead.
    pub async fn call<'a, T, F: Future<Output = Result<T, SourceError>>>(
        &'a self,
        call: &SourceCall<'_>,
        request: impl Fn(&'a Endpoint) -> F,
    ) -> Result<Responses<'a, T>, SourceError> {
        let (started, endpoints, time_left) = (Instant::now(), self.endpoints()?, call.time_left);
        if self.kind.fails_over() || self.has_alternative_gateways(call) {
            let answered = vec![self.fail_over(time_left, request).await?];
            return Ok(Responses { answered, replaced: vec![], missing: vec![] });
        }
        let (mut attempts, mut outcomes) = (FuturesUnordered::new(), Vec::new());
        for (index, endpoint) in endpoints.iter().enumerate() {
            if let Some(error) = call.failed.get(&endpoint.to_string()) {
                outcomes.push(Outcome::Ended(Err(error.clone())));
            } else if call.skips(self.kind, endpoint) {
                outcomes.push(Outcome::Skipped);
            } else {
                let attempt = self.attempt(endpoint, started, time_left, request(endpoint));
                attempts.push(join(ready(index), attempt));
                outcomes.push(Outcome::Pending);
            }
        }
        let deadline = time_left - time_left / RESERVE_DIVISOR;
        while self.awaits_any(call, &outcomes) {
            let next = timeout(deadline.saturating_sub(started.elapsed()), attempts.next());
            let Ok(Some((index, ended))) = next.await else {
                drop(attempts);
                return Ok(self.responses(call, outcomes, |_| SourceError::Timeout(deadline)));
            };
            outcomes[index] = Outcome::Ended(ended?.1);
        }
        let limit = self.time_for_others(&outcomes, started.elapsed(), time_left);
        while let Ok(Some((index, ended))) = timeout_at(started + limit, attempts.next()).await {
            outcomes[index] = Outcome::Ended(ended?.1);
        }
        drop(attempts);
        let patience = self.hanging_after(time_left);
        Ok(self.responses(call, outcomes, |endpoint| endpoint.abandon(limit, patience)))
    }

    /// Whether each endpoint is a gateway with all series, so that one is enough. Receivers have gaps that others fill, and
    /// discovery may have dropped the other copies of shards.
    fn has_alternative_gateways(&self, call: &SourceCall<'_>) -> bool {
        let (endpoints, factor) =
            (self.endpoints().unwrap_or_default(), self.definition.replication_factor);
        let is_declared =
            factor > 1 && endpoints.len() == factor && self.definition.locations.count() == factor;
        let Some(first) = endpoints.first().and_then(|it| it.advertised()) else { return false };
        let is_alike = |it: Arc<Advertised>| {
            it.is_gateway() && it.label_sets == first.label_sets && it.range == first.range
        };
        is_declared
            && call.failed.is_empty()
            && endpoints.iter().all(|it| it.advertised().is_some_and(is_alike))
            && endpoints.iter().all(|it| call.selection.needs(it))
    }

    /// Whether a store without which the result may be incomplete has yet to respond.
    fn awaits_any<T>(&self, call: &SourceCall<'_>, outcomes: &[Outcome<T>]) -> bool {
        let redundancy = self.redundancy(call, outcomes);
        self.endpoints().unwrap_or_default().iter().enumerate().any(|(index, endpoint)| {
            let is_given_up = call.may_omit && endpoint.is_hanging();
            matches!(outcomes[index], Outcome::Pending)
                && !is_given_up
                && call.needs(self.kind, endpoint)
                && !redundancy.is_replaced(index)
        })
    }

    /// How long after the start the remaining stores may respond, if the awaited ones `took` this long.
    fn time_for_others<T>(
        &self,
        outcomes: &[Outcome<T>],
        took: Duration,
        time_left: Duration,
    ) -> Duration {
        // A healthy replica may be slower because it has more samples.
        let mut stores = self.endpoints().unwrap_or_default().iter().zip(outcomes);
        let awaits_healthy =
            stores.any(|(it, outcome)| matches!(outcome, Outcome::Pending) && !it.has_failed());
        let patience = if awaits_healthy { self.timeout / SLOW_DIVISOR } else { Duration::ZERO };
        let patience = patience.max(REPLICA_WAIT_MIN).min(time_left / SLOW_DIVISOR);
        let halfway = took + time_left.saturating_sub(took) / 2;
        (took * REPLICA_WAIT_FACTOR).max(patience).min(halfway)
    }

    fn redundancy<T>(&self, call: &SourceCall<'_>, outcomes: &[Outcome<T>]) -> Redundancy<'_> {
        let range = call.selection.range;
        Redundancy::new(self, call.merges_replicas, range, |index, endpoint| {
            match outcomes[index] {
                Outcome::Ended(Ok(_)) => Presence::Answered,
                Outcome::Skipped if !endpoint.has_failed() => Presence::Idle,
                _ => Presence::Unavailable,
            }
        })
    }

    /// `abandon` gives the error of a store that has not responded.
    fn responses<T>(
        &self,
        call: &SourceCall<'_>,
        outcomes: Vec<Outcome<T>>,
        abandon: impl Fn(&Endpoint) -> SourceError,
    ) -> Responses<'_, T> {
        let redundancy = self.redundancy(call, &outcomes);
        let endpoints = self.endpoints().unwrap_or_default().iter().map(Arc::as_ref);
        let mut responses = Responses { answered: vec![], replaced: vec![], missing: vec![] };
        for (index, (endpoint, outcome)) in endpoints.zip(outcomes).enumerate() {
            let result = match outcome {
                Outcome::Skipped => continue,
                Outcome::Pending => Err(abandon(endpoint)),
                Outcome::Ended(result) => result,
            };
            match result {
                Ok(value) => responses.answered.push((endpoint, value)),
                Err(_) if !call.needs(self.kind, endpoint) => {}
                Err(error) if redundancy.is_replaced(index) => {
                    responses.replaced.push((endpoint, error));
                }
                Err(error) => responses.missing.push((endpoint, endpoint.name_in(error))),
            }
        }
        responses
    }
}

#[cfg(test)]
mod tests;
