//! What a storage sees of the logins that only `remote_write` has.

use axum::Router;
use serde_json::json;
use tokio::net::TcpListener;

use super::*;

/// The key of a test, which no service knows.
const KEY: &str = include_str!("../../../../core/client/src/tests/rsa.pem");

/// The header `Authorization` of a request to a storage whose section has these `keys`.
async fn login(keys: &str) -> String {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let keys = format!("{keys}, metadata_config: {{send: false}}");
    let storage = start(&receiver.url, &keys, false, &context);
    push(&storage, &Deliveries::default(), 1, 5).await;
    receiver.next().await.header("authorization").to_owned()
}

#[tokio::test]
async fn requests_to_amazon_are_signed_with_their_headers() {
    let login = login("sigv4: {region: eu-west-2, access_key: a, secret_key: s}").await;
    assert!(login.starts_with("AWS4-HMAC-SHA256 Credential=a/"), "{login}");
    assert!(login.contains("/eu-west-2/aps/aws4_request, "), "{login}");
    let signed = "SignedHeaders=content-encoding;content-type;host;varve-forwarded-by;x-amz-date;\
                  x-prometheus-remote-write-version, ";
    assert!(login.contains(signed), "{login}");
}

#[tokio::test]
async fn a_key_of_google_is_shown_for_a_token() {
    let (folder, server) = (tempfile::tempdir().unwrap(), Context::system());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let answer = r#"{"access_token":"t","token_type":"Bearer","expires_in":3600}"#;
    let app = Router::new().fallback(move || async move { answer });
    server.tasks.spawn("token", async move { axum::serve(listener, app).await.unwrap() });
    let key = json!({
        "type": "service_account",
        "client_email": "varve@example.com",
        "private_key": KEY,
        "private_key_id": "1",
        "token_uri": url,
    });
    let file = folder.path().join("key.json");
    std::fs::write(&file, key.to_string()).unwrap();
    let login = login(&format!("google_iam: {{credentials_file: '{}'}}", file.display())).await;
    assert_eq!(login, "Bearer t");
}
