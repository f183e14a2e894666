//! Why requests fail, in the words of Go's `net/http`: people search for these, and alerts match them.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;

use config::values::cover_password;
use http::{Method, StatusCode};

/// What is said when the time is up.
pub(super) const DEADLINE_EXCEEDED: &str = "context deadline exceeded";

/// Why a request has failed, in Go's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ClientError {
    text: String,
    is_unanswered: bool,
}

/// The two ends of a TCP connection: ours, and the server's.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends(pub(super) SocketAddr, pub(super) SocketAddr);

/// Why a request got no response, which decides whether it is retried.
#[derive(Debug, thiserror::Error)]
pub enum SendFailure {
    /// It was not sent, and cannot be with these settings, for example because the server's certificate is not trusted.
    #[error("{0}")]
    Invalid(String),
    /// The server has certainly not processed it.
    #[error("{0}")]
    Unprocessed(String),
    /// The connection ended; the server may have processed it.
    #[error("{0}")]
    Disconnected(String),
    /// The server may have processed it, but its response is unusable.
    #[error("{0}")]
    Final(String),
}

impl From<SendFailure> for String {
    fn from(failure: SendFailure) -> Self {
        failure.to_string()
    }
}

impl ClientError {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_unanswered: false }
    }

    /// Records how far the request got before this `failure`.
    pub(super) fn caused_by(self, failure: &SendFailure) -> Self {
        let is_unanswered = matches!(failure, SendFailure::Disconnected(_) | SendFailure::Final(_));
        Self { is_unanswered, ..self }
    }

    /// Whether the server accepted the connection, and then closed it or sent invalid response headers.
    #[must_use]
    pub const fn is_unanswered(&self) -> bool {
        self.is_unanswered
    }

    /// Whether TLS failed for a request. `h2` keeps only the kind and text of an I/O error, so this matches the prefix that all
    /// TLS errors have, as in Go.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.text.contains(": tls: ")
    }

    /// `Get "http://…": why`.
    pub(super) fn of_request(method: &Method, url: &str, why: impl Display) -> Self {
        let (first, rest) = method.as_str().split_at(1);
        let url = cover_password(url, "***");
        Self::new(format!("{first}{} {url:?}: {why}", rest.to_ascii_lowercase()))
    }
}

/// What the system says: `connection refused`.
pub(super) fn system_text(error: &io::Error) -> String {
    let text = error.to_string();
    let Some((text, number)) = text.split_once(" (os error") else { return text };
    // The error for a missing file may end with a hint.
    let hint = number.split_once(')').unwrap_or_default().1;
    let (first, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
    first.to_lowercase() + rest + hint
}

/// The words after a status: the server's own, or the usual ones.
pub(super) fn reason(status: StatusCode, own: Option<&str>) -> &str {
    own.or_else(|| status.canonical_reason()).unwrap_or_default()
}

/// Why reading from a connection failed.
pub(super) fn io_text(error: &io::Error, ends: Option<Ends>) -> String {
    if error.raw_os_error().is_none() {
        return error.to_string();
    }
    let ends = ends.map(|Ends(own, server)| format!(" {own}->{server}")).unwrap_or_default();
    format!("read tcp{ends}: read: {}", system_text(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_request_and_no_password() {
        for (url, shown) in [
            ("http://a:1/metrics", "http://a:1/metrics"),
            ("http://me@a/", "http://me@a/"),
            ("http://me:secret@a/x@y", "http://me:***@a/x@y"),
            ("http://me:se@cret@a?q", "http://me:***@a?q"),
            ("/loop", "/loop"),
        ] {
            let error = ClientError::of_request(&Method::POST, url, "EOF");
            assert_eq!(error.to_string(), format!("Post {shown:?}: EOF"));
        }
    }

    #[test]
    fn the_system_speaks_as_in_go() {
        for (code, text) in [(111, "connection refused"), (113, "no route to host")] {
            assert_eq!(system_text(&io::Error::from_raw_os_error(code)), text);
        }
        assert_eq!(system_text(&io::Error::other("Odd")), "Odd");
        assert_eq!(system_text(&io::Error::other("Gone (os error 2); why")), "gone; why");
    }
}
