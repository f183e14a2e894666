//! An encrypted connection that ends as in Go's `crypto/tls`.
//!
//! Many servers close without sending `close_notify`. Between two records that is a normal end; within one it is an error.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, Error};
use tokio_util::io::InspectReader;

use super::{CA_SETTING, tls_text};
use crate::connect::Stream;

const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// A connection after its TLS handshake.
pub(crate) struct Encrypted {
    stream: TlsStream<Stream>,
    position: Arc<Mutex<RecordPosition>>,
}

/// How much of the current record has been received, which rustls does not expose.
#[derive(Default)]
struct RecordPosition {
    header: [u8; 5],
    header_bytes: usize,
    payload_bytes_left: usize,
}

impl Encrypted {
    pub(super) async fn connect(
        client: Arc<ClientConfig>,
        name: ServerName<'static>,
        stream: Stream,
        offers_http2: bool,
    ) -> io::Result<Self> {
        let position = Arc::new(Mutex::new(RecordPosition::default()));
        let tracked = Arc::clone(&position);
        let stream: Stream =
            Box::new(InspectReader::new(stream, move |bytes: &[u8]| tracked.lock().advance(bytes)));
        let protocols =
            if offers_http2 { vec![HTTP2.to_vec(), HTTP1.to_vec()] } else { Vec::new() };
        let stream = TlsConnector::from(client).with_alpn(protocols).connect(name, stream).await?;
        Ok(Self { stream, position })
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.stream.get_ref().1.alpn_protocol() == Some(HTTP2)
    }

    /// Replaces a write error with the alert that the server sent before it closed. HTTP/2 does not read after a failed
    /// write; HTTP/1 does, and needs what is left.
    fn explain(&mut self, error: io::Error, cx: &mut Context<'_>) -> io::Error {
        if self.is_http2()
            && let Poll::Ready(Err(alert)) =
                Pin::new(self).poll_read(cx, &mut ReadBuf::new(&mut [0]))
        {
            return alert;
        }
        error
    }
}

impl RecordPosition {
    fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_bytes_left.min(bytes.len());
            self.payload_bytes_left -= skipped;
            let Some((byte, rest)) = bytes[skipped..].split_first() else { return };
            self.header[self.header_bytes] = *byte;
            self.header_bytes = (self.header_bytes + 1) % self.header.len();
            if self.header_bytes == 0 {
                self.payload_bytes_left =
                    u16::from_be_bytes([self.header[3], self.header[4]]).into();
            }
            bytes = rest;
        }
    }

    const fn is_between_records(&self) -> bool {
        self.header_bytes == 0 && self.payload_bytes_left == 0
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let Poll::Ready(Err(error)) = polled else { return polled };
        Poll::Ready(match error.kind() {
            io::ErrorKind::UnexpectedEof if self.position.lock().is_between_records() => Ok(()),
            kind @ io::ErrorKind::UnexpectedEof => Err(io::Error::new(kind, "unexpected EOF")),
            // In TLS 1.3, the rejection of a client certificate arrives here. The layers above keep only the text.
            kind if error.get_ref().is_some_and(|inner| inner.is::<Error>()) => {
                Err(io::Error::new(kind, tls_text(&error, CA_SETTING)))
            }
            _ => Err(error),
        })
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map_err(|error| self.explain(error, cx))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream)
            .poll_write_vectored(cx, slices)
            .map_err(|error| self.explain(error, cx))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx).map_err(|error| self.explain(error, cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
