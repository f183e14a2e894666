//! A Prometheus: it sends what it has to a node's gateway, by remote write over HTTP.
//!
//! | answer | what it does |
//! |---|---|
//! | 2xx | counts on all of it being stored, and goes on |
//! | 5xx, or none | sends all of it again, to the next gateway, until one takes it |
//! | any other | would drop it: no cluster may have it do that |

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use prost::Message;
use proto::remote_write::{self, Label, TimeSeries, WriteRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::TcpStream;

use super::clients::Shared;
use super::history::History;
use super::source::{Sample, Source};
use super::workload::TENANT;

/// How long an answer is waited for. A real one does so for half a minute, and most faults are over by then.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The first pause between two tries, and the longest: Prometheus' own.
const PAUSE: (Duration, Duration) = (Duration::from_millis(30), Duration::from_secs(5));

/// The status of an answer, and the last line of its text.
type StatusAndBody = (u16, String);

struct Prometheus {
    source: Source,
    /// The first of them gets the next request.
    gateways: Vec<String>,
    history: Rc<RefCell<History>>,
}

/// Writes until it is over.
pub(super) async fn write(id: usize, seed: u64, shared: Shared) -> turmoil::Result {
    let source = Source::new(id, seed, &shared);
    let Shared { gateways, history, traffic, is_over, .. } = shared;
    let mut prometheus = Prometheus { source, gateways, history };
    while !is_over.get() {
        tokio::time::sleep(prometheus.source.pause()).await;
        if !traffic.get().has_writes() {
            continue;
        }
        // Of all partitions: a gateway sends each its own.
        let mut samples = prometheus.source.draw(|_, _| true);
        samples.retain(|sample| traffic.get().admits(&sample.labels));
        if !samples.is_empty() {
            prometheus.send(&samples).await;
        }
    }
    Ok(())
}

impl Prometheus {
    /// Sends samples until somebody says what became of them.
    async fn send(&mut self, samples: &[Sample]) {
        let (body, mut pause) = (encode(samples), PAUSE.0);
        let tenant = samples[0].labels.get(TENANT);
        loop {
            let posting = post(&self.gateways[0], tenant, &body);
            let answer = tokio::time::timeout(TIMEOUT, posting).await;
            if self.is_settled(samples, answer.ok().and_then(Result::ok)) {
                return;
            }
            self.gateways.rotate_left(1);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE.1);
        }
    }

    /// Notes what a gateway has said. Tells whether that is the last word.
    fn is_settled(&self, samples: &[Sample], answer: Option<StatusAndBody>) -> bool {
        let Source { id, count, .. } = self.source;
        let what = format!("{id}-{count} through {}", self.gateways[0]);
        let mut history = self.history.borrow_mut();
        match answer {
            Some((200..=299, _)) => {
                samples.iter().for_each(|sample| history.ack(id, &sample.labels, sample.t));
                history.note(&format!("{what} is acked"));
                true
            }
            None | Some((500..=599, _)) => {
                history.unanswered += 1;
                let status = answer.map(|(status, _)| status);
                history.note(&format!("{what} is not taken: {status:?}"));
                false
            }
            Some((status, text)) => {
                history.violate(format!("{what} is refused for good: {status}, {text}"));
                true
            }
        }
    }
}

/// The body of a request.
fn encode(samples: &[Sample]) -> Vec<u8> {
    let series = |Sample { labels, t, value }: &Sample| TimeSeries {
        labels: labels
            .iter()
            .map(|(name, value)| Label { name: name.to_owned(), value: value.to_owned() })
            .collect(),
        samples: vec![remote_write::Sample { value: *value, timestamp: *t }],
        ..TimeSeries::default()
    };
    let timeseries = samples.iter().map(series).collect();
    let request = WriteRequest { timeseries, ..WriteRequest::default() };
    snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap()
}

/// Sends one request, on a connection of its own.
async fn post(gateway: &str, tenant: Option<&str>, body: &[u8]) -> io::Result<StatusAndBody> {
    let mut stream = TcpStream::connect(gateway).await?;
    let tenant = tenant.map(|tenant| format!("X-Scope-OrgID: {tenant}\r\n")).unwrap_or_default();
    let head = format!(
        "POST /api/v1/write HTTP/1.1\r\nHost: {gateway}\r\nConnection: close\r\n{tenant}\
         Content-Type: application/x-protobuf\r\nContent-Encoding: snappy\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    let text = answer.lines().last().unwrap_or_default().to_owned();
    Ok((status.ok_or(io::ErrorKind::UnexpectedEof)?, text))
}
