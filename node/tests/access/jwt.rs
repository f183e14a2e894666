//! JWT logins of a real process, with a stand-in issuer that is down at first and then rotates its keys.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::clock::now_ms;
use testkit::listener::{PageListener, ServedPage, header};
use testkit::ports::free_socket_address;
use testkit::varve::Varve;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

/// `other` has no keys, because the stand-in does not know its path. The token of `operator` is its name.
const LOGINS: &str = "
issuers:
- {issuer: 'URL', http_config: {authorization: {credentials_file: secret}}}
- {issuer: other, jwks_url: 'URL/missing'}
logins:
- {name: operator, token_sha256: 06e55b633481f7bb072957eabcf110c972e86691c3cfedabe088024bffe42f23, rights: [cluster]}
- {name: other, jwt: {issuer: other, audience: varve, claims: {}}, rights: [read]}
- {name: team, jwt: {issuer: 'URL', audience: varve, claims: {kubernetes.io: {namespace: a}}}, rights: [read]}
";

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

struct Signer {
    id: &'static str,
    issuer: String,
    pair: EcdsaKeyPair,
}

impl Signer {
    fn new(id: &'static str, issuer: &str) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        Self { id, issuer: issuer.to_owned(), pair }
    }

    fn key_set(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"keys": [{"kid": self.id, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)}]})
    }

    /// The header and valid claims, of which one is set to `value`.
    fn message(&self, algorithm: &str, claim: &str, value: Value) -> String {
        let mut claims = json!({
            "iss": self.issuer, "aud": ["varve"], "sub": "anna", "exp": now_ms() / 1_000 + 3_600,
            "kubernetes.io": {"namespace": "a"},
        });
        claims[claim] = value;
        let header = json!({"alg": algorithm, "kid": self.id});
        format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
    }

    fn token(&self, claim: &str, value: Value) -> String {
        let message = self.message("ES256", claim, value);
        let signature = self.pair.sign(&SystemRandom::new(), message.as_bytes()).expect("it signs");
        format!("{message}.{}", encode(signature))
    }
}

/// Starts an issuer that needs credentials. It is down without `keys`.
fn start_issuer(keys: Arc<Mutex<Option<Value>>>) -> (PageListener, String) {
    let own = free_socket_address().expect("a free port");
    let url = format!("http://{own}");
    let document = json!({"issuer": url, "jwks_uri": format!("{url}/keys")});
    let listener = PageListener::start(vec![own], move |_, request| {
        let is_allowed = header(request, "authorization") == Some("Bearer of-the-node");
        let body = match request.split(' ').nth(1).filter(|_| is_allowed) {
            Some("/.well-known/openid-configuration") => Some(document.clone()),
            Some("/keys") => keys.lock().clone(),
            _ => None,
        };
        match body {
            Some(body) => ServedPage::new("200 OK", "application/json", &body.to_string()),
            None => ServedPage::new("503 Service Unavailable", "text/plain", ""),
        }
    });
    (listener.expect("the port is free"), url)
}

fn ask(node: &Varve, request: &str, token: &str) -> (u16, String) {
    let response = node.request(request, &format!("Authorization: Bearer {token}\r\n"), b"");
    (response.status, response.text())
}

fn invalid_tokens_are_told_why(node: &Varve, signer: &Signer) {
    let message = signer.message("HS256", "jti", json!("a"));
    let public_key = hmac::Key::new(hmac::HMAC_SHA256, signer.pair.public_key().as_ref());
    let symmetric = format!("{message}.{}", encode(hmac::sign(&public_key, message.as_bytes())));
    for (token, cause) in [
        (signer.token("exp", json!(now_ms() / 1_000 - 600)), "has expired"),
        (signer.token("aud", json!("grafana")), r#"another audience (aud): "grafana""#),
        (signer.token("iss", json!("unknown")), r#"any login: "unknown""#),
        (signer.token("kubernetes.io", json!({"namespace": "b"})), "no login accepts"),
        (signer.message("none", "jti", json!("a")) + ".", "not signed"),
        (symmetric, "algorithm"),
        ("guess".to_owned(), "Unauthorized"),
    ] {
        let (status, text) = ask(node, "GET /api/v1/labels", &token);
        assert!(status == 401 && text.contains(cause), "{cause}: {status} {text}");
    }
}

#[test]
#[ignore = "slow"]
fn tokens_are_accepted_through_an_outage_and_a_rotation_of_their_issuer() {
    let (folder, keys) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(None)));
    let (_issuer, url) = start_issuer(Arc::clone(&keys));
    let (path, logins) = (folder.path().join("logins.yml"), LOGINS.replace("URL", &url));
    fs::write(&path, &logins).unwrap();
    fs::write(folder.path().join("secret"), "of-the-node").unwrap();
    let node =
        Varve::new(folder.path()).with_variable("VARVE_WEB_LOGINS_FILE", path.to_str().unwrap());
    let node = node.started();
    let status = |token: &str| ask(&node, "GET /api/v1/labels", token).0;
    let (old, new) = (Signer::new("old", &url), Signer::new("new", &url));
    let (first, second) = (old.token("jti", json!("1")), new.token("jti", json!("2")));

    assert_eq!(status(&first), 503);
    let metrics = || ask(&node, "GET /metrics", "operator").1;
    node.await_text("varve_problem{kind=\"issuer_failing\"} 1", metrics);
    *keys.lock() = Some(old.key_set());
    node.await_that("the keys", || status(&first) == 200);
    assert_eq!(status(&old.token("iss", json!("other"))), 503, "keys belong to one issuer");
    invalid_tokens_are_told_why(&node, &old);
    assert_eq!(ask(&node, "POST /api/v2/silences", &first).0, 403);
    node.await_log("team (anna)");

    *keys.lock() = Some(new.key_set());
    node.await_that("the new key", || {
        let status = status(&second);
        assert_ne!(status, 401, "a sender would drop its samples");
        status == 200
    });
    *keys.lock() = None;
    assert_eq!(status(&first), 503, "its key was removed, and the issuer cannot confirm that now");
    assert_eq!(status(&new.token("jti", json!("3"))), 200);

    fs::write(&path, logins.replace("namespace: a", "namespace: other")).unwrap();
    node.await_that("the changed login", || status(&second) == 401);
    assert!(!node.log().contains(&first) && !node.log().contains("of-the-node"));
}

/// An issuer, its key, and a node that is not started yet, whose only login requires `claims`.
fn node_with_login(folder: &Path, claims: &str) -> (PageListener, Signer, Varve) {
    let keys = Arc::new(Mutex::new(None));
    let (issuer, url) = start_issuer(Arc::clone(&keys));
    let signer = Signer::new("key", &url);
    *keys.lock() = Some(signer.key_set());
    let logins = format!(
        "issuers: [{{issuer: '{url}', http_config: {{authorization: {{credentials: of-the-node}}}}}}]\n\
         logins: [{{name: a, jwt: {{issuer: '{url}', audience: varve, claims: {claims}}}, rights: [read, write]}}]\n"
    );
    let path = folder.join("logins.yml");
    fs::write(&path, logins).expect("the folder is writable");
    let node = Varve::new(folder).with_variable("VARVE_WEB_LOGINS_FILE", &path.to_string_lossy());
    (issuer, signer, node)
}

#[test]
fn a_required_scope_may_be_one_of_several() {
    let folder = tempfile::tempdir().unwrap();
    let (_issuer, signer, node) = node_with_login(folder.path(), "{scope: metrics.read}");
    let node = node.started();
    let status =
        |scope: &str| ask(&node, "GET /api/v1/labels", &signer.token("scope", json!(scope))).0;
    node.await_that("the keys", || status("metrics.read") == 200);
    assert_eq!(status("profile metrics.read email"), 200);
    assert_eq!(status("profile metrics.reader"), 401);
}

#[test]
fn a_token_needs_an_audience_and_the_authorization_header() {
    let folder = tempfile::tempdir().unwrap();
    let (_issuer, signer, node) = node_with_login(folder.path(), "{}");
    let node = node.started();
    let token = signer.token("jti", json!("1"));
    node.await_that("the keys", || ask(&node, "GET /api/v1/labels", &token).0 == 200);
    assert_eq!(ask(&node, "GET /api/v1/labels", &signer.token("aud", Value::Null)).0, 401);
    let headers = format!("Authorization: Bearer opaque\r\nX-ID-Token: {token}\r\n");
    assert_eq!(node.request("GET /api/v1/labels", &headers, b"").status, 401);
}

#[test]
fn a_large_token_is_accepted_over_grpc() {
    let folder = tempfile::tempdir().unwrap();
    let (_issuer, signer, node) = node_with_login(folder.path(), "{}");
    let address = free_socket_address().unwrap().to_string();
    let node = node.with_variable("VARVE_OTLP_GRPC_LISTEN_ADDRESS", &address).started();
    let groups: Vec<String> = (0..550).map(|group| format!("{group:036}")).collect();
    let token = signer.token("groups", json!(groups));
    node.await_that("the keys", || ask(&node, "GET /api/v1/labels", &token).0 == 200);

    let mut request = tonic::Request::new(());
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let method = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
    let response = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut grpc = Grpc::new(endpoint.connect().await.unwrap());
        grpc.ready().await.unwrap();
        grpc.unary(request, method.parse().unwrap(), ProstCodec::<(), ()>::default()).await
    });
    assert!(response.is_ok(), "{response:?}");
}
