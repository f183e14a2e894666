//! The HTTP/2 connections of a client, by server.
//!
//! Only one request at a time connects to a server, and the others wait to share its connection or its error: servers
//! such as Consul limit the connections per client. If the server selects HTTP/1.1, the others connect in parallel.
//! An entry exists only while it has a connection or a waiting request.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use chassis::Tasks;
use parking_lot::Mutex;

use super::{Reservation, SharedConnection, handshake};
use crate::connect::{Channel, Connected, Connector, Route};

type Entries = Mutex<HashMap<String, Origin>>;

/// Assigns requests to connections.
pub(crate) struct Origins {
    tasks: Tasks,
    entries: Arc<Entries>,
}

#[derive(Default)]
struct Origin {
    connections: Vec<SharedConnection>,
    /// Locked by the request that connects. Requests that arrive after an outcome get a new lock.
    attempt: Weak<tokio::sync::Mutex<Option<Outcome>>>,
}

/// Why an attempt has produced no connection to share.
#[derive(Clone)]
enum Outcome {
    Http1,
    Failed(String),
}

/// When dropped, removes a server's closed connections, and its entry if that is unused.
struct Cleanup {
    entries: Weak<Entries>,
    server: String,
}

impl Origins {
    pub(crate) fn new(tasks: Tasks) -> Self {
        Self { tasks, entries: Arc::default() }
    }

    /// A stream on an open connection to `server` that has the TLS settings of `route`.
    pub(crate) fn reserve(&self, server: &str, route: &Route<'_>) -> Option<Reservation> {
        let mut entries = self.entries.lock();
        let connections = &mut entries.get_mut(server)?.connections;
        let tls = route.tls.as_ref().map(Arc::as_ptr);
        connections.retain_mut(|it| it.tls.as_ref().map(Arc::as_ptr) == tls && it.is_open());
        connections.iter().find_map(SharedConnection::reserve)
    }

    /// Connects, or waits for a request that is connecting already.
    pub(crate) async fn connect(
        &self,
        server: &str,
        connector: &Connector,
        route: &Route<'_>,
    ) -> Result<Channel, String> {
        let _cleanup = self.cleanup(server);
        let attempt = self.update(server, |origin| {
            let attempt = origin.attempt.upgrade().unwrap_or_default();
            origin.attempt = Arc::downgrade(&attempt);
            attempt
        });
        let mut outcome = attempt.lock().await;
        if let Some(reservation) = self.reserve(server, route) {
            return Ok(Channel::Http2(reservation));
        }
        let open = async { self.start(server, route, connector.connect(route, true).await?).await };
        match outcome.clone() {
            Some(Outcome::Failed(why)) => Err(why),
            Some(Outcome::Http1) => {
                drop(outcome);
                open.await
            }
            None => {
                let opened = open.await;
                *outcome = match &opened {
                    Ok(Channel::Http2(_)) => return opened,
                    Ok(Channel::Http1(_)) => Some(Outcome::Http1),
                    Err(why) => Some(Outcome::Failed(why.clone())),
                };
                self.update(server, |origin| origin.attempt = Weak::new());
                opened
            }
        }
    }

    async fn start(
        &self,
        server: &str,
        route: &Route<'_>,
        connected: Connected,
    ) -> Result<Channel, String> {
        if !connected.is_http2 && !route.is_grpc {
            return Ok(connected.into_http1(route.tls.clone()));
        }
        let (first, driver) =
            handshake(connected.stream, route.tls.clone(), self.tasks.stopping()).await?;
        self.update(server, |origin| origin.connections.push(first.0.clone()));
        let cleanup = self.cleanup(server);
        self.tasks.spawn("http2-connection", async move {
            driver.await;
            drop(cleanup);
        });
        Ok(Channel::Http2(first))
    }

    fn update<T>(&self, server: &str, change: impl FnOnce(&mut Origin) -> T) -> T {
        change(self.entries.lock().entry(server.to_owned()).or_default())
    }

    fn cleanup(&self, server: &str) -> Cleanup {
        Cleanup { entries: Arc::downgrade(&self.entries), server: server.to_owned() }
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.lock().is_empty()
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let Some(entries) = self.entries.upgrade() else { return };
        let mut entries = entries.lock();
        let Some(origin) = entries.get_mut(&self.server) else { return };
        origin.connections.retain_mut(SharedConnection::is_open);
        if origin.connections.is_empty() && origin.attempt.strong_count() == 0 {
            entries.remove(&self.server);
        }
    }
}
