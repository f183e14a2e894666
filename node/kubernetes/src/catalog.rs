//! Every selected object with its last valid version. An object is translated again only when one of its inputs changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerting::kubernetes::KubernetesRules;
use config::ConfigFile;
use config::scrape_job::ScrapeJob;
use discovery::KubernetesObject;
use model::TenantId;
use tokio::time::Instant;
use tracing::warn;

use crate::monitors;
use crate::object::{Kind, ObjectId, Reference, Resource};
use crate::output::{Output, Rejection};
use crate::policy::{Policies, Policy};
use crate::secrets::{Secrets, SourceId};
use crate::status::{ObjectState, ObjectStatus};
use crate::watches::{Tenant, View};

/// The most characters of an error or a warning. They quote the object, which may be large.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// The most warnings that are shown for an object.
const WARNINGS_MAX: usize = 20;

/// The objects, and what they refer to.
#[derive(Default)]
pub(crate) struct Catalog {
    entries: BTreeMap<ObjectId, Entry>,
    pub(crate) secrets: Secrets,
}

/// The configuration by which objects are translated. A reload makes a new one.
#[derive(Debug)]
pub(crate) struct Configuration {
    pub(crate) file: Arc<ConfigFile>,
    pub(crate) policies: Policies,
}

struct Entry {
    object: Arc<KubernetesObject>,
    configuration: Arc<Configuration>,
    tenant: Tenant,
    /// What the object and its last valid version refer to, with the versions that were used.
    sources: BTreeMap<SourceId, u64>,
    valid: Option<ValidVersion>,
    /// Why `object` is not the valid version.
    rejection: Option<Rejection>,
}

struct ValidVersion {
    object: Arc<KubernetesObject>,
    policy: Policy,
    output: Output,
}

/// The translation of one object, with the sources that it has needed.
struct Attempt<'a> {
    id: &'a ObjectId,
    configuration: &'a Configuration,
    secrets: &'a Secrets,
    sources: BTreeMap<SourceId, u64>,
}

impl Catalog {
    /// Follows `view`. This may compute for seconds.
    pub(crate) fn update(&mut self, view: &View, configuration: &Arc<Configuration>, now: Instant) {
        let mut earlier = std::mem::take(&mut self.entries);
        let unknown = earlier.iter().filter(|(id, _)| view.may_lack(id));
        let mut objects: BTreeMap<_, _> =
            unknown.map(|(id, entry)| (id.clone(), Arc::clone(&entry.object))).collect();
        objects.extend(view.objects.clone());
        for (id, object) in objects {
            let tenant = view.tenant(&id.namespace);
            let entry = match earlier.remove(&id) {
                Some(entry) if self.is_current(&entry, &object, &tenant, configuration) => {
                    Entry { object, ..entry }
                }
                entry => {
                    let is_edited = entry.as_ref().is_none_or(|it| it.object.spec != object.spec);
                    let entry = self.translate(&id, object, tenant, configuration, entry);
                    // An edit often comes with a new key in a Secret.
                    let new = entry.sources.iter().filter(|(_, it)| is_edited || **it == 0);
                    new.for_each(|(source, _)| self.secrets.request(source, now));
                    entry
                }
            };
            self.entries.insert(id, entry);
        }
        let wanted: BTreeSet<_> = self.entries.values().flat_map(|it| it.sources.keys()).collect();
        self.secrets.retain(&wanted);
    }

    fn is_current(
        &self,
        entry: &Entry,
        object: &Arc<KubernetesObject>,
        tenant: &Tenant,
        configuration: &Arc<Configuration>,
    ) -> bool {
        (Arc::ptr_eq(&entry.object, object) || entry.object.spec == object.spec)
            && Arc::ptr_eq(&entry.configuration, configuration)
            && entry.tenant == *tenant
            && entry.sources.iter().all(|(id, version)| self.secrets.version(id) == *version)
    }

    fn translate(
        &self,
        id: &ObjectId,
        object: Arc<KubernetesObject>,
        tenant: Tenant,
        configuration: &Arc<Configuration>,
        earlier: Option<Entry>,
    ) -> Entry {
        let (last, known) = earlier.map_or((None, None), |it| (it.valid, it.rejection));
        let mut attempt =
            Attempt { id, configuration, secrets: &self.secrets, sources: BTreeMap::new() };
        let last_jobs = jobs_of(last.as_ref()).to_vec();
        let (mut valid, rejection) = match tenant.clone().and_then(|it| attempt.run(&object, it)) {
            Ok(valid) => (Some(valid), None),
            Err(rejection) => (last.and_then(|last| attempt.keep(last, &tenant)), Some(rejection)),
        };
        for job in valid.iter_mut().flat_map(|valid| &mut valid.output.jobs) {
            if let Some(same) = last_jobs.iter().find(|last| last.id == job.id) {
                *job = Arc::clone(same);
            }
        }
        if let Some(rejection) = rejection.as_ref().filter(|it| **it != Rejection::Waiting)
            && known.as_ref() != Some(rejection)
        {
            let (error, keeps_last_version) = (shortened(&rejection.to_string()), valid.is_some());
            warn!(object = %id, error, keeps_last_version, "cannot use a Kubernetes object");
        }
        let (sources, configuration) = (attempt.sources, Arc::clone(configuration));
        Entry { object, configuration, tenant, sources, valid, rejection }
    }

    pub(crate) fn jobs(&self) -> Vec<Arc<ScrapeJob>> {
        self.entries.values().flat_map(|entry| jobs_of(entry.valid.as_ref())).cloned().collect()
    }

    /// The names of the jobs that come from the last valid version of an object.
    pub(crate) fn outdated_jobs(&self) -> Vec<String> {
        let rejected = self.entries.values().filter(|entry| entry.rejection.is_some());
        rejected.flat_map(|it| jobs_of(it.valid.as_ref())).map(|job| job.name.clone()).collect()
    }

    /// The PrometheusRule objects, for a caller that has a complete and current list.
    pub(crate) fn rules(&self) -> KubernetesRules {
        let entries = self.entries.iter().filter(|(id, _)| id.kind == Kind::PrometheusRule);
        let rules = entries.map(|(id, entry)| {
            let rules = entry.valid.as_ref().and_then(|valid| valid.output.rules.clone());
            // The ruler may have stored a version that this process has not seen. The policy decides whether it stays.
            let rules = rules.or_else(|| {
                let tenant = entry.tenant.clone().ok()?;
                let policy = entry.configuration.policies.of(&id.namespace, tenant);
                Some(Arc::new(crate::rules::invalid(&id.namespace, &policy)))
            });
            ((id.namespace.clone(), id.name.clone()), rules)
        });
        KubernetesRules::Listed(rules.collect())
    }

    /// Why monitors have no jobs.
    pub(crate) fn rejections(&self) -> impl Iterator<Item = &Rejection> {
        let entries = self.entries.iter();
        let unused = entries.filter(|(id, it)| !id.kind.is_for_ruler() && it.valid.is_none());
        unused.filter_map(|(_, entry)| entry.rejection.as_ref())
    }

    /// All objects, except new ones that still wait for an input. `default_tenant` returns `None` without tenancy.
    pub(crate) fn statuses(
        &self,
        default_tenant: impl Fn(Kind) -> Option<TenantId>,
    ) -> Vec<ObjectStatus> {
        let statuses = self.entries.iter().filter_map(|(id, entry)| {
            let output = entry.valid.as_ref().map(|valid| &valid.output);
            let (state, error) = match (&entry.rejection, output) {
                (Some(Rejection::Waiting), None) => return None,
                (None | Some(Rejection::Waiting), _) => (ObjectState::Active, None),
                (Some(it @ Rejection::Unsupported(_)), _) => (ObjectState::Unsupported, Some(it)),
                (Some(it), Some(_)) => (ObjectState::Outdated, Some(it)),
                (Some(it), None) => (ObjectState::Invalid, Some(it)),
            };
            let warnings = output.into_iter().flat_map(|output| &output.warnings);
            let tenant = entry.tenant.clone().ok();
            let tenant = tenant.and_then(|it| it.or_else(|| default_tenant(id.kind)));
            Some(ObjectStatus {
                id: id.clone(),
                state,
                error: error.map(|it| shortened(&it.to_string())).unwrap_or_default(),
                warnings: warnings.take(WARNINGS_MAX).map(|it| shortened(it)).collect(),
                jobs: output.map_or(0, |output| output.jobs.len()),
                groups: output.map_or(0, Output::group_count),
                tenant: tenant.map(|tenant| tenant.to_string()),
            })
        });
        statuses.collect()
    }
}

impl Attempt<'_> {
    fn run(
        &mut self,
        object: &Arc<KubernetesObject>,
        tenant: Option<TenantId>,
    ) -> Result<ValidVersion, Rejection> {
        let id = self.id;
        let secrets = self.secrets;
        // The Secrets of an object that is only reported are not read.
        if let Some(reason) = id.kind.unsupported_reason(&self.configuration.file) {
            return Err(Rejection::Unsupported(reason));
        }
        let resource = Resource { id: id.clone(), spec: object.spec.clone() };
        let source = |reference: &Reference| SourceId::new(&id.namespace, reference);
        let sources: Vec<_> = monitors::references(&resource).iter().map(source).collect();
        self.sources.extend(sources.iter().map(|it| (it.clone(), secrets.version(it))));
        if sources.iter().any(|it| secrets.version(it) == 0) {
            return Err(Rejection::Waiting);
        }
        let policy = self.configuration.policies.of(&id.namespace, tenant);
        let resolve = |reference: &Reference| secrets.value(&source(reference), &reference.key);
        match Output::new(&resource, &policy, &self.configuration.file, &resolve) {
            Ok(output) => Ok(ValidVersion { object: Arc::clone(object), policy, output }),
            Err(Rejection::Invalid(text))
                if sources.iter().any(|it| secrets.is_unreachable(it)) =>
            {
                Err(Rejection::Unreachable(text))
            }
            Err(rejection) => Err(rejection),
        }
    }

    /// The last valid version with today's policy and secrets. If that fails, it stays as it was, unless the policy has
    /// changed. While the tenant is not known, it keeps the one that it had.
    fn keep(&mut self, last: ValidVersion, tenant: &Tenant) -> Option<ValidVersion> {
        let tenant = tenant.clone().unwrap_or_else(|_| last.policy.tenant.clone());
        let Configuration { file, policies } = self.configuration;
        let is_allowed = policies.of(&self.id.namespace, tenant.clone()) == last.policy
            && self.id.kind.unsupported_reason(file).is_none()
            && last.output.collision(file).is_none();
        let again = self.run(&last.object, tenant).ok();
        again.or_else(|| is_allowed.then_some(last))
    }
}

fn jobs_of(valid: Option<&ValidVersion>) -> &[Arc<ScrapeJob>] {
    valid.map(|valid| valid.output.jobs.as_slice()).unwrap_or_default()
}

pub(crate) fn shortened(text: &str) -> String {
    match text.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
