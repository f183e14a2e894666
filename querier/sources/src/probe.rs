//! Background probes, so that health is known without queries, and a store's labels and times before it fails.
//!
//! One task probes all endpoints in rounds. No probe reads samples. Another task reports required sources that are down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::problems::ProblemKind;
use chassis::{Context, jitter};
use futures::{StreamExt, stream};
use http::{HeaderValue, Method};
use model::labels::METRIC_NAME;
use model::{Matcher, TimeRange};
use remote_read::{REQUEST_HEADERS, request_body};
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::response::Response;
use crate::{Endpoint, Source, SourceError, SourceType, Sources};

/// The mean time between two rounds. Thanos stores and failed endpoints are probed in each.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);

/// The least time between two probes of such an endpoint. Reloads and discovery start additional rounds.
const FREQUENT_PAUSE: Duration = Duration::from_secs(5);

/// The same for the others, which are thus probed in about every third round.
const PAUSE: Duration = Duration::from_secs(25);

const TIMEOUT: Duration = Duration::from_secs(5);

/// Between two checks for required sources that are down. Queries change the health between two rounds.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A new source is down until its discovery has responded.
const DOWN_GRACE: Duration = Duration::from_secs(2);

/// Concurrent probes of a process.
const PROBES_MAX: usize = 32;

/// A response is read up to this size, so that its connection can be reused.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Remote read has no other way to check the route and the login than to select a series.
const ABSENT_METRIC: &str = "varve_probe";

struct Probe {
    endpoint: Arc<Endpoint>,
    kind: SourceType,
    limit: Duration,
}

impl Sources {
    /// Probes the endpoints of `query.sources` until the process stops. Call this once, after [`Self::start`].
    pub fn start_probes(&self, context: &Context) {
        let sources = self.clone();
        context.tasks.spawn_until_stopping("probe-sources", async move { sources.probe().await });
        context.tasks.spawn_until_stopping("report-sources", self.clone().report(context.clone()));
    }

    async fn report(self, context: Context) {
        let problem = context.problems.handle(ProblemKind::SourceDown).with_grace(DOWN_GRACE);
        loop {
            context.tasks.ticker().next(REPORT_INTERVAL).await;
            problem.report(self.problem());
        }
    }

    async fn probe(&self) {
        let mut warned = BTreeSet::new();
        loop {
            let mut probes = self.probes();
            if probes.is_empty() {
                self.published().await;
                continue;
            }
            probes.retain(Probe::claim);
            stream::iter(probes).for_each_concurrent(PROBES_MAX, Probe::run).await;
            let found: BTreeSet<_> = self
                .current()
                .iter()
                .flat_map(|set| set.sources.iter())
                .filter_map(|it| Some((it.name.clone(), unlisted_replica_label(it)?)))
                .collect();
            for (source, label) in found.difference(&warned) {
                warn!(%source, %label, "replicas count twice; add this label to the source's replica_labels");
            }
            warned = found;
            timeout(jitter::spread(ROUND_INTERVAL), self.published()).await.unwrap_or_default();
        }
    }

    /// As in Prometheus, an entry of `remote_read` gets only the requests of queries.
    fn probes(&self) -> Vec<Probe> {
        let Some(set) = self.current() else { return Vec::new() };
        let mut probes = Vec::new();
        for source in set.sources.iter().filter(|source| source.stock.is_none()) {
            let (kind, limit) = (source.kind, source.timeout.min(TIMEOUT));
            let endpoints = source.endpoints().unwrap_or_default().iter().map(Arc::clone);
            probes.extend(endpoints.map(|endpoint| Probe { endpoint, kind, limit }));
        }
        probes
    }
}

/// The label that was probably meant, if no store advertises one of the source's `replica_labels`.
pub(crate) fn unlisted_replica_label(source: &Source) -> Option<String> {
    let stores: Vec<_> = source.endpoints().ok()?.iter().filter_map(|it| it.advertised()).collect();
    let (listed, sets) = (&source.replica_labels, stores.iter().flat_map(|it| &it.label_sets));
    listed.iter().find(|name| sets.clone().all(|set| set.get(name).is_none()))?;
    let mut seen = BTreeMap::new();
    let sidecars = stores.iter().filter(|it| it.component == "sidecar");
    sidecars.flat_map(|it| &it.label_sets).find_map(|set| {
        let (name, value) = set.iter().find(|(name, _)| name.contains("replica"))?;
        let other = seen.insert((name, set.retain(|it| it != name)), value)?;
        (other != value && listed.iter().all(|it| it != name)).then(|| name.to_owned())
    })
}

impl Probe {
    /// Whether it is due.
    fn claim(&self) -> bool {
        let is_frequent = self.kind == SourceType::ThanosStore || self.endpoint.has_failed();
        self.endpoint.claim_probe(if is_frequent { FREQUENT_PAUSE } else { PAUSE })
    }

    async fn run(self) {
        let (endpoint, started) = (&*self.endpoint, Instant::now());
        let result = timeout(self.limit, Box::pin(self.request())).await;
        let result = result.unwrap_or(Err(SourceError::Timeout(self.limit)));
        if self.kind == SourceType::RemoteRead && result.is_ok() {
            // Remote read also works without the server's configuration, so this says nothing about health.
            drop(timeout(self.limit, endpoint.refresh_advertised()).await);
        }
        endpoint.record_probe(started.elapsed(), result);
    }

    async fn request(&self) -> Result<(), SourceError> {
        let endpoint = &*self.endpoint;
        let get = |path: &str| endpoint.preliminary_request(Method::GET, path, Bytes::new());
        let request = match self.kind {
            SourceType::ThanosStore => return endpoint.refresh_advertised().await,
            // It needs the same permission as a query, but is not counted as one.
            SourceType::Varve => get("/api/v1/format_query?query=1"),
            SourceType::QueryApi => get("/api/v1/query?query=1"),
            SourceType::RemoteRead => {
                let range = TimeRange::new(endpoint.now_ms() - 1, endpoint.now_ms());
                let body = request_body(&[vec![Matcher::equal(METRIC_NAME, ABSENT_METRIC)]], range);
                let mut request = endpoint.preliminary_request(Method::POST, "", body.into());
                for (name, value) in REQUEST_HEADERS {
                    request.headers.insert(name, HeaderValue::from_static(value));
                }
                request
            }
        };
        let mut response = Response::send(endpoint, request).await?;
        if response.content_type().starts_with("text/html") {
            return Err(SourceError::invalid("it is a web page; check the URL and the login"));
        }
        while response.bytes < RESPONSE_BYTES_MAX && response.chunk().await?.is_some() {}
        Ok(())
    }
}
