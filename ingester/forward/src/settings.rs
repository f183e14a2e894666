//! `remote_write` of a configuration, ready to be used: every setting has a value, its own or Prometheus' default.
//!
//! A section that asks for what Varve cannot do is left out, and named. The others work.

mod access;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use config::ConfigFile;
use config::inline::Checked;
use config::sections::client::Http;
use config::sections::global::ValidationScheme;
use config::sections::relabel::compile;
use config::sections::remote::{Metadata, ProtobufMessage, Queue, RemoteWrite};
use config::values::{Count, HttpUrl, Period, redacted_url};
use http::{HeaderMap, HeaderName, HeaderValue};
use model::Labels;
use xxhash_rust::xxh3::xxh3_64;

use crate::relabeling::SeriesRules;

pub(crate) use self::access::StorageAccess;

/// The most shards of a storage, whatever its section says.
const SHARDS_MAX: u64 = 1_000;
/// The most samples that wait in one of them.
const CAPACITY_MAX: u64 = 10_000_000;
/// The most samples in a request.
const BATCH_MAX: u64 = 1_000_000;

const DEFAULT_SHARDS_MAX: u64 = 50;
const DEFAULT_BACKOFF_MIN: Duration = Duration::from_millis(30);
const DEFAULT_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The header that names a tenant, as receivers with tenants expect it.
pub(crate) const TENANT_HEADER: &str = "x-scope-orgid";

/// Everything that is sent on, and to whom.
#[derive(Debug, Clone, Default)]
pub struct ForwardSettings {
    /// One for each section that can work.
    pub storages: Vec<Arc<RemoteStorageSettings>>,
    /// One line for each of the others.
    pub refused: Vec<String>,
    /// One line for each `queue_config` that Prometheus rejects. Forwarding uses the nearest valid values.
    pub adjusted: Vec<String>,
    /// One line for each setting that has no effect.
    pub unused: Vec<String>,
}

/// One of `remote_write`.
#[derive(Debug)]
pub struct RemoteStorageSettings {
    /// The same for as long as the section has the same name, or no name and the same URL; also on other nodes.
    pub id: u64,
    /// Another one after any change.
    pub(crate) digest: u64,
    /// `name`, or a short one that stands for the URL.
    pub name: String,
    /// `url`.
    pub(crate) url: HttpUrl,
    /// The same without its password.
    pub(crate) shown_url: String,
    /// `headers`.
    pub(crate) headers: HeaderMap,
    /// How the server is reached.
    pub(crate) access: StorageAccess,
    /// `remote_timeout`.
    pub(crate) timeout: Duration,
    /// `external_labels` and `write_relabel_configs`.
    pub(crate) rules: SeriesRules,
    /// What is sent.
    pub(crate) content: SentContent,
    /// `queue_config`.
    pub(crate) queue: QueueSettings,
    /// Whether requests name a tenant.
    pub(crate) has_tenants: bool,
}

/// What a storage gets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SentContent {
    /// `protobuf_message`.
    pub(crate) version: MessageVersion,
    /// `send_exemplars`.
    pub(crate) exemplars: bool,
    /// `send_native_histograms`.
    pub(crate) histograms: bool,
    /// `metadata_config.send_interval`; `None` if none is sent.
    pub(crate) metadata_interval: Option<Duration>,
    /// `metadata_config.max_samples_per_send`.
    pub(crate) metadata_batch_max: usize,
}

/// The version of remote write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageVersion {
    /// `prometheus.WriteRequest`.
    V1,
    /// `io.prometheus.write.v2.Request`.
    V2,
}

/// How samples wait, and for how long.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueSettings {
    pub(crate) capacity: usize,
    pub(crate) shards_min: usize,
    pub(crate) shards_max: usize,
    /// `max_samples_per_send`.
    pub(crate) batch_max: usize,
    pub(crate) batch_deadline: Duration,
    pub(crate) backoff_min: Duration,
    pub(crate) backoff_max: Duration,
    /// `retry_on_http_429`.
    pub(crate) repeats_on_429: bool,
    /// `sample_age_limit`; zero for none.
    pub(crate) age_max: Duration,
}

/// What all sections have from elsewhere.
struct Inherited {
    external_labels: Labels,
    names: ValidationScheme,
    has_tenants: bool,
}

impl ForwardSettings {
    /// What `file` says. With tenants, each request has the samples of one, and names it.
    #[must_use]
    pub fn new(file: &ConfigFile, has_tenants: bool) -> Self {
        let sections = file.sections();
        let stores = sections.remote_write.iter().flat_map(|stores| &stores.0);
        let global = sections.global.as_ref().map(|Checked(global)| global);
        let names = global.and_then(|global| global.metric_name_validation_scheme);
        let inherited = Inherited {
            external_labels: file.external_labels(),
            names: names.unwrap_or(ValidationScheme::Unset),
            has_tenants,
        };
        let (mut settings, mut nameless) = (Self::default(), HashMap::new());
        for section in stores {
            let url = section.own.url.as_ref();
            let id = match section.own.name.as_deref().filter(|name| !name.is_empty()) {
                Some(name) => xxh3_64(format!("name {name}").as_bytes()),
                None => {
                    let ordinal = nameless.entry(url).or_insert(0_u32);
                    *ordinal += 1;
                    xxh3_64(format!("url {url} {ordinal}").as_bytes())
                }
            };
            settings.add(section, id, &inherited);
        }
        settings
    }

    fn add(&mut self, section: &Http<RemoteWrite>, id: u64, inherited: &Inherited) {
        let (own, url) = (&section.own, shown_url(section));
        match RemoteStorageSettings::new(section, id, inherited) {
            Ok(storage) => self.storages.push(Arc::new(storage)),
            Err(reason) => self.refused.push(format!("remote_write to {url} is ignored: {reason}")),
        }
        if let Some(error) = own.queue_config.as_ref().and_then(queue_error) {
            self.adjusted.push(format!("queue_config of remote_write to {url}: {error}"));
        }
        for (key, value, reason) in [
            ("round_robin_dns", own.round_robin_dns, "the system's resolver chooses the address"),
            ("failed_request_logging", own.failed_request_logging, "request bodies are not logged"),
        ] {
            if value == Some(true) {
                self.unused.push(format!("{key} of remote_write to {url} has no effect: {reason}"));
            }
        }
    }
}

impl RemoteStorageSettings {
    fn new(section: &Http<RemoteWrite>, id: u64, inherited: &Inherited) -> Result<Self, String> {
        let (own, access) = (&section.own, StorageAccess::new(section)?);
        let headers = headers(own)?;
        if inherited.has_tenants && headers.contains_key(TENANT_HEADER) {
            return Err("with --tenancy.enabled, X-Scope-OrgID names the tenant whose samples are sent; remove it from \
                        headers"
                .to_owned());
        }
        let rules = compile(own.write_relabel_configs.as_ref(), inherited.names)?;
        let name = own.name.clone().filter(|name| !name.is_empty());
        Ok(Self {
            id,
            digest: digest(section, &access, inherited)?,
            name: name.unwrap_or_else(|| format!("{:06x}", id >> 40)),
            url: own.url.clone(),
            shown_url: shown_url(section),
            headers,
            access,
            timeout: period(own.remote_timeout, Duration::from_secs(30)),
            rules: SeriesRules::new(inherited.external_labels.clone(), rules),
            content: SentContent::new(own),
            queue: QueueSettings::new(own.queue_config.as_ref()),
            has_tenants: inherited.has_tenants,
        })
    }

    /// Whether both are the same, to the last setting.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.id == other.id && self.digest == other.digest
    }
}

fn headers(own: &RemoteWrite) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in own.headers.iter().flat_map(|headers| &headers.0) {
        let is_invalid = |what| format!("its header {name:?} has {what} that HTTP does not allow");
        let key = HeaderName::try_from(name.as_str()).map_err(|_| is_invalid("a name"))?;
        let mut value =
            HeaderValue::from_bytes(value.0.as_bytes()).map_err(|_| is_invalid("a value"))?;
        value.set_sensitive(true);
        headers.insert(key, value);
    }
    Ok(headers)
}

/// A number for all that a section says, and inherits. What is shown of it leaves out its secrets.
fn digest(
    section: &Http<RemoteWrite>,
    access: &StorageAccess,
    inherited: &Inherited,
) -> Result<u64, String> {
    let shown = serde_json::to_string(&section.own).map_err(|error| error.to_string())?;
    let mut hasher = DefaultHasher::new();
    (shown, section.own.url.as_ref(), &section.own.headers, access).hash(&mut hasher);
    (&inherited.external_labels, format!("{:?}", inherited.names)).hash(&mut hasher);
    Ok(hasher.finish())
}

/// The URL without its secrets.
fn shown_url(section: &Http<RemoteWrite>) -> String {
    redacted_url(section.own.url.as_ref())
}

impl SentContent {
    fn new(own: &RemoteWrite) -> Self {
        let none = Metadata::default();
        let metadata = own.metadata_config.as_ref().unwrap_or(&none);
        let interval = period(metadata.send_interval, Duration::from_secs(60));
        Self {
            version: match own.protobuf_message {
                Some(ProtobufMessage::V2) => MessageVersion::V2,
                Some(ProtobufMessage::V1) | None => MessageVersion::V1,
            },
            exemplars: own.send_exemplars == Some(true),
            histograms: own.send_native_histograms == Some(true),
            metadata_interval: (metadata.send != Some(false))
                .then(|| interval.max(Duration::from_secs(1))),
            metadata_batch_max: count(metadata.max_samples_per_send, 2_000, 1..=BATCH_MAX),
        }
    }
}

impl QueueSettings {
    /// With Prometheus' defaults.
    fn new(queue: Option<&Queue>) -> Self {
        let none = Queue::default();
        let queue = queue.unwrap_or(&none);
        let shards_min = count(queue.min_shards, 1, 1..=SHARDS_MAX);
        let backoff_min = period(queue.min_backoff, DEFAULT_BACKOFF_MIN);
        let backoff_min = backoff_min.max(Duration::from_millis(1));
        Self {
            capacity: count(queue.capacity, 10_000, 1..=CAPACITY_MAX),
            shards_min,
            shards_max: count(queue.max_shards, DEFAULT_SHARDS_MAX, 1..=SHARDS_MAX).max(shards_min),
            batch_max: count(queue.max_samples_per_send, 2_000, 1..=BATCH_MAX),
            batch_deadline: period(queue.batch_send_deadline, Duration::from_secs(5)),
            backoff_min,
            backoff_max: period(queue.max_backoff, DEFAULT_BACKOFF_MAX).max(backoff_min),
            repeats_on_429: queue.retry_on_http_429 == Some(true),
            age_max: period(queue.sample_age_limit, Duration::ZERO),
        }
    }
}

/// Why Prometheus rejects a queue.
fn queue_error(queue: &Queue) -> Option<String> {
    let counts = [
        ("max_shards", queue.max_shards),
        ("min_shards", queue.min_shards),
        ("max_samples_per_send", queue.max_samples_per_send),
        ("capacity", queue.capacity),
    ];
    if let Some((key, _)) = counts.iter().find(|(_, count)| matches!(count, Some(Count(0)))) {
        return Some(format!("{key} must be positive"));
    }
    let shards_max = queue.max_shards.map_or(DEFAULT_SHARDS_MAX, |Count(count)| count);
    if queue.min_shards.is_some_and(|Count(count)| count > shards_max) {
        return Some(format!("min_shards must not be greater than max_shards ({shards_max})"));
    }
    let backoff_min = period(queue.min_backoff, DEFAULT_BACKOFF_MIN);
    (period(queue.max_backoff, DEFAULT_BACKOFF_MAX) < backoff_min)
        .then(|| format!("max_backoff must not be less than min_backoff ({backoff_min:?})"))
}

fn period(period: Option<Period>, default: Duration) -> Duration {
    period.map_or(default, |period| Duration::from_millis(period.ms.unsigned_abs()))
}

fn count(count: Option<Count>, default: u64, range: RangeInclusive<u64>) -> usize {
    let count = count.map_or(default, |Count(count)| count);
    usize::try_from(count.clamp(*range.start(), *range.end())).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
