//! The fuzz target for requests: our reader of heads and chunks must agree with hyper.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response, StatusCode};
use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::exchange::{Exchange, NextRequest};
use super::head::HEADERS_BYTES_MAX;
use super::requests::{HEAD_TIMEOUT, IdleLimits, Requests};
use crate::listener::ConnectionLimit;

/// The method, the number of headers, and the body if it is complete.
type Received = (Method, usize, Option<Bytes>);

/// Sends `bytes` on one connection, whole and in pieces.
///
/// # Panics
/// If the requests that arrive depend on the pieces, or differ from those that hyper finds alone.
pub fn requests(bytes: &[u8]) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        let whole = receive(bytes, bytes.len().max(1), true).await;
        assert_eq!(receive(bytes, 1 + bytes.len() % 19, true).await, whole);
        // Each of the two accepts requests that the other rejects, and stops at the first that it rejects.
        for (alone, ours) in receive(bytes, bytes.len().max(1), false).await.iter().zip(&whole) {
            assert_eq!(ours, alone);
        }
    });
}

async fn receive(bytes: &[u8], piece_bytes: usize, reads_heads: bool) -> Vec<Received> {
    let (mut client, server) = tokio::io::duplex(piece_bytes);
    let stream = tokio::io::join(server, tokio::io::sink());
    let served = async {
        if !reads_heads {
            return serve(stream, None).await;
        }
        let requests =
            Requests::new(stream, IdleLimits::new(HEAD_TIMEOUT, ConnectionLimit::strict(1)));
        let exchange = Arc::clone(requests.exchange());
        serve(requests, Some(&exchange)).await
    };
    tokio::join!(async move { client.write_all(bytes).await }, Box::pin(served)).1
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin,
    exchange: Option<&Exchange>,
) -> Vec<Received> {
    let received = Mutex::new(Vec::new());
    let respond = |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let next = exchange
            .map(|exchange| exchange.begin().expect("every head was read before hyper got it"));
        if let Some(NextRequest::Accepted { body_length, .. }) = next {
            assert_eq!(body_length, body.size_hint().exact());
        }
        let received = &received;
        async move {
            let body = to_bytes(Body::new(body), usize::MAX).await.ok();
            if !matches!(next, Some(NextRequest::Refused { .. })) {
                received.lock().push((head.method, head.headers.len(), body));
            }
            // A successful `CONNECT` would start a tunnel.
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_FOUND;
            Ok::<_, Infallible>(response)
        }
    };
    let mut server = http1::Builder::new();
    server.half_close(true).header_read_timeout(None).max_buf_size(HEADERS_BYTES_MAX);
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service_fn(respond)).await {
        assert!(
            exchange.is_none() || !error.is_parse(),
            "hyper rejects a head that we accept: {error}"
        );
    }
    received.into_inner()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_beginning_of_a_connection_is_read_as_hyper_reads_it() {
        let sent = "POST /a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2;b=c\r\nde\r\n0\r\nF: g\r\n\r\n\
                    PUT http://a/b HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\nabc\r\n\
                    GET /q?a={b=\"c\"} HTTP/1.0\nConnection: keep-alive\n\nGET / HTTP/1.1\r\n\r\n";
        (0..=sent.len()).for_each(|end| super::requests(&sent.as_bytes()[..end]));
    }
}
