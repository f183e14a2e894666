//! What the two sides of hyper tell each other about a connection's requests: [`super::requests`] reads the heads
//! before hyper does, [`super::service`] answers the requests after it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::head::HeadError;

/// The requests of one connection.
#[derive(Debug)]
pub(super) struct Exchange {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Belongs to the request that hyper hands over next.
    next: Option<NextRequest>,
    /// A body whose handler did not read it to its end.
    unread: Option<Incoming>,
    /// `None` while a request is answered.
    idle_since: Option<Instant>,
}

/// What hyper does not know of the request that it hands over next.
#[derive(Debug)]
pub(super) enum NextRequest {
    Accepted {
        /// The query, if it is too long for the request's `Uri`.
        long_query: Option<Bytes>,
        /// `None` if the body is chunked.
        body_length: Option<u64>,
    },
    /// hyper got a request in place of one that was refused.
    Refused {
        error: HeadError,
        /// Whether the client expects JSON.
        is_api: bool,
    },
}

/// The body of an answer. Until it is dropped, its connection is not idle.
#[derive(Debug)]
pub(super) struct AnswerBody {
    body: Body,
    exchange: Arc<Exchange>,
}

impl Exchange {
    /// The state of a new connection, which is idle.
    pub(super) fn new() -> Self {
        let state = State { next: None, unread: None, idle_since: Some(Instant::now()) };
        Self { state: Mutex::new(state) }
    }

    /// Must be called before hyper gets the request's head.
    pub(super) fn announce(&self, next: NextRequest) {
        self.state.lock().next = Some(next);
    }

    /// What was announced with the request that hyper hands over now.
    pub(super) fn begin(&self) -> Option<NextRequest> {
        let mut state = self.state.lock();
        state.idle_since = None;
        state.next.take()
    }

    /// Keeps a body that its handler did not read to the end, until the request has been answered.
    pub(super) fn leave_unread(&self, body: Incoming) {
        let mut state = self.state.lock();
        if state.idle_since.is_none() {
            state.unread = Some(body);
        }
    }

    pub(super) fn take_unread(&self) -> Option<Incoming> {
        self.state.lock().unread.take()
    }

    /// Since when the connection has been idle, if it is.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        self.state.lock().idle_since
    }
}

impl AnswerBody {
    pub(super) const fn new(body: Body, exchange: Arc<Exchange>) -> Self {
        Self { body, exchange }
    }
}

impl Drop for AnswerBody {
    fn drop(&mut self) {
        let mut state = self.exchange.state.lock();
        state.idle_since = Some(Instant::now());
        // While the body lives, hyper waits for somebody to read it.
        state.unread = None;
    }
}

impl hyper::body::Body for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
