//! The Secrets and ConfigMaps that objects refer to. Each is read by name, so no permission to list them is needed.
//!
//! The types with values do not implement `Debug`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chassis::Backoff;
use discovery::{KubernetesApi, KubernetesError};
use serde_json::Value;
use tokio::time::Instant;

use crate::object::{Reference, Store};

/// Between two reads of the same Secret.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// After a failed read. A chart may create a Secret just after its monitor.
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), REFRESH_INTERVAL);

/// Identifies a Secret or a ConfigMap.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SourceId {
    store: Store,
    namespace: String,
    name: String,
}

/// The last known contents of all that are referred to.
#[derive(Default)]
pub(crate) struct Secrets {
    sources: BTreeMap<SourceId, Source>,
    /// The last version that any of them has got.
    version: u64,
}

struct Source {
    content: Content,
    /// Changes with the content; 0 while it is unread.
    version: u64,
    /// When it is read next; `None` while it is being read.
    due: Option<Instant>,
    retry: Backoff,
}

#[derive(PartialEq)]
enum Content {
    Unread,
    /// By key; `None` for a value that is not text.
    Values(BTreeMap<String, Option<String>>),
    /// It does not exist, or may not be read.
    Refused(String),
    /// The API server has failed, and there is no earlier value.
    Unreachable(String),
}

impl SourceId {
    /// What `reference` names for an object in `namespace`.
    pub(crate) fn new(namespace: &str, reference: &Reference) -> Self {
        let (namespace, name) = (namespace.to_owned(), reference.name.clone());
        Self { store: reference.store, namespace, name }
    }

    pub(crate) async fn read(self, api: KubernetesApi) -> (Self, Result<Value, KubernetesError>) {
        let resource = match self.store {
            Store::Secret => "secrets",
            Store::ConfigMap => "configmaps",
        };
        let path = ["api", "v1", "namespaces", &self.namespace, resource, &self.name];
        let result = api.get(&path, &[]).await;
        (self, result)
    }
}

impl Secrets {
    /// Has a source read as soon as possible. Its last content stays until then.
    pub(crate) fn request(&mut self, id: &SourceId, now: Instant) {
        let new = || Source { content: Content::Unread, version: 0, due: Some(now), retry: RETRY };
        let source = self.sources.entry(id.clone()).or_insert_with(new);
        source.due = source.due.map(|due| due.min(now));
    }

    /// Has all sources read again. The reads in progress must have been dropped.
    pub(crate) fn request_all(&mut self, now: Instant) {
        self.sources.values_mut().for_each(|source| source.due = Some(now));
    }

    /// Forgets all sources but these.
    pub(crate) fn retain(&mut self, wanted: &BTreeSet<&SourceId>) {
        self.sources.retain(|id, _| wanted.contains(id));
    }

    /// At most `count` sources to read now, the longest due first. They count as being read until [`Self::store`].
    pub(crate) fn take_due(&mut self, now: Instant, count: usize) -> Vec<SourceId> {
        let is_due = |source: &Source| source.due.is_some_and(|due| due <= now);
        let mut due: Vec<_> = self.sources.iter_mut().filter(|(_, it)| is_due(it)).collect();
        due.sort_by_key(|(_, source)| (source.version != 0, source.due));
        let taken = due.into_iter().take(count).map(|(id, source)| {
            source.due = None;
            id.clone()
        });
        taken.collect()
    }

    /// Takes the result of a read.
    pub(crate) fn store(
        &mut self,
        id: &SourceId,
        result: Result<Value, KubernetesError>,
        now: Instant,
    ) {
        let Some(source) = self.sources.get_mut(id) else { return };
        if result.is_ok() {
            source.retry.reset();
        }
        let pause = if result.is_ok() { REFRESH_INTERVAL } else { source.retry.next_delay() };
        source.due = Some(now + pause);
        let content = match result {
            Ok(object) => Content::Values(values(id.store, &object)),
            Err(KubernetesError { status: Some(403), message }) => Content::Refused(format!(
                "{message}; with the Helm chart, list it in kubernetesResources.secrets"
            )),
            Err(KubernetesError { status: Some(404), message }) => Content::Refused(message),
            Err(_) if source.version != 0 => return,
            Err(error) => Content::Unreachable(error.message),
        };
        if content != source.content {
            self.version += 1;
            (source.content, source.version) = (content, self.version);
        }
    }

    /// Changes whenever the content does.
    pub(crate) fn version(&self, id: &SourceId) -> u64 {
        self.sources.get(id).map_or(0, |source| source.version)
    }

    pub(crate) fn is_unreachable(&self, id: &SourceId) -> bool {
        self.sources.get(id).is_some_and(|it| matches!(it.content, Content::Unreachable(_)))
    }

    /// The value of a key, or why there is none.
    pub(crate) fn value(&self, id: &SourceId, key: &str) -> Result<String, String> {
        match self.sources.get(id).map_or(&Content::Unread, |source| &source.content) {
            Content::Values(values) => match values.get(key) {
                Some(Some(value)) => Ok(value.clone()),
                Some(None) => Err("the value is not UTF-8 text".to_owned()),
                None => Err("there is no such key".to_owned()),
            },
            Content::Refused(reason) | Content::Unreachable(reason) => Err(reason.clone()),
            Content::Unread => Err("it has not been read yet".to_owned()),
        }
    }
}

fn values(store: Store, object: &Value) -> BTreeMap<String, Option<String>> {
    let mut values = BTreeMap::new();
    for (field, is_encoded) in [("data", store == Store::Secret), ("binaryData", true)] {
        for (key, value) in object[field].as_object().into_iter().flatten() {
            let text = value.as_str().and_then(|text| match is_encoded {
                true => String::from_utf8(BASE64_STANDARD.decode(text).ok()?).ok(),
                false => Some(text.to_owned()),
            });
            values.insert(key.clone(), text);
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn id(name: &str) -> SourceId {
        SourceId { store: Store::Secret, namespace: "shop".to_owned(), name: name.to_owned() }
    }

    fn failure(status: u16) -> Result<Value, KubernetesError> {
        Err(KubernetesError { status: Some(status), message: format!("status {status}") })
    }

    #[test]
    fn a_value_is_refreshed_each_minute_and_outlasts_a_failing_server() {
        let (mut secrets, id, start) = (Secrets::default(), id("login"), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        secrets.request(&id, start);
        assert_eq!(secrets.take_due(start, 8).len(), 1);
        secrets.store(&id, Ok(json!({ "data": { "token": "b2xk", "binary": "/w==" } })), start);
        assert_eq!(secrets.value(&id, "binary").unwrap_err(), "the value is not UTF-8 text");
        assert_eq!(secrets.value(&id, "other").unwrap_err(), "there is no such key");
        let version = secrets.version(&id);

        assert_eq!([59, 60, 61].map(|it| secrets.take_due(at(it), 8).len()), [0, 1, 0]);
        secrets.store(&id, failure(503), at(61));
        assert_eq!(secrets.value(&id, "token").unwrap(), "old");
        assert_eq!(secrets.version(&id), version);

        assert_eq!(secrets.take_due(at(70), 8).len(), 1);
        secrets.store(&id, Ok(json!({ "data": { "token": "bmV3" } })), at(70));
        assert_eq!(secrets.value(&id, "token").unwrap(), "new");
        secrets.store(&id, failure(403), at(130));
        let error = secrets.value(&id, "token").unwrap_err();
        assert!(error.starts_with("status 403") && error.ends_with("kubernetesResources.secrets"));
    }

    #[test]
    fn reads_are_limited_and_a_new_source_goes_first() {
        let (mut secrets, start) = (Secrets::default(), Instant::now());
        secrets.request(&id("a"), start);
        secrets.store(&id("a"), Ok(json!({})), start);
        let later = start + 2 * REFRESH_INTERVAL;
        secrets.request(&id("b"), later);
        assert_eq!(secrets.take_due(later, 1), [id("b")]);
        assert_eq!(secrets.take_due(later, 1), [id("a")]);
    }
}
