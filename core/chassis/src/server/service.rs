//! Answers the requests of a connection: by a route, or with the reason why the head was refused.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Incoming};
use tower::ServiceExt;
use tracing::Instrument;

use super::Shared;
use super::authentication::is_probe;
use super::body::Deadlined;
use super::exchange::{AnswerBody, Exchange, NextRequest};
use super::head::HeadError;
use super::measure::HttpMetrics;
use crate::form::LongQuery;
use crate::listener::ConnectionSlot;
use crate::request::{RequestId, RequestTrace};
use crate::status;

/// The longest rest of an unread body that is read and dropped so that the connection can stay open, as in Go.
const UNREAD_BYTES_MAX: usize = 256 << 10;

/// The time that rest has to arrive in; the answer waits for it.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers `request`; `next` is what was announced with it.
pub(super) async fn answer(
    shared: Arc<Shared>,
    slot: Arc<ConnectionSlot>,
    exchange: Arc<Exchange>,
    next: Option<NextRequest>,
    mut request: Request<Incoming>,
) -> Response<AnswerBody> {
    let is_probe = is_probe(request.uri().path(), &shared.reach.prefix);
    // Probes fail during every start.
    let log = (!is_probe).then_some(&shared.failures);
    let trace =
        RequestTrace::start(RequestId::assign(request.headers()), request.uri().path(), log);
    let mut response = match next {
        // If hyper saw another end of the body than we did, a client could smuggle a second request in the first.
        Some(NextRequest::Accepted { long_query, body_length })
            if request.body().size_hint().exact() == body_length =>
        {
            if let Some(query) = long_query {
                request.extensions_mut().insert(LongQuery(query));
            }
            if !is_probe {
                slot.admit().await;
            }
            route(&shared, &exchange, request).instrument(trace.span()).await
        }
        Some(NextRequest::Refused { error, is_api }) => refuse(&shared.metrics, &error, is_api),
        Some(NextRequest::Accepted { .. }) | None => {
            refuse(&shared.metrics, &HeadError::ContentLength, false)
        }
    };
    if slot.must_close() {
        close(&mut response);
    }
    trace.finish(response).map(|body| AnswerBody::new(body, exchange))
}

async fn route(shared: &Shared, exchange: &Arc<Exchange>, request: Request<Incoming>) -> Response {
    // A client that waits for `100 Continue` does not send the body once it has an answer.
    let is_waiting = request.headers().contains_key(header::EXPECT);
    let mut request = request
        .map(|body| Body::new(Deadlined::new(body, shared.read_timeout, Arc::clone(exchange))));
    let refusal = match &shared.authenticator {
        None => None,
        Some(authenticator) => authenticator.admit(&mut request).await.err(),
    };
    let mut response = match refusal {
        None => {
            let routes = Router::clone(&shared.routes.load());
            let Ok(response) = routes.oneshot(request).await;
            response
        }
        Some(refusal) => {
            shared.metrics.count("unknown", &refusal);
            // What there is of its body is left to be read.
            drop(request);
            refusal
        }
    };
    if let Some(authenticator) = &shared.authenticator {
        authenticator.rules().add_headers(response.headers_mut());
    }
    if let Some(body) = exchange.take_unread()
        && (is_waiting || !read_to_end(body).await)
    {
        close(&mut response);
    }
    response
}

/// Reads and drops the rest of a body. Tells whether it has ended.
async fn read_to_end(body: Incoming) -> bool {
    if body.size_hint().lower() > UNREAD_BYTES_MAX as u64 {
        return false;
    }
    let mut body = Limited::new(body, UNREAD_BYTES_MAX);
    let read = async {
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(UNREAD_TIMEOUT, read).await.unwrap_or(false)
}

fn refuse(metrics: &HttpMetrics, error: &HeadError, is_api: bool) -> Response {
    let (status, failure) = error.failure();
    let mut response = if is_api { status::api_error(&failure) } else { status::text(&failure) };
    *response.status_mut() = status;
    metrics.count("unknown", &response);
    close(&mut response);
    response
}

/// Says that the connection ends with this answer.
fn close(response: &mut Response) {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
}
