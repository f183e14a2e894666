//! A connection before its first request: encrypted if the server does that, with the names that its client has proved.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::http::Extensions;
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::either::Either;
use tracing::warn;

use super::authentication::Authenticator;
use super::timed::Timed;
use super::tls::{ClientCertificate, Greeted, MaybeEncrypted, Protocol};
use super::{Shared, TAKING_TIMEOUT};
use crate::listener::ConnectionSlot;

/// A connection after the TLS handshake, if there is one.
pub(super) struct OpenConnection<S> {
    pub(super) stream: MaybeEncrypted<Timed<S>>,
    pub(super) peer: Peer,
    /// The first bytes of an HTTP/1 client that does not use TLS although the server does.
    pub(super) plaintext: Option<Bytes>,
}

/// The client of a connection.
pub(super) struct Peer {
    address: Option<SocketAddr>,
    certificate: Option<ClientCertificate>,
}

impl Peer {
    /// Closes the connection when the client's certificate expires.
    pub(super) fn limit_lifetime(&self, slot: &ConnectionSlot) {
        if let Some(certificate) = &self.certificate {
            slot.expire_after(certificate.remaining);
        }
    }

    /// Makes the client known to authentication and routes.
    pub(super) fn add_to(&self, extensions: &mut Extensions) {
        if let Some(address) = self.address {
            extensions.insert(ConnectInfo(address));
        }
        if let Some(certificate) = &self.certificate {
            extensions.insert(certificate.clone());
        }
    }
}

/// Performs the TLS handshake on an accepted connection, if the server uses TLS.
pub(super) async fn open<S: AsyncRead + AsyncWrite + Unpin>(
    shared: Arc<Shared>,
    stream: S,
    address: Option<SocketAddr>,
    protocol: Protocol,
) -> io::Result<OpenConnection<S>> {
    let stream = Timed::new(stream, TAKING_TIMEOUT);
    let open = |stream, certificate, plaintext| {
        Ok(OpenConnection { stream, peer: Peer { address, certificate }, plaintext })
    };
    let authenticator = shared.authenticator.as_ref();
    let tls = authenticator.and_then(|authenticator| authenticator.rules().tls.clone());
    let (Some(authenticator), Some(tls)) = (authenticator, tls) else {
        return open(Either::Left(stream), None, None);
    };
    // Boxed, because the state of a handshake is large and short-lived.
    let error = match (Box::pin(tls.greet(stream, protocol)).await, protocol) {
        (Ok(Greeted::Encrypted { stream, certificate }), _) => {
            return open(Either::Right(stream), certificate, None);
        }
        (Ok(Greeted::Plain { stream, first }), Protocol::Http1) => {
            return open(Either::Left(stream), None, Some(first));
        }
        (Ok(Greeted::Plain { .. }), Protocol::Http2) => {
            io::Error::new(ErrorKind::InvalidData, "the gRPC client does not use TLS; enable it")
        }
        (Err(error), _) => error,
    };
    report(&shared, authenticator, address, &error);
    Err(error)
}

/// Counts and logs a failed handshake, unless the client closed the connection, as a port check does.
fn report(
    shared: &Shared,
    authenticator: &Authenticator,
    caller: Option<SocketAddr>,
    error: &io::Error,
) {
    if !matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut) {
        return;
    }
    shared.metrics.failed_handshakes.inc();
    if authenticator.is_noted(caller) {
        let from = caller.map(|caller| caller.to_string()).unwrap_or_default();
        let error = x509::error_text(error, x509::TlsPeer::Client, "client_ca_file")
            .unwrap_or_else(|| error.to_string());
        warn!(from, %error, "TLS handshake failed for a client connection");
    }
}
