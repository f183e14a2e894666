//! A connection before its first request: encrypted if the server does that, with the names that its client has proved.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::either::Either;
use tracing::warn;

use super::Shared;
use super::authentication::Authenticator;
use super::requests::{IdleLimits, Requests};
use super::timed::Timed;
use super::tls::{ClientCertificate, Greeted, MaybeEncrypted, Protocol};

/// A connection on which requests can come.
pub(super) struct OpenConnection<S> {
    pub(super) requests: Requests<MaybeEncrypted<Timed<S>>>,
    pub(super) caller: Option<SocketAddr>,
    pub(super) certificate: Option<ClientCertificate>,
}

/// Makes ready what has come in through a socket.
pub(super) async fn open<S>(
    shared: Arc<Shared>,
    stream: Timed<S>,
    caller: Option<SocketAddr>,
    idle: IdleLimits,
) -> io::Result<OpenConnection<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let open = |requests, certificate| OpenConnection { requests, caller, certificate };
    let authenticator = shared.authenticator.as_ref();
    let tls = authenticator.and_then(|authenticator| authenticator.rules().tls.clone());
    let (Some(authenticator), Some(tls)) = (authenticator, tls) else {
        return Ok(open(Requests::new(Either::Left(stream), idle), None));
    };
    // What a handshake keeps is large, and over when requests come.
    match Box::pin(tls.greet(stream, Protocol::Http1)).await {
        Ok(Greeted::Encrypted { stream, certificate }) => {
            let requests = Requests::new(Either::Right(stream), idle);
            Ok(open(requests, certificate))
        }
        Ok(Greeted::Plain { stream, first }) => {
            Ok(open(Requests::misplaced(Either::Left(stream), idle, &first), None))
        }
        Err(error) => {
            report(&shared, authenticator, caller, &error);
            Err(error)
        }
    }
}

/// Counts and logs that a client could not connect. Who only looks whether somebody listens hangs up by himself.
pub(super) fn report(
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
