//! What goes on while the demo runs: an agent that sends the samples of hosts and of Kubernetes, and somebody who looks
//! at a dashboard. The assistant itself is scraped.

use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use config::values::HttpUrl;
use forward::write_request;
use model::TimestampMs;
use model::forwarded::{ForwardedSample, ForwardedValue};
use tokio::runtime::Handle;
use tokio::time::{MissedTickBehavior, interval};
use tracing::warn;
use transfer::api::{ApiClient, ApiRequest, RetryLimit};
use url::form_urlencoded;

use super::families::DemoInstance;
use super::recent::newest_sample_ms;
use crate::commands::server::{api_client, remote_write};

/// How often the newest samples are sent, even if they are unchanged. Nodes scrape as often.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(30);

/// What the dashboard shows: the last hours, and what only the archive has.
const PANELS: [Panel; 3] = [
    Panel { query: super::QUERY, range_s: 6 * 3_600, step_s: 60 },
    Panel { query: "sum by (plan) (project_ai_active_users)", range_s: 3_600, step_s: 15 },
    Panel {
        query: "sum(increase(project_ai_sessions_total[1d]))",
        range_s: 90 * 86_400,
        step_s: 86_400,
    },
];

/// A query over a range that ends now.
#[derive(Debug)]
struct Panel {
    query: &'static str,
    range_s: i64,
    step_s: i64,
}

/// Talks to a node.
#[derive(Debug)]
pub(super) struct Visitor {
    client: ApiClient,
    context: Context,
    instances: Arc<[DemoInstance]>,
}

impl Visitor {
    /// One that talks to the node at `url`.
    ///
    /// # Errors
    /// When there can be no client.
    pub(super) fn new(
        url: String,
        instances: Arc<[DemoInstance]>,
        context: &Context,
    ) -> anyhow::Result<Self> {
        let url: HttpUrl = url.parse().map_err(anyhow::Error::msg)?;
        let client = api_client(&url, None, None, &Handle::current())?;
        Ok(Self { client, context: context.clone(), instances })
    }

    /// Sends and asks until it is dropped. What fails is logged, and left out.
    pub(super) async fn run(self) {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for panel in PANELS.iter().cycle() {
            ticks.tick().await;
            let now_ms = self.context.clock.now_ms();
            if let Err(error) = self.send(now_ms).await {
                warn!(%error, "failed to write demo samples");
            }
            let path = panel.path(now_ms / 1_000);
            if let Err(error) = self.call(ApiRequest::get(&path)).await {
                warn!(%error, "demo dashboard query failed");
            }
        }
    }

    async fn send(&self, now_ms: TimestampMs) -> anyhow::Result<()> {
        let sent = self.instances.iter().filter(|instance| !instance.is_scraped);
        let series = sent.flat_map(DemoInstance::series);
        let samples = series.flat_map(|series| {
            series.samples([newest_sample_ms(now_ms)]).map(move |sample| ForwardedSample {
                series: series.labels.clone(),
                timestamp_ms: sample.timestamp_ms,
                start_ms: 0,
                value: ForwardedValue::Float(sample.value),
                exemplars: vec![],
            })
        });
        let body = write_request(&samples.collect::<Vec<_>>()).map_err(anyhow::Error::msg)?;
        self.call(remote_write(body)).await
    }

    /// Makes one attempt, and discards the response.
    async fn call(&self, request: ApiRequest) -> anyhow::Result<()> {
        let request = ApiRequest { timeout: TIMEOUT, retry: RetryLimit::NONE, ..request };
        self.client.send(&request).await?;
        Ok(())
    }
}

impl Panel {
    /// What Grafana would ask. Equal steps at equal times let the cache of results help.
    fn path(&self, now_s: i64) -> String {
        let Self { query, range_s, step_s } = self;
        let end_s = now_s - now_s.rem_euclid(*step_s);
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("query", query);
        for (name, value) in [("start", end_s - range_s), ("end", end_s), ("step", *step_s)] {
            form.append_pair(name, &value.to_string());
        }
        format!("/api/v1/query_range?{}", form.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panel_ends_with_its_last_whole_step() {
        let panel = Panel { query: "sum(up)", range_s: 100, step_s: 15 };
        let expected = "/api/v1/query_range?query=sum%28up%29&start=890&end=990&step=15";
        assert_eq!(panel.path(1_001), expected);
    }
}
