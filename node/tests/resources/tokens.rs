//! Access tokens for buckets of Google and Azure.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use model::calendar::rfc3339;
use serde_json::json;
use testkit::clock::now_ms;
use testkit::gcs::GcsServer;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::varve::Varve;
use testkit::wait::await_true;

/// `{"kid":"a"}`, which [`GcsServer`] accepts.
const TOKEN: &str = "eyJraWQiOiJhIn0";

#[test]
#[ignore = "slow"]
fn an_impersonated_token_is_renewed_before_it_expires_and_used_while_that_hangs() {
    let folder = tempfile::tempdir().unwrap();
    let token_requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&token_requests);
    let address = free_socket_address().unwrap();
    let _issuer = PageListener::start(vec![address], move |_, _| {
        while counted.fetch_add(1, Ordering::Relaxed) > 0 {
            thread::park();
        }
        let token = json!({"accessToken": TOKEN, "expireTime": rfc3339(now_ms() + 36_000)});
        ServedPage::new("200 OK", "application/json", &token.to_string())
    })
    .unwrap();
    let server = GcsServer::start();
    let during_renewal = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&during_renewal);
    server.set_faults(move |request| {
        if request.contains("my-metrics") && token_requests.load(Ordering::Relaxed) > 1 {
            counted.fetch_add(1, Ordering::Relaxed);
        }
        None
    });
    let subject = folder.path().join("subject");
    fs::write(&subject, TOKEN).unwrap();
    let account = json!({
        "type": "external_account",
        "token_url": format!("http://{}/token", server.address),
        "service_account_impersonation_url": format!("http://{address}/"),
        "credential_source": {"file": subject},
    });
    let node = Varve::new(folder.path())
        .with_variable("VARVE_ARCHIVE_URL", &server.url("archive"))
        .with_variable("GOOGLE_SERVICE_ACCOUNT_KEY", &account.to_string())
        .started();
    let is_used = || during_renewal.load(Ordering::Relaxed) >= 2;
    assert!(await_true(Duration::from_secs(45), is_used), "{}", node.log());
}

/// The node's port is taken, so a process that ignores the variable ends before it can ask the machine's metadata service.
#[test]
#[ignore = "slow"]
fn the_identity_endpoint_of_azure_is_read_at_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Varve::new(folder.path()).with_variable("IDENTITY_ENDPOINT", "nowhere");
    let _taken = TcpListener::bind(node.url().trim_start_matches("http://")).unwrap();
    let exit = node.start_in_vain(&[
        "--target=querier",
        "--archive.read-only",
        "--archive.instance-credentials",
        "--archive.url=az://metrics?account=acme&endpoint=http://127.0.0.1:1",
    ]);
    assert!(exit.log.contains("IDENTITY_ENDPOINT is not an address"), "{}", exit.log);
}
