//! The watches of one `kubernetes_resources` section, and what they currently show.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ConfigFile;
use config::sections::kubernetes::KubernetesResources;
use discovery::{Discovery, KubernetesApi, KubernetesObject, ObjectWatch};
use model::TenantId;

use crate::object::{Kind, ObjectId};
use crate::output::Rejection;
use crate::status::{KindState, KindStatus};

/// The tenant of a namespace's objects; `None` is the default one.
pub(crate) type Tenant = Result<Option<TenantId>, Rejection>;

/// One watch for each kind, in each listed namespace or in all.
pub(crate) struct Watches {
    objects: Vec<(Kind, String, ObjectWatch)>,
    /// Only if a setting needs their labels.
    namespaces: Option<ObjectWatch>,
    selects_namespaces: bool,
    /// The selectors that are set, for messages.
    selectors: String,
    tenant_label: Option<String>,
}

/// The selected objects at one moment.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) lists: Vec<List>,
    pub(crate) objects: BTreeMap<ObjectId, Arc<KubernetesObject>>,
    /// By known namespace; `None` without `tenant_label`.
    pub(crate) tenants: Option<BTreeMap<String, Tenant>>,
}

/// The state of one watch.
#[derive(Debug)]
pub(crate) struct List {
    pub(crate) status: KindStatus,
    /// Empty for all.
    pub(crate) namespace: String,
    /// Whether it has been complete, so that an object which it lacks does not exist.
    pub(crate) is_known: bool,
}

impl Watches {
    /// `tenant_label` replaces that of the section, which has no effect without tenancy.
    pub(crate) fn new(
        section: &KubernetesResources,
        kinds: &[Kind],
        tenant_label: Option<String>,
        api: &KubernetesApi,
        discovery: &Discovery,
    ) -> Self {
        let names = section.namespaces.clone().filter(|names| !names.is_empty());
        let names = names.unwrap_or_else(|| vec![String::new()]);
        let selector = section.selector.as_deref().unwrap_or_default();
        let mut objects = Vec::new();
        for kind in kinds {
            let (version, resource) = kind.resource();
            for name in &names {
                let scope =
                    if name.is_empty() { String::new() } else { format!("namespaces/{name}/") };
                let path = format!("apis/monitoring.coreos.com/{version}/{scope}{resource}");
                objects.push((*kind, name.clone(), discovery.watch_objects(api, &path, selector)));
            }
        }
        let selector = section.namespace_selector.as_deref().unwrap_or_default();
        let selects_namespaces = !selector.is_empty();
        let namespaces = (selects_namespaces || tenant_label.is_some())
            .then(|| discovery.watch_objects(api, "api/v1/namespaces", selector));
        Self {
            objects,
            namespaces,
            selects_namespaces,
            selectors: selectors(section),
            tenant_label,
        }
    }

    pub(crate) fn view(&self, file: &ConfigFile) -> View {
        let (listed, (namespaces_state, namespaces_error)) = match &self.namespaces {
            Some(watch) => read(watch, "namespaces"),
            None => (Some(Vec::new()), (KindState::Listed, String::new())),
        };
        let namespaces: BTreeMap<&str, &KubernetesObject> =
            listed.iter().flatten().map(|it| (it.name(), &**it)).collect();
        let tenants = self.tenant_label.as_ref().map(|label| {
            namespaces.iter().map(|(name, it)| ((*name).to_owned(), tenant(it, label))).collect()
        });
        let mut view = View { tenants, ..View::default() };
        for (kind, namespace, watch) in &self.objects {
            let (objects, (mut state, mut error)) = read(watch, kind.resource().1);
            if state == KindState::Listed && namespaces_state != KindState::Listed {
                (state, error) = (namespaces_state, namespaces_error.clone());
            }
            let objects = objects.filter(|_| listed.is_some());
            let status = KindStatus::new(*kind, state, error, file);
            let namespace = namespace.clone();
            view.lists.push(List { status, namespace, is_known: objects.is_some() });
            let selected = objects.into_iter().flatten().filter(|object| {
                !self.selects_namespaces || namespaces.contains_key(object.namespace())
            });
            view.objects.extend(selected.map(|object| {
                let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
                (ObjectId { kind: *kind, namespace, name }, object)
            }));
        }
        view.explain_if_empty(&self.selectors);
        view
    }
}

impl View {
    /// The view of a process that cannot log in to the API server.
    pub(crate) fn failing(
        kinds: &[Kind],
        error: &str,
        has_tenant_label: bool,
        file: &ConfigFile,
    ) -> Self {
        let lists = kinds.iter().map(|kind| List {
            status: KindStatus::new(*kind, KindState::Failing, error.to_owned(), file),
            namespace: String::new(),
            is_known: false,
        });
        let tenants = has_tenant_label.then(BTreeMap::new);
        Self { lists: lists.collect(), objects: BTreeMap::new(), tenants }
    }

    /// Gives the listed kinds a reason if the selectors match nothing. Their state stays, because that may be intended.
    fn explain_if_empty(&mut self, selectors: &str) {
        let is_complete = !self.lists.iter().any(|list| list.status.is_failing());
        if selectors.is_empty() || !self.objects.is_empty() || !is_complete {
            return;
        }
        for list in self.lists.iter_mut().filter(|it| it.status.state == KindState::Listed) {
            list.status.error = format!("no object matches {selectors}");
        }
    }

    /// Whether an object that is not in the view may still exist and be selected.
    pub(crate) fn may_lack(&self, id: &ObjectId) -> bool {
        let mut unknown = self.lists.iter().filter(|it| !it.is_known && it.status.kind == id.kind);
        unknown.any(|list| list.namespace.is_empty() || list.namespace == id.namespace)
    }

    pub(crate) fn tenant(&self, namespace: &str) -> Tenant {
        let Some(tenants) = &self.tenants else { return Ok(None) };
        tenants.get(namespace).cloned().unwrap_or(Err(Rejection::Waiting))
    }
}

/// The objects of a watch, and its state with the reason.
fn read(
    watch: &ObjectWatch,
    resource: &str,
) -> (Option<Vec<Arc<KubernetesObject>>>, (KindState, String)) {
    // In this order, a watch that recovers in between does not count as current with its old objects.
    let (failure, objects) = (watch.failure(), watch.objects());
    let Some(error) = failure else {
        let state = if objects.is_some() { KindState::Listed } else { KindState::Pending };
        return (objects, (state, String::new()));
    };
    let state = match error.status {
        Some(404) if resource != "namespaces" => KindState::NotInstalled,
        Some(403) => KindState::Forbidden,
        _ => KindState::Failing,
    };
    let reason = match state {
        KindState::NotInstalled => "its CustomResourceDefinition is not installed".to_owned(),
        _ => watch_failure(resource, &error.to_string()),
    };
    (objects, (state, reason))
}

/// Describes a failed watch. The API server distinguishes an invalid selector from other bad requests only by its text.
fn watch_failure(resource: &str, error: &str) -> String {
    if !error.contains("unable to parse requirement") {
        return format!("cannot watch {resource}: {error}");
    }
    let key = if resource == "namespaces" { "namespace_selector" } else { "selector" };
    format!(
        "kubernetes_resources.{key} is invalid; write it as key=value, such as release=stack: {error}"
    )
}

fn selectors(section: &KubernetesResources) -> String {
    let all =
        [("selector", &section.selector), ("namespace_selector", &section.namespace_selector)];
    let given = all.into_iter().filter_map(|(key, text)| {
        let text = text.as_deref().filter(|text| !text.is_empty())?;
        Some(format!("kubernetes_resources.{key} {text:?}"))
    });
    given.collect::<Vec<_>>().join(" and ")
}

fn tenant(namespace: &KubernetesObject, label: &str) -> Tenant {
    let value = namespace.label(label).filter(|value| !value.is_empty());
    value.map(TenantId::new).transpose().map_err(|error| {
        Rejection::Invalid(format!("the label {label} of its Namespace is not a tenant: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_that_matches_nothing_is_named_but_is_no_failure() {
        let selector = Some("a=b".to_owned());
        let text = selectors(&KubernetesResources { selector, ..KubernetesResources::default() });
        let mut view = View::failing(&[Kind::Probe], "", false, &ConfigFile::default());
        view.lists[0].status.state = KindState::Listed;
        view.explain_if_empty("");
        assert_eq!(view.lists[0].status.error, "");
        view.explain_if_empty(&text);
        let status = &view.lists[0].status;
        assert_eq!(status.error, r#"no object matches kubernetes_resources.selector "a=b""#);
        assert!(!status.is_failing());
    }

    #[test]
    fn an_invalid_selector_is_named() {
        for (resource, key) in [("probes", ".selector"), ("namespaces", ".namespace_selector")] {
            let text = watch_failure(resource, "unable to parse requirement: found 'stack'");
            assert!(text.contains(key) && text.contains("key=value"), "{text}");
        }
        assert_eq!(watch_failure("probes", "down"), "cannot watch probes: down");
    }
}
