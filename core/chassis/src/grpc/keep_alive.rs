//! Closes an HTTP/2 connection whose peer has fallen silent, but not one that is only slow.
//!
//! hyper sends the pings. Its own timeout is not used, because a ping or its acknowledgement may wait behind megabytes of
//! data. Instead, any received byte counts as a sign of life. A side that receives a frame slowly has nothing to respond to
//! yet, so it sends [`RECEIVING`] meanwhile.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::suspects::Callee;

/// The silence after which the caller pings the server. A connection that a failover needs must carry a
/// long-lived stream, or be a [`Dialer::standby_channel`](super::Dialer::standby_channel): others are not pinged while idle.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The same for the server, whose ping only releases what a lost caller has held.
pub(super) const SERVER_PING_INTERVAL: Duration = Duration::from_secs(10);
/// The longest silence of the peer after a ping.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(4);
/// Takes the place of hyper's timeout, which cannot be turned off.
pub(super) const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_hours(1);

/// A ping, a write or a frame that takes this long makes the callee a suspect.
const SLOW: Duration = Duration::from_secs(1);
/// The most bytes that are read on behalf of a blocked connection: a minute at 128 kbit/s.
const UNREAD_BYTES_MAX: usize = 1 << 20;

const HEADER_BYTES: usize = 9;
/// The length of the text that a caller sends before its first frame.
const PREFACE_BYTES: usize = 24;
const PING_TYPE: u8 = 6;
const ACK_FLAG: u8 = 1;
/// An empty frame of an unassigned type. Peers of all versions discard it (RFC 9113, section 5.5).
const RECEIVING: &[u8; HEADER_BYTES] = &[0, 0, 0, 0xf5, 0, 0, 0, 0, 0];

/// A connection that fails with [`ErrorKind::TimedOut`] when its peer owes a response and sends nothing.
#[derive(Debug)]
pub(super) struct KeepAlive<S> {
    stream: S,
    /// Only on the side that has opened the connection.
    callee: Option<Callee>,
    ping_interval: Duration,
    incoming: Frames,
    outgoing: Frames,
    received_at: Instant,
    /// The time of this side's last write of a part of a frame.
    sent_at: Option<Instant>,
    /// The time of the ping that is not acknowledged yet.
    pinged_at: Option<Instant>,
    /// Since when the peer has accepted no bytes. A ping cannot be written then.
    blocked_at: Option<Instant>,
    /// The rest of a [`RECEIVING`] frame, which precedes all other writes.
    unsent: &'static [u8],
    /// The bytes that have arrived while a write was blocked.
    unread: VecDeque<u8>,
    timer: Pin<Box<Sleep>>,
}

/// Follows the frame boundaries in one direction.
#[derive(Debug, Default)]
struct Frames {
    header: [u8; HEADER_BYTES],
    header_length: usize,
    /// The bytes before the next header.
    remaining: usize,
    /// The time at which the last header was complete.
    began_at: Option<Instant>,
}

impl<S> KeepAlive<S> {
    /// The side that has opened the connection.
    pub(super) fn caller(stream: S, callee: Callee) -> Self {
        let mut connection = Self::new(stream, PING_INTERVAL);
        connection.outgoing.remaining = PREFACE_BYTES;
        connection.callee = Some(callee);
        connection
    }

    /// The side that has accepted the connection.
    pub(super) fn server(stream: S) -> Self {
        let mut connection = Self::new(stream, SERVER_PING_INTERVAL);
        connection.incoming.remaining = PREFACE_BYTES;
        connection
    }

    fn new(stream: S, ping_interval: Duration) -> Self {
        Self {
            stream,
            callee: None,
            ping_interval,
            incoming: Frames::default(),
            outgoing: Frames::default(),
            received_at: Instant::now(),
            sent_at: None,
            pinged_at: None,
            blocked_at: None,
            unsent: &[],
            unread: VecDeque::new(),
            timer: Box::pin(sleep(ACKNOWLEDGEMENT_TIMEOUT)),
        }
    }

    pub(super) const fn stream(&self) -> &S {
        &self.stream
    }

    /// Registers the task for the deadline, if the peer has owed a response since `awaited_at`.
    fn check_deadline(
        &mut self,
        awaited_at: Option<Instant>,
        context: &mut Context<'_>,
    ) -> io::Result<()> {
        let Some(awaited_at) = awaited_at else { return Ok(()) };
        let deadline = awaited_at.max(self.received_at + self.ping_interval) + PING_TIMEOUT;
        if self.timer.deadline() != deadline {
            self.timer.as_mut().reset(deadline);
        }
        if self.timer.as_mut().poll(context).is_pending() {
            return Ok(());
        }
        self.suspect_callee();
        Err(io::Error::new(ErrorKind::TimedOut, "the peer is silent"))
    }

    fn suspect_callee(&self) {
        if let Some(callee) = &self.callee {
            callee.suspect();
        }
    }

    /// Cancels the timer, which would wake an idle process for nothing.
    fn clear_deadline(&mut self) {
        self.timer.as_mut().reset(Instant::now() + ACKNOWLEDGEMENT_TIMEOUT);
    }

    fn note_received(&mut self, bytes: &[u8]) {
        self.received_at = Instant::now();
        let waits = [self.pinged_at, self.blocked_at, self.incoming.pending_since()];
        if waits.into_iter().flatten().any(|since| self.received_at - since >= SLOW) {
            self.suspect_callee();
        }
        if self.incoming.find_ping(bytes, ACK_FLAG, self.received_at) {
            self.pinged_at = None;
            self.clear_deadline();
        }
        let has_been_quiet = self.sent_at.is_some_and(|at| self.received_at - at >= PING_INTERVAL);
        let may_insert = self.outgoing.is_at_boundary() && self.blocked_at.is_none();
        if has_been_quiet && may_insert && !self.incoming.is_at_boundary() && self.unsent.is_empty()
        {
            self.unsent = RECEIVING;
            self.sent_at = Some(self.received_at);
        }
    }

    fn note_sent(&mut self, slices: &[IoSlice<'_>], mut length: usize) {
        let now = Instant::now();
        if self.outgoing.pending_since().is_some_and(|since| now - since >= SLOW) {
            self.suspect_callee();
        }
        for slice in slices {
            let sent = &slice[..slice.len().min(length)];
            length -= sent.len();
            if self.outgoing.find_ping(sent, 0, now) {
                self.pinged_at.get_or_insert(now);
            }
        }
        self.sent_at = self.outgoing.began_at.and(Some(now));
    }

    fn note_unblocked(&mut self) {
        if self.blocked_at.take().is_some() {
            self.clear_deadline();
        }
    }
}

impl<S> Drop for KeepAlive<S> {
    /// A proxy accepts connections for a node that it cannot reach, and closes them without a frame.
    fn drop(&mut self) {
        if self.incoming.began_at.is_none() {
            self.suspect_callee();
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> KeepAlive<S> {
    /// Notes whether the `outcome` of a write or a flush had to wait for the peer.
    fn supervise<T>(
        &mut self,
        outcome: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if outcome.is_pending() {
            self.blocked_at.get_or_insert_with(Instant::now);
            self.read_ahead(context)?;
        }
        self.check_deadline(self.pinged_at.or(self.blocked_at), context)?;
        outcome
    }

    /// Looks for signs of life. The `h2` crate reads nothing while a ping waits behind a blocked write.
    fn read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.unread.len() >= UNREAD_BYTES_MAX {
            return Ok(());
        }
        let mut bytes = [0; 4_096];
        let mut buffer = ReadBuf::new(&mut bytes);
        _ = Pin::new(&mut self.stream).poll_read(context, &mut buffer)?;
        if !buffer.filled().is_empty() {
            self.note_received(buffer.filled());
            self.unread.extend(buffer.filled());
            // The socket does not announce these bytes again.
            context.waker().wake_by_ref();
        }
        Ok(())
    }

    fn poll_unsent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, self.unsent))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                length => self.unsent = &self.unsent[length..],
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for KeepAlive<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let length = io::Read::read(&mut self.unread, buffer.initialize_unfilled())?;
            buffer.advance(length);
            if self.unread.is_empty() {
                self.unread.shrink_to_fit();
            }
            return Poll::Ready(Ok(()));
        }
        let start = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_pending() {
            let pinged_at = self.pinged_at;
            self.check_deadline(pinged_at, context)?;
            return Poll::Pending;
        }
        self.note_received(&buffer.filled()[start..]);
        // The next write or flush continues with the rest, or reports the error.
        _ = self.poll_unsent(context);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for KeepAlive<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = match self.poll_unsent(context)? {
            Poll::Ready(()) => Pin::new(&mut self.stream).poll_write_vectored(context, slices),
            Poll::Pending => Poll::Pending,
        };
        if let Poll::Ready(Ok(length)) = outcome {
            self.note_unblocked();
            self.note_sent(slices, length);
        }
        self.supervise(outcome, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = match self.poll_unsent(context)? {
            Poll::Ready(()) => Pin::new(&mut self.stream).poll_flush(context),
            Poll::Pending => Poll::Pending,
        };
        if outcome.is_ready() {
            self.note_unblocked();
        }
        self.supervise(outcome, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_shutdown(context);
        self.supervise(outcome, context)
    }
}

impl Frames {
    /// Advances by `bytes`. Returns whether they complete the header of a ping with this acknowledgement flag.
    fn find_ping(&mut self, mut bytes: &[u8], ack_flag: u8, now: Instant) -> bool {
        let mut is_found = false;
        loop {
            let skipped = self.remaining.min(bytes.len());
            self.remaining -= skipped;
            bytes = &bytes[skipped..];
            let length = bytes.len().min(HEADER_BYTES - self.header_length);
            self.header[self.header_length..][..length].copy_from_slice(&bytes[..length]);
            self.header_length += length;
            bytes = &bytes[length..];
            if self.header_length < HEADER_BYTES {
                return is_found;
            }
            let [high, middle, low, frame_type, flags, ..] = self.header;
            self.remaining = u32::from_be_bytes([0, high, middle, low]) as usize;
            self.header_length = 0;
            self.began_at = Some(now);
            is_found |= frame_type == PING_TYPE && flags & ACK_FLAG == ack_flag;
        }
    }

    /// The start of the frame whose payload is not complete yet.
    fn pending_since(&self) -> Option<Instant> {
        self.began_at.filter(|_| self.remaining > 0)
    }

    const fn is_at_boundary(&self) -> bool {
        self.header_length == 0 && self.remaining == 0
    }
}

#[cfg(test)]
mod tests;
