//! The transport of gRPC calls to other systems: HTTP/2 with or without TLS, and responses with trailers. Credentials,
//! certificates and proxies are those of any other request.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use http::Response;
use http_body::Frame;

use crate::address::Address;
use crate::connect::{Channel, Route};
use crate::error::SendFailure;
use crate::http2::{self, HTTP1_REMEDY};
use crate::{BACKOFF, ClientError, ClientRequest, HttpClient, Inner, RETRIES_MAX};

const REMEDY: &str = "; check that this is a gRPC port, and whether it expects TLS";

/// The messages and trailers of a response. Dropping it cancels the call.
pub struct GrpcBody(http2::Body);

impl HttpClient {
    /// Sends a call that is safe to repeat, and returns when the response's headers have arrived. Follows no redirects.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn send_grpc(
        &self,
        request: ClientRequest,
    ) -> Result<Response<GrpcBody>, ClientError> {
        self.inner.send_grpc(&request).await.map_err(|why| error(&why))
    }
}

impl Inner {
    async fn send_grpc(&self, request: &ClientRequest) -> Result<Response<GrpcBody>, String> {
        let address = Address::read(&request.url)?;
        let route = Route { is_grpc: true, ..self.route(request, &address)? };
        let sent = self.request(request, &route, false).await?;
        let server = format!("grpc {}", address.server());
        let (mut retries, mut backoff) = (0, BACKOFF);
        loop {
            let (reservation, is_reused) = match self.origins.reserve(&server, &route) {
                Some(reservation) => (reservation, true),
                None => match self.origins.connect(&server, &self.connector, &route).boxed().await?
                {
                    Channel::Http2(reservation) => (reservation, false),
                    Channel::Http1(_) => return Err(format!("the server has no HTTP/2{REMEDY}")),
                },
            };
            match reservation.send(&sent).boxed().await {
                Ok((head, body)) => {
                    let mut response = Response::new(GrpcBody(body));
                    *response.status_mut() = head.status;
                    *response.headers_mut() = head.headers;
                    return Ok(response);
                }
                Err(SendFailure::Disconnected(_)) if is_reused && retries < RETRIES_MAX => {}
                Err(SendFailure::Unprocessed(_)) if retries < RETRIES_MAX => {}
                Err(failure) => return Err(failure.into()),
            }
            if retries > 0 {
                backoff.sleep().await;
            }
            retries += 1;
        }
    }
}

impl http_body::Body for GrpcBody {
    type Data = Bytes;
    type Error = ClientError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ClientError>>> {
        let frame = match ready!(self.0.poll(cx)) {
            Ok(None) => ready!(self.0.poll_trailers(cx)).map(|it| it.map(Frame::trailers)),
            piece => piece.map(|it| it.map(Frame::data)),
        };
        Poll::Ready(frame.map_err(|why| error(&why)).transpose())
    }
}

impl fmt::Debug for GrpcBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcBody").finish_non_exhaustive()
    }
}

fn error(why: &str) -> ClientError {
    ClientError::new(why.replace(HTTP1_REMEDY, REMEDY))
}
