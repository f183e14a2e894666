//! What hands notifications to receivers, as the dispatcher sees it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use alerting::config::AlertmanagerConfig;
use alerting::notification::Notification;
use alerting::template::TemplateSet;
use alerting::zone::TimeZone;
use async_trait::async_trait;
use chassis::Context;
use tokio::time::Instant;

use crate::send::{ConfigSource, Sender, SenderMetrics, SenderSettings};

/// What an integration keeps from one notification to the next about the same group.
pub(crate) type Kept = BTreeMap<String, String>;

/// Reaches the receivers of one configuration.
#[async_trait]
pub(crate) trait Deliver: Debug + Send + Sync + 'static {
    /// Delivers a notification to an integration of its receiver, and tries again until `deadline`. Returns what the
    /// integration keeps.
    ///
    /// # Errors
    /// Says why it has not arrived.
    async fn deliver(
        &self,
        integration: usize,
        notification: &Notification,
        kept: &Kept,
        deadline: Instant,
    ) -> Result<Kept, String>;
}

/// Prepares the ways to receivers.
pub(crate) trait Connect: Debug + Send + Sync + 'static {
    /// Prepares them for all receivers of a configuration.
    ///
    /// # Errors
    /// When its settings ask for what cannot be had.
    fn connect(
        &self,
        config: &AlertmanagerConfig,
        templates: &TemplateSet,
        source: ConfigSource,
    ) -> Result<Arc<dyn Deliver>, String>;

    /// Where users reach this cluster.
    fn external_url(&self) -> &str;

    /// The time zone of this process.
    fn local_zone(&self) -> TimeZone;
}

/// The services that Alertmanager knows.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) context: Context,
    /// Where users reach this cluster.
    pub(crate) external_url: String,
    pub(crate) local_zone: TimeZone,
    pub(crate) metrics: Arc<SenderMetrics>,
}

impl Services {
    /// Only checks whether receivers could be reached.
    pub(crate) fn unreachable(context: Context) -> Self {
        Self {
            context,
            external_url: String::new(),
            local_zone: TimeZone::UTC,
            metrics: Arc::default(),
        }
    }
}

impl Connect for Services {
    fn external_url(&self) -> &str {
        &self.external_url
    }

    fn local_zone(&self) -> TimeZone {
        self.local_zone.clone()
    }

    fn connect(
        &self,
        config: &AlertmanagerConfig,
        templates: &TemplateSet,
        source: ConfigSource,
    ) -> Result<Arc<dyn Deliver>, String> {
        let settings = SenderSettings {
            receivers: config.receivers.clone(),
            templates: templates.clone(),
            external_url: self.external_url.clone(),
            source,
        };
        Ok(Arc::new(Sender::new(settings, &self.context, Arc::clone(&self.metrics))?))
    }
}

#[async_trait]
impl Deliver for Sender {
    async fn deliver(
        &self,
        integration: usize,
        notification: &Notification,
        kept: &Kept,
        deadline: Instant,
    ) -> Result<Kept, String> {
        let sent = self.send(integration, notification, kept, deadline).await;
        sent.map_err(|error| error.to_string())
    }
}
