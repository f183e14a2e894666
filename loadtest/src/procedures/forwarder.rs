//! A real Prometheus as the second sender. It scrapes itself, and its own storage is the model of what it has sent.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use testkit::clock::now_ms;
use testkit::query::{QueryClient, milliseconds};
use testkit::wait::await_some;

use crate::server::{Product, ServerProcess};

/// The longest wait for Prometheus to scrape, and to send what it has queued during a procedure.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Forwarder {
    process: ServerProcess,
    /// Earlier samples may be missing.
    complete_from_ms: i64,
}

impl Forwarder {
    /// Starts a Prometheus that sends to the node at `url`.
    pub(super) fn start(folder: &Path, url: &str) -> anyhow::Result<Self> {
        let process = ServerProcess::new(Product::Prometheus, "prometheus".into(), folder.into())?;
        let address = process.url.trim_start_matches("http://");
        let configuration = format!(
            "
scrape_configs:
  - job_name: forwarder
    scrape_interval: 1s
    static_configs: [{{targets: ['{address}']}}]
    metric_relabel_configs: [{{action: drop}}]
remote_write:
  - url: {url}/api/v1/write
    queue_config: {{batch_send_deadline: 200ms, max_backoff: 500ms}}
"
        );
        let mut process = process.with_configuration(configuration);
        process.start()?;
        Ok(Self { process, complete_from_ms: now_ms() })
    }

    /// Allows the loss of everything that was scraped until now.
    pub(super) fn allow_loss(&mut self) {
        self.complete_from_ms = now_ms();
    }

    /// Waits until the node at `url` returns every scrape that Prometheus has now.
    pub(super) fn check(&self, url: &str) -> anyhow::Result<()> {
        let some =
            || anyhow::Ok(Some(self.scrapes(&self.process.url)?).filter(|it| !it.is_empty()));
        let mut missing = await_some(TIMEOUT, some)?.unwrap_or_default();
        ensure!(!missing.is_empty(), "Prometheus has scraped nothing");
        await_some(TIMEOUT, || {
            missing = &missing - &self.scrapes(url)?;
            anyhow::Ok(missing.is_empty().then_some(()))
        })?;
        ensure!(missing.is_empty(), "the scrapes of Prometheus at {missing:?} are missing");
        Ok(())
    }

    fn scrapes(&self, url: &str) -> anyhow::Result<BTreeSet<i64>> {
        let found = QueryClient::new(url).matrix("up{job='forwarder'}[1d]", now_ms())?;
        let times = found.iter().flat_map(|series| &series.values);
        let times = times.map(|(seconds, _)| milliseconds(*seconds));
        Ok(times.filter(|time_ms| *time_ms > self.complete_from_ms).collect())
    }
}
