//! The response of `/api/v1/status/sources`: the sources that the caller may read, and their health in this process.

use std::collections::BTreeMap;

use model::calendar::rfc3339;
use model::{Labels, Matcher, Tenants, TimeRange, TimestampMs};
use serde::Serialize;

use crate::redundancy::{Presence, Redundancy};
use crate::settings::Audience;
use crate::{Endpoint, Source, SourceError, SourceType, Sources};

/// The end of the year 9999. A store advertises a time outside 1970 to then for an open end.
const TIME_MS_MAX: TimestampMs = 253_402_300_799_999;

/// The labels of this cluster, and its sources.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SourcesStatus {
    labels: BTreeMap<String, String>,
    replica_labels: Vec<String>,
    sources: Vec<SourceStatus>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct SourceStatus {
    name: String,
    r#type: SourceType,
    labels: BTreeMap<String, String>,
    r#match: String,
    replica_labels: Vec<String>,
    replication_factor: usize,
    until: Option<String>,
    optional: bool,
    health: Health,
    last_error: String,
    endpoints: Vec<EndpointStatus>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct EndpointStatus {
    url: String,
    labels: BTreeMap<String, String>,
    health: Health,
    last_error: String,
    last_request: Option<String>,
    last_duration_seconds: f64,
    component: String,
    label_sets: Vec<BTreeMap<String, String>>,
    min_time: Option<String>,
    max_time: Option<String>,
}

/// What the last requests and probes have shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Health {
    /// There has been none.
    Unknown,
    Up,
    /// An endpoint has failed, but another one has its series.
    Degraded,
    Down,
}

impl SourcesStatus {
    /// The status of the sources that any of `tenants` may read.
    #[must_use]
    pub fn new(sources: &Sources, tenants: &Tenants) -> Self {
        let Some(set) = sources.current() else { return Self::default() };
        let visible = set.sources.iter().filter(|source| {
            tenants.ids().iter().any(|tenant| source.definition.audience.contains(tenant))
        });
        Self {
            labels: label_map(&set.labels),
            replica_labels: set.replica_labels.clone(),
            sources: visible.map(|source| SourceStatus::new(source)).collect(),
        }
    }
}

impl Sources {
    /// The message of the problem, if a required source is down.
    pub(crate) fn problem(&self) -> Option<String> {
        let set = self.current()?;
        let mut down =
            set.sources.iter().filter(|it| !it.is_optional && Health::of(it) == Health::Down);
        let SourceStatus { name, last_error, .. } = SourceStatus::new(down.next()?);
        let more = match down.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some(format!(
            "the required source {name} is down{more}, so queries that read it fail: {last_error}; bring it back, or \
             correct it, remove it or set optional: true in query.sources"
        ))
    }
}

impl SourceStatus {
    fn new(source: &Source) -> Self {
        let is_shared =
            !matches!(&source.definition.audience, Audience::Listed(tenants) if tenants.len() == 1);
        let endpoints = source.endpoints().unwrap_or_default().iter();
        let endpoints: Vec<_> = endpoints
            .map(|endpoint| EndpointStatus::new(endpoint, &source.matchers, is_shared))
            .collect();
        let of_endpoint =
            || endpoints.iter().map(|it| &it.last_error).find(|it| !it.is_empty()).cloned();
        let error = source.endpoints().err().map(|error| error.to_string()).or_else(of_endpoint);
        let matchers: Vec<_> = source.matchers.iter().map(ToString::to_string).collect();
        Self {
            name: source.name.clone(),
            r#type: source.kind,
            labels: label_map(&source.labels),
            r#match: if matchers.is_empty() {
                String::new()
            } else {
                format!("{{{}}}", matchers.join(", "))
            },
            replica_labels: source.replica_labels.clone(),
            replication_factor: source.definition.replication_factor,
            until: source.until_ms.filter(|_| source.stock.is_none()).map(rfc3339),
            optional: source.is_optional,
            health: Health::of(source),
            last_error: error.unwrap_or_default(),
            endpoints,
        }
    }
}

impl EndpointStatus {
    /// Label sets that the source's `matchers` exclude are hidden, because they may be those of other tenants.
    fn new(endpoint: &Endpoint, matchers: &[Matcher], is_shared: bool) -> Self {
        let advertised = endpoint.advertised();
        let is_visible = |set: &&Labels| {
            matchers.iter().all(|it| set.get(it.name()).is_none_or(|value| it.matches(value)))
        };
        let label_sets = advertised.iter().flat_map(|it| &it.label_sets).filter(is_visible);
        let time = |ms: TimestampMs| (0..=TIME_MS_MAX).contains(&ms).then(|| rfc3339(ms));
        let last = endpoint.last_request();
        let last_error = match last.as_ref().and_then(|last| last.error.as_ref()) {
            // A server's message may quote the query of another tenant.
            Some(SourceError::Status { status, .. }) if is_shared => {
                format!("HTTP status {status}")
            }
            Some(SourceError::Grpc { code, .. }) if is_shared => format!("gRPC status {code:?}"),
            error => error.map(ToString::to_string).unwrap_or_default(),
        };
        Self {
            url: endpoint.to_string(),
            labels: label_map(&endpoint.labels),
            health: Health::of_endpoint(endpoint),
            last_error,
            last_request: last.as_ref().map(|last| rfc3339(last.ended_ms)),
            last_duration_seconds: last.map_or(0.0, |last| last.took.as_secs_f64()),
            component: advertised.as_ref().map(|it| it.component.clone()).unwrap_or_default(),
            label_sets: label_sets.map(label_map).collect(),
            min_time: advertised.as_ref().and_then(|it| time(it.range.start_ms)),
            max_time: advertised.as_ref().and_then(|it| time(it.range.end_ms)),
        }
    }
}

impl Health {
    pub(crate) fn of(source: &Source) -> Self {
        let Ok(endpoints) = source.endpoints() else { return Self::Down };
        let healths: Vec<Self> = endpoints.iter().map(|it| Self::of_endpoint(it)).collect();
        if !healths.contains(&Self::Down) {
            return if healths.contains(&Self::Up) { Self::Up } else { Self::Unknown };
        }
        let redundancy =
            Redundancy::new(source, true, TimeRange::ALL, |index, _| match healths[index] {
                Self::Up => Presence::Answered,
                Self::Down => Presence::Unavailable,
                Self::Unknown | Self::Degraded => Presence::Idle,
            });
        let is_missing =
            |index: usize| healths[index] == Self::Down && !redundancy.is_replaced(index);
        if (0..healths.len()).any(is_missing) { Self::Down } else { Self::Degraded }
    }

    fn of_endpoint(endpoint: &Endpoint) -> Self {
        match endpoint.last_request() {
            None => Self::Unknown,
            Some(last) if last.error.is_some() => Self::Down,
            Some(_) => Self::Up,
        }
    }
}

fn label_map(labels: &Labels) -> BTreeMap<String, String> {
    labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
