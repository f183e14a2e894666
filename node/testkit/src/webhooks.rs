//! A webhook on this machine: keeps all notifications that it gets, and when they came.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

use crate::clock::now_ms;
use crate::listener::{PageListener, ServedPage, body, header};
use crate::ports::free_socket_address;

/// A notification as it has arrived.
#[derive(Debug, Clone)]
pub struct ReceivedNotification {
    /// When that was, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// The path that was asked for. The URL of a webhook may be a template.
    pub path: String,
    /// By this a receiver knows a message that is sent again. Empty if the sender has none.
    pub key: String,
    /// The message.
    pub body: Value,
}

/// A webhook that takes notifications until it is dropped.
pub struct WebhookSink {
    /// What an `alertmanager.yml` has to name.
    pub url: String,
    received: Arc<Mutex<Vec<ReceivedNotification>>>,
    _listener: PageListener,
}

impl ReceivedNotification {
    fn read(request: &str) -> Self {
        Self {
            at_ms: now_ms(),
            path: request.split(' ').nth(1).unwrap_or_default().to_owned(),
            key: header(request, "idempotency-key").unwrap_or_default().to_owned(),
            body: serde_json::from_str(body(request)).unwrap_or_default(),
        }
    }

    /// The labels by which its alerts are grouped have this one.
    #[must_use]
    pub fn is_about(&self, label: &str, value: &str) -> bool {
        self.body["groupLabels"][label] == value
    }

    /// Its alerts of a status, `firing` or `resolved`.
    pub fn alerts<'a>(&'a self, status: &'a str) -> impl Iterator<Item = &'a Value> {
        let alerts = self.body["alerts"].as_array().into_iter().flatten();
        alerts.filter(move |alert| alert["status"] == status)
    }
}

impl WebhookSink {
    /// A webhook that is content with everything.
    ///
    /// # Errors
    /// No port is free.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_with(|_| "200 OK")
    }

    /// The same with a function that sees each notification before its sender has an answer, and says which status
    /// that has.
    ///
    /// # Errors
    /// No port is free.
    pub fn start_with(
        answer: impl Fn(&ReceivedNotification) -> &'static str + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let address = free_socket_address()?;
        let received = Arc::<Mutex<Vec<ReceivedNotification>>>::default();
        let kept = Arc::clone(&received);
        let listener = PageListener::start(vec![address], move |_, request| {
            let notification = ReceivedNotification::read(request);
            let status = answer(&notification);
            kept.lock().unwrap_or_else(PoisonError::into_inner).push(notification);
            ServedPage::new(status, "text/plain", "")
        })?;
        Ok(Self { url: format!("http://{address}/"), received, _listener: listener })
    }

    /// All that have arrived, in their order.
    #[must_use]
    pub fn received(&self) -> Vec<ReceivedNotification> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The same, which are forgotten here.
    #[must_use]
    pub fn take(&self) -> Vec<ReceivedNotification> {
        std::mem::take(&mut *self.received.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl fmt::Debug for WebhookSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookSink").field("url", &self.url).finish_non_exhaustive()
    }
}
