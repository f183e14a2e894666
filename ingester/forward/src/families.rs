//! Metadata of metric families: 2.0 has it beside each series, 1.0 sends it by itself from time to time.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::Backoff;
use hashbrown::HashMap;
use model::TenantId;
use model::metadata::FamilyMetadata;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::message::SentSample;

/// Between two questions for the families of a tenant.
const QUESTION_INTERVAL: Duration = Duration::from_secs(60);
/// The same while some are missing. It doubles: there are series without any.
const MISSING_INTERVAL: Duration = Duration::from_secs(2);

/// What series of a family end with, if not with its own name.
const SUFFIXES: [&str; 8] =
    ["_total", "_bucket", "_sum", "_count", "_created", "_info", "_gsum", "_gcount"];

/// Knows metric families.
#[async_trait]
pub trait FamilySource: Debug + Send + Sync + 'static {
    /// Those whose metadata this process has to forward, by tenant.
    fn own(&self) -> Vec<(TenantId, Vec<FamilyMetadata>)>;

    /// All of a tenant; `None` if nobody answers.
    async fn all(&self, tenant: &TenantId) -> Option<Vec<FamilyMetadata>>;
}

/// The families of one tenant.
#[derive(Debug, Default)]
pub(crate) struct FamilyMap(HashMap<String, FamilyMetadata>);

/// The families that requests have needed.
#[derive(Debug)]
pub(crate) struct KnownFamilies {
    source: Arc<dyn FamilySource>,
    tenants: Mutex<HashMap<TenantId, Known>>,
}

#[derive(Debug)]
struct Known {
    families: Arc<FamilyMap>,
    /// When they were last asked for.
    asked: Option<Instant>,
    /// The time until they are asked for again if some are missing, and the times after that.
    missing_interval: Duration,
    backoff: Backoff,
}

impl FamilyMap {
    pub(crate) fn new(families: Vec<FamilyMetadata>) -> Self {
        Self(families.into_iter().map(|family| (family.family.clone(), family)).collect())
    }

    /// The family of a series with this name.
    pub(crate) fn of_metric(&self, name: &str) -> Option<&FamilyMetadata> {
        let stems = SUFFIXES.iter().filter_map(|suffix| name.strip_suffix(suffix));
        std::iter::once(name).chain(stems).find_map(|name| self.0.get(name))
    }
}

impl KnownFamilies {
    pub(crate) fn new(source: Arc<dyn FamilySource>) -> Self {
        Self { source, tenants: Mutex::default() }
    }

    /// Those whose metadata this process has to forward.
    pub(crate) fn own(&self) -> Vec<(TenantId, Vec<FamilyMetadata>)> {
        self.source.own()
    }

    /// The families of a tenant, with those of `samples` if they are known by now.
    pub(crate) async fn of<'a>(
        &self,
        tenant: &TenantId,
        mut samples: impl Iterator<Item = &'a SentSample> + Send,
    ) -> Arc<FamilyMap> {
        {
            let mut tenants = self.tenants.lock();
            let known = tenants.entry(tenant.clone()).or_default();
            let is_known = |sample: &SentSample| {
                known.families.of_metric(sample.series.as_ref().metric_name()).is_some()
            };
            let has_all = samples.all(is_known);
            if !known.is_due(has_all) {
                return Arc::clone(&known.families);
            }
        }
        let Some(families) = self.source.all(tenant).await else {
            return self.last(tenant);
        };
        let families = Arc::new(FamilyMap::new(families));
        let mut tenants = self.tenants.lock();
        tenants.entry(tenant.clone()).or_default().families = Arc::clone(&families);
        families
    }

    fn last(&self, tenant: &TenantId) -> Arc<FamilyMap> {
        let tenants = self.tenants.lock();
        tenants.get(tenant).map(|known| Arc::clone(&known.families)).unwrap_or_default()
    }
}

impl Default for Known {
    fn default() -> Self {
        let mut backoff = Backoff::new(MISSING_INTERVAL, QUESTION_INTERVAL);
        let missing_interval = backoff.next_delay();
        Self { families: Arc::default(), asked: None, missing_interval, backoff }
    }
}

impl Known {
    /// Whether to ask; if so, nobody else does meanwhile.
    fn is_due(&mut self, has_all: bool) -> bool {
        let interval = if has_all { QUESTION_INTERVAL } else { self.missing_interval };
        let now = Instant::now();
        if self.asked.is_some_and(|asked| now < asked + interval) {
            return false;
        }
        self.asked = Some(now);
        if has_all {
            self.backoff.reset();
        }
        self.missing_interval = self.backoff.next_delay();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_find_their_family_by_its_name_with_or_without_a_suffix() {
        let family = |name: &str| FamilyMetadata {
            family: name.to_owned(),
            kind: "counter",
            help: String::new(),
            unit: String::new(),
        };
        let families = FamilyMap::new(vec![family("a"), family("b_total"), family("a_count")]);
        for (name, expected) in [
            ("a", Some("a")),
            ("a_total", Some("a")),
            ("a_bucket", Some("a")),
            ("a_count", Some("a_count")),
            ("b_total", Some("b_total")),
            ("b", None),
            ("a_b", None),
        ] {
            let found = families.of_metric(name).map(|family| family.family.as_str());
            assert_eq!(found, expected, "{name}");
        }
    }
}
