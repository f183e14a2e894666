//! The fuzz target for HTTP/1 responses.

use futures::future::poll_fn;
use http::Request;
use tokio::io::AsyncWriteExt as _;

use crate::http1::Connection;

/// Receives `bytes` as a response, whole and in pieces.
///
/// # Panics
/// If the results differ.
pub fn response(bytes: &[u8], piece_bytes: usize) {
    assert_eq!(body(bytes, piece_bytes), body(bytes, 1 << 16), "{}", bytes.escape_ascii());
}

/// The body of a response that arrives in pieces of this size.
pub(crate) fn body(response: &[u8], piece_bytes: usize) -> Result<Vec<u8>, String> {
    let (near, mut far) = tokio::io::duplex(piece_bytes);
    let served = async move { far.write_all(response).await };
    let received = async {
        let mut connection =
            Connection::new(Box::new(tokio::io::join(near, tokio::io::sink())), None, None);
        connection.send(&Request::default()).await?;
        let mut body = Vec::new();
        while let Some(piece) = poll_fn(|cx| connection.poll_body(cx)).await? {
            body.extend(piece);
        }
        Ok(body)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async { tokio::join!(served, received).1 })
}
