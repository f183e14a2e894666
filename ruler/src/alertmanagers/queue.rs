//! The alerts on their way to one Alertmanager, which a task of its own sends: one that hangs delays no other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use bytes::Bytes;
use chassis::Tasks;
use client::ClientRequest;
use model::TenantId;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{error, warn};

use super::{AlertmanagerClient, AlertmanagerEntry, SentAlert};
use crate::config::Config;
use crate::metrics::RulerMetrics;

/// Whose alerts they are, where there are several tenants. Mimir's Alertmanager wants to know it.
const TENANT: HeaderName = HeaderName::from_static("x-scope-orgid");

/// The alerts on their way to one Alertmanager.
#[derive(Debug)]
pub(super) struct AlertQueue {
    url: String,
    alerts_max: usize,
    batch_alerts_max: usize,
    has_tenants: bool,
    waiting: Mutex<Waiting>,
    /// Told when there are alerts, or never will be again.
    has_changed: Notify,
    /// How many alerts wait or are being sent.
    left: watch::Sender<usize>,
    has_failed: AtomicBool,
    metrics: Arc<RulerMetrics>,
}

#[derive(Debug)]
struct Waiting {
    alerts: VecDeque<(TenantId, SentAlert)>,
    client: AlertmanagerClient,
    /// Nobody adds alerts any more.
    is_closed: bool,
}

/// What one request has.
struct Batch {
    tenant: TenantId,
    alerts: Vec<SentAlert>,
    client: AlertmanagerClient,
}

impl AlertQueue {
    /// An empty queue, and the task that empties it.
    pub(super) fn start(
        url: &str,
        entry: &AlertmanagerEntry,
        config: &Config,
        tasks: &Tasks,
        metrics: &Arc<RulerMetrics>,
    ) -> Arc<Self> {
        let client = entry.client.clone();
        let waiting = Waiting { alerts: VecDeque::new(), client, is_closed: false };
        metrics.notifications.show(url);
        let queue = Arc::new(Self {
            url: url.to_owned(),
            alerts_max: config.queue.alerts_max,
            batch_alerts_max: config.queue.batch_alerts_max,
            has_tenants: config.tenancy_enabled,
            waiting: Mutex::new(waiting),
            has_changed: Notify::new(),
            left: watch::Sender::new(0),
            has_failed: AtomicBool::new(false),
            metrics: Arc::clone(metrics),
        });
        let running = Arc::clone(&queue);
        // When the node stops, the ruler has already waited for the queue.
        tasks.spawn_until_stopping("alertmanager", async move { running.run().await });
        queue
    }

    /// Takes over what has changed in the configuration.
    pub(super) fn set_entry(&self, entry: &AlertmanagerEntry) {
        self.waiting.lock().client = entry.client.clone();
    }

    /// Has the task end once everything is sent.
    pub(super) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.has_changed.notify_one();
    }

    /// How many alerts wait or are being sent.
    pub(super) fn left(&self) -> usize {
        *self.left.borrow()
    }

    /// Whether the last request failed.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Completes when no alerts are left.
    pub(super) async fn drained(&self) {
        // The sender is part of the queue.
        drop(self.left.subscribe().wait_for(|left| *left == 0).await);
    }

    /// Adds alerts. If there is no room, the oldest ones are dropped.
    pub(super) fn push(&self, tenant: &TenantId, alerts: Vec<SentAlert>) {
        let mut waiting = self.waiting.lock();
        let before = waiting.alerts.len();
        waiting.alerts.extend(alerts.into_iter().map(|alert| (tenant.clone(), alert)));
        let excess = waiting.alerts.len().saturating_sub(self.alerts_max);
        waiting.alerts.drain(..excess);
        let now = waiting.alerts.len();
        self.left.send_modify(|left| *left = *left + now - before);
        drop(waiting);
        let notifications = &self.metrics.notifications;
        notifications.show_queue(&self.url, now);
        if excess > 0 {
            warn!(
                alertmanager = self.url,
                excess, "alert queue is full; dropping the oldest alerts"
            );
            notifications.count_dropped(&self.url, excess);
        }
        self.has_changed.notify_one();
    }

    async fn run(&self) {
        loop {
            if let Some(batch) = self.next_batch() {
                self.send(&batch).await;
                self.left.send_modify(|left| *left -= batch.alerts.len());
            } else if self.waiting.lock().is_closed {
                return;
            } else {
                self.has_changed.notified().await;
            }
        }
    }

    /// The next alerts of one tenant.
    fn next_batch(&self) -> Option<Batch> {
        let mut waiting = self.waiting.lock();
        let tenant = waiting.alerts.front()?.0.clone();
        let next = waiting.alerts.iter().take(self.batch_alerts_max);
        let count = next.take_while(|(other, _)| *other == tenant).count();
        let alerts = waiting.alerts.drain(..count).map(|(_, alert)| alert).collect();
        self.metrics.notifications.show_queue(&self.url, waiting.alerts.len());
        Some(Batch { tenant, alerts, client: waiting.client.clone() })
    }

    async fn send(&self, batch: &Batch) {
        let (begun, count) = (Instant::now(), batch.alerts.len());
        let body = serde_json::to_vec(&batch.alerts).expect("texts are always JSON");
        let json = HeaderValue::from_static("application/json");
        let mut headers = HeaderMap::from_iter([(header::CONTENT_TYPE, json)]);
        if self.has_tenants
            && let Ok(tenant) = HeaderValue::from_str(batch.tenant.as_str())
        {
            headers.insert(TENANT, tenant);
        }
        let request = ClientRequest {
            method: Method::POST,
            url: self.url.clone(),
            unix_socket: None,
            headers,
            body: Bytes::from(body),
        };
        let outcome = batch.client.send(request).await;
        self.has_failed.store(outcome.is_err(), Ordering::Relaxed);
        let notifications = &self.metrics.notifications;
        match outcome {
            Ok(()) => notifications.count_sent(&self.url, count, begun.elapsed()),
            Err(reason) => {
                error!(alertmanager = self.url, count, reason, "failed to send alerts");
                notifications.count_failed(&self.url, count);
            }
        }
    }
}
