//! Notifications to services on this machine: what arrives there, and what becomes of services that refuse, fail or hang.

mod mail;
mod responses;
mod services;
mod smtp_dialects;

use std::net::SocketAddr;

use ::http::header::{CONTENT_TYPE, USER_AGENT};
use ::http::{HeaderMap, StatusCode};
use alerting::config::global::Global;
use alerting::default_templates;
use alerting::notification::NotificationReason;
use alerting::posted_alert::PostedAlert;
use axum::Router;
use axum::response::{IntoResponse, Response};
use model::Labels;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::Notify;

use super::*;

/// A service that writes down what it gets.
struct Sink {
    address: SocketAddr,
    seen: Arc<Mutex<Vec<Seen>>>,
    context: Context,
}

/// A request to it.
#[derive(Clone)]
struct Seen {
    path: String,
    headers: HeaderMap,
    /// A text unless it is JSON.
    body: Value,
}

impl Sink {
    /// `answer` gets the number of each request, from 0.
    async fn start<F, A>(answer: F) -> Self
    where
        F: Fn(usize) -> A + Clone + Send + Sync + 'static,
        A: Future<Output = Response> + Send,
    {
        let (context, seen) = (Context::system(), Arc::new(Mutex::new(Vec::new())));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::clone(&seen);
        let routes =
            Router::new().fallback(move |uri: ::http::Uri, headers: HeaderMap, body: String| {
                let (requests, answer) = (Arc::clone(&requests), answer.clone());
                async move {
                    let path = uri.to_string();
                    let body = serde_json::from_str(&body).unwrap_or(Value::String(body));
                    let number = {
                        let mut requests = requests.lock();
                        requests.push(Seen { path, headers, body });
                        requests.len() - 1
                    };
                    answer(number).await
                }
            });
        context.tasks.spawn("sink", async move { axum::serve(listener, routes).await.unwrap() });
        Self { address, seen, context }
    }

    /// One that answers its requests with these, and all others with the last.
    async fn answering(answers: &'static [(u16, &'static str, &'static str)]) -> Self {
        Self::start(move |number| async move {
            let (status, kind, body) = answers[number.min(answers.len() - 1)];
            (StatusCode::from_u16(status).unwrap(), [(CONTENT_TYPE, kind)], body).into_response()
        })
        .await
    }

    fn seen(&self) -> Vec<Seen> {
        self.seen.lock().clone()
    }

    /// Sends a notification to an integration, in whose settings `SINK` stands for this.
    async fn notify(&self, settings: &str) -> Result<BTreeMap<String, String>, SendError> {
        self.sender(settings, ConfigSource::File).unwrap().notify(&BTreeMap::new()).await
    }

    fn sender(&self, settings: &str, source: ConfigSource) -> Result<Sender, String> {
        sender(&settings.replace("SINK", &format!("http://{}", self.address)), source)
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.context.tasks.stop();
    }
}

impl Sender {
    async fn notify(
        &self,
        kept: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, SendError> {
        self.send(0, &notification(), kept, Instant::now() + Duration::from_secs(20)).await
    }
}

fn sender(settings: &str, source: ConfigSource) -> Result<Sender, String> {
    let mut receiver: Receiver =
        config::yaml::read(&format!("{{name: team, {settings}}}")).unwrap();
    receiver.complete(&Global::default()).unwrap();
    let settings = SenderSettings {
        receivers: vec![receiver],
        templates: default_templates::define(),
        external_url: "http://varve.example".to_owned(),
        source,
    };
    Sender::new(settings, &Context::system(), Arc::default())
}

fn notification() -> Notification {
    let alert = PostedAlert {
        labels: Labels::from_pairs([("alertname", "Full"), ("disk", "a")]),
        annotations: BTreeMap::from([("summary".to_owned(), "Disk é is full".to_owned())]).into(),
        starts_at_ms: 1_767_323_045_678,
        ends_at_ms: None,
        updated_at_ms: 1_767_323_045_678,
        generator_url: "http://varve.example/graph".to_owned(),
    };
    Notification {
        receiver: "team".to_owned(),
        group_key: "{}:{alertname=\"Full\"}".to_owned(),
        group_labels: Labels::from_pairs([("alertname", "Full")]),
        route_labels: Labels::default(),
        alerts: vec![alert],
        reason: NotificationReason::First,
        at_ms: 1_767_323_100_000,
        number: 3,
    }
}

#[tokio::test]
async fn a_webhook_gets_one_request_with_all_that_is_known() {
    let sink = Sink::answering(&[(200, "text/plain", "")]).await;
    assert_eq!(sink.notify("webhook_configs: [{url: 'SINK/hook?a=1'}]").await, Ok(BTreeMap::new()));
    let [request] = &sink.seen()[..] else { panic!("one request is enough") };
    assert_eq!(request.path, "/hook?a=1");
    assert_eq!(request.headers[CONTENT_TYPE], "application/json");
    assert!(request.headers[USER_AGENT].to_str().unwrap().starts_with("Varve/"));
    assert_eq!(request.headers["idempotency-key"].len(), 64);
    assert_eq!(request.body["status"], "firing");
    assert_eq!(request.body["alerts"][0]["startsAt"], "2026-01-02T03:04:05.678Z");
}

#[tokio::test]
async fn a_retryable_failure_is_retried_with_the_same_key() {
    for (settings, answer) in [
        ("webhook_configs: [{url: 'SINK'}]", (500, "text/plain", "")),
        ("pagerduty_configs: [{routing_key: a, url: 'SINK'}]", (429, "text/plain", "")),
        ("telegram_configs: [{bot_token: a, chat_id: 1, api_url: 'SINK'}]", (400, "", "{}")),
    ] {
        let answers = Box::leak(Box::new([answer, (200, "application/json", "{\"ok\": true}")]));
        let sink = Sink::answering(answers).await;
        assert_eq!(sink.notify(settings).await, Ok(BTreeMap::new()), "{settings}");
        let [first, second] = &sink.seen()[..] else { panic!("{settings}: two attempts") };
        assert_eq!(first.body, second.body, "{settings}");
        let key = "idempotency-key";
        assert_eq!(first.headers.get(key), second.headers.get(key), "{settings}");
    }
}

#[tokio::test]
async fn what_a_service_refuses_is_not_tried_again() {
    let slack = "slack_configs: [{channel: '#a', api_url: 'SINK'}]";
    for (settings, answer, reason, text) in [
        (
            "webhook_configs: [{url: 'SINK'}]",
            (400, "text/plain", "no\n"),
            FailureReason::Client,
            "team/webhook[0]: not delivered after 1 attempts: unexpected status code 400: no",
        ),
        (
            "webhook_configs: [{url: 'SINK'}]",
            (401, "text/plain", ""),
            FailureReason::Auth,
            "team/webhook[0]: not delivered after 1 attempts: unexpected status code 401",
        ),
        (
            slack,
            (200, "application/json; charset=utf-8", r#"{"ok": false, "error": "no_channel"}"#),
            FailureReason::Client,
            "team/slack[0]: not delivered after 1 attempts: error response from Slack: no_channel",
        ),
        (
            slack,
            (200, "text/plain", "no_service"),
            FailureReason::Client,
            "team/slack[0]: not delivered after 1 attempts: received an error response from Slack: \
             no_service",
        ),
    ] {
        let sink = Sink::answering(Box::leak(Box::new([answer]))).await;
        let error = sink.notify(settings).await.unwrap_err();
        assert_eq!((error.to_string().as_str(), error.reason), (text, reason));
        assert_eq!(sink.seen().len(), 1, "{settings}");
    }
}

#[tokio::test]
async fn an_attempt_that_hangs_costs_only_itself() {
    let is_second_there = Arc::new(Notify::new());
    let sink = Sink::start(move |number| {
        let is_second_there = Arc::clone(&is_second_there);
        async move {
            match number {
                0 => is_second_there.notified().await,
                _ => is_second_there.notify_one(),
            }
            StatusCode::OK.into_response()
        }
    })
    .await;
    let delivered = sink.notify("webhook_configs: [{url: 'SINK', timeout: 300ms}]").await;
    assert_eq!(delivered, Ok(BTreeMap::new()));
    let seen = sink.seen();
    assert!(seen.len() >= 2, "the first answer came too late");
    let keys = seen.iter().map(|request| &request.headers["idempotency-key"]);
    assert!(keys.clone().all(|key| Some(key) == keys.clone().next()), "all are the same message");
}

#[tokio::test]
async fn a_notification_that_is_late_is_given_up() {
    let sink = Sink::start(|_| std::future::pending::<Response>()).await;
    let sender = sink.sender("webhook_configs: [{url: 'SINK'}]", ConfigSource::File).unwrap();
    let deadline = Instant::now() + Duration::from_millis(50);
    let error = sender.send(0, &notification(), &BTreeMap::new(), deadline).await.unwrap_err();
    assert_eq!(error.reason, FailureReason::DeadlineExceeded);
    assert!(error.to_string().contains("no response within"), "{error}");
}

#[tokio::test]
async fn slack_changes_the_message_that_a_group_has() {
    const TOLD: &str = r#"{"ok": true, "channel": "C1", "ts": "1.2"}"#;
    const GONE: &str = r#"{"ok": false, "error": "message_not_found"}"#;
    const JSON: &str = "application/json";
    let sink = Sink::answering(&[
        (200, JSON, TOLD),
        (200, JSON, TOLD),
        (200, JSON, GONE),
        (200, JSON, TOLD),
    ]);
    let sink = sink.await;
    let settings = "slack_configs: [{channel: '#a', api_url: 'SINK/api/chat.postMessage', update_message: true}]";
    let sender = sink.sender(settings, ConfigSource::File).unwrap();
    let kept = sender.notify(&BTreeMap::new()).await.unwrap();
    assert_eq!(sender.notify(&kept).await, Ok(kept.clone()), "changed");
    assert_eq!(sender.notify(&kept).await, Ok(kept.clone()), "gone, and written anew");
    let seen = sink.seen();
    let told =
        seen.iter().map(|request| (&*request.path, &request.body["channel"], &request.body["ts"]));
    let (posted, changed) = ("/api/chat.postMessage", "/api/chat.update");
    let (channel, ts) = (&Value::from("C1"), &Value::from("1.2"));
    let new = (posted, &Value::from("#a"), &Value::Null);
    assert!(told.eq([new, (changed, channel, ts), (changed, channel, ts), new]));
}

#[tokio::test]
async fn a_configuration_from_outside_reaches_nothing_inside() {
    let sink = Sink::answering(&[(200, "text/plain", "")]).await;
    let sender = sink.sender("webhook_configs: [{url: 'SINK'}]", ConfigSource::Http).unwrap();
    let deadline = Instant::now() + Duration::from_millis(100);
    let error = sender.send(0, &notification(), &BTreeMap::new(), deadline).await.unwrap_err();
    assert!(error.to_string().contains("may reach public addresses only"), "{error}");
    assert!(!error.to_string().contains("http://"), "{error}");
    assert_eq!(sink.seen().len(), 0);
    for settings in [
        "webhook_configs: [{url_file: /a}]",
        "webhook_configs: [{url: 'http://a', http_config: {authorization: {credentials_file: /a}}}]",
        "webhook_configs: [{url: 'http://a', http_config: {http_headers: {A: {files: [/a]}}}}]",
        "webhook_configs: [{url: 'http://a', http_config: {tls_config: {ca_file: /a}}}]",
        "email_configs: [{to: a@b, from: a@b, smarthost: 'a:25', tls_config: {ca_file: /a}}]",
    ] {
        let kind = settings.split('_').next().unwrap();
        assert_eq!(
            sender_error(settings),
            format!(
                "receiver \"team\": {kind}[0]: /a: a configuration uploaded over HTTP must not reference files"
            )
        );
    }
}

fn sender_error(settings: &str) -> String {
    sender(settings, ConfigSource::Http).unwrap_err()
}

#[tokio::test]
async fn secrets_are_read_when_they_are_needed() {
    let sink = Sink::answering(&[(200, "text/plain", "")]).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("url");
    let sender = sender(
        &format!("webhook_configs: [{{url_file: '{}'}}]", path.display()),
        ConfigSource::File,
    );
    let sender = sender.unwrap();
    let deadline = Instant::now() + Duration::from_millis(100);
    let error = sender.send(0, &notification(), &BTreeMap::new(), deadline).await.unwrap_err();
    assert!(error.to_string().contains("cannot read"), "{error}");
    std::fs::write(&path, "\n").unwrap();
    let deadline = Instant::now() + Duration::from_millis(100);
    let error = sender.send(0, &notification(), &BTreeMap::new(), deadline).await.unwrap_err();
    assert!(error.to_string().contains("url is empty; it must contain a URL"), "{error}");
    std::fs::write(&path, format!("http://{}/late\n", sink.address)).unwrap();
    sender.notify(&BTreeMap::new()).await.unwrap();
    assert_eq!(sink.seen()[0].path, "/late");
}
