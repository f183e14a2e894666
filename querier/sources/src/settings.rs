//! The validated form of `query` and `remote_read`.
//!
//! Sources beside each other must provably have different series. Otherwise every query would have to fetch and merge
//! their samples, which is rarely what was meant. Sources whose labels are only known at run time are exempt; the querier
//! merges them if necessary.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use client::HttpClient;
use config::ConfigFile;
use config::inline::With;
use config::mistake::Mistake;
use config::sections::client::{Http, HttpClient as ClientSettings};
use config::sections::query::{QuerySection, SourceSection};
use config::sections::remote::RemoteRead;
use config::sections::scrape::Targets;
use config::values::{LabelSet, Period};
use config::yaml::Spanned;
use http::{HeaderMap, HeaderName, HeaderValue};
use model::{Labels, Matcher, TenantId, TimestampMs};

use crate::targets::Locations;
use crate::{SeriesScope, SourceType};

/// The most entries in `query.sources`. All pairs are compared.
const SOURCES_MAX: usize = 1_000;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Prometheus' defaults for `remote_read`.
const REMOTE_READ_TIMEOUT: Duration = Duration::from_mins(1);
const CHUNKED_READ_LIMIT: u64 = 50_000_000;

/// What a configuration file says about sources.
#[derive(Debug, Default)]
pub struct SourceSettings {
    pub(crate) labels: Labels,
    pub(crate) replica_labels: Vec<String>,
    pub(crate) definitions: Vec<Arc<Definition>>,
}

/// The settings that only entries of Prometheus' `remote_read` section have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StockRemoteRead {
    /// Whether it is also read for times that this cluster covers.
    pub read_recent: bool,
    /// Equality matchers without which a selector is not sent.
    pub required_matchers: Vec<(String, String)>,
    /// Added to selectors, and removed from results. Empty with `filter_external_labels: false`.
    pub external_labels: Labels,
    /// The largest frame of a response, in bytes.
    pub chunked_read_limit: u64,
}

/// One entry of the file.
#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) labels: Labels,
    pub(crate) matchers: Vec<Matcher>,
    pub(crate) replica_labels: Vec<String>,
    /// How many of its stores have each series; at least 1.
    pub(crate) replication_factor: usize,
    pub(crate) until_ms: Option<TimestampMs>,
    pub(crate) is_optional: bool,
    pub(crate) timeout: Duration,
    pub(crate) audience: Audience,
    pub(crate) locations: Locations,
    pub(crate) transport: Transport,
    /// Only an entry of `remote_read` can have an error: earlier versions started with it.
    pub(crate) client: Result<HttpClient, String>,
}

/// How endpoints are called. They survive a reload that leaves this unchanged.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Transport {
    pub(crate) kind: SourceType,
    pub(crate) headers: HeaderMap,
    pub(crate) stock: Option<StockRemoteRead>,
    client: ClientSettings,
}

/// The tenants that may read a source.
#[derive(Debug)]
pub(crate) enum Audience {
    All,
    Listed(BTreeSet<TenantId>),
}

struct Reader<'a> {
    file: &'a str,
    context: &'a Context,
    /// Sources with equal settings share certificates and tokens.
    clients: HashMap<ClientSettings, Result<HttpClient, String>>,
}

impl SourceSettings {
    /// Validates the sources of `file`. Contacts no server.
    ///
    /// # Errors
    /// For the first mistake in `query`, with its line.
    pub fn new(file: &ConfigFile, context: &Context) -> Result<Self, Mistake> {
        let absent = QuerySection::default();
        let query = file.sections().query.as_ref().unwrap_or(&absent);
        let mut reader = Reader { file: &query.file, context, clients: HashMap::new() };
        let mut settings = Self {
            labels: reader.labels(query.labels.as_ref())?,
            replica_labels: reader.label_names(query.replica_labels.as_deref())?,
            definitions: Vec::new(),
        };
        let mut scopes = Vec::new();
        for section in query.sources.iter().flatten() {
            let definition = reader.source(section)?;
            let scope = definition.exclusive_scope();
            reader.parse(&section.own.name, |_| {
                settings.check(&definition, scope.as_ref(), &scopes)
            })?;
            scopes.push(scope);
            settings.definitions.push(Arc::new(definition));
        }
        for (index, section) in file.sections().remote_read.iter().flat_map(|it| &it.0).enumerate()
        {
            let name = section.own.name.clone().filter(|name| settings.is_unused(name));
            let name = name.unwrap_or_else(|| format!("remote_read[{index}]"));
            let definition = reader.remote_read(name, section, &file.external_labels());
            settings.definitions.push(Arc::new(definition));
        }
        Ok(settings)
    }

    /// The names of the sources that no request can read unless tenancy is enabled.
    pub fn needing_tenancy(&self) -> impl Iterator<Item = &str> {
        let hidden =
            self.definitions.iter().filter(|it| !it.audience.contains(&TenantId::anonymous()));
        hidden.map(|it| it.name.as_str())
    }

    /// Whether queries behave as without a file.
    pub(crate) fn is_empty(&self) -> bool {
        self.definitions.is_empty() && self.labels.is_empty() && self.replica_labels.is_empty()
    }

    fn is_unused(&self, name: &str) -> bool {
        is_plain_name(name) && self.definitions.iter().all(|other| other.name != name)
    }

    /// Compares a source with the cluster and with the earlier sources, whose exclusive scopes are `scopes`.
    fn check(
        &self,
        new: &Definition,
        scope: Option<&SeriesScope>,
        scopes: &[Option<SeriesScope>],
    ) -> Result<(), String> {
        let name = &new.name;
        if !is_plain_name(name) {
            return Err(format!(
                "the source name {name:?} must not contain brackets, quotes or backslashes"
            ));
        }
        if !self.is_unused(name) {
            return Err(format!("found multiple sources with the name {name:?}"));
        }
        if self.definitions.len() >= SOURCES_MAX {
            return Err(format!(
                "there are more than {SOURCES_MAX} sources; use service discovery"
            ));
        }
        let Some(scope) = scope else { return Ok(()) };
        if !scope.is_disjoint(&SeriesScope::new(&self.labels, &[]), &[]) {
            return Err(format!(
                "source {name:?} and this cluster could have the same series; set a label in query.labels, and give it \
                 a different value in the source's labels or match, or set until if the source has older samples"
            ));
        }
        let overlapping = self.definitions.iter().zip(scopes).find(|(other, its)| {
            its.as_ref().is_some_and(|its| !scope.is_disjoint(its, &[]))
                && other.audience.intersects(&new.audience)
        });
        overlapping.map_or(Ok(()), |(other, _)| {
            Err(format!(
                "sources {:?} and {name:?} could have the same series; give a label different values in their labels or \
                 match, or list replicas as urls of one source",
                other.name
            ))
        })
    }
}

impl Definition {
    /// The series that no other source may have; `None` if the querier decides that.
    fn exclusive_scope(&self) -> Option<SeriesScope> {
        let is_known =
            self.transport.kind != SourceType::ThanosStore && self.locations.discovery().is_none();
        (is_known && self.until_ms.is_none())
            .then(|| SeriesScope::new(&self.labels, &self.matchers))
    }
}

impl Audience {
    /// The tenant of all requests without tenancy. Enabling tenancy thus exposes no source to a new tenant.
    fn anonymous() -> Self {
        Self::Listed(BTreeSet::from([TenantId::anonymous()]))
    }

    pub(crate) fn contains(&self, tenant: &TenantId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(tenants) => tenants.contains(tenant),
        }
    }

    fn intersects(&self, other: &Self) -> bool {
        match self {
            Self::All => true,
            Self::Listed(tenants) => tenants.iter().any(|tenant| other.contains(tenant)),
        }
    }
}

impl Reader<'_> {
    fn source(&mut self, section: &With<Targets, SourceSection>) -> Result<Definition, Mistake> {
        let With { own, inline: targets } = section;
        let client = self.client(&targets.client);
        let tenant =
            own.tenant.as_ref().map(|it| self.parse(it, |id| tenant_header(own.r#type, id)));
        let matchers = own.r#match.as_ref().map(|it| self.parse(it, |text| parse_match(text)));
        let until_ms = own.until.as_ref().map(|it| self.parse(it, |text| parse_until(text)));
        Ok(Definition {
            name: own.name.value.0.clone(),
            labels: self.labels(own.labels.as_ref())?,
            matchers: matchers.transpose()?.unwrap_or_default(),
            replica_labels: self.label_names(own.replica_labels.as_deref())?,
            replication_factor: own.replication_factor.unwrap_or(1),
            until_ms: until_ms.transpose()?,
            is_optional: own.optional.unwrap_or(false),
            timeout: duration(own.timeout).unwrap_or(TIMEOUT),
            audience: self.audience(own.tenants.as_deref())?,
            locations: self.parse(&own.name, |_| Locations::new(own, targets))?,
            transport: Transport {
                kind: own.r#type,
                headers: tenant.transpose()?.into_iter().collect(),
                stock: None,
                client: targets.client.clone(),
            },
            client: Ok(self.parse(&own.name, |_| client)?),
        })
    }

    fn remote_read(
        &mut self,
        name: String,
        section: &Http<RemoteRead>,
        external_labels: &Labels,
    ) -> Definition {
        let With { own, inline: client } = section;
        let headers = own.headers.iter().flat_map(|headers| &headers.0);
        let headers: Result<HeaderMap, _> =
            headers.map(|(name, value)| header(name, &value.0)).collect();
        let required = own.required_matchers.iter().flatten();
        let filters = own.filter_external_labels.unwrap_or(true);
        let stock = StockRemoteRead {
            read_recent: own.read_recent.unwrap_or(false),
            required_matchers: required
                .map(|(name, value)| (name.clone(), value.0.clone()))
                .collect(),
            external_labels: if filters { external_labels.clone() } else { Labels::empty() },
            chunked_read_limit: own.chunked_read_limit.map_or(CHUNKED_READ_LIMIT, |limit| limit.0),
        };
        Definition {
            name,
            labels: Labels::empty(),
            matchers: Vec::new(),
            replica_labels: Vec::new(),
            replication_factor: 1,
            until_ms: Some(TimestampMs::MAX),
            is_optional: true,
            timeout: duration(own.remote_timeout).unwrap_or(REMOTE_READ_TIMEOUT),
            audience: Audience::anonymous(),
            locations: Locations::Listed(vec![own.url.as_ref().to_owned()]),
            client: headers.as_ref().map_err(String::clone).and_then(|_| self.client(client)),
            transport: Transport {
                kind: SourceType::RemoteRead,
                headers: headers.unwrap_or_default(),
                stock: Some(stock),
                client: client.clone(),
            },
        }
    }

    fn client(&mut self, settings: &ClientSettings) -> Result<HttpClient, String> {
        let settings = ClientSettings { follow_redirects: Some(false), ..settings.clone() };
        let new = |settings: &ClientSettings| {
            HttpClient::new(settings, self.context)
                .map(HttpClient::read_only)
                .map_err(|error| error.to_string())
        };
        self.clients.entry(settings).or_insert_with_key(new).clone()
    }

    fn labels(&self, labels: Option<&Spanned<LabelSet>>) -> Result<Labels, Mistake> {
        let Some(labels) = labels else { return Ok(Labels::empty()) };
        self.parse(labels, |labels| {
            for (name, value) in labels {
                label_name(name)?;
                if value.0.is_empty() {
                    return Err(format!("the label {name:?} needs a value"));
                }
            }
            Ok(Labels::from_pairs(labels.iter().map(|(name, value)| (name, &value.0))))
        })
    }

    fn label_names(&self, names: Option<&[Spanned<String>]>) -> Result<Vec<String>, Mistake> {
        // `__replica__` is a common replica label, so only two reserved names are excluded.
        let check = |name: &String| label_name(name).map(|()| name.clone());
        names.into_iter().flatten().map(|name| self.parse(name, check)).collect()
    }

    fn audience(&self, tenants: Option<&[Spanned<String>]>) -> Result<Audience, Mistake> {
        let Some(tenants) = tenants else { return Ok(Audience::anonymous()) };
        if tenants.iter().any(|tenant| tenant.value == "*") {
            return Ok(Audience::All);
        }
        let ids = tenants.iter().map(|it| self.parse(it, |id| tenant_id(id)));
        Ok(Audience::Listed(ids.collect::<Result<_, _>>()?))
    }

    /// Converts a value. An error gets the value's position.
    fn parse<T, U>(
        &self,
        at: &Spanned<T>,
        parse: impl FnOnce(&T) -> Result<U, String>,
    ) -> Result<U, Mistake> {
        parse(&at.value).map_err(|reason| Mistake::at(self.file, at.place, &reason))
    }
}

/// Whether a name needs no escaping in metrics, and cannot be taken for a generated one.
fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c.is_control() || "[]{}\"\\".contains(c))
}

fn label_name(name: &str) -> Result<(), String> {
    match name {
        "" | model::labels::METRIC_NAME | model::tenant::TENANT_LABEL => {
            Err(format!("{name:?} cannot be an external label or a replica label"))
        }
        _ => Ok(()),
    }
}

fn parse_match(text: &str) -> Result<Vec<Matcher>, String> {
    promql::parse::parse_selector(text)
        .map_err(|error| format!("match is not a series selector: {error}"))
}

fn parse_until(text: &str) -> Result<TimestampMs, String> {
    let parse = |text: &str| chrono::DateTime::parse_from_rfc3339(text);
    let time = parse(text).or_else(|_| parse(&format!("{text}T00:00:00Z")));
    time.map(|time| time.timestamp_millis()).map_err(|_| {
        format!("until must be a date, or a time such as 2026-11-01T00:00:00Z, not {text:?}")
    })
}

fn duration(period: Option<Period>) -> Option<Duration> {
    period
        .filter(|period| period.ms > 0)
        .map(|period| Duration::from_millis(period.ms.unsigned_abs()))
}

fn tenant_id(id: &str) -> Result<TenantId, String> {
    TenantId::new(id).map_err(|error| error.to_string())
}

fn tenant_header(kind: SourceType, id: &str) -> Result<(HeaderName, HeaderValue), String> {
    let name = if kind == SourceType::ThanosStore { "thanos-tenant" } else { "x-scope-orgid" };
    header(name, tenant_id(id)?.as_str())
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let invalid = || format!("the header {name:?} has an invalid name or value");
    let parsed = HeaderName::try_from(name).map_err(|_| invalid())?;
    let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
    value.set_sensitive(true);
    Ok((parsed, value))
}
