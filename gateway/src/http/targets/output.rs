//! A JSON list that is sent while it is written.

use std::convert::Infallible;
use std::future::ready;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use serde::Serialize;
use tokio::sync::mpsc;

/// The `data` of a successful response.
pub(super) struct JsonOutput {
    buffer: Vec<u8>,
    /// Whether the open list has an item.
    needs_comma: bool,
    chunks: mpsc::Sender<Bytes>,
}

impl JsonOutput {
    /// A response whose body `write` produces. That runs only while the client reads, and ends when it disconnects.
    pub(super) fn respond<F: Future<Output = ()> + Send + 'static>(
        write: impl FnOnce(Self) -> F,
    ) -> Response {
        let (chunks, mut written) = mpsc::channel(1);
        let buffer = br#"{"status":"success","data":"#.to_vec();
        let writing = write(Self { buffer, needs_comma: false, chunks }).boxed().into_stream();
        let written = stream::poll_fn(move |context| written.poll_recv(context));
        let body = stream::select(written, writing.filter_map(|()| ready(None::<Bytes>)));
        let body = Body::from_stream(body.map(Ok::<_, Infallible>));
        ([(header::CONTENT_TYPE, "application/json")], body).into_response()
    }

    /// Adds JSON syntax, such as the start or the end of a list.
    pub(super) fn syntax(&mut self, text: &str) {
        self.buffer.extend_from_slice(text.as_bytes());
        self.needs_comma = false;
    }

    /// Adds a value, or the next item of a list.
    pub(super) fn value(&mut self, value: &impl Serialize) {
        if std::mem::replace(&mut self.needs_comma, true) {
            self.buffer.push(b',');
        }
        serde_json::to_writer(&mut self.buffer, value).expect("texts and numbers are always JSON");
    }

    /// Sends what was added, and waits until the client wants more. A slow client must not make a call to a gateway time out.
    pub(super) async fn flush(&mut self) {
        if !self.buffer.is_empty() {
            self.chunks.send(std::mem::take(&mut self.buffer).into()).await.ok();
            self.chunks.reserve().await.ok();
        }
        tokio::task::yield_now().await;
    }

    /// Ends the response. Warnings come last, since a gateway can fail at any page.
    pub(super) async fn end(mut self, warnings: Vec<String>) {
        if !warnings.is_empty() {
            self.syntax(r#","warnings":"#);
            self.value(&warnings);
        }
        self.syntax("}");
        self.flush().await;
    }
}
