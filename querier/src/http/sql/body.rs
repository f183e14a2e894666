//! The body of a result. A result that has failed never looks complete.
//!
//! The first bytes are buffered, so most errors still get a status. A later error ends the body with a marker that is
//! invalid in every format, and then aborts the response. The marker is needed because pipes and HTTP/1.0, which many
//! proxies use, do not pass an abort on.

use std::time::Duration;

use axum::body::Body;
use axum::http::Version;
use bytes::Bytes;
use chassis::status::error_marker;
use futures::stream::{self, StreamExt};
use model::Failure;
use sql::SqlFormat;
use tokio::sync::oneshot;

use super::Pieces;

/// The status is sent when the result has ended, or has reached this size.
const BUFFERED_BYTES: usize = 1 << 20;

/// Announces an Arrow message of a mebibyte, which is longer than any marker.
const ARROW_MESSAGE_START: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0x10, 0];

/// How long an abort waits for the marker to be sent.
const MARKER_TIMEOUT: Duration = Duration::from_secs(2);

enum Progress {
    /// The last byte of a piece waits for the next piece. Arrow readers accept a stream that ends between two messages,
    /// which is where it would otherwise end if this process dies.
    Sending {
        pieces: Pieces,
        last_byte: Option<u8>,
    },
    Aborting {
        failure: Failure,
        sent: oneshot::Receiver<()>,
    },
    Ended,
}

/// Bytes that signal when the server has released them. An earlier abort would discard them.
struct Tracked {
    bytes: Vec<u8>,
    _sent: oneshot::Sender<()>,
}

pub(super) async fn start(
    mut pieces: Pieces,
    format: SqlFormat,
    version: Version,
) -> Result<Body, Failure> {
    let mut first = Vec::new();
    while first.len() < BUFFERED_BYTES {
        let Some(piece) = pieces.next().await else { return Ok(Body::from(first)) };
        first.extend(piece?);
    }
    let progress = Progress::Sending { pieces, last_byte: first.pop() };
    let rest = stream::try_unfold(progress, move |progress| progress.advance(format, version));
    Ok(Body::from_stream(stream::iter([Ok(Bytes::from(first))]).chain(rest).fuse()))
}

impl Progress {
    async fn advance(
        self,
        format: SqlFormat,
        version: Version,
    ) -> Result<Option<(Bytes, Self)>, Failure> {
        let (mut pieces, mut bytes) = match self {
            Self::Sending { pieces, last_byte } => (pieces, Vec::from_iter(last_byte)),
            Self::Aborting { failure, sent } => {
                let _ = tokio::time::timeout(MARKER_TIMEOUT, sent).await;
                // Compression and TLS flush their buffers when the body is pending.
                tokio::task::yield_now().await;
                return Err(failure);
            }
            Self::Ended => return Ok(None),
        };
        // Pieces may be empty.
        while bytes.len() < 2 {
            match pieces.next().await {
                Some(Ok(piece)) => bytes.extend(piece),
                Some(Err(failure)) => return Ok(Some(Self::fail(bytes, failure, format, version))),
                None => return Ok(Some((bytes.into(), Self::Ended))),
            }
        }
        let last_byte = bytes.pop();
        Ok(Some((bytes.into(), Self::Sending { pieces, last_byte })))
    }

    fn fail(
        mut bytes: Vec<u8>,
        failure: Failure,
        format: SqlFormat,
        version: Version,
    ) -> (Bytes, Self) {
        if format == SqlFormat::Arrow {
            bytes.extend(ARROW_MESSAGE_START);
        } else if format == SqlFormat::Csv {
            // pyarrow only checks the number of fields, which cannot be right in both this line and the marker.
            bytes.extend_from_slice(b"INCOMPLETE,RESULT");
        }
        bytes.extend(error_marker(&failure).into_bytes());
        // In HTTP/1.0, an abort looks like the regular end, which also flushes all buffers.
        if version < Version::HTTP_11 {
            return (bytes.into(), Self::Ended);
        }
        let (sender, sent) = oneshot::channel();
        (Bytes::from_owner(Tracked { bytes, _sent: sender }), Self::Aborting { failure, sent })
    }
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
