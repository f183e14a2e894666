//! Debian's Prometheus and Alertmanager. They stop and start together, as the two roles of a Varve node do.

use std::path::Path;

use testkit::webhooks::WebhookSink;

use super::files;
use crate::server::{Product, ServerProcess};

/// Prometheus drops notifications until it has discovered its Alertmanager, five seconds after its start. With the default
/// delay, it would send them a minute later.
const RESEND_DELAY: &str = "--rules.alert.resend-delay=4s";

#[derive(Debug)]
pub(super) struct Reference {
    pub(super) prometheus: ServerProcess,
    pub(super) alertmanager: ServerProcess,
    pub(super) webhook: WebhookSink,
}

impl Reference {
    pub(super) fn new(folder: &Path) -> anyhow::Result<Self> {
        let (webhook, own) = (WebhookSink::start()?, folder.join("prometheus"));
        files::write_rules_and_routes(&own, &webhook.url)?;
        let routes = own.join("alertmanager.yml");
        let alertmanager = ServerProcess::of_alertmanager(folder.join("alertmanager"), &routes)?;
        let [lookback, lifecycle] = files::flags();
        let prometheus = ServerProcess::new(Product::Prometheus, "prometheus".into(), own)?
            .with_arguments(&[lookback.as_str(), lifecycle.as_str(), RESEND_DELAY]);
        Ok(Self { prometheus, alertmanager, webhook })
    }

    /// Writes Varve's `prometheus.yml` with an `alerting` section.
    pub(super) fn configure(&mut self, configuration: &str) -> anyhow::Result<()> {
        let address = self.alertmanager.url.trim_start_matches("http://");
        let alerting = format!("alertmanagers: [{{static_configs: [{{targets: ['{address}']}}]}}]");
        self.prometheus.write_configuration(format!("{configuration}alerting: {{{alerting}}}\n"))
    }

    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        self.alertmanager.start()?;
        self.prometheus.start().map(drop)
    }

    /// Alertmanager stops first, so that no alert expires in it.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        self.alertmanager.stop()?;
        self.prometheus.stop()
    }
}
