//! The rules for retries, on a paused clock.

use std::collections::VecDeque;

use object_store::client::HttpRequestBody;
use tokio::time::{advance, sleep};

use super::*;

/// The outcome of one attempt.
#[derive(Debug, Clone, Copy)]
enum Outcome {
    Response(u16, &'static str),
    /// An error after this many seconds.
    Error(HttpErrorKind, u64),
}

const OK: Outcome = Outcome::Response(200, "");
const BUSY: Outcome = Outcome::Response(503, "<Code>SlowDown</Code>");
const TIMEOUT: Outcome = Outcome::Error(HttpErrorKind::Timeout, 30);

/// The outcomes of the next attempts. The last one repeats.
#[derive(Debug)]
struct Script(Mutex<VecDeque<Outcome>>);

impl Script {
    fn take(&self) -> Outcome {
        let mut outcomes = self.0.lock();
        if outcomes.len() > 1 { outcomes.pop_front().unwrap() } else { outcomes[0] }
    }
}

#[async_trait]
impl HttpService for Script {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.take() {
            Outcome::Response(status, body) => {
                let body = HttpResponseBody::from(Bytes::from(body));
                Ok(http::Response::builder().status(status).body(body).unwrap())
            }
            Outcome::Error(kind, seconds) => {
                sleep(Duration::from_secs(seconds)).await;
                Err(HttpError::new(kind, io::Error::other("failed")))
            }
        }
    }
}

#[derive(Debug, Default)]
struct Bucket(Arc<Mutex<BucketFailures>>);

impl Bucket {
    /// The final status of an upload, and its duration, rounded down to five seconds because of the jitter.
    async fn put(&self, outcomes: &[Outcome]) -> (Option<u16>, u64) {
        let client = HttpClient::new(Script(Mutex::new(outcomes.to_vec().into())));
        let client = RetryingClient { client, failures: Arc::clone(&self.0) };
        let began = Instant::now();
        let request = http::Request::put("/a").body(HttpRequestBody::empty()).unwrap();
        let status = client.call(request).await.ok().map(|it| it.status().as_u16());
        (status, began.elapsed().as_secs() / 5 * 5)
    }
}

#[tokio::test(start_paused = true)]
async fn only_temporary_failures_are_retried() {
    for (failure, expected) in [
        (BUSY, (None, 30)),
        (Outcome::Response(429, ""), (None, 30)),
        (Outcome::Response(400, "<Code>RequestTimeout</Code>"), (None, 30)),
        (Outcome::Response(409, "<Code>OperationAborted</Code>"), (None, 30)),
        (Outcome::Response(200, "<Code>InternalError</Code>"), (None, 30)),
        (Outcome::Response(202, "HTTP/1.1 202 Accepted\r\nHTTP/1.1 503 Busy"), (None, 30)),
        (Outcome::Error(HttpErrorKind::Connect, 0), (None, 30)),
        (Outcome::Error(HttpErrorKind::Interrupted, 0), (None, 30)),
        (TIMEOUT, (None, 60)),
        (Outcome::Response(202, "HTTP/1.1 404 Not Found"), (Some(202), 0)),
        (Outcome::Response(400, "<Code>ExpiredToken</Code>"), (Some(400), 0)),
        (Outcome::Response(403, "<Code>InvalidAccessKeyId</Code>"), (Some(403), 0)),
        (Outcome::Response(409, "<Code>BlobAlreadyExists</Code>"), (Some(409), 0)),
        (Outcome::Response(501, "<Code>NotImplemented</Code>"), (None, 0)),
        (Outcome::Error(HttpErrorKind::Unknown, 0), (None, 0)),
    ] {
        assert_eq!(Bucket::default().put(&[failure]).await, expected, "{failure:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_attempt_does_not_use_up_the_retries() {
    let bucket = Bucket::default();
    assert_eq!(bucket.put(&[BUSY, TIMEOUT, OK]).await, (Some(200), 30));
    let cut = Outcome::Error(HttpErrorKind::Interrupted, 300);
    assert_eq!(bucket.put(&[cut, BUSY, OK]).await, (Some(200), 300));
}

#[tokio::test(start_paused = true)]
async fn brief_retries_do_not_shorten_those_of_others() {
    let bucket = Bucket::default();
    assert_eq!(with_brief_retries(bucket.put(&[TIMEOUT, OK])).await, (None, 30));
    assert_eq!(with_brief_retries(bucket.put(&[BUSY])).await, (None, 0));
    assert_eq!(bucket.put(&[BUSY]).await, (None, 30));
}

#[tokio::test(start_paused = true)]
async fn requests_fail_quickly_until_an_outage_ends_or_is_forgotten() {
    let bucket = Bucket::default();
    assert_eq!(bucket.put(&[BUSY]).await, (None, 30));
    assert_eq!(bucket.put(&[BUSY]).await, (None, 0));
    assert_eq!(bucket.put(&[OK]).await, (Some(200), 0));
    assert_eq!(bucket.put(&[BUSY]).await, (None, 30));
    advance(OUTAGE_MEMORY).await;
    assert_eq!(bucket.put(&[BUSY]).await, (None, 30));
}
