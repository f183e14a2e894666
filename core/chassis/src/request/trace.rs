//! Follows an HTTP or gRPC request to the end of its response, and logs it if it fails.

use std::error::Error;
use std::iter::successors;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use model::{Failure, FailureKind};
use tokio::time::Instant;
use tonic::Status;
use tracing::Span;

use super::{FailureLog, REQUEST_ID, RequestId};

/// The longest path in a log line.
const PATH_BYTES_MAX: usize = 200;

/// A request that is canceled after this time has probably timed out at its caller. Earlier cancellations are normal.
const SLOW_CANCELLATION: Duration = Duration::from_secs(2);

/// A request in progress.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    id: RequestId,
    span: Span,
    /// A copy, because the request's URI would keep the connection's read buffer in memory.
    path: String,
    started: Instant,
    /// `None` once the outcome is known, or if it is not to be logged.
    log: Option<FailureLog>,
}

/// A streamed response, which works while it is sent, and can still fail.
struct TracedBody {
    body: Body,
    trace: RequestTrace,
}

impl RequestTrace {
    pub(crate) fn start(id: RequestId, path: &str, log: Option<&FailureLog>) -> Self {
        let path = path[..path.floor_char_boundary(PATH_BYTES_MAX)].to_owned();
        Self { id, span: id.span(), path, started: Instant::now(), log: log.cloned() }
    }

    /// The span in which the handler has to run.
    pub(crate) fn span(&self) -> Span {
        self.span.clone()
    }

    /// Adds the ID to the handler's response, and logs its failure. A client's mistake is not logged.
    pub(crate) fn finish(mut self, mut response: Response) -> Response {
        response.headers_mut().insert(REQUEST_ID, self.id.header_value());
        let code = response.status();
        if code.is_server_error() || matches!(code.as_u16(), 422 | 429) {
            match response.extensions().get::<Failure>() {
                Some(failure) if failure.kind == FailureKind::Disabled => {}
                Some(failure) => self.fail(failure.id, &failure.message),
                None => self.fail("unknown", &code.to_string()),
            }
        } else if let Some(status) = response.extensions().get::<Status>() {
            self.end_call(status);
        } else if is_streamed(&response) {
            return response.map(|body| Body::new(TracedBody { body, trace: self }));
        }
        self.log = None;
        response
    }

    fn fail(&mut self, reason: &'static str, text: &str) {
        if let Some(log) = self.log.take() {
            log.write(self.id, &self.path, reason, text);
        }
    }

    fn end_call(&mut self, status: &Status) {
        if let Some(log) = self.log.take() {
            log.call_failed(self.id, &self.path, status);
        }
    }

    fn fail_body(&mut self, error: &(dyn Error + 'static)) {
        let mut causes = successors(Some(error), |&cause| cause.source());
        let failure = causes.find_map(|cause| cause.downcast_ref::<Failure>());
        self.fail(failure.map_or("unknown", |failure| failure.id), &error.to_string());
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        if self.log.is_some() && self.started.elapsed() >= SLOW_CANCELLATION {
            let text = format!("the request was canceled after {:.1?}", self.started.elapsed());
            self.fail("canceled", &text);
        }
    }
}

impl HttpBody for TracedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, trace } = self.get_mut();
        let next = ready!(trace.span.in_scope(|| Pin::new(&mut *body).poll_frame(cx)));
        if let Some(Err(error)) = &next {
            trace.fail_body(error);
        } else if let Some(Ok(frame)) = &next
            && let Some(status) = frame.trailers_ref().and_then(Status::from_header_map)
        {
            trace.end_call(&status);
        } else if next.is_none() || body.is_end_stream() {
            trace.log = None;
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TracedBody {
    fn drop(&mut self) {
        // A canceled query logs that it was slow when it is dropped.
        let _entered = self.trace.span.enter();
        self.body = Body::empty();
    }
}

/// Whether the length of the body is unknown. hyper does not read other bodies to their end.
fn is_streamed(response: &Response) -> bool {
    let body = response.body();
    body.size_hint().exact().is_none()
        && !body.is_end_stream()
        && response.status() != StatusCode::NO_CONTENT
        && !response.headers().contains_key(CONTENT_LENGTH)
}
