//! A remote storage on loopback that answers as it is told, and shows what it gets.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use chassis::Context;
use model::Labels;
use parking_lot::Mutex;
use prost::Message;
use proto::remote_write::WriteRequest;
use proto::remote_write_v2::Request;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// Requests that nobody has looked at yet.
const REQUESTS_MAX: usize = 1_000;

/// What it does with a request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Answer {
    /// A status, with a text that says why.
    Status(u16, &'static str),
    /// 204, without a word of what is stored.
    Silent,
    /// None at all.
    Never,
}

/// What it has got.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) headers: HeaderMap,
    pub(super) message: Vec<u8>,
}

pub(super) struct Receiver {
    pub(super) url: String,
    requests: mpsc::Receiver<Received>,
}

#[derive(Debug, Clone)]
struct Server {
    answers: Arc<Mutex<VecDeque<Answer>>>,
    requests: mpsc::Sender<Received>,
}

impl Receiver {
    /// Answers the first requests as told, and takes all others.
    pub(super) async fn start(answers: &[Answer], context: &Context) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/write", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let answers = Arc::new(Mutex::new(answers.iter().copied().collect()));
        let app = Router::new().fallback(answer).with_state(Server { answers, requests: sender });
        context.tasks.spawn("receiver", async move { axum::serve(listener, app).await.unwrap() });
        Self { url, requests }
    }

    pub(super) async fn next(&mut self) -> Received {
        self.requests.recv().await.unwrap()
    }

    /// What has come and nobody has looked at.
    pub(super) fn rest(&mut self) -> Vec<Received> {
        std::iter::from_fn(|| self.requests.try_recv().ok()).collect()
    }
}

async fn answer(
    State(server): State<Server>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, HeaderMap, &'static str) {
    let message = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    server.requests.send(Received { headers, message }).await.unwrap();
    let answer = server.answers.lock().pop_front();
    let written = HeaderName::from_static("x-prometheus-remote-write-samples-written");
    let written = HeaderMap::from_iter([(written, HeaderValue::from_static("1"))]);
    match answer {
        None => (StatusCode::NO_CONTENT, written, ""),
        Some(Answer::Silent) => (StatusCode::NO_CONTENT, HeaderMap::new(), ""),
        Some(Answer::Status(status, text)) => {
            (StatusCode::from_u16(status).unwrap(), HeaderMap::new(), text)
        }
        Some(Answer::Never) => std::future::pending().await,
    }
}

impl Received {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(super) fn v1(&self) -> WriteRequest {
        WriteRequest::decode(&*self.message).unwrap()
    }

    pub(super) fn v2(&self) -> Request {
        Request::decode(&*self.message).unwrap()
    }

    /// Each sample of a 1.0 request with its labels: `{a="b"} 1 @5`.
    pub(super) fn samples(&self) -> Vec<String> {
        let series = self.v1().timeseries.into_iter();
        let lines = series.flat_map(|series| {
            let labels = Labels::from_pairs(series.labels.iter().map(|it| (&it.name, &it.value)));
            let samples = series.samples.into_iter();
            samples.map(move |sample| format!("{labels} {} @{}", sample.value, sample.timestamp))
        });
        lines.collect()
    }
}
