//! The connections of a process to a Consul agent, which all sections share.
//!
//! An agent accepts 200 connections per client address by default, and resets further ones, also those of other programs on
//! that machine. Over HTTP/1, each request in flight needs its own. Blocking and immediate queries have separate limits, so
//! that no service waits for a change of another one.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use client::HttpClient;
use config::sections::client::HttpClient as ClientSettings;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::provider::Environment;

/// With both limits, three nodes on one machine still leave room for other clients.
const BLOCKING_MAX: usize = 32;
pub(super) const IMMEDIATE_MAX: usize = 16;

/// Values that live as long as a section uses them.
type Shared<K, V> = Mutex<HashMap<K, Weak<V>>>;

/// The agents that a process queries, by address.
#[derive(Debug, Clone, Default)]
pub(crate) struct Agents(Arc<Shared<String, AgentConnections>>);

#[derive(Debug)]
pub(super) struct AgentConnections {
    /// A permit for each watch that blocks over HTTP/1.
    pub(super) blocking: Semaphore,
    /// A permit for each other query in flight.
    pub(super) immediate: Semaphore,
    /// Shared, because idle connections count against the agent's limit too.
    clients: Shared<ClientSettings, HttpClient>,
}

impl Agents {
    pub(super) fn connections(&self, address: String) -> Arc<AgentConnections> {
        let connections = AgentConnections {
            blocking: Semaphore::new(BLOCKING_MAX),
            immediate: Semaphore::new(IMMEDIATE_MAX),
            clients: Shared::default(),
        };
        get_or_insert(&self.0, address, connections)
    }
}

impl AgentConnections {
    pub(super) fn client(
        &self,
        settings: ClientSettings,
        environment: &Environment,
    ) -> Result<Arc<HttpClient>, String> {
        let client = environment.client(&settings)?;
        Ok(get_or_insert(&self.clients, settings, client))
    }
}

fn get_or_insert<K: Eq + Hash, V>(shared: &Shared<K, V>, key: K, value: V) -> Arc<V> {
    let mut shared = shared.lock();
    shared.retain(|_, value| value.strong_count() > 0);
    let value = shared.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(value));
    shared.insert(key, Arc::downgrade(&value));
    value
}
