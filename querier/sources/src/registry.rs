//! The current sources of a process. A reload or a change in discovery publishes a new immutable set.
//!
//! Endpoints whose settings are unchanged move to the new set with their connections, permits and health.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chassis::Context;
use config::ConfigFile;
use discovery::{CompleteGroupWatch, Discovery};
use futures::FutureExt;
use futures::future::select_all;
use model::{Labels, TenantId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore};

use crate::endpoint::{Caller, SHARED_REQUESTS_MAX, without_url_secrets};
use crate::metrics::{SourceCounters, SourceMetrics};
use crate::settings::Definition;
use crate::{Endpoint, Source, SourceSettings};

/// The sources of a process. Clones share them. There are none before [`Sources::start`].
#[derive(Debug, Clone, Default)]
pub struct Sources(Arc<Shared>);

/// The sources at one moment.
#[derive(Debug)]
pub struct SourceSet {
    /// Added to the series of this cluster.
    pub labels: Labels,
    /// The labels in which replicas that are stored in this cluster differ.
    pub replica_labels: Vec<String>,
    pub(crate) sources: Vec<Arc<Source>>,
}

#[derive(Debug, Default)]
pub(crate) struct Shared {
    current: RwLock<Option<Arc<SourceSet>>>,
    started: std::sync::OnceLock<(Discovery, Arc<Caller>)>,
    pub(crate) state: Mutex<State>,
    reconfigured: Notify,
    published: Notify,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    settings: SourceSettings,
    pub(crate) entries: Vec<Entry>,
}

/// An entry of the file, and what has been found for it.
#[derive(Debug)]
pub(crate) struct Entry {
    definition: Arc<Definition>,
    groups: Option<CompleteGroupWatch>,
    pub(crate) counters: Arc<SourceCounters>,
    pub(crate) sources: Vec<Arc<Source>>,
}

impl Sources {
    /// Starts with the sources in the text of a configuration file, for a cluster with the id `local`.
    ///
    /// # Errors
    /// When the text is invalid.
    pub fn fixed(yaml: &str, context: &Context) -> Result<Self, String> {
        let file = ConfigFile::from_text("prometheus.yml", yaml).map_err(|mistake| mistake.line)?;
        let sources = Self::default();
        sources.configure(SourceSettings::new(&file, context).map_err(|mistake| mistake.line)?);
        sources.start("local".to_owned(), Discovery::new(context), context);
        Ok(sources)
    }

    /// Starts discovery and registers metrics. Only processes that run queries call this, once.
    pub fn start(&self, cluster_id: String, discovery: Discovery, context: &Context) {
        let permits = Semaphore::new(SHARED_REQUESTS_MAX);
        let caller = Caller { cluster_id, clock: Arc::clone(&context.clock), permits };
        if self.0.started.set((discovery, Arc::new(caller))).is_err() {
            return;
        }
        self.0.apply_settings(&mut self.0.state.lock());
        context.metrics.lock().register_collector(Box::new(SourceMetrics(Arc::downgrade(&self.0))));
        let shared = Arc::clone(&self.0);
        let following = async move { shared.follow_discovery().await };
        context.tasks.spawn_until_stopping("discover-sources", following);
    }

    /// Replaces the settings. Requests that start after the call see them.
    pub fn configure(&self, settings: SourceSettings) {
        let mut state = self.0.state.lock();
        state.settings = settings;
        self.0.apply_settings(&mut state);
    }

    /// The set for one request; `None` if the file has no sources, labels or replica labels.
    #[must_use]
    pub fn current(&self) -> Option<Arc<SourceSet>> {
        self.0.current.read().clone()
    }

    /// Completes once there is a newer set. Only one task may wait for this.
    pub(crate) async fn published(&self) {
        self.0.published.notified().await;
    }

    /// The id that requests to sources carry; empty before the start.
    #[must_use]
    pub fn cluster_id(&self) -> String {
        self.0.started.get().map(|(_, caller)| caller.cluster_id.clone()).unwrap_or_default()
    }
}

impl SourceSet {
    /// The sources that `tenant` may read, in order of preference.
    pub fn visible_to<'a>(&'a self, tenant: &'a TenantId) -> impl Iterator<Item = &'a Arc<Source>> {
        self.sources.iter().filter(move |source| source.definition.audience.contains(tenant))
    }
}

impl Shared {
    fn apply_settings(&self, state: &mut State) {
        let Some((discovery, caller)) = self.started.get() else { return };
        let mut previous: HashMap<_, _> =
            state.entries.drain(..).map(|it| (it.definition.name.clone(), it)).collect();
        for definition in &state.settings.definitions {
            let mut entry =
                Entry::new(definition, previous.remove(&definition.name).as_ref(), discovery);
            entry.refresh(caller);
            state.entries.push(entry);
        }
        self.publish(state);
        self.reconfigured.notify_one();
    }

    fn publish(&self, state: &State) {
        let settings = &state.settings;
        let set = (!settings.is_empty()).then(|| SourceSet {
            labels: settings.labels.clone(),
            replica_labels: settings.replica_labels.clone(),
            sources: state.entries.iter().flat_map(|entry| entry.sources.clone()).collect(),
        });
        *self.current.write() = set.map(Arc::new);
        self.published.notify_one();
    }

    async fn follow_discovery(&self) {
        loop {
            let mut changes = vec![self.reconfigured.notified().boxed()];
            for groups in self.apply_discovery() {
                changes.push(changed(groups).boxed());
            }
            drop(select_all(changes).await);
        }
    }

    /// Publishes what discovery has changed. Returns the watches that announce the next change.
    fn apply_discovery(&self) -> Vec<CompleteGroupWatch> {
        let Some((_, caller)) = self.started.get() else { return Vec::new() };
        let (mut state, mut has_changed) = (self.state.lock(), false);
        for entry in &mut state.entries {
            if entry.groups.as_ref().is_some_and(|groups| groups.borrow().has_changed()) {
                entry.refresh(caller);
                has_changed = true;
            }
        }
        if has_changed {
            self.publish(&state);
        }
        state.entries.iter().filter_map(|entry| entry.groups.clone()).collect()
    }
}

async fn changed(mut groups: CompleteGroupWatch) {
    if groups.changed().await.is_err() {
        // The process is stopping.
        std::future::pending::<()>().await;
    }
}

impl Entry {
    /// Takes over what still applies of the previous entry with the same name.
    fn new(definition: &Arc<Definition>, previous: Option<&Self>, discovery: &Discovery) -> Self {
        let (name, targets) = (&definition.name, definition.locations.discovery());
        let same_targets = previous.filter(|it| it.definition.locations.discovery() == targets);
        let same_transport = previous.filter(|it| it.definition.transport == definition.transport);
        let watch =
            || targets.map(|targets| discovery.watch_complete(&format!("source/{name}"), targets));
        Self {
            definition: Arc::clone(definition),
            groups: same_targets.map_or_else(watch, |it| it.groups.clone()),
            counters: previous
                .map_or_else(|| SourceCounters::new(name), |it| Arc::clone(&it.counters)),
            sources: same_transport.map(|it| it.sources.clone()).unwrap_or_default(),
        }
    }

    fn refresh(&mut self, caller: &Arc<Caller>) {
        let found = self.endpoints_by_labels(caller);
        let source =
            |labels: &Labels, endpoints| Arc::new(Source::new(&self.definition, labels, endpoints));
        self.sources = match found {
            Ok(found) => found.into_iter().map(|(labels, all)| source(&labels, Ok(all))).collect(),
            Err(reason) => vec![source(&Labels::empty(), Err(without_url_secrets(&reason)))],
        };
    }

    fn endpoints_by_labels(
        &mut self,
        caller: &Arc<Caller>,
    ) -> Result<BTreeMap<Labels, Vec<Arc<Endpoint>>>, String> {
        let groups = self.groups.as_mut().map(|groups| groups.borrow_and_update().clone());
        let (definition, groups) = (&self.definition, groups.transpose()?.unwrap_or_default());
        let http = definition.client.clone()?;
        let previous =
            self.sources.iter().flat_map(|source| source.endpoints().unwrap_or_default());
        let previous: HashMap<_, _> =
            previous.map(|endpoint| (endpoint.url.as_str(), endpoint)).collect();
        // Failover reads only one endpoint, so there, replicas have to be sources of their own.
        let stays_with_endpoint = |name: &str| {
            !definition.transport.kind.fails_over()
                && definition.replica_labels.iter().any(|label| label == name)
        };
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (url, labels) in definition.locations.resolve(&groups, &definition.replica_labels)? {
            let labels = labels.retain(|name| definition.labels.get(name).is_none());
            let own = labels.retain(stays_with_endpoint);
            let kept = previous.get(url.as_str()).copied().filter(|it| it.labels == own).cloned();
            let endpoint = kept.unwrap_or_else(|| {
                let (caller, counters) = (Arc::clone(caller), Arc::clone(&self.counters));
                Arc::new(Endpoint::new((url, own), definition, http.clone(), caller, counters))
            });
            found
                .entry(labels.retain(|name| !stays_with_endpoint(name)))
                .or_default()
                .push(endpoint);
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests;
