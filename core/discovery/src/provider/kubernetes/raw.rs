//! Watches of any resource, for other crates. The `spec` stays raw, so that one unusable object does not fail a list.

use std::sync::Arc;

use config::sections::client::Http;
use config::sections::discovery::kubernetes::{Kubernetes, Role};
use serde::Deserialize;
use serde_json::Value;
use url::form_urlencoded::Serializer;

use super::object::{Metadata, Object};
use super::server::{KubernetesApi, KubernetesError};
use super::watch::Watched;
use crate::Discovery;

/// An object of any kind.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct KubernetesObject {
    metadata: Metadata,
    /// Null if it has none.
    pub spec: Value,
}

/// The objects of one resource. The watch ends when this is dropped.
#[derive(Debug)]
pub struct ObjectWatch(Watched<KubernetesObject>);

impl Object for KubernetesObject {
    const API: &'static str = "";
    const PLURAL: &'static str = "objects";
    const ROLE: Option<Role> = None;

    fn metadata(&self) -> &Metadata {
        &self.metadata
    }
}

impl KubernetesObject {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Its namespace; empty if it is in none.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    /// The value of one of its labels.
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        self.metadata.labels.get(name).map(String::as_str)
    }
}

impl ObjectWatch {
    /// The objects as they were last known; `None` before the first complete list.
    #[must_use]
    pub fn objects(&self) -> Option<Vec<Arc<KubernetesObject>>> {
        self.0.store.all()
    }

    /// Why the last request has failed, if it has. It is retried.
    #[must_use]
    pub fn failure(&self) -> Option<KubernetesError> {
        self.0.store.failure()
    }
}

impl Discovery {
    /// A client that logs in as this entry of `kubernetes_sd_configs` would.
    ///
    /// # Errors
    /// When that login does not work on this machine.
    pub fn kubernetes_api(&self, settings: &Http<Kubernetes>) -> Result<KubernetesApi, String> {
        KubernetesApi::new(settings, &self.environment)
    }

    /// Watches the objects at `path`, such as `api/v1/namespaces`, that match a label selector. Equal watches are shared.
    #[must_use]
    pub fn watch_objects(&self, api: &KubernetesApi, path: &str, selector: &str) -> ObjectWatch {
        let query = Serializer::new(String::new()).append_pair("labelSelector", selector).finish();
        let (watches, tasks) = (&self.environment.kubernetes, &self.environment.context.tasks);
        ObjectWatch(watches.join(api, format!("{path}?{query}"), tasks))
    }
}
