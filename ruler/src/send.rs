//! Delivers notifications to the services of receivers, and tries again until a deadline.
//!
//! ```text
//!  Notification ─► alerting::payload ─► http ─► a service ─► judged: delivered, or why not
//!                                    └► smtp ─► a mail server         │
//!                                  ▲                                  │ may pass
//!                                  └────────── pause, with jitter ◄───┘
//! ```
//!
//! A repeated attempt sends the same message with the same keys, so that services can tell. An attempt has a time limit of
//! its own, so one that hangs costs an attempt and not the notification. Secrets in files are read for each attempt. What a
//! configuration that came over HTTP names is outside: it reaches public addresses only, and reads no files.

mod http;
mod metrics;
mod smtp;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use alerting::config::receiver::{Integration, Receiver};
use alerting::notification::Notification;
use alerting::payload::{FailureReason, PayloadContext, PayloadError, Rejection, Requests};
use alerting::template::TemplateSet;
use chassis::egress::Egress;
use chassis::{Backoff, Context, jitter};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::warn;

use self::http::HttpService;
pub(crate) use self::metrics::SenderMetrics;
use self::smtp::MailServer;

/// The pauses between attempts, which grow as Alertmanager's do.
const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(500), Duration::from_mins(1)).with_factor(1.5);

/// How long an attempt may take, unless the integration has a `timeout`. It doubles whenever it expires: otherwise a service
/// that needs longer would receive copies indefinitely.
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(1);

/// No retry starts with less time left: it could be canceled after the service has accepted it, and then be repeated.
const ATTEMPT_TIME_MIN: Duration = Duration::from_secs(1);

/// The largest file with a secret.
const SECRET_BYTES_MAX: u64 = 64 << 10;

/// What a [`Sender`] works by.
#[derive(Debug)]
pub(crate) struct SenderSettings {
    /// With all that they take over from `global`.
    pub(crate) receivers: Vec<Receiver>,
    /// With the default texts.
    pub(crate) templates: TemplateSet,
    /// Where users reach this cluster.
    pub(crate) external_url: String,
    /// Who has written all that.
    pub(crate) source: ConfigSource,
}

/// Where a configuration comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigSource {
    /// A file of a node, which only its operator can change.
    File,
    /// A request.
    Http,
}

/// Sends notifications as one configuration says. It keeps the connections to services.
#[derive(Debug)]
pub(crate) struct Sender {
    receivers: BTreeMap<String, Vec<Target>>,
    templates: TemplateSet,
    external_url: String,
    source: ConfigSource,
    metrics: Arc<SenderMetrics>,
}

/// An integration with what reaches its service.
#[derive(Debug)]
struct Target {
    /// `webhook[0]`
    key: String,
    integration: Integration,
    service: Service,
    /// By group key, the end of a `Retry-After` that has outlasted its notification. Other groups may have another URL or
    /// channel, so they do not wait. Expired entries are removed when one is added.
    postponed: Mutex<BTreeMap<String, (Instant, Failure)>>,
}

#[derive(Debug)]
enum Service {
    Http(Box<HttpService>),
    Mail(Box<MailServer>),
}

/// Why a notification was not delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{receiver}/{integration}: not delivered after {attempts} attempts: {text}")]
pub(crate) struct SendError {
    receiver: String,
    integration: String,
    attempts: u32,
    pub(crate) reason: FailureReason,
    text: String,
}

/// Why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Failure {
    text: String,
    reason: FailureReason,
    /// Whether another attempt may succeed.
    is_retryable: bool,
    /// When the service wants to hear of it again.
    retry_after: Option<Duration>,
}

impl Sender {
    /// Prepares the ways to all receivers.
    ///
    /// # Errors
    /// When settings ask for what no file can fix, such as a proxy of an unknown kind, or for what `source` may not have.
    pub(crate) fn new(
        settings: SenderSettings,
        context: &Context,
        metrics: Arc<SenderMetrics>,
    ) -> Result<Self, String> {
        let SenderSettings { receivers, templates, external_url, source } = settings;
        let egress = match source {
            ConfigSource::File => Egress::Anywhere,
            ConfigSource::Http => Egress::PublicOnly,
        };
        let context = Context { egress, ..context.clone() };
        let mut ready = BTreeMap::new();
        for receiver in receivers {
            let mut targets = Vec::new();
            for (index, integration) in receiver.integrations.iter().enumerate() {
                let key = receiver.integration_key(index);
                let wrong = |why: String| format!("receiver {:?}: {key}: {why}", receiver.name);
                if source == ConfigSource::Http
                    && let Some(path) = integration.named_file()
                {
                    return Err(wrong(no_files(&path)));
                }
                let service = Service::new(integration, &context).map_err(wrong)?;
                metrics.show(integration.kind());
                targets.push(Target {
                    key,
                    integration: integration.clone(),
                    service,
                    postponed: Mutex::default(),
                });
            }
            ready.insert(receiver.name, targets);
        }
        Ok(Self { receivers: ready, templates, external_url, source, metrics })
    }

    /// Sends a notification to an integration of its receiver, until it is taken, refused for good, or too late. `kept` is
    /// what the last one about the same group has returned.
    ///
    /// # Errors
    /// When it is not delivered.
    pub(crate) async fn send(
        &self,
        integration: usize,
        notification: &Notification,
        kept: &BTreeMap<String, String>,
        deadline: Instant,
    ) -> Result<BTreeMap<String, String>, SendError> {
        let receiver = &notification.receiver;
        let target = self.receivers.get(receiver).and_then(|targets| targets.get(integration));
        let Some(target) = target else {
            return Err(SendError {
                receiver: receiver.clone(),
                integration: format!("[{integration}]"),
                attempts: 0,
                reason: FailureReason::Other,
                text: "the configuration has no such integration".to_owned(),
            });
        };
        let kind = target.integration.kind();
        self.metrics.begin(kind);
        let delivered = self.deliver(target, notification, kept, deadline).await;
        delivered.map_err(|(attempts, failure)| {
            self.metrics.fail(kind, failure.reason);
            let Failure { text, reason, .. } = failure;
            SendError {
                receiver: receiver.clone(),
                integration: target.key.clone(),
                attempts,
                reason,
                text,
            }
        })
    }

    async fn deliver(
        &self,
        target: &Target,
        notification: &Notification,
        kept: &BTreeMap<String, String>,
        deadline: Instant,
    ) -> Result<BTreeMap<String, String>, (u32, Failure)> {
        target.wait(&notification.group_key, deadline).await.map_err(|failure| (0, failure))?;
        let own = target.integration.timeout();
        let mut timeout =
            own.map_or(ATTEMPT_TIMEOUT, |own| Duration::from_millis(own.ms.unsigned_abs()));
        let (mut kept, mut backoff, mut attempts) = (kept.clone(), BACKOFF, 0);
        loop {
            attempts += 1;
            let end = deadline.min(Instant::now() + timeout);
            let begun = Instant::now();
            let outcome = self.attempt(target, notification, &kept, end).await;
            self.metrics.attempt(target.integration.kind(), begun.elapsed(), outcome.is_ok());
            let failure = match outcome {
                Ok(kept) => return Ok(kept),
                Err(failure) => failure,
            };
            // The message that was to be changed may be gone, so a new one is sent.
            if !failure.is_retryable && !kept.is_empty() {
                kept.clear();
                continue;
            }
            let pause = jitter::spread(backoff.next_delay());
            let next = pause.max(failure.retry_after.unwrap_or_default());
            if !failure.is_retryable || Instant::now() + next + ATTEMPT_TIME_MIN >= deadline {
                target.postpone(&notification.group_key, &failure);
                return Err((attempts, failure));
            }
            if own.is_none() && failure.reason == FailureReason::DeadlineExceeded {
                timeout *= 2;
            }
            if attempts == 1 {
                let Failure { text, .. } = &failure;
                let (receiver, integration) = (&notification.receiver, &target.key);
                warn!(%receiver, %integration, error = %text, "notification attempt failed; retrying");
            }
            sleep(next).await;
        }
    }

    async fn attempt(
        &self,
        target: &Target,
        notification: &Notification,
        kept: &BTreeMap<String, String>,
        deadline: Instant,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let read_secret = |path: &str| read_secret(self.source, path);
        let access_token = match &target.service {
            Service::Http(service) => service.access_token(),
            Service::Mail(_) => None,
        };
        let context = PayloadContext {
            templates: &self.templates,
            external_url: &self.external_url,
            integration: &target.key,
            kept,
            access_token: access_token.as_deref(),
            read_secret: &read_secret,
        };
        match &target.service {
            Service::Mail(server) => {
                until(deadline, server.deliver(notification, &context)).await?;
                Ok(BTreeMap::new())
            }
            Service::Http(service) => {
                let requests = Requests::new(&target.integration, notification, &context)?;
                service.deliver(requests, deadline).await
            }
        }
    }
}

impl Target {
    /// Keeps the `Retry-After` of a notification's last attempt for the next notification of the group.
    fn postpone(&self, group_key: &str, failure: &Failure) {
        let Some(delay) = failure.retry_after.filter(|_| failure.is_retryable) else { return };
        let (now, mut postponed) = (Instant::now(), self.postponed.lock());
        postponed.retain(|_, (end, _)| *end > now);
        postponed.insert(group_key.to_owned(), (now + delay, failure.clone()));
    }

    /// Waits while a group is postponed. Fails immediately if that lasts beyond the deadline.
    async fn wait(&self, group_key: &str, deadline: Instant) -> Result<(), Failure> {
        let Some((end, failure)) = self.postponed.lock().get(group_key).cloned() else {
            return Ok(());
        };
        if end + ATTEMPT_TIME_MIN >= deadline {
            let text = format!("waiting for the Retry-After of: {}", failure.text);
            return Err(Failure { text, ..failure });
        }
        sleep_until(end).await;
        Ok(())
    }
}

impl Service {
    fn new(integration: &Integration, context: &Context) -> Result<Self, String> {
        match integration {
            Integration::Email(email) => {
                MailServer::new(email, context).map(|server| Self::Mail(Box::new(server)))
            }
            _ => {
                HttpService::new(integration, context).map(|service| Self::Http(Box::new(service)))
            }
        }
    }
}

impl Failure {
    /// For a connection that fails, which says nothing of the message.
    fn passing(text: impl fmt::Display) -> Self {
        let text = text.to_string();
        Self { text, reason: FailureReason::Other, is_retryable: true, retry_after: None }
    }

    /// For a message that no attempt can deliver.
    fn lasting(text: impl fmt::Display) -> Self {
        Self { is_retryable: false, ..Self::passing(text) }
    }

    fn late(after: Duration) -> Self {
        let reason = FailureReason::DeadlineExceeded;
        Self { reason, ..Self::passing(format!("no response within {after:.1?}")) }
    }
}

impl From<PayloadError> for Failure {
    fn from(error: PayloadError) -> Self {
        match error {
            // A secret may be on its way from one version to the next.
            PayloadError::Secret(_) => Self::passing(error),
            _ => Self::lasting(error),
        }
    }
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        let Rejection { text, is_retryable, reason } = rejection;
        Self { text, reason, is_retryable, retry_after: None }
    }
}

/// Cancels a step of an attempt at the deadline.
async fn until<T>(
    deadline: Instant,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let begun = Instant::now();
    timeout_at(deadline, step).await.unwrap_or_else(|_| Err(Failure::late(begun.elapsed())))
}

fn no_files(path: &str) -> String {
    format!("{path}: a configuration uploaded over HTTP must not reference files")
}

/// Reads a file with a secret, if the configuration may name any.
fn read_secret(source: ConfigSource, path: &str) -> Result<String, String> {
    if source == ConfigSource::Http {
        return Err(no_files(path));
    }
    let read = || {
        let bytes = std::fs::metadata(path)?.len();
        if bytes > SECRET_BYTES_MAX {
            let why = format!("{bytes} bytes exceed the size limit for a secret");
            return Err(std::io::Error::other(why));
        }
        std::fs::read(path).and_then(|bytes| config::decode_text(&bytes))
    };
    read().map_err(|error| format!("cannot read {path}: {error}"))
}

#[cfg(test)]
mod tests;
