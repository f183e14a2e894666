//! A connection, read request by request.
//!
//! ```text
//!  socket ─► Requests ─ heads that hyper can parse, bodies as they are ─► hyper ─► service
//!               └──────── Exchange: long queries, and why a head was refused ────────┘
//! ```
//!
//! [`super::head`] reads each head as a whole and finds how long the body is. Then the body's bytes go straight into
//! hyper's buffer. Invariant: hyper never gets a byte of the next request with them, so it sees no head that was not
//! read here. Most requests need no change: they are read into hyper's buffer at once, and stay there.
//!
//! The service answers refused requests as well: hyper gets a small request in place of the refused one, and the
//! service finds the reason in the [`Exchange`].
//!
//! If a connection is closed while the client still sends, the unread bytes reset it, and the client may never see
//! its answer. So such a connection lingers: what still comes is read and dropped, for a while.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::PollSemaphore;

use super::exchange::{Exchange, NextRequest};
use super::head::{BodyLength, HEAD_BYTES_MAX, Head, HeadError, head_end, is_token};
use crate::listener::ConnectionLimit;

/// The time a client has to send a head once it has begun, and the least that an idle connection is kept.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Room for what is read at a time while a head is awaited. Most heads are much smaller.
const READ_BYTES: usize = 8 << 10;

/// Every connection may have a head or a body of this size in memory.
pub(super) const SMALL_BYTES_MAX: usize = 16 << 10;

/// Larger heads that are read at a time, and larger bodies other than writes. Further ones wait.
pub(super) const LARGE_REQUESTS_MAX: usize = 512;

/// How long a connection lingers at most.
pub(super) const LINGER_TIMEOUT: Duration = Duration::from_secs(10);

/// The most bytes that are read and dropped meanwhile: eight times the largest write that is taken by default.
const LINGER_BYTES_MAX: usize = 256 << 20;

/// A connection whose requests are read here before hyper reads them.
#[derive(Debug)]
pub(super) struct Requests<S> {
    stream: S,
    exchange: Arc<Exchange>,
    idle: IdleLimits,
    /// What has arrived and not been passed on to hyper.
    received: BytesMut,
    /// How many bytes of `received` have been searched for the end of a head.
    searched: usize,
    /// Held while a large head arrives.
    large_head: Option<OwnedSemaphorePermit>,
    /// When the head in `received` began to arrive.
    head_since: Instant,
    /// What hyper has yet to read of a head.
    head: Bytes,
    /// What is left of the body behind it.
    body: BodyLength,
    /// A request was refused, so hyper gets no further one.
    is_refused: bool,
    /// The client should have encrypted its requests. It hears that at the end of the first one's head.
    is_misplaced: bool,
    /// How many bytes have been dropped since the connection began to linger.
    discarded: Option<usize>,
    timer: Option<Pin<Box<Sleep>>>,
}

/// Limits the time and memory that a connection takes while it has no complete request.
#[derive(Debug, Clone)]
pub(super) struct IdleLimits {
    pub(super) timeout: Duration,
    /// While it is reached, the timeout is [`HEAD_TIMEOUT`].
    pub(super) limit: Arc<ConnectionLimit>,
    large_heads: PollSemaphore,
}

impl IdleLimits {
    pub(super) fn new(timeout: Duration, limit: Arc<ConnectionLimit>) -> Self {
        let large_heads = PollSemaphore::new(Arc::new(Semaphore::new(LARGE_REQUESTS_MAX)));
        Self { timeout, limit, large_heads }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Requests<S> {
    pub(super) fn new(stream: S, idle: IdleLimits) -> Self {
        Self {
            stream,
            exchange: Arc::new(Exchange::new()),
            idle,
            received: BytesMut::new(),
            searched: 0,
            large_head: None,
            head_since: Instant::now(),
            head: Bytes::new(),
            body: BodyLength::Known(0),
            is_refused: false,
            is_misplaced: false,
            discarded: None,
            timer: None,
        }
    }

    /// A connection that is not encrypted and should be. `first` has been read already.
    pub(super) fn misplaced(stream: S, idle: IdleLimits, first: &[u8]) -> Self {
        Self { received: first.into(), is_misplaced: true, ..Self::new(stream, idle) }
    }

    pub(super) const fn exchange(&self) -> &Arc<Exchange> {
        &self.exchange
    }

    /// Waits for the next head. There is none if the client has ended the connection, or has been silent for too long.
    fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            // Empty lines between requests are allowed (RFC 9112, section 2.2).
            let is_newline = |byte: &&u8| matches!(byte, b'\r' | b'\n');
            self.received.advance(self.received.iter().take_while(is_newline).count());
            if let Some(end) = head_end(&self.received, self.searched) {
                let head = self.received.split_to(end).freeze();
                (self.searched, self.large_head) = (0, None);
                if self.received.is_empty() {
                    // An idle connection would keep the room that a head of a mebibyte took.
                    self.received = BytesMut::new();
                }
                match Head::read(&head) {
                    Ok(_) if self.is_misplaced => self.refuse(HeadError::NotEncrypted, &head),
                    Ok(mut read) => {
                        self.head = read.rewritten.take().unwrap_or(head);
                        self.accept(read);
                    }
                    Err(error) => self.refuse(error, &head),
                }
                return Poll::Ready(Ok(()));
            }
            if self.searched == 0 {
                self.head_since = Instant::now();
            }
            self.searched = self.received.len();
            // A client that speaks TLS sends no end of a head: it waits for an answer.
            let is_http = self.received.first().is_none_or(|first| is_token(*first));
            if !is_http || self.searched >= HEAD_BYTES_MAX {
                let error = if is_http { HeadError::TooLong } else { HeadError::RequestLine };
                return self.refuse_received(error);
            }
            match self.poll_more_head(cx)? {
                Poll::Ready(0) if self.searched == 0 => return Poll::Ready(Ok(())),
                Poll::Ready(0) => return self.refuse_received(HeadError::Cut),
                Poll::Ready(_) => {}
                Poll::Pending if self.searched == 0 => {
                    // An idle connection needs no buffer.
                    self.received = BytesMut::new();
                    return self.poll_timeout(cx).map(Ok);
                }
                Poll::Pending => {
                    ready!(self.poll_timeout(cx));
                    return self.refuse_received(HeadError::TooSlow(HEAD_TIMEOUT.as_secs()));
                }
            }
        }
    }

    fn poll_more_head(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.searched > SMALL_BYTES_MAX && self.large_head.is_none() {
            self.large_head = ready!(self.idle.large_heads.poll_acquire(cx));
        }
        self.received.reserve(READ_BYTES);
        pin!(self.stream.read_buf(&mut self.received)).poll(cx)
    }

    /// Reads into hyper's buffer. A head that arrived whole and needs no change stays there, with what has arrived of
    /// its body; that is nearly every request. Anything else goes to `received`.
    fn poll_usual(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let begin = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        let arrived = &buf.filled()[begin..];
        let mut end = begin;
        if let Some(head_end) = head_end(arrived, 0)
            && let Ok(head @ Head { rewritten: None, .. }) = Head::read(&arrived[..head_end])
        {
            self.accept(head);
            end += head_end + self.body.take(&arrived[head_end..]);
        }
        self.received.extend_from_slice(&buf.filled()[end..]);
        buf.set_filled(end);
        Poll::Ready(Ok(()))
    }

    fn accept(&mut self, Head { long_query, body, .. }: Head) {
        self.exchange.announce(NextRequest::Accepted { long_query, body_length: body.known() });
        self.body = body;
    }

    fn refuse_received(&mut self, error: HeadError) -> Poll<io::Result<()>> {
        let received = std::mem::take(&mut self.received).freeze();
        self.large_head = None;
        self.refuse(error, &received);
        Poll::Ready(Ok(()))
    }

    /// Has the service answer that a request is refused.
    fn refuse(&mut self, error: HeadError, head: &[u8]) {
        let path = head.split(|byte| matches!(byte, b'?' | b'\r' | b'\n')).next();
        let is_api = path.is_some_and(|path| path.windows(5).any(|part| part == b"/api/"));
        self.exchange.announce(NextRequest::Refused { error, is_api });
        // The answer to a HEAD has no body.
        self.head = Bytes::from_static(if head.starts_with(b"HEAD ") {
            b"HEAD / HTTP/1.1\r\nConnection: close\r\n\r\n"
        } else {
            b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n"
        });
        self.is_refused = true;
    }

    /// Passes on what there is of the body.
    fn poll_body(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.received.is_empty() {
            let fits = self.received.len().min(buf.remaining());
            let taken = self.body.take(&self.received[..fits]);
            buf.put_slice(&self.received.split_to(taken));
            return Poll::Ready(Ok(()));
        }
        let begin = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        let end = begin + self.body.take(&buf.filled()[begin..]);
        // The next request was sent before this one was answered.
        self.received.extend_from_slice(&buf.filled()[end..]);
        buf.set_filled(end);
        Poll::Ready(Ok(()))
    }

    /// Ready when the client has been silent for too long.
    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(until) = self.waits_until(Instant::now()) {
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(until)));
            if timer.is_elapsed() || timer.deadline() > until {
                timer.as_mut().reset(until);
            }
            ready!(timer.as_mut().poll(cx));
        }
        Poll::Ready(())
    }

    /// When to look again whether the client has been silent for too long; `None` if it has.
    fn waits_until(&self, now: Instant) -> Option<Instant> {
        let look_again = now + HEAD_TIMEOUT;
        let end = if self.received.is_empty() {
            let Some(since) = self.exchange.idle_since() else { return Some(look_again) };
            let is_full = self.idle.limit.is_full();
            since + if is_full { HEAD_TIMEOUT.min(self.idle.timeout) } else { self.idle.timeout }
        } else {
            self.head_since + HEAD_TIMEOUT
        };
        (end > now).then(|| end.min(look_again))
    }

    /// Reads and drops what the client still sends after its answer.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let end = Instant::now() + LINGER_TIMEOUT;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(end)));
        let discarded = self.discarded.get_or_insert_with(|| {
            timer.as_mut().reset(end);
            0
        });
        while *discarded < LINGER_BYTES_MAX && timer.as_mut().poll(cx).is_pending() {
            self.body.take(&self.received);
            *discarded += self.received.len();
            self.received.clear();
            if self.body.is_complete() && !self.is_refused {
                break;
            }
            self.received.reserve(READ_BYTES);
            let read = ready!(pin!(self.stream.read_buf(&mut self.received)).poll(cx));
            if !read.is_ok_and(|bytes| bytes > 0) {
                break;
            }
        }
        Poll::Ready(())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Requests<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.head.is_empty() {
            if !self.body.is_complete() {
                return self.poll_body(cx, buf);
            }
            if self.is_refused {
                return Poll::Pending;
            }
            if self.received.is_empty() {
                let begin = buf.filled().len();
                if self.poll_usual(cx, buf)?.is_ready() && buf.filled().len() > begin {
                    return Poll::Ready(Ok(()));
                }
            }
            ready!(self.poll_head(cx))?;
        }
        let fits = self.head.len().min(buf.remaining());
        buf.put_slice(&self.head.split_to(fits));
        // What has come of the body goes with the head, so that hyper can pass over a small one.
        if self.head.is_empty() && !self.body.is_complete() && !self.received.is_empty() {
            return self.poll_body(cx, buf);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Requests<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.discarded.is_none() {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        }
        if self.is_refused || !self.body.is_complete() {
            ready!(self.poll_linger(cx));
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn an_idle_connection_keeps_no_room_for_long_heads() {
        let (mut client, server) = tokio::io::duplex(HEAD_BYTES_MAX);
        let idle = IdleLimits::new(HEAD_TIMEOUT, ConnectionLimit::strict(1));
        let mut requests = Requests::new(server, idle);
        let query = "a".repeat(HEAD_BYTES_MAX / 2);
        let head = format!("GET /?{query} HTTP/1.1\r\nHost: a\r\n\r\n");
        client.write_all(head.as_bytes()).await.unwrap();
        let mut buffer = vec![0; READ_BYTES];
        let count = requests.read(&mut buffer).await.unwrap();
        assert!(buffer[..count].starts_with(b"GET / HTTP/1.1\r\n"));
        assert_eq!(requests.received.capacity(), 0);
    }
}
