//! A storage in memory that answers as it is told, in a time that passes only where a test waits: a minute takes no
//! time, and pauses between requests are exact.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use chassis::network::{Connection, Incoming, Network};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::Instant;

use super::*;

/// Samples of the batch that gets the first answer.
const SAMPLES: u64 = 3;
/// How long a test waits until everything has come of a batch that can.
const LONG: Duration = Duration::from_secs(120);

/// What a request gets.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reply {
    /// A status with its words, more headers, and a text that is there so often.
    Http(&'static str, &'static str, (&'static str, usize)),
    /// These bytes, and the end of the connection.
    Bytes(&'static str),
    /// Nothing.
    Silence,
    /// There is not even a connection, for this reason.
    NoConnection(&'static str),
}

/// What became of two batches, of which the first got other answers.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) requests: Vec<Asked>,
    /// Samples that are lost.
    pub(super) failed: u64,
    /// Whether anything was sent again, or tried to.
    pub(super) is_repeated: bool,
    /// What people were told after the first batch.
    pub(super) trouble: String,
    /// Whether both batches are done with.
    pub(super) is_done: bool,
}

/// A request.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub(super) at: Instant,
    head: String,
    /// The timestamps of its samples.
    pub(super) times: Vec<i64>,
}

#[derive(Debug)]
struct Server {
    context: Context,
    replies: Mutex<VecDeque<Reply>>,
    asked: Arc<Mutex<Vec<Asked>>>,
}

/// Has a storage whose section has these `keys` send two batches to a server that answers the first requests with
/// `replies`.
pub(super) async fn report(keys: &str, replies: impl IntoIterator<Item = Reply>) -> Report {
    let (context, asked) = (Context::system(), Arc::<Mutex<Vec<Asked>>>::default());
    let replies = Mutex::new(replies.into_iter().collect());
    let server = Server { context: context.clone(), replies, asked: Arc::clone(&asked) };
    let context = Context { network: Some(Arc::new(server)), ..context };
    let yaml = format!(
        "remote_write: [{{url: 'http://storage/write', metadata_config: {{send: false}}, {keys}}}]"
    );
    let settings = settings_of(&yaml, false).storages.remove(0);
    let storage = RemoteStorage::start(&settings, &parts(&context)).unwrap();
    let (deliveries, tenant) = (Deliveries::default(), TenantId::anonymous());
    let mut trouble = None;
    for entry in 1..=2 {
        let delivery = deliveries.begin(entry);
        let times = (1..=SAMPLES).map(|i| (10 * entry + i).cast_signed());
        let samples = times.map(|time| sample(&tenant, "a", time)).collect();
        storage.push(samples, &delivery).await.unwrap();
        delivery.settle();
        tokio::time::sleep(LONG).await;
        trouble.get_or_insert_with(|| storage.trouble().unwrap_or_default());
    }
    let count = |name| metric(&context, &format!("prometheus_remote_storage_samples_{name}_total"));
    Report {
        requests: asked.lock().clone(),
        failed: count("failed").parse().unwrap(),
        is_repeated: count("retried") != "0",
        trouble: trouble.unwrap_or_default(),
        is_done: deliveries.done_upto() == Some(2),
    }
}

impl Report {
    /// The server had the first batch at once.
    pub(super) fn is_taken(&self) -> bool {
        self.is_done && self.failed == 0 && !self.is_repeated && self.requests.len() == 2
    }

    /// The first batch is lost, and was sent once.
    pub(super) fn is_refused(&self) -> bool {
        self.is_done && self.failed == SAMPLES && !self.is_repeated && self.requests.len() == 2
    }

    /// The first batch was sent again, before the second one, until the server had it.
    pub(super) fn is_sent_again(&self) -> bool {
        let firsts = self.requests.iter().rev().skip(1);
        let is_first = |it: &Asked| it.times == self.requests[0].times;
        self.is_done && self.failed == 0 && self.is_repeated && firsts.clone().all(is_first)
    }

    /// The first batch was sent again as 1.0, and everything after it.
    pub(super) fn is_sent_as_v1(&self) -> bool {
        let versions =
            self.requests.iter().map(|it| it.header("x-prometheus-remote-write-version"));
        let is_whole = self.is_done && self.failed == 0 && !self.is_repeated;
        is_whole && versions.eq(["2.0.0", "0.1.0", "0.1.0"])
    }

    /// Between one request and the next, of those for the first batch.
    pub(super) fn pauses(&self) -> Vec<Duration> {
        let firsts = &self.requests[..self.requests.len() - 1];
        firsts.windows(2).map(|pair| pair[1].at - pair[0].at).collect()
    }
}

impl Asked {
    pub(super) fn header(&self, name: &str) -> &str {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }
}

impl Network for Server {
    fn listen(
        &self,
        _: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Incoming>>> + Send + '_>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect(
        &self,
        _: String,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Connection>>> + Send>> {
        let mut replies = self.replies.lock();
        if let Some(Reply::NoConnection(why)) = replies.front().copied() {
            replies.pop_front();
            return Box::pin(async move { Err(io::Error::other(why)) });
        }
        // A connection is used for one request, so that each is asked for its reply.
        let (near, far) = duplex(1 << 20);
        let (reply, asked) = (replies.pop_front(), Arc::clone(&self.asked));
        self.context.tasks.spawn("server", async move {
            // Whoever has given up hears no answer.
            serve(far, reply, &asked).await.ok();
        });
        Box::pin(async move { Ok(Box::new(near) as Box<dyn Connection>) })
    }
}

/// Answers one request; without a `reply`, by taking it.
async fn serve(
    mut connection: DuplexStream,
    reply: Option<Reply>,
    asked: &Mutex<Vec<Asked>>,
) -> io::Result<()> {
    let (head, body) = read_request(&mut connection).await?;
    let (at, times) = (Instant::now(), timestamps(&head, &body));
    asked.lock().push(Asked { at, head, times });
    let written = "X-Prometheus-Remote-Write-Samples-Written: 3\r\n";
    match reply.unwrap_or(Reply::Http("204 No Content", written, ("", 0))) {
        Reply::Http(status, headers, (text, times)) => {
            let text = text.repeat(times);
            let length = match status.starts_with("204") {
                true => String::new(),
                false => format!("Content-Length: {}\r\n", text.len()),
            };
            let answer =
                format!("HTTP/1.1 {status}\r\nConnection: close\r\n{headers}{length}\r\n{text}");
            connection.write_all(answer.as_bytes()).await
        }
        Reply::Bytes(bytes) => connection.write_all(bytes.as_bytes()).await,
        Reply::Silence | Reply::NoConnection(_) => std::future::pending().await,
    }
}

/// Head and body of a request.
async fn read_request(connection: &mut DuplexStream) -> io::Result<(String, Vec<u8>)> {
    let mut request = Vec::new();
    loop {
        if let Some(end) = request.windows(4).position(|it| it == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&request[..end]).into_owned();
            let length = head.to_lowercase().split("content-length: ").nth(1).map_or(0, |rest| {
                rest.lines().next().and_then(|length| length.parse().ok()).unwrap_or_default()
            });
            if request.len() >= end + 4 + length {
                return Ok((head, request.split_off(end + 4)));
            }
        }
        if connection.read_buf(&mut request).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Those of the samples in a body of either version.
fn timestamps(head: &str, body: &[u8]) -> Vec<i64> {
    let message = snap::raw::Decoder::new().decompress_vec(body).unwrap();
    if head.contains("io.prometheus.write.v2.Request") {
        let series = proto::remote_write_v2::Request::decode(&*message).unwrap().timeseries;
        series.iter().flat_map(|it| &it.samples).map(|sample| sample.timestamp).collect()
    } else {
        let series = proto::remote_write::WriteRequest::decode(&*message).unwrap().timeseries;
        series.iter().flat_map(|it| &it.samples).map(|sample| sample.timestamp).collect()
    }
}
