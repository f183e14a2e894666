//! Limits the connections of a listener without locking out probes.
//!
//! ```text
//!  accept ─ below the limit ─► permit ─► requests; kept open while the listener is not full
//!     └──── at the limit ────► lobby ─┬► a probe is answered at once        ─┬► closed after the response
//!                                     └► other requests wait for a permit  ─┘
//! ```
//!
//! There are some spare permits beyond the limit, so a request need not wait for an idle connection to time out. A full
//! lobby closes its oldest connection. The listener therefore never stops accepting, and a probe never waits behind
//! stuck requests in the kernel's backlog.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// The most spare permits, and places in the lobby.
const SPARE_MAX: usize = 256;

/// A connection may stay in a full lobby for this time per place. A full backlog then takes about a second.
const EVICTION_PACE: Duration = Duration::from_millis(1);

/// Between two warnings about the limit.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How long requests may continue after the client's certificate has expired.
const EXPIRY_GRACE: Duration = Duration::from_secs(30);

/// The connections of one listener.
#[derive(Debug)]
pub(crate) struct ConnectionLimit {
    /// As many as the limit and `spare` together.
    permits: Arc<Semaphore>,
    /// 0 if there is no lobby either, and connections beyond the limit wait to be accepted.
    spare: usize,
    lobby: Mutex<Lobby>,
    metrics: ConnectionMetrics,
    /// What the warning advises.
    remedy: String,
}

/// The metrics of one listener.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionMetrics {
    pub(crate) open: Gauge,
    pub(crate) closed_at_limit: Counter,
}

/// Connections without a permit.
#[derive(Debug, Default)]
struct Lobby {
    /// When each arrived, and what closes it, oldest first.
    waiting: BTreeMap<u64, (Instant, CancellationToken)>,
    next_ticket: u64,
    warned_at: Option<Instant>,
}

/// The place of one connection within the limit. It is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    limit: Arc<ConnectionLimit>,
    permit: OnceLock<OwnedSemaphorePermit>,
    /// Its key in the lobby, if it arrived at the limit.
    ticket: Option<u64>,
    expires: OnceLock<Instant>,
    /// Closes the connection after its current requests.
    finish: CancellationToken,
    /// Closes it at once.
    cut: CancellationToken,
}

impl ConnectionLimit {
    /// Further connections wait to be accepted.
    pub(crate) fn strict(connections: usize) -> Arc<Self> {
        Self::new(connections, 0, ConnectionMetrics::default(), String::new())
    }

    /// Further connections get one response each. The limit of open files allows `connections_allowed`.
    pub(crate) fn with_lobby(
        connections: usize,
        connections_allowed: usize,
        metrics: ConnectionMetrics,
        remedy: String,
    ) -> Arc<Self> {
        Self::new(connections, (connections_allowed / 8).clamp(1, SPARE_MAX), metrics, remedy)
    }

    fn new(
        connections: usize,
        spare: usize,
        metrics: ConnectionMetrics,
        remedy: String,
    ) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(connections + spare));
        Arc::new(Self { permits, spare, lobby: Mutex::default(), metrics, remedy })
    }

    /// Whether the limit is reached.
    pub(crate) fn is_full(&self) -> bool {
        self.permits.available_permits() <= self.spare
    }

    /// A slot for a connection that was just accepted. One whose descriptor `is_scarce` may not stay open either.
    pub(super) async fn slot(
        self: &Arc<Self>,
        is_scarce: bool,
        finish: CancellationToken,
        cut: CancellationToken,
    ) -> ConnectionSlot {
        let (permit, ticket) = if self.spare == 0 || !(is_scarce || self.is_full()) {
            (self.acquire().await.map(OnceLock::from).unwrap_or_default(), None)
        } else {
            (OnceLock::new(), Some(self.enter_lobby(&cut).await))
        };
        self.metrics.open.inc();
        let (limit, expires) = (Arc::clone(self), OnceLock::new());
        ConnectionSlot { limit, permit, ticket, expires, finish, cut }
    }

    async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).acquire_owned().await.ok()
    }

    async fn enter_lobby(&self, cut: &CancellationToken) -> u64 {
        self.warn();
        loop {
            if let Some(ticket) = self.try_enter_lobby(cut) {
                return ticket;
            }
            sleep(EVICTION_PACE).await;
        }
    }

    fn try_enter_lobby(&self, cut: &CancellationToken) -> Option<u64> {
        let mut lobby = self.lobby.lock();
        if lobby.waiting.len() >= self.spare {
            let stay = EVICTION_PACE * u32::try_from(self.spare).unwrap_or(u32::MAX);
            let oldest = lobby.waiting.first_entry().filter(|it| it.get().0.elapsed() >= stay)?;
            oldest.remove().1.cancel();
            self.metrics.closed_at_limit.inc();
        }
        let ticket = lobby.next_ticket;
        lobby.next_ticket += 1;
        lobby.waiting.insert(ticket, (Instant::now(), cut.clone()));
        Some(ticket)
    }

    fn warn(&self) {
        let mut lobby = self.lobby.lock();
        if lobby.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            lobby.warned_at = Some(Instant::now());
            drop(lobby);
            warn!(
                "connection limit reached; closing connections after their response; {}",
                self.remedy
            );
        }
    }
}

impl ConnectionSlot {
    /// Waits until the connection may have a request other than a probe.
    pub(crate) async fn admit(&self) {
        if self.permit.get().is_none()
            && let Some(permit) = self.limit.acquire().await
        {
            // Concurrent calls on one connection need only one.
            _ = self.permit.set(permit);
            self.leave_lobby();
        }
    }

    /// Whether the limit requires that the connection ends with its current response.
    pub(crate) fn must_close(&self) -> bool {
        let must_close = self.ticket.is_some() || self.limit.is_full();
        if must_close && !self.finish.is_cancelled() {
            self.limit.metrics.closed_at_limit.inc();
            self.limit.warn();
        }
        must_close
    }

    /// Closes the connection after its current requests.
    pub(crate) fn finish(&self) {
        self.finish.cancel();
    }

    /// Closes the connection when its client's certificate expires.
    pub(crate) fn expire_after(&self, remaining: Duration) {
        _ = self.expires.set(Instant::now() + remaining);
    }

    /// Completes when the connection should take no further request.
    pub(super) async fn finishing(&self) {
        tokio::select! {
            biased;
            () = self.finish.cancelled() => {}
            () = self.expired(Duration::ZERO) => {}
        }
    }

    /// Completes when an expired connection has had enough time to finish. An HTTP/2 client can ignore the request to.
    pub(super) async fn overdue(&self) {
        self.expired(EXPIRY_GRACE).await;
    }

    /// Completes when the connection must end at once.
    pub(super) async fn cut(&self) {
        self.cut.cancelled().await;
    }

    async fn expired(&self, grace: Duration) {
        match self.expires.get() {
            Some(expires) => sleep_until(*expires + grace).await,
            None => std::future::pending().await,
        }
    }

    fn leave_lobby(&self) {
        if let Some(ticket) = self.ticket {
            self.limit.lobby.lock().waiting.remove(&ticket);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.leave_lobby();
        self.limit.metrics.open.dec();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Two connections, one spare permit, and one place in the lobby.
    fn limit() -> Arc<ConnectionLimit> {
        ConnectionLimit::with_lobby(2, 8, ConnectionMetrics::default(), String::new())
    }

    async fn connect(limit: &Arc<ConnectionLimit>, is_scarce: bool) -> ConnectionSlot {
        limit.slot(is_scarce, CancellationToken::new(), CancellationToken::new()).await
    }

    #[tokio::test(start_paused = true)]
    async fn requests_are_bounded_and_a_new_connection_always_gets_in() {
        let limit = limit();
        let first = connect(&limit, false).await;
        assert!(!first.must_close());
        let second = connect(&limit, false).await;
        let spare = connect(&limit, false).await;
        assert_eq!(spare.admit().now_or_never(), Some(()));
        assert!(first.must_close() && spare.must_close());
        let waiting = connect(&limit, false).await;
        assert_eq!(waiting.admit().now_or_never(), None);
        let newest = connect(&limit, false).await;
        let cut = [&first, &second, &spare, &waiting, &newest].map(|it| it.cut.is_cancelled());
        assert_eq!(cut, [false, false, false, true, false]);
        drop((second, spare, waiting));
        assert_eq!(newest.admit().now_or_never(), Some(()));
        drop(newest);
        assert!(!first.must_close());
        assert_eq!(limit.metrics.open.get(), 1);
    }

    #[tokio::test]
    async fn a_connection_does_not_keep_one_of_the_last_descriptors() {
        assert!(connect(&limit(), true).await.must_close());
    }
}
