//! Collects the jobs of one object, and makes every decision that depends on whether its namespace is trusted.
//!
//! Users' rules can compute label names, so they cannot be checked by reading them. Instead, the policy's rules run last.

use std::cell::Cell;

use model::GoRegex;
use model::tenant::TENANT_LABEL;
use serde_json::{Value, json};

use super::fields::{Fields, Section, is_object_name, set};
use crate::object::{Invalid, ObjectId, Reference, Translation};
use crate::policy::Policy;

/// The most relabeling rules in all jobs of an untrusted object. Each job has some, so this also limits the jobs.
pub(super) const UNTRUSTED_RULES_MAX: usize = 2_000;

/// The most bytes in the jobs of one object and the values that it refers to. Jobs repeat both settings and secrets.
const OBJECT_BYTES_MAX: usize = 8 << 20;

/// The target labels that select a tenant and a local socket. The gateway reads neither from samples.
const RESERVED_LABELS: [&str; 2] = [TENANT_LABEL, "__unix_socket__"];

/// The target label that overrides the interval of its job.
const INTERVAL_LABEL: &str = "__scrape_interval__";

/// Matches every spelling of a duration below one second, such as `0s010ms`.
const BELOW_ONE_SECOND: &str = "(?:0+[ywdhms])*0*[0-9]{1,3}ms";

/// A token request is a POST to any URL. A node without logins accepts commands that delete data from its own machine,
/// unless a header with `forwarded` in its name shows that they are sent for someone else.
const FORWARDED_HEADER: &str = "X-Varve-Forwarded";

/// The translation of one object, while it is in progress.
pub(super) struct Translator<'a> {
    pub(super) id: &'a ObjectId,
    pub(super) policy: &'a Policy,
    /// Whether only the references are wanted. Nothing is compiled then, because no limit on rules applies.
    pub(super) only_lists_references: bool,
    resolve: &'a dyn Fn(&Reference) -> Result<String, String>,
    jobs: Vec<Value>,
    rule_count: usize,
    bytes: Cell<usize>,
    warnings: Vec<String>,
}

impl<'a> Translator<'a> {
    pub(super) fn new(
        id: &'a ObjectId,
        policy: &'a Policy,
        resolve: &'a dyn Fn(&Reference) -> Result<String, String>,
    ) -> Self {
        let (jobs, warnings) = (Vec::new(), Vec::new());
        Self {
            id,
            policy,
            only_lists_references: false,
            resolve,
            jobs,
            rule_count: 0,
            bytes: Cell::new(0),
            warnings,
        }
    }

    pub(super) fn finish(self) -> Translation<Vec<Value>> {
        Translation { value: self.jobs, warnings: self.warnings }
    }

    pub(super) fn job_count(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn warn(&mut self, path: &str, text: &str) {
        self.warnings.push(format!("{path}: {text}"));
    }

    pub(super) fn resolve(&self, reference: &Reference) -> Result<String, Invalid> {
        let value = (self.resolve)(reference)
            .map_err(|reason| Invalid::Reference { reference: reference.clone(), reason })?;
        self.count_bytes(value.len())?;
        Ok(value)
    }

    fn count_bytes(&self, bytes: usize) -> Result<(), Invalid> {
        self.bytes.set(self.bytes.get() + bytes);
        if self.bytes.get() <= OBJECT_BYTES_MAX {
            return Ok(());
        }
        let mib = OBJECT_BYTES_MAX >> 20;
        let reason = format!("its jobs and secrets exceed {mib} MiB; split the object");
        Err(Invalid::Field { path: "spec".to_owned(), reason })
    }

    /// Fails unless the object is trusted. `action` completes "this namespace may not".
    pub(super) fn require_trust(&self, path: String, action: &str) -> Result<(), Invalid> {
        if self.policy.is_trusted {
            return Ok(());
        }
        Err(Invalid::Untrusted { path, reason: format!("this namespace may not {action}") })
    }

    /// Rejects an invalid regular expression. That of an untrusted object has the size limit of queries.
    pub(super) fn check_regex(&self, path: String, regex: &str) -> Result<(), Invalid> {
        if self.only_lists_references {
            return Ok(());
        }
        match GoRegex::new(regex) {
            Ok(_) => Ok(()),
            Err(error) if error.is_too_large => {
                self.require_trust(path, "use a regular expression of this size")
            }
            Err(error) => Err(Invalid::Field { path, reason: error.to_string() }),
        }
    }

    /// Fails unless the object may have `count` more relabeling rules.
    pub(super) fn check_room(&self, count: usize) -> Result<(), Invalid> {
        if self.rule_count + count <= UNTRUSTED_RULES_MAX {
            return Ok(());
        }
        let action = format!("have over {UNTRUSTED_RULES_MAX} relabeling rules in one object");
        self.require_trust("spec".to_owned(), &action)
    }

    /// Warns if the object names a label that [`Self::add_job`] removes.
    pub(super) fn check_label(&mut self, path: &str, name: &str) {
        if !self.policy.is_trusted && RESERVED_LABELS.contains(&name) {
            self.warn(path, &format!("{name} has no effect outside trusted_namespaces"));
        }
    }

    /// Whether the object may set the limit `key` to `value`. Otherwise the job inherits the global one, as it does for 0.
    pub(super) fn allows_limit(&mut self, path: &str, key: &str, value: u64) -> bool {
        let global = self.policy.limits.get(key).copied().unwrap_or(0);
        let is_allowed = self.policy.is_trusted || global == 0 || value <= global;
        if !is_allowed {
            let text = format!("only trusted_namespaces may exceed the global {key}");
            self.warn(path, &format!("lowered to {global}, because {text}"));
        }
        is_allowed
    }

    /// The `kubernetes_sd_configs` entry for a role and the `namespaceSelector` in `parent`. It has nothing else from the
    /// object, so that jobs share their watches.
    pub(super) fn discovery(
        &mut self,
        parent: &mut Fields,
        role: &str,
    ) -> Result<Section, Invalid> {
        let mut entry = Section::new();
        set(&mut entry, "role", Some(role));
        let names = self.namespaces(parent)?;
        set(&mut entry, "namespaces", names.map(|names| json!({"names": names})));
        Ok(entry)
    }

    /// The selected namespaces; `None` for all.
    fn namespaces(&mut self, parent: &mut Fields) -> Result<Option<Vec<String>>, Invalid> {
        let key = "namespaceSelector";
        let selector =
            parent.mapping(key, |it| Ok((it.get::<bool>("any")?, it.texts("matchNames")?)))?;
        let (any, mut names) = selector.unwrap_or_default();
        let (mut is_any, own) = (any == Some(true), self.id.namespace.clone());
        if is_any || names.is_empty() {
            names = vec![own.clone()];
        }
        if !names.contains(&own) {
            self.require_trust(parent.path(key), "select other namespaces")?;
        }
        if !self.policy.is_trusted && (is_any || names.iter().any(|name| *name != own)) {
            let text = "only trusted_namespaces may select other namespaces";
            self.warn(&parent.path(key), &format!("restricted to {own}, because {text}"));
            (is_any, names) = (false, vec![own]);
        }
        if let Some(name) = names.iter().find(|name| !is_object_name(name)) {
            return Err(parent.invalid(key, format!("{name:?} is not a valid namespace name")));
        }
        names.sort();
        names.dedup();
        Ok((!is_any).then_some(names))
    }

    /// Adds a job, with the policy's rules after its own.
    pub(super) fn add_job(
        &mut self,
        name: &str,
        mut job: Section,
        mut target_rules: Vec<Value>,
        mut sample_rules: Vec<Value>,
    ) -> Result<(), Invalid> {
        let count = target_rules.len() + sample_rules.len();
        self.check_room(count)?;
        self.rule_count += count;
        if !self.policy.is_trusted {
            target_rules.push(json!({"action": "labeldrop", "regex": RESERVED_LABELS.join("|")}));
            target_rules.push(json!({
                "source_labels": [INTERVAL_LABEL],
                "regex": BELOW_ONE_SECOND,
                "target_label": INTERVAL_LABEL,
                "replacement": "1s",
            }));
            if let Some(oauth2) = job.get_mut("oauth2") {
                oauth2["http_headers"] = json!({FORWARDED_HEADER: {"values": ["true"]}});
            }
            if let Some(label) = &self.policy.enforced_namespace_label {
                let rule = set_label(label, &self.id.namespace);
                target_rules.push(rule.clone());
                // Exposed labels and metric relabelings can replace a target's label.
                sample_rules.push(rule);
            }
        }
        if let Some(tenant) = &self.policy.tenant {
            // A tenant that a trusted object has chosen remains.
            target_rules.push(json!({
                "source_labels": [TENANT_LABEL],
                "regex": "^$",
                "target_label": TENANT_LABEL,
                "replacement": tenant.as_str(),
            }));
        }
        set(&mut job, "job_name", Some(name));
        set(&mut job, "relabel_configs", Some(target_rules));
        set(&mut job, "metric_relabel_configs", (!sample_rules.is_empty()).then_some(sample_rules));
        let job = Value::Object(job);
        self.count_bytes(job.to_string().len())?;
        self.jobs.push(job);
        Ok(())
    }
}

/// A rule that sets a label to a literal value.
pub(super) fn set_label(name: &str, value: &str) -> Value {
    json!({"target_label": name.replace('$', "$$"), "replacement": value.replace('$', "$$")})
}
