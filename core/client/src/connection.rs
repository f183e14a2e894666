//! One HTTP/1.1 connection. Whoever waits for an answer also moves the connection's bytes, so that none needs a task.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use chassis::network;
use futures::future::poll_fn;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio_rustls::rustls::ClientConfig;

use super::error::Ends;

/// Bytes to and from a server.
pub(super) type Stream = Box<dyn network::Connection>;

/// A connection on which one request after another can be sent.
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Reads and writes; `None` once the connection has ended.
    driver: Option<Box<http1::Connection<TokioIo<Stream>, Full<Bytes>>>>,
    /// `None` if it is no TCP connection.
    pub(super) ends: Option<Ends>,
    /// What it was encrypted with.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Connection {
    pub(super) async fn start(
        stream: Stream,
        ends: Option<Ends>,
        tls: Option<Arc<ClientConfig>>,
    ) -> hyper::Result<Self> {
        let mut builder = http1::Builder::new();
        // As Go writes them: some devices know no other spelling.
        builder.title_case_headers(true);
        let (sender, driver) = builder.handshake(TokioIo::new(stream)).await?;
        Ok(Self { sender, driver: Some(Box::new(driver)), ends, tls })
    }

    /// Sends a request, and returns once the headers of the answer are there.
    pub(super) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        let mut answered = pin!(self.sender.send_request(request));
        poll_fn(|cx| {
            if let Poll::Ready(answer) = answered.as_mut().poll(cx) {
                return Poll::Ready(answer);
            }
            self.run(cx);
            answered.as_mut().poll(cx)
        })
        .await
    }

    /// The next piece of an answer's body.
    pub(super) fn poll_body(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Bytes>>> {
        let mut has_run = false;
        loop {
            match Pin::new(&mut *body).poll_frame(cx) {
                // Trailers say nothing that anybody here asks for.
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(bytes) if !bytes.is_empty() => return Poll::Ready(Some(Ok(bytes))),
                    _ => {}
                },
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending if has_run => return Poll::Pending,
                Poll::Pending => {
                    self.run(cx);
                    has_run = true;
                }
            }
        }
    }

    /// Whether another request can be sent: the last answer was read to its end, and the server has not hung up.
    pub(super) fn is_ready(&mut self, cx: &mut Context<'_>) -> bool {
        // The first run may end an answer, the second one then makes room for a request.
        self.run(cx);
        if !self.sender.is_ready() {
            self.run(cx);
        }
        self.driver.is_some() && self.sender.is_ready()
    }

    fn run(&mut self, cx: &mut Context<'_>) {
        // Its error reaches those who wait for an answer, at the latest when it is dropped.
        if self.driver.as_mut().is_some_and(|driver| Pin::new(driver).poll(cx).is_ready()) {
            self.driver = None;
        }
    }
}
