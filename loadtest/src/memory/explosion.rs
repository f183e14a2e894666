//! Series of one metric that differ in an ID, as many as a node accepts.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use testkit::clock::{Stopwatch, pause};

use crate::fleet::{Fleet, Shape};
use crate::http::{HttpConnection, PostResponse, PostTarget};
use crate::identity::{Cadence, mix};
use crate::template::{Compression, RequestTemplate};

/// Selects the series of every explosion.
pub(super) const SELECTOR: &str = r#"{run="explosion"}"#;
const REQUEST_SERIES: u32 = 2_000;
/// Ends an explosion that no limit does. It is several times what the largest setup holds.
const SERIES_MAX: u32 = 40_000_000;
/// The longest time for which a request is repeated.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The sender of the series.
#[derive(Debug)]
pub(super) struct Explosion {
    target: PostTarget,
    connection: Option<HttpConnection>,
    cadence: Cadence,
    has_histograms: bool,
    /// The requests whose series were all accepted.
    accepted: Vec<RequestTemplate>,
}

impl Explosion {
    pub(super) fn new(url: &str, cadence: Cadence, has_histograms: bool) -> anyhow::Result<Self> {
        let target = PostTarget::new(url, "/api/v1/write")?;
        Ok(Self { target, connection: None, cadence, has_histograms, accepted: Vec::new() })
    }

    /// The number of accepted series, without those of a request that was refused in part.
    pub(super) fn series(&self) -> u32 {
        self.accepted.last().map_or(0, |request| request.series.end)
    }

    /// Sends new series until some are refused.
    pub(super) fn grow(&mut self) -> anyhow::Result<()> {
        while self.series() < SERIES_MAX {
            let mut request = self.request(self.series());
            let response = self.send(&mut request, 0)?;
            if response.status != 204 {
                ensure!(response.text.contains("memory"), "new series get {response:?}");
                return Ok(());
            }
            self.accepted.push(request);
        }
        bail!("{SERIES_MAX} series were accepted")
    }

    /// Sends further samples as fast as they are taken, until each accepted series has `samples`.
    pub(super) fn fill(&mut self, samples: u32) -> anyhow::Result<()> {
        let mut requests = std::mem::take(&mut self.accepted);
        for tick in 1..samples {
            for request in &mut requests {
                let response = self.send(request, tick)?;
                ensure!(response.status == 204, "sample {tick} of known series gets {response:?}");
            }
        }
        self.accepted = requests;
        Ok(())
    }

    fn request(&self, first: u32) -> RequestTemplate {
        let ids = first..first + REQUEST_SERIES;
        let run = "explosion".to_owned();
        if self.has_histograms {
            let fleet = Fleet {
                hosts: SERIES_MAX / 100,
                series_per_host: 100,
                run,
                shape: Shape::Histograms,
            };
            return RequestTemplate::new(&fleet, ids, Compression::Patched);
        }
        let labels = |id: u32| {
            let request_id = format!("{:016x}{id:016x}", mix(id.into()));
            vec![
                ("__name__", "requests_total".to_owned()),
                ("job", "shop".to_owned()),
                ("request_id", request_id),
                ("run", run.clone()),
            ]
        };
        let series: Vec<_> = ids.map(labels).collect();
        RequestTemplate::of_scraped(first, &series.iter().collect::<Vec<_>>())
    }

    /// Repeats a request as a sender does, until it gets a final response.
    fn send(&mut self, request: &mut RequestTemplate, tick: u32) -> anyhow::Result<PostResponse> {
        let body = request.at(self.cadence, tick)?;
        let began = Stopwatch::start();
        loop {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => HttpConnection::open(&self.target)?,
            };
            let response = connection.post(&self.target, body).context("send the explosion")?;
            self.connection = response.is_kept.then_some(connection);
            if response.status < 500 {
                return Ok(response);
            }
            ensure!(began.elapsed() < PATIENCE, "sample {tick} gets {response:?} for {PATIENCE:?}");
            pause(RETRY_PAUSE);
        }
    }
}
