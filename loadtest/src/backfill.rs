//! Sends samples that are not measured, many of each series in a request, as a sender does that was cut off for long. Every
//! server takes them several times as fast as single ones.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::wait::await_some;

use crate::fleet::Fleet;
use crate::http::{HttpConnection, PostTarget};
use crate::identity::Cadence;
use crate::template::{Compression, RequestTemplate};

/// Series of a request.
const REQUEST_SERIES: u32 = 500;
/// For so long a server may refuse a request for now.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A connection to a server.
#[derive(Debug)]
pub(crate) struct Backfill {
    endpoint: PostTarget,
    connection: HttpConnection,
}

impl Backfill {
    pub(crate) fn open(url: &str) -> anyhow::Result<Self> {
        let endpoint = PostTarget::new(url, "/api/v1/write")?;
        Ok(Self { connection: HttpConnection::open(&endpoint)?, endpoint })
    }

    /// Sends `ticks` of all fleets, so many `at_once` of each series. Their number MUST be a multiple of that.
    pub(crate) fn send(
        &mut self,
        fleets: &[Fleet],
        cadence: Cadence,
        ticks: Range<u32>,
        at_once: u32,
    ) -> anyhow::Result<()> {
        let mut requests: Vec<RequestTemplate> = vec![];
        for fleet in fleets {
            let n = fleet.n_series();
            let groups = (0..n).step_by(REQUEST_SERIES as usize);
            let groups = groups.map(|first| first..n.min(first + REQUEST_SERIES));
            requests.extend(groups.map(|series| {
                RequestTemplate::of_ticks(fleet, series, at_once, Compression::Patched)
            }));
        }
        for q in ticks.step_by(at_once as usize) {
            for request in &mut requests {
                self.deliver(request.at(cadence, q)?)
                    .with_context(|| format!("send sample {q} to {}", self.endpoint.authority))?;
            }
        }
        Ok(())
    }

    /// Sends a request until it is taken.
    pub(crate) fn deliver(&mut self, body: &[u8]) -> anyhow::Result<()> {
        let mut last = String::new();
        let taken = await_some(TIMEOUT, || {
            let response = self.connection.post(&self.endpoint, body)?;
            if !response.is_kept {
                self.connection = HttpConnection::open(&self.endpoint)?;
            }
            last = format!("{} {}", response.status, response.text);
            ensure!(!(400..500).contains(&response.status), "it is refused: {last}");
            Ok((200..300).contains(&response.status).then_some(()))
        })?;
        taken.with_context(|| format!("it is not accepted after {TIMEOUT:?}: {last}"))
    }
}
