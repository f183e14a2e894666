//! A cloud API on loopback, and the handling of tokens and retries.

use std::collections::{BTreeMap, HashMap};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Method, Uri};
use serde_json::{Value, json};
use url::form_urlencoded;

use super::*;
use crate::group::TargetGroup;
use crate::provider::tests::{environment, serve};

/// A request: `method`, `path`, `body`, and each header, query parameter and form field.
pub(crate) type Fields = BTreeMap<String, String>;

pub(crate) struct FakeCloud {
    pub(crate) url: String,
    requests: Arc<parking_lot::Mutex<Vec<Fields>>>,
}

impl FakeCloud {
    /// Responds with a token on every path that ends in `token`, and otherwise with the result of `respond`.
    pub(crate) async fn start(
        respond: impl Fn(&Fields) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        let requests = Arc::<parking_lot::Mutex<Vec<Fields>>>::default();
        let (log, respond) = (Arc::clone(&requests), Arc::new(respond));
        let handler = move |method: Method, uri: Uri, headers: HeaderMap, body: String| async move {
            let form = format!("{}&{body}", uri.query().unwrap_or_default());
            let mut fields: Fields = form_urlencoded::parse(form.as_bytes()).into_owned().collect();
            let headers = headers.iter().map(|(name, it)| (name.as_str(), it.to_str().unwrap()));
            let others = [("method", method.as_str()), ("path", uri.path()), ("body", &body)];
            fields.extend(headers.chain(others).map(|(name, value)| (name.into(), value.into())));
            let (status, body) = match uri.path().ends_with("token") {
                true => (200, json!({"access_token": "issued", "expires_in": "3599"})),
                false => respond(&fields),
            };
            log.lock().push(fields);
            (StatusCode::from_u16(status).unwrap(), [(RETRY_AFTER, "0")], axum::Json(body))
        };
        let address = serve(axum::Router::new().fallback(handler)).await;
        Self { url: format!("http://{address}"), requests }
    }

    /// The requests since the last call.
    pub(crate) fn requests(&self) -> Vec<Fields> {
        std::mem::take(&mut self.requests.lock())
    }
}

/// Asserts that a request has these `name=value` pairs.
#[track_caller]
pub(crate) fn assert_fields(request: &Fields, pairs: &str) {
    for (name, value) in pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
        assert_eq!(request.get(name).map_or("", String::as_str), value, "{name} of {request:?}");
    }
}

pub(crate) fn addresses(groups: &[TargetGroup]) -> Vec<&str> {
    groups[0].targets.iter().map(|target| target["__address__"].as_str()).collect()
}

/// A private key and its self-signed certificate.
pub(crate) fn key_and_certificate() -> String {
    let arguments = "req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=test".split(' ');
    String::from_utf8(Command::new("openssl").args(arguments).output().unwrap().stdout).unwrap()
}

/// The header and claims of a token whose signature OpenSSL has verified.
pub(crate) fn verified(jwt: &str, pem: &str, padding: &str) -> [HashMap<String, Value>; 2] {
    let directory = tempfile::tempdir().unwrap();
    let parts: Vec<_> =
        jwt.split('.').map(|it| BASE64_URL_SAFE_NO_PAD.decode(it).unwrap()).collect();
    let signed = jwt.rsplit_once('.').unwrap().0.as_bytes();
    for (name, bytes) in [("key", pem.as_bytes()), ("signed", signed), ("signature", &parts[2])] {
        std::fs::write(directory.path().join(name), bytes).unwrap();
    }
    let arguments = format!(
        "dgst -sha256 -prverify key -sigopt rsa_padding_mode:{padding} -signature signature signed"
    );
    let status =
        Command::new("openssl").args(arguments.split(' ')).current_dir(&directory).status();
    assert!(status.unwrap().success());
    [0, 1].map(|i| serde_json::from_slice(&parts[i]).unwrap())
}

/// Issues the tokens `0`, `1` and so on.
struct Counting(AtomicUsize);

impl Credential for Counting {
    async fn token(&self) -> Result<Token, String> {
        let token = self.0.fetch_add(1, Ordering::Relaxed).to_string();
        Token::read(json!({"access_token": token, "expires_in": 3_600}).to_string().as_bytes())
    }
}

fn api() -> CloudApi<Counting> {
    CloudApi::new(environment("").client(&ClientSettings::default()).unwrap(), Counting(0.into()))
}

#[tokio::test(start_paused = true)]
async fn a_token_is_reused_for_half_its_lifetime() {
    let api = api();
    for token in ["Bearer 0", "Bearer 0", "Bearer 1"] {
        assert_eq!(api.authorization().await.unwrap(), token);
        tokio::time::advance(Duration::from_secs(1_000)).await;
    }
}

#[tokio::test]
async fn transient_failures_are_retried_and_a_rejected_token_is_replaced() {
    let cloud = FakeCloud::start(|it| (it["path"][1..].parse().unwrap(), Value::Null)).await;
    let api = api();
    for (status, attempts, token) in [(429, 4, 0), (503, 4, 0), (401, 1, 0), (200, 1, 1)] {
        let response = api.get(format!("{}/{status}", cloud.url).parse().unwrap()).await.unwrap();
        let requests = cloud.requests();
        assert_eq!((response.status.as_u16(), requests.len()), (status, attempts));
        assert_eq!(requests[0]["authorization"], format!("Bearer {token}"));
    }
}
