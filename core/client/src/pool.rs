//! HTTP/1 connections that wait for their next request. They are bounded in number, and end when nobody wants them.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use chassis::Tasks;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_rustls::rustls::ClientConfig;

use super::http1::Connection;

/// The most idle connections of a client.
const IDLE_MAX: usize = 20_000;

/// After this time without a request, a connection is closed.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// Between two looks for connections to close.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// How many idle connections to one server are kept, and for how long.
#[derive(Clone, Copy)]
pub(super) struct IdleLimits {
    pub(super) per_server_max: usize,
    pub(super) timeout: Duration,
}

/// The idle connections of a client.
pub(super) struct Pool {
    tasks: Tasks,
    limits: IdleLimits,
    idle: Mutex<Idle>,
}

#[derive(Default)]
struct Idle {
    /// By server; the last one was used last.
    servers: HashMap<String, Vec<IdleConnection>>,
    count: usize,
    /// Whether a task closes what is old. It ends when nothing is left.
    is_swept: bool,
}

struct IdleConnection {
    connection: Box<Connection>,
    since: Instant,
}

impl IdleLimits {
    /// As in Prometheus.
    pub(super) const DEFAULT: Self = Self { per_server_max: 1_000, timeout: IDLE_TIMEOUT };
}

impl Pool {
    pub(super) fn new(tasks: Tasks, limits: IdleLimits) -> Arc<Self> {
        Arc::new(Self { tasks, limits, idle: Mutex::default() })
    }

    /// A connection to `server` that was encrypted with `tls` and is still open.
    pub(super) fn take(
        &self,
        server: &str,
        tls: Option<&Arc<ClientConfig>>,
        cx: &mut Context<'_>,
    ) -> Option<Box<Connection>> {
        loop {
            let IdleConnection { mut connection, since } = self.idle.lock().take(server)?;
            let is_same = connection.tls.as_ref().map(Arc::as_ptr) == tls.map(Arc::as_ptr);
            if is_same && since.elapsed() < self.limits.timeout && connection.is_ready(cx) {
                return Some(connection);
            }
        }
    }

    /// Keeps a connection for the next request to `server`, if there is room.
    pub(super) fn put(self: &Arc<Self>, server: String, connection: Box<Connection>) {
        let mut idle = self.idle.lock();
        if idle.count >= IDLE_MAX {
            return;
        }
        let connections = idle.servers.entry(server).or_default();
        if connections.len() >= self.limits.per_server_max {
            return;
        }
        connections.push(IdleConnection { connection, since: Instant::now() });
        idle.count += 1;
        if !std::mem::replace(&mut idle.is_swept, true) {
            self.start_sweeping();
        }
    }

    fn start_sweeping(self: &Arc<Self>) {
        let (pool, stopping) = (Arc::downgrade(self), self.tasks.stopping());
        self.tasks.spawn("http-client-idle", async move {
            let mut stopping = pin!(stopping);
            while tokio::time::timeout(SWEEP_INTERVAL, &mut stopping).await.is_err() {
                if pool.upgrade().is_none_or(|pool| pool.idle.lock().sweep(pool.limits.timeout)) {
                    return;
                }
            }
        });
    }

    #[cfg(test)]
    pub(super) fn idle_count(&self) -> usize {
        self.idle.lock().count
    }
}

impl Idle {
    fn take(&mut self, server: &str) -> Option<IdleConnection> {
        let taken = self.servers.get_mut(server)?.pop()?;
        self.count -= 1;
        Some(taken)
    }

    /// Closes what is too old, and what servers have closed. Returns whether nothing is left.
    fn sweep(&mut self, timeout: Duration) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        let mut is_wanted = |idle: &mut IdleConnection| {
            idle.since.elapsed() < timeout && idle.connection.is_ready(&mut cx)
        };
        self.servers.retain(|_, connections| {
            connections.retain_mut(&mut is_wanted);
            !connections.is_empty()
        });
        self.count = self.servers.values().map(Vec::len).sum();
        self.is_swept = !self.servers.is_empty();
        !self.is_swept
    }
}
