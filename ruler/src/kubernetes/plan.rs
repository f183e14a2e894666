//! Compares listed objects with stored groups, and computes the changes of records. Pure.
//!
//! Groups are compared by a hash of their text and settings, so only those that have changed are parsed and written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerting::group::{RuleGroup, RuleGroupId};
use alerting::kubernetes::{KubernetesRules, RuleObject};
use alerting::rule_file::RuleFileOptions;
use bytes::Bytes;
use cluster::records::Record;
use config::ConfigFile;
use model::TenantId;
use model::records::limits::KEY_BYTES_MAX;
use model::records::owner_key;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use super::NAMESPACE_PREFIX;
use crate::config::Config;
use crate::node_files::RulerSettings;
use crate::node_files::rule_files::{GroupDefaults, GroupRecord, ObjectPolicy};
use crate::records::RecordChange;
use crate::records::packed::unpack;

/// The most groups of an untrusted Kubernetes namespace: 2% of the cluster's records. The limits of tenants are off by
/// default, and namespaces may share a tenant.
const NAMESPACE_GROUPS_MAX: usize = 5_000;

/// The most YAML in these groups: 3% of the cluster's record space, before compression.
const NAMESPACE_BYTES_MAX: usize = 16 << 20;

/// The listed objects by the namespace of their groups. `None` is one whose tenant is not known.
pub(super) type WantedObjects = BTreeMap<String, Option<WantedObject>>;

/// An object, with everything that its records depend on.
#[derive(Debug)]
pub(super) struct WantedObject {
    tenant: TenantId,
    namespace: String,
    defaults: GroupDefaults,
    policy: ObjectPolicy,
    rules: Arc<RuleObject>,
    /// The hash of each group, by the key of its record.
    hashes: BTreeMap<String, u64>,
}

/// The rule groups of the cluster.
#[derive(Debug, Default)]
pub(super) struct StoredGroups {
    /// Those of objects, by namespace and the key of their record. One namespace may be in several tenants during a move.
    objects: BTreeMap<String, BTreeMap<String, StoredGroup>>,
    /// The namespaces that have groups from files or from the API.
    foreign: BTreeSet<(TenantId, String)>,
    /// How many groups count towards the limit of each tenant, by namespace.
    limited: BTreeMap<TenantId, BTreeMap<String, usize>>,
    /// The number of groups of each object and the bytes of their YAML, by namespace.
    sizes: BTreeMap<String, (usize, usize)>,
}

#[derive(Debug, Clone)]
struct StoredGroup {
    revision: u64,
    hash: u64,
    tenant: TenantId,
    policy: ObjectPolicy,
}

/// Why an object is not stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Rejection {
    #[error("the rule namespace {0} has other groups; delete them, or rename the object")]
    Taken(String),
    #[error(
        "group {group:?} has {rules} rules, but ruler_max_rules_per_rule_group in --limits.file is {rules_max}"
    )]
    TooManyRules { group: String, rules: usize, rules_max: usize },
    #[error(
        "the tenant would have {groups} groups, but ruler_max_rule_groups_per_tenant in --limits.file is {groups_max}"
    )]
    TooManyGroups { groups: usize, groups_max: usize },
    #[error(
        "its namespace would have {groups} groups of {bytes} bytes, but the limit is {NAMESPACE_GROUPS_MAX} groups and \
         {NAMESPACE_BYTES_MAX} bytes; remove rules, or add the namespace to trusted_namespaces"
    )]
    NamespaceFull { groups: usize, bytes: usize },
    #[error("the name of a group is too long for a key of {KEY_BYTES_MAX} bytes; shorten it")]
    NameTooLong,
    /// A PromQL feature is not enabled, or the records exceed a limit.
    #[error("{0}")]
    Invalid(String),
}

/// The objects of a ruler's settings; none unless it has a list.
pub(super) fn wanted_objects(settings: &RulerSettings, config: &Config) -> WantedObjects {
    let KubernetesRules::Listed(objects) = &*settings.kubernetes_rules else {
        return WantedObjects::new();
    };
    let wanted = objects.iter().map(|((namespace, name), rules)| {
        let namespace = format!("{NAMESPACE_PREFIX}{namespace}/{name}");
        let new = |rules: &Arc<RuleObject>| {
            WantedObject::new(&namespace, rules, settings.defaults, config)
        };
        (namespace.clone(), rules.as_ref().map(new))
    });
    wanted.collect()
}

/// Checks a PrometheusRule as the ruler of an empty cluster without `--limits.file` would.
///
/// # Errors
/// With the reason why it would not be stored.
pub fn check_rule_object(
    (namespace, name): (&str, &str),
    rules: &Arc<RuleObject>,
    file: &ConfigFile,
    options: &RuleFileOptions,
) -> Result<(), String> {
    let (namespace, config) = (format!("{NAMESPACE_PREFIX}{namespace}/{name}"), Config::default());
    let object = WantedObject::new(&namespace, rules, GroupDefaults::new(file), &config);
    let changes = StoredGroups::default().changes(&namespace, Some(&object), &config, options);
    changes.map(drop).map_err(|rejection| rejection.to_string())
}

impl WantedObject {
    fn new(
        namespace: &str,
        rules: &Arc<RuleObject>,
        defaults: GroupDefaults,
        config: &Config,
    ) -> Self {
        let tenant = rules.tenant.clone().filter(|_| config.tenancy_enabled);
        let enforced_label = rules.enforced_label.clone();
        let mut object = Self {
            tenant: tenant.unwrap_or_else(|| config.tenant_of_files()),
            namespace: namespace.to_owned(),
            defaults,
            policy: ObjectPolicy { is_trusted: rules.is_trusted, enforced_label },
            rules: Arc::clone(rules),
            hashes: BTreeMap::new(),
        };
        for (name, text) in &rules.groups {
            let (key, hash) = (object.key(name), group_hash(text, defaults, &object.policy));
            object.hashes.insert(key, hash);
        }
        object
    }

    /// Equals [`StoredGroups::version`] once the object is stored.
    pub(super) fn version(&self) -> u64 {
        version(self.hashes.iter().map(|(key, hash)| (key, *hash)))
    }

    pub(super) fn is_valid(&self) -> bool {
        !self.rules.is_invalid
    }

    /// The number of its groups, and the bytes of their YAML.
    fn size(&self) -> (usize, usize) {
        (self.rules.groups.len(), self.rules.groups.values().map(String::len).sum())
    }

    fn key(&self, group: &str) -> String {
        let (tenant, namespace) = (self.tenant.clone(), self.namespace.clone());
        RuleGroupId { tenant, namespace, name: group.to_owned() }.unit()
    }

    /// The value of a group's record.
    fn record(
        &self,
        name: &str,
        text: &str,
        config: &Config,
        options: &RuleFileOptions,
    ) -> Result<Bytes, Rejection> {
        if owner_key(&self.key(name)).len() > KEY_BYTES_MAX {
            return Err(Rejection::NameTooLong);
        }
        let group = RuleGroup::read(text, options).map_err(|errors| {
            Rejection::Invalid(errors.first().map(|error| error.text.clone()).unwrap_or_default())
        })?;
        let rules_max = config.limits_of(&self.tenant).ruler_max_rules_per_rule_group;
        let rules = group.rules.len();
        if !self.policy.is_trusted && rules_max > 0 && rules > rules_max {
            return Err(Rejection::TooManyRules { group: group.name, rules, rules_max });
        }
        let record = GroupRecord::of_object(&group, text, self.defaults, self.policy.clone());
        record.pack(name).map_err(Rejection::Invalid)
    }
}

impl StoredGroups {
    pub(super) fn new(records: &[Record]) -> Self {
        let mut stored = Self::default();
        for record in records {
            let Some(id) = RuleGroupId::from_unit(&record.key) else { continue };
            let group = unpack::<GroupRecord>(&record.value).ok();
            if group.as_ref().is_some_and(GroupRecord::is_limited) {
                let counts = stored.limited.entry(id.tenant.clone()).or_default();
                *counts.entry(id.namespace.clone()).or_default() += 1;
            }
            let Some((policy, group)) = group.and_then(|it| Some((it.kubernetes.clone()?, it)))
            else {
                stored.foreign.insert((id.tenant, id.namespace));
                continue;
            };
            let size = stored.sizes.entry(id.namespace.clone()).or_default();
            *size = (size.0 + 1, size.1 + group.yaml().len());
            let hash = group_hash(group.yaml(), group.defaults, &policy);
            let group = StoredGroup { revision: record.revision, hash, tenant: id.tenant, policy };
            stored.objects.entry(id.namespace).or_default().insert(record.key.to_string(), group);
        }
        stored
    }

    /// Whether an object has stored groups.
    pub(super) fn has(&self, namespace: &str) -> bool {
        self.objects.contains_key(namespace)
    }

    /// A hash of all groups of an object.
    pub(super) fn version(&self, namespace: &str) -> u64 {
        let groups = self.objects.get(namespace).into_iter().flatten();
        version(groups.map(|(key, group)| (key, group.hash)))
    }

    /// Whether a stored group of `object` is in another tenant, or is less restricted than the object is now.
    pub(super) fn is_revoked(&self, object: &WantedObject) -> bool {
        let ObjectPolicy { is_trusted, enforced_label } = &object.policy;
        self.objects.get(&object.namespace).into_iter().flatten().any(|(_, group)| {
            group.tenant != object.tenant
                || (group.policy.is_trusted && !is_trusted)
                || (enforced_label.is_some() && group.policy.enforced_label != *enforced_label)
        })
    }

    /// The namespaces whose object is gone, and then those whose object is valid and differs, or is invalid and revoked.
    pub(super) fn differences(&self, wanted: &WantedObjects) -> Vec<String> {
        let gone = self.objects.keys().filter(|namespace| !wanted.contains_key(*namespace));
        let changed = wanted.values().flatten().filter(|it| match it.is_valid() {
            true => it.version() != self.version(&it.namespace),
            false => self.is_revoked(it),
        });
        gone.chain(changed.map(|object| &object.namespace)).cloned().collect()
    }

    /// The changes that replace the groups of a namespace with those of `object`, each conditional on what was read. Deletes come
    /// last, so that a renamed group is never missing.
    pub(super) fn changes(
        &self,
        namespace: &str,
        object: Option<&WantedObject>,
        config: &Config,
        options: &RuleFileOptions,
    ) -> Result<Vec<RecordChange>, Rejection> {
        let mut rest = self.objects.get(namespace).cloned().unwrap_or_default();
        let mut changes = Vec::new();
        if let Some(object) = object {
            self.check_room(object, config)?;
            for (name, text) in &object.rules.groups {
                let key = object.key(name);
                let old = rest.remove(&key);
                if old.as_ref().map(|old| old.hash) != object.hashes.get(&key).copied() {
                    let value = object.record(name, text, config, options)?;
                    changes.push((key, Some(value), Some(old.map_or(0, |old| old.revision))));
                }
            }
        }
        changes.extend(rest.into_iter().map(|(key, old)| (key, None, Some(old.revision))));
        Ok(changes)
    }

    /// Counts the groups of an object that has just been stored towards the limits of its namespace and tenant.
    pub(super) fn count(&mut self, object: &WantedObject) {
        self.sizes.insert(object.namespace.clone(), object.size());
        let groups = if object.policy.is_trusted { 0 } else { object.hashes.len() };
        let counts = self.limited.entry(object.tenant.clone()).or_default();
        counts.insert(object.namespace.clone(), groups);
    }

    /// An object that adds no group passes the limit, so that a tenant above it can still correct its rules.
    fn check_room(&self, object: &WantedObject, config: &Config) -> Result<(), Rejection> {
        if self.foreign.contains(&(object.tenant.clone(), object.namespace.clone())) {
            return Err(Rejection::Taken(object.namespace.clone()));
        }
        let counts = self.limited.get(&object.tenant);
        let before = counts.and_then(|counts| counts.get(&object.namespace)).copied().unwrap_or(0);
        let added = object.hashes.len().saturating_sub(before);
        let groups = counts.map_or(0, |counts| counts.values().sum::<usize>()) + added;
        let groups_max = config.limits_of(&object.tenant).ruler_max_rule_groups_per_tenant;
        if !object.policy.is_trusted && added > 0 && groups_max > 0 && groups > groups_max {
            return Err(Rejection::TooManyGroups { groups, groups_max });
        }
        self.check_namespace_room(object)
    }

    /// An object that does not grow passes the limit.
    fn check_namespace_room(&self, object: &WantedObject) -> Result<(), Rejection> {
        let prefix = object.namespace.trim_end_matches(|character: char| character != '/');
        let before = self.sizes.get(&object.namespace).copied().unwrap_or_default();
        let after = object.size();
        let (groups, bytes) = self
            .sizes
            .iter()
            .filter(|(name, _)| name.starts_with(prefix) && **name != object.namespace)
            .fold(after, |sum, (_, size)| (sum.0 + size.0, sum.1 + size.1));
        let is_too_much = (after.0 > before.0 && groups > NAMESPACE_GROUPS_MAX)
            || (after.1 > before.1 && bytes > NAMESPACE_BYTES_MAX);
        if is_too_much && !object.policy.is_trusted {
            return Err(Rejection::NamespaceFull { groups, bytes });
        }
        Ok(())
    }
}

fn group_hash(text: &str, defaults: GroupDefaults, policy: &ObjectPolicy) -> u64 {
    let json = serde_json::to_vec(&(text, defaults, policy));
    xxh3_64(&json.expect("texts and numbers are always JSON"))
}

fn version<'a>(hashes: impl Iterator<Item = (&'a String, u64)>) -> u64 {
    let mut hasher = Xxh3Default::new();
    for (key, hash) in hashes {
        hasher.update(key.as_bytes());
        hasher.update(&hash.to_le_bytes());
    }
    hasher.digest()
}

#[cfg(test)]
mod tests;
