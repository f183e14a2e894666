//! How fresh and how complete an answer has to be: `read_consistency` and `partial_response`. Beside them,
//! [`super::resolution`], Thanos' `dedup`, `replicaLabels[]` and `storeMatch[]`, and the
//! [series filter](crate::series_filter).
//!
//! By default it is both, or the request fails. A client that settles for less is told so in the answer's warnings. On
//! a single node without sources the first two change nothing: it always gives the whole and newest answer.

use std::sync::Arc;

use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderValue};
use chassis::blocking::regex_budget;
use cluster::client::IngesterReader;
use cluster::client::reads::{
    Consistency, ConsistencyError, Omissions, ReadOptions, SourceResolution,
};
use model::Failure;
use model::labels::METRIC_NAME;
use promql::parse::parse_selector_within;
use sources::varve::CALLER_HEADER;

use super::form::Form;
use super::{QueryApi, bad_data, bad_parameter, resolution};
use crate::engine::QueryRequest;
use crate::federation::global::{SourceOptions, SourceScope};
use crate::series_filter::SeriesFilter;

/// Stands for the parameter `read_consistency` where only headers can be set, such as in Grafana's data sources.
const CONSISTENCY_HEADER: &str = "x-read-consistency";

/// The warning of a stale read.
const STALE: &str = "stale read: the newest samples may be missing";

/// The most values of `replicaLabels[]`.
const REPLICA_LABELS_MAX: usize = 16;

/// The most values of `storeMatch[]`.
const STORE_MATCHERS_MAX: usize = 100;

/// Parameters that change a result in VictoriaMetrics or Thanos. Here they cause a warning.
const UNSUPPORTED: [&str; 3] = ["round_digits", "latency_offset", "shard_info"];

/// The headers of a request that decide what is read.
#[derive(Debug)]
pub(super) struct ConsistencyHeader {
    value: Option<HeaderValue>,
    scope: SourceScope,
}

/// How the ingesters are read for one request.
#[derive(Debug)]
pub(super) struct ReadSettings {
    /// A client with the request's options; `None` when it has none.
    pub(super) client: Option<Arc<dyn IngesterReader>>,
    /// Whether the newest samples may be missing.
    is_stale: bool,
    /// Whether a complete answer is the same as without options.
    uses_cache: bool,
    /// Which sources are read, and how.
    pub(super) sources: SourceOptions,
    omissions: Option<Arc<Omissions>>,
    pub(super) filter: SeriesFilter,
    /// Those of [`UNSUPPORTED`] that the request has.
    ignored: Vec<&'static str>,
}

impl ConsistencyHeader {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        // A cluster that reads this one as a source gets none of its sources, so there can be no loop.
        let scope = if headers.contains_key(CALLER_HEADER) {
            SourceScope::Cluster
        } else {
            SourceScope::All
        };
        Self { value: headers.get(CONSISTENCY_HEADER).cloned(), scope }
    }

    /// The same for series, labels, metadata and exemplars. A Thanos sidecar gets only those of this cluster, like its samples.
    /// Otherwise a source that reads the sidecar would form a loop.
    pub(super) fn of_list(headers: &HeaderMap) -> Self {
        let mut header = Self::of(headers);
        if headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Thanos/")) {
            header.scope = SourceScope::Cluster;
        }
        header
    }

    fn parse(&self) -> Result<Consistency, Failure> {
        let Some(value) = self.value.as_ref().filter(|value| !value.is_empty()) else {
            return Ok(Consistency::default());
        };
        let text = String::from_utf8_lossy(value.as_bytes());
        text.parse().map_err(|error: ConsistencyError| {
            bad_data(format!("invalid header X-Read-Consistency: {error}"))
        })
    }
}

impl ReadSettings {
    /// The parameter counts more than the header.
    pub(super) fn new(
        api: &QueryApi,
        header: ConsistencyHeader,
        form: &Form,
    ) -> Result<Self, Failure> {
        let consistency = match form.first("read_consistency") {
            "" => header.parse()?,
            text => text.parse().map_err(|error| bad_parameter("read_consistency", error))?,
        };
        let denies_partial = matches!(form.first("deny_partial_response"), "1" | "true");
        let filter = api.filter(form, header.scope)?;
        let resolution = resolution::of(form)?;
        let sources = SourceOptions {
            scope: header.scope,
            dedup: flag(form, "dedup")?.unwrap_or(true),
            replica_labels: replica_labels(form)?,
            partial_response: flag(form, "partial_response")?.or(denies_partial.then_some(false)),
            store_matchers: store_matchers(form)?,
            verifies_labels: filter.restricts(),
            resolution,
        };
        let omissions = (sources.partial_response == Some(true)).then(Arc::<Omissions>::default);
        let uses_cache =
            consistency == Consistency::default() && resolution == SourceResolution::default();
        let is_special = !uses_cache || omissions.is_some();
        let options = ReadOptions { consistency, omissions: omissions.clone(), resolution };
        let client = is_special.then(|| api.client.reading(options)).flatten();
        let stale = ReadOptions { consistency, ..ReadOptions::default() };
        let is_stale = consistency == Consistency::Stale && api.client.reading(stale).is_some();
        let ignored = UNSUPPORTED.into_iter().filter(|name| !form.first(name).is_empty()).collect();
        Ok(Self { client, is_stale, uses_cache, sources, omissions, filter, ignored })
    }

    /// `query` with these settings.
    pub(super) fn apply(&self, query: QueryRequest) -> QueryRequest {
        QueryRequest {
            client: self.client.clone().filter(|_| !self.uses_cache),
            omissions: self.omissions.clone().filter(|_| self.client.is_some()),
            sources: self.sources.clone(),
            filter: self.filter.clone(),
            ..query
        }
    }

    /// Whom to ask.
    pub(super) fn client<'a>(&'a self, api: &'a QueryApi) -> &'a dyn IngesterReader {
        self.client.as_deref().unwrap_or(&*api.client)
    }

    /// What the answer lacks, once it is there.
    pub(super) fn warnings(&self) -> Vec<String> {
        let stale = self.is_stale.then(|| STALE.to_owned());
        let missing = self.omissions.as_ref().and_then(|omissions| omissions.warning());
        let ignored = self
            .ignored
            .iter()
            .map(|name| format!("parameter {name:?} is not supported, and was ignored"));
        stale.into_iter().chain(missing).chain(ignored).collect()
    }
}

/// A boolean parameter, in any spelling that Thanos accepts.
pub(super) fn flag(form: &Form, name: &str) -> Result<Option<bool>, Failure> {
    match form.first(name) {
        "" => Ok(None),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(Some(false)),
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(Some(true)),
        other => Err(bad_parameter(name, format!("{other:?} is neither true nor false"))),
    }
}

fn store_matchers(form: &Form) -> Result<Vec<String>, Failure> {
    let (parameter, mut selectors) = ("storeMatch[]", Vec::new());
    let mut budget = regex_budget();
    for text in form.all(parameter).filter(|text| !text.is_empty()) {
        if selectors.len() == STORE_MATCHERS_MAX {
            return Err(bad_parameter(
                parameter,
                format!("more than {STORE_MATCHERS_MAX} selectors"),
            ));
        }
        parse_selector_within(text, &mut budget)
            .map_err(|error| bad_parameter(parameter, error))?;
        selectors.push(text.to_owned());
    }
    Ok(selectors)
}

fn replica_labels(form: &Form) -> Result<Option<Vec<String>>, Failure> {
    let parameter = "replicaLabels[]";
    let names = form.all(parameter).filter(|name| !name.is_empty());
    let names: Vec<String> = names.take(REPLICA_LABELS_MAX + 1).map(str::to_owned).collect();
    if names.len() > REPLICA_LABELS_MAX {
        return Err(bad_parameter(parameter, format!("more than {REPLICA_LABELS_MAX} labels")));
    }
    if names.iter().any(|name| name == METRIC_NAME) {
        return Err(bad_parameter(parameter, "the metric name cannot be a replica label"));
    }
    Ok((!names.is_empty()).then_some(names))
}
