//! Why a request to a source failed. The caller adds the source's name, and decides whether the query fails.

use std::time::Duration;

use client::ClientError;
use model::{Failure, FailureKind};
use promql::op::OpError;
use remote_read::ReadResponseError;

/// The longest text of a source that is passed on to users and logs.
pub(crate) const MESSAGE_CHARS_MAX: usize = 512;

/// A failed request to a source.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// There is no response, or only a part of one.
    #[error("{0}")]
    Unavailable(String),
    /// The response was not complete in time.
    #[error("no complete response within the timeout of {0:?}")]
    Timeout(Duration),
    /// The HTTP status is not 2xx.
    #[error("HTTP status {status}: {message}")]
    Status {
        /// The status code.
        status: u16,
        /// The server's explanation.
        message: String,
    },
    /// The gRPC status says that the server has failed.
    #[error("gRPC status {code:?}: {message}")]
    Grpc {
        /// The status code.
        code: tonic::Code,
        /// The server's explanation.
        message: String,
    },
    /// The server works, but cannot serve this request.
    #[error("{0}")]
    Rejected(String),
    /// The response violates the protocol.
    #[error("invalid response: {0}")]
    Invalid(String),
    /// The query cannot be evaluated, exceeded one of its own limits, or was canceled.
    #[error("{0}")]
    Query(Failure),
}

impl SourceError {
    /// An invalid response. `why` may quote it, so it is shortened.
    pub fn invalid(why: impl ToString) -> Self {
        Self::Invalid(excerpt(&why.to_string()))
    }

    /// Whether the source is the cause, so that another endpoint or a partial response can help.
    #[must_use]
    pub const fn is_source_fault(&self) -> bool {
        !matches!(self, Self::Query(_))
    }

    /// The failure of a query that needs `source`.
    #[must_use]
    pub fn into_failure(self, source: &str) -> Failure {
        match self {
            Self::Query(failure) => failure,
            error => Failure::new(
                FailureKind::Unavailable,
                "err-varve-source-failed",
                format!("source \"{source}\" failed: {error}"),
            ),
        }
    }
}

impl From<ClientError> for SourceError {
    fn from(error: ClientError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<OpError> for SourceError {
    fn from(error: OpError) -> Self {
        Self::Query(error.failure)
    }
}

impl From<ReadResponseError> for SourceError {
    fn from(error: ReadResponseError) -> Self {
        match error {
            ReadResponseError::Invalid(why) => Self::invalid(why),
            ReadResponseError::Server(_) => Self::Unavailable(excerpt(&error.to_string())),
            error => Self::invalid(error),
        }
    }
}

/// The beginning of an untrusted text, on one line.
pub(crate) fn excerpt(text: &str) -> String {
    let chars = text.trim().chars().take(MESSAGE_CHARS_MAX);
    chars.map(|char| if char.is_control() { ' ' } else { char }).collect()
}
