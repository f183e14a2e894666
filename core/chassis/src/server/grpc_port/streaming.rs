//! Sends a response that may stream. With HTTP/2, a client can stop reading one call while its connection stays healthy.
//! hyper then no longer polls the body, so a task reads it, and releases its memory after a timeout.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;

/// The time in which a client has to take the next part of a response. Thanos Query does not read while it waits for
/// another store, and its default timeout is 2 minutes.
const STALL_TIMEOUT: Duration = Duration::from_mins(3);

/// The body to send in place of `body`, and the task that fills it.
pub(super) fn forward(mut body: Body) -> (Body, impl Future<Output = ()> + Send) {
    let (sender, receiver) = mpsc::channel::<Result<Frame<Bytes>, axum::Error>>(1);
    let task = async move {
        loop {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                () = sender.closed() => None,
            };
            let Some(frame) = frame else { return };
            if sender.send_timeout(frame, STALL_TIMEOUT).await.is_err() {
                return;
            }
        }
    };
    let frames = futures::stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        let frame = receiver.recv().await.unwrap_or_else(|| Ok(interrupted()));
        let has_more = frame.as_ref().is_ok_and(Frame::is_data);
        Some((frame, has_more.then_some(receiver)))
    });
    (Body::new(StreamBody::new(frames)), task)
}

/// The status `UNAVAILABLE`, so that the client does not take a part for the whole response.
fn interrupted() -> Frame<Bytes> {
    let text = "the response is incomplete: the client stopped reading it, or the node is stopping; please retry";
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("14"));
    trailers.insert("grpc-message", HeaderValue::from_static(text));
    Frame::trailers(trailers)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    /// Three frames of one byte, and the status `OK`.
    fn response() -> Body {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        let data = ["a", "b", "c"].map(|it| Frame::data(Bytes::from(it)));
        let frames = data.into_iter().chain([Frame::trailers(trailers)]).map(Ok::<_, Infallible>);
        Body::new(StreamBody::new(futures::stream::iter(frames)))
    }

    async fn received(body: Body) -> (HeaderValue, Bytes) {
        let all = body.collect().await.unwrap();
        let status = all.trailers().unwrap()["grpc-status"].clone();
        (status, all.to_bytes())
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_complete_unless_its_client_stops_reading() {
        let (body, task) = forward(response());
        let (whole, ()) = tokio::join!(received(body), task);
        assert_eq!(whole, (HeaderValue::from_static("0"), Bytes::from("abc")));

        let (body, task) = forward(response());
        task.await;
        assert_eq!(received(body).await, (HeaderValue::from_static("14"), Bytes::from("a")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_canceled_call_ends_its_task() {
        let endless = futures::stream::pending::<Result<Bytes, Infallible>>();
        let (body, task) = forward(Body::from_stream(endless));
        drop(body);
        assert!(tokio::time::timeout(Duration::from_secs(1), task).await.is_ok());
    }
}
