//! One HTTP/2 connection, which concurrent requests share. A task does its I/O.
//!
//! A request reserves a stream before it is sent. Reservations never exceed the server's limit, so no request queues
//! behind long polls: it gets another connection ([`origins`]).

pub(super) mod origins;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, poll_fn};
use h2::client::{Builder, SendRequest};
use h2::{Ping, PingPong, Reason, RecvStream};
use http::header::{HOST, TE};
use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderValue, Request, Uri, Version};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::rustls::ClientConfig;
use tokio_util::io::InspectReader;

use super::ResponseHead;
use super::connect::{HANDSHAKE_TIMEOUT, Stream};
use super::error::{SendFailure, io_text};
use super::http1::HEAD_BYTES_MAX;
use super::pool::IDLE_TIMEOUT;

/// Flow control windows, as in Go. That of the connection is large so that unread responses do not block others.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// The most streams on a connection, whatever the server allows.
const STREAMS_MAX: usize = 1_000;
/// A server that sends nothing for a whole interval gets a ping.
const SILENCE_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Ends the errors that a server without HTTP/2 can cause.
pub(super) const HTTP1_REMEDY: &str = "; to use HTTP/1.1, set enable_http2: false";
/// Headers that HTTP/2 forbids.
const CONNECTION_HEADERS: [&str; 4] = ["connection", "keep-alive", "proxy-connection", "upgrade"];

/// A handle to a connection, which closes when the last handle is dropped.
#[derive(Clone)]
struct SharedConnection {
    sender: SendRequest<Bytes>,
    usage: watch::Sender<Usage>,
    tls: Option<Arc<ClientConfig>>,
}

#[derive(Clone, Copy)]
struct Usage {
    streams: usize,
    is_closed: bool,
}

/// The right to open one stream.
pub(super) struct Reservation(SharedConnection);

/// The body of a response. Dropping it cancels only its stream.
pub(super) struct Body {
    stream: RecvStream,
    _reservation: Reservation,
}

/// Starts HTTP/2. Returns the first reservation, and a future that must run for as long as the connection is used.
async fn handshake(
    stream: Stream,
    tls: Option<Arc<ClientConfig>>,
    stopping: impl Future<Output = ()> + Send + 'static,
) -> Result<(Reservation, BoxFuture<'static, ()>), String> {
    let has_received = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_received);
    let stream: Stream =
        Box::new(InspectReader::new(stream, move |_: &[u8]| flag.store(true, Ordering::Relaxed)));
    let started = Builder::new()
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_concurrent_reset_streams(STREAMS_MAX)
        .initial_max_send_streams(0)
        .enable_push(false)
        .handshake(stream);
    let (sender, mut connection) = started.await.map_err(|error| error_text(&error))?;
    // The stream limit has to be known before requests are assigned to the connection.
    let settings = poll_fn(|cx| match Pin::new(&mut connection).poll(cx) {
        Poll::Ready(ended) => {
            Poll::Ready(Err(ended.map_or_else(|error| error_text(&error), |()| "EOF".to_owned())))
        }
        Poll::Pending if connection.max_concurrent_send_streams() > 0 => Poll::Ready(Ok(())),
        Poll::Pending => Poll::Pending,
    });
    let late = format!("http2: timeout awaiting the server's settings{HTTP1_REMEDY}");
    timeout(HANDSHAKE_TIMEOUT, settings).await.map_err(|_| late)??;
    let pings = connection.ping_pong().ok_or("http2: cannot send pings")?;
    let usage = watch::Sender::new(Usage { streams: 1, is_closed: false });
    let first = Reservation(SharedConnection { sender, usage: usage.clone(), tls });
    let driver = async move {
        tokio::select! {
            biased;
            // Each open stream receives the error.
            _ = connection => {}
            () = unresponsive(pings, &has_received) => {}
            () = unused(&usage, stopping) => {}
        }
        usage.send_modify(|usage| usage.is_closed = true);
    };
    Ok((first, Box::pin(driver)))
}

/// Returns when the server does not respond to a ping.
async fn unresponsive(mut pings: PingPong, has_received: &AtomicBool) {
    loop {
        sleep(SILENCE_INTERVAL).await;
        if !has_received.swap(false, Ordering::Relaxed)
            && !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_)))
        {
            return;
        }
    }
}

/// Returns when the connection has been idle for too long, or is idle during shutdown. It then accepts no requests.
async fn unused(usage: &watch::Sender<Usage>, stopping: impl Future<Output = ()>) {
    let (mut changes, mut stopping, mut is_stopping) = (usage.subscribe(), pin!(stopping), false);
    loop {
        drop(changes.wait_for(|usage| usage.streams == 0).await);
        if !is_stopping {
            tokio::select! {
                biased;
                _ = changes.changed() => continue,
                () = &mut stopping => is_stopping = true,
                () = sleep(IDLE_TIMEOUT) => {}
            }
        }
        let close = |usage: &mut Usage| {
            usage.is_closed = usage.streams == 0;
            usage.is_closed
        };
        if usage.send_if_modified(close) {
            return;
        }
    }
}

impl SharedConnection {
    /// False after GOAWAY, an error, or the last stream id.
    fn is_open(&mut self) -> bool {
        let ready = self.sender.poll_ready(&mut Context::from_waker(Waker::noop()));
        !matches!(ready, Poll::Ready(Err(_))) && !self.usage.borrow().is_closed
    }

    fn reserve(&self) -> Option<Reservation> {
        let limit = self.sender.current_max_send_streams().min(STREAMS_MAX);
        let is_reserved = self.usage.send_if_modified(|usage| {
            let has_room = !usage.is_closed && usage.streams < limit;
            usage.streams += usize::from(has_room);
            has_room
        });
        is_reserved.then(|| Reservation(self.clone()))
    }
}

impl Reservation {
    /// Sends a request that was built for HTTP/1.1, and returns when the response's headers have arrived.
    pub(super) async fn send(
        mut self,
        request: &Request<Bytes>,
    ) -> Result<(ResponseHead, Body), SendFailure> {
        let scheme = if self.0.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
        let head = convert(request, scheme)
            .map_err(|error| SendFailure::Final(format!("http2: invalid request: {error}")))?;
        let opened = self.0.sender.send_request(head, request.body().is_empty());
        let (response, mut upload) =
            opened.map_err(|error| SendFailure::Unprocessed(error_text(&error)))?;
        if !request.body().is_empty() {
            // If the stream has ended already, the response says why.
            _ = upload.send_data(request.body().clone(), true);
        }
        let response = response.await.map_err(|error| {
            // A server's GOAWAY fails only the streams after the last one that it processes.
            let is_refused = error.is_go_away() || error.reason() == Some(Reason::REFUSED_STREAM);
            match error_text(&error) {
                why if error.is_remote() && is_refused => SendFailure::Unprocessed(why),
                why if error.is_io() => SendFailure::Disconnected(why),
                why => SendFailure::Final(why),
            }
        })?;
        let (parts, stream) = response.into_parts();
        let head = ResponseHead { status: parts.status, reason: None, headers: parts.headers };
        Ok((head, Body { stream, _reservation: self }))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.usage.send_modify(|usage| usage.streams -= 1);
    }
}

impl Body {
    /// The next piece; `None` at the end.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, String>> {
        while let Some(bytes) = ready!(self.stream.poll_data(cx)) {
            let bytes = bytes.map_err(|error| error_text(&error))?;
            // This fails only for more bytes than were received.
            _ = self.stream.flow_control().release_capacity(bytes.len());
            if !bytes.is_empty() {
                return Poll::Ready(Ok(Some(bytes)));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The headers that follow the last piece.
    pub(super) fn poll_trailers(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<HeaderMap>, String>> {
        self.stream.poll_trailers(cx).map_err(|error| error_text(&error))
    }
}

/// Moves `Host` into the URI, and removes what HTTP/2 forbids.
fn convert(request: &Request<Bytes>, scheme: Scheme) -> http::Result<Request<()>> {
    let (mut parts, _) = request.clone().into_parts();
    let mut uri = parts.uri.into_parts();
    uri.scheme = Some(scheme);
    uri.authority =
        parts.headers.remove(HOST).map(|host| Authority::try_from(host.as_bytes())).transpose()?;
    (parts.uri, parts.version) = (Uri::from_parts(uri)?, Version::HTTP_2);
    for name in CONNECTION_HEADERS {
        parts.headers.remove(name);
    }
    if parts.headers.get_all(TE).iter().any(|value| value != "trailers") {
        parts.headers.remove(TE);
    }
    for value in parts.headers.values_mut() {
        let (trimmed, is_sensitive) = (value.as_bytes().trim_ascii(), value.is_sensitive());
        if trimmed.len() < value.len() {
            *value = HeaderValue::from_bytes(trimmed)?;
            value.set_sensitive(is_sensitive);
        }
    }
    Ok(Request::from_parts(parts, ()))
}

fn error_text(error: &h2::Error) -> String {
    match (error.get_io(), error.reason()) {
        (Some(error), _) if error.kind() == std::io::ErrorKind::BrokenPipe => {
            "http2: client connection lost".to_owned()
        }
        (Some(error), _) => io_text(error, None),
        (_, Some(reason))
            if error.is_library()
                || matches!(reason, Reason::HTTP_1_1_REQUIRED | Reason::PROTOCOL_ERROR) =>
        {
            format!("http2: {reason}{HTTP1_REMEDY}")
        }
        (_, Some(reason)) if error.is_go_away() => format!("http2: server sent GOAWAY: {reason}"),
        _ => format!("http2: {error}"),
    }
}
