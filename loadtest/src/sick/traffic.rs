//! The writes and queries of a trial through one healthy process.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use anyhow::ensure;
use promql_oracle::{LabelSet, Point, SampleValue, Series};
use testkit::clock::{now_ms, pause};
use testkit::query::{Protocol, QueryClient};

use crate::identity::mix;
use crate::write_request;

/// The size and the pace of requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Requests {
    metric: &'static str,
    series: u64,
    interval: Duration,
    timeout: Duration,
}

/// The rules read these series, whose value is the number of incidents. They reach all partitions.
pub(super) const SMALL: Requests = Requests {
    metric: "small",
    series: 40,
    interval: Duration::from_millis(500),
    timeout: Duration::from_secs(1),
};
/// These take seconds on a slow link.
pub(super) const LARGE: Requests = Requests {
    metric: "large",
    series: 3_000,
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(30),
};

/// The state that all senders follow.
#[derive(Debug, Default)]
pub(super) struct Switches {
    /// The number of incidents that have begun.
    pub(super) incidents: AtomicU8,
    pub(super) is_over: AtomicBool,
}

impl Requests {
    /// Writes and reads back until the trial is over. Returns when each failed request began, and its error.
    pub(super) fn send(self, url: &str, switches: &Switches) -> Vec<(i64, String)> {
        let client = QueryClient::with_timeout(url, self.timeout);
        let mut failures = Vec::new();
        while !switches.is_over.load(Ordering::Relaxed) {
            let began_ms = now_ms();
            let value = f64::from(switches.incidents.load(Ordering::Relaxed));
            if let Err(error) = self.write_and_read(&client, url, began_ms, value) {
                failures.push((began_ms, format!("{} request to {url}: {error:#}", self.metric)));
            }
            pause(self.interval);
        }
        failures
    }

    fn write_and_read(
        self,
        client: &QueryClient,
        url: &str,
        timestamp_ms: i64,
        value: f64,
    ) -> anyhow::Result<()> {
        let series = |number: u64| {
            let id = format!("{:x}", mix(number));
            let labels =
                [("__name__", self.metric.to_owned()), ("id", id), ("via", url.to_owned())];
            let point = Point { timestamp_ms, value: SampleValue::Float(value), start_ms: 0 };
            Series { labels: LabelSet::from_pairs(labels), points: vec![point] }
        };
        let all: Vec<Series> = (0..self.series).map(series).collect();
        let (status, text) = client.write(Protocol::V1, &write_request::v1(&all))?;
        ensure!(status == 204, "the write gets {status} {text}");
        let found = client
            .vector(&format!("last_over_time({}{{via='{url}'}}[1ms])", self.metric), timestamp_ms);
        ensure!(found?.len() == all.len(), "the query lacks series");
        Ok(())
    }
}
