//! Backups and recovery copies in buckets that throttle, disconnect, hang, are slow, or freeze objects.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::json;
use testkit::clock::{Stopwatch, this_second_ms};
use testkit::command::{outcome, program, succeed};
use testkit::gcs::{GcsFault, GcsServer};
use testkit::listener::{PageListener, ServedPage, header};
use testkit::ports::free_socket_address;
use testkit::varve::Varve;

use crate::fixture::{HOUR_MS, days_ago, import_days, node, text, write_minutes};

const KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const MANIFEST: &str = "backup/00000000000000000001.json";

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.args(arguments).env(KEY, GcsServer::key("operator"));
    command
}

fn back_up(node: &Varve, server: &GcsServer) -> String {
    succeed(&mut command(&["backup", &server.url("b"), "--url", &node.url()]))
}

/// Throttles all requests for eight seconds from the next one.
fn throttle(server: &GcsServer) {
    let mut began = None;
    server.set_faults(move |_| {
        let seconds = began.get_or_insert_with(Stopwatch::start).seconds();
        (seconds < 8.0).then_some(GcsFault::Refuse(503, "SlowDown"))
    });
}

/// A bucket in which the first uploads of the object `name` meet `faults`.
fn failing_uploads(name: &'static str, faults: Vec<GcsFault>) -> GcsServer {
    let server = GcsServer::start();
    let mut faults = faults.into_iter();
    server.set_faults(move |request| {
        if request.starts_with("PUT") && request.ends_with(name) { faults.next() } else { None }
    });
    server
}

#[test]
#[ignore = "slow"]
fn a_backup_outlasts_brief_failures_but_not_rejected_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let live = node(folder.path(), "live").started();
    let faults = vec![GcsFault::Close, GcsFault::Refuse(400, "RequestTimeout")];
    let server = failing_uploads(MANIFEST, faults);
    assert!(back_up(&live, &server).contains("is complete: generation 1"));
    throttle(&server);
    assert!(back_up(&live, &server).contains("is complete: generation 2"));

    let mut rejection = Some(GcsFault::Refuse(403, "SignatureDoesNotMatch"));
    server.set_faults(move |_| rejection.take());
    let output = outcome(&mut command(&["backup", "ls", &server.url("b")])).1;
    assert!(output.contains("its credentials are wrong"), "{output}");
}

#[test]
#[ignore = "slow"]
fn the_last_recovery_copy_outlasts_throttling() {
    let folder = tempfile::tempdir().unwrap();
    let server = GcsServer::start();
    let mut live = node(folder.path(), "live")
        .with_variable("VARVE_ARCHIVE_URL", &server.url("archive"))
        .with_variable(KEY, &GcsServer::key("node"))
        .started();
    live.await_archive("used");
    // More failures than a short series of retries outlasts, however its pauses fall.
    let mut faults = [GcsFault::Refuse(503, "SlowDown"); 8].into_iter();
    back_up(&live, &server);
    server.set_faults(move |request| {
        let is_copy = request.starts_with("PUT") && request.ends_with(".parquet");
        if is_copy { faults.next() } else { None }
    });
    let start_ms = this_second_ms() - HOUR_MS;
    write_minutes(&live, &["level"], start_ms..start_ms + 1);
    let log = live.stop().log;
    assert!(log.contains("wrote a last recovery copy"), "{log}");
}

/// Each case takes more than half a minute, so they run at the same time.
#[test]
#[ignore = "slow"]
fn an_upload_without_a_response_is_retried_and_a_slow_one_is_awaited() {
    let cases = [vec![GcsFault::Hang], vec![GcsFault::Slow(60_000); 3]];
    let upload = |faults: Vec<GcsFault>| {
        let bytes = if matches!(faults[0], GcsFault::Hang) { 1 } else { 2_000_000 };
        let folder = tempfile::tempdir().unwrap();
        let live = node(folder.path(), "live").started();
        live.await_archive("used");
        // Backups copy these records without parsing them.
        let records = live.data.join("archive/imports/done");
        fs::create_dir_all(&records).unwrap();
        fs::write(records.join("record"), vec![1_u8; bytes]).unwrap();
        let watch = Stopwatch::start();
        let output = back_up(&live, &failing_uploads("record", faults));
        assert!(output.contains("is complete") && watch.seconds() > 30.0, "{output}");
    };
    for running in cases.map(|faults| thread::spawn(move || upload(faults))).map(|it| it.join()) {
        running.unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn a_backup_in_cold_storage_is_reported_as_frozen() {
    let folder = tempfile::tempdir().unwrap();
    let live = node(folder.path(), "live").started();
    import_days(&live, &["level"], &[days_ago(3)]);
    let server = GcsServer::start();
    assert!(back_up(&live, &server).contains("is complete"));
    server.set_faults(|request| {
        let is_frozen =
            request.starts_with("GET /my-metrics/b/tenants/") && !request.contains("_delta_log");
        is_frozen.then_some(GcsFault::Refuse(403, "InvalidObjectState"))
    });
    let output = back_up(&live, &server);
    assert!(output.contains("is frozen") && output.contains("thaw"), "{output}");
    let url = server.url("b");
    let list = || succeed(&mut command(&["backup", "ls", &url]));
    assert_eq!(list().matches("frozen").count(), 2);
    let data = text(&folder.path().join("restored"));
    let restore = ["archive", "restore", "--from", &url, "--storage.path", &data, "--apply"];
    let output = outcome(&mut command(&restore)).1;
    assert!(output.contains("thaw"), "{output}");
    server.set_faults(|_| None);
    assert_eq!(list().matches("complete").count(), 2);
}

/// A response of an Azure container that has one damaged manifest, and throttles the first delete.
fn azure_response(request: &str, deletes: &AtomicUsize) -> ServedPage {
    const MODIFIED: &str = "Thu, 01 Jan 2026 00:00:00 GMT";
    if request.contains("comp=batch") {
        let is_first = deletes.fetch_add(1, Ordering::Relaxed) == 0;
        let status = if is_first { "503 Server Busy" } else { "202 Accepted" };
        let parts = format!("--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\n\r\n--b--\r\n");
        return ServedPage::new("202 Accepted", "multipart/mixed; boundary=b", &parts);
    }
    if !request.contains("comp=list") {
        let headers = format!("text/plain\r\nETag: 1\r\nLast-Modified: {MODIFIED}");
        return ServedPage::new("200 OK", &headers, "x");
    }
    let listing = format!(
        "<EnumerationResults><Blobs><Blob><Name>{MANIFEST}</Name><Properties>\
         <Last-Modified>{MODIFIED}</Last-Modified><Content-Length>1</Content-Length>\
         <Content-Type>text/plain</Content-Type></Properties></Blob></Blobs></EnumerationResults>"
    );
    ServedPage::new("200 OK", "application/xml", &listing)
}

#[test]
#[ignore = "slow"]
fn a_delete_that_azure_throttles_within_a_batch_is_retried() {
    let deletes = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&deletes);
    let address = free_socket_address().unwrap();
    let _server =
        PageListener::start(vec![address], move |_, request| azure_response(request, &counted))
            .unwrap();
    let url = format!("az://backups?account=acme&endpoint=http://{address}");
    succeed(command(&["backup", "rm", &url, "1"]).env("AZURE_STORAGE_KEY", "a2V5"));
    assert_eq!(deletes.load(Ordering::Relaxed), 2);
}

/// A response of the identity endpoint of Azure Container Apps, which requires the container's secret.
fn identity_response(request: &str) -> ServedPage {
    if !request.starts_with("GET /token?") || header(request, "x-identity-header") != Some("secret")
    {
        return ServedPage::new("401 Unauthorized", "text/plain", "");
    }
    let expires_on = (this_second_ms() + HOUR_MS) / 1_000;
    let token = json!({"access_token": "issued", "expires_on": expires_on.to_string()});
    ServedPage::new("200 OK", "application/json", &token.to_string())
}

/// Do not run this with version 0.4.0, which ignores the variable and asks the machine's metadata service.
#[test]
#[ignore = "slow"]
fn a_managed_identity_of_azure_gets_its_token_from_the_identity_endpoint() {
    let identity = free_socket_address().unwrap();
    let _issuer =
        PageListener::start(vec![identity], |_, request| identity_response(request)).unwrap();
    let deletes = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&deletes);
    let address = free_socket_address().unwrap();
    let _server = PageListener::start(vec![address], move |_, request| {
        if header(request, "authorization") != Some("Bearer issued") {
            return ServedPage::new("403 Forbidden", "text/plain", "");
        }
        azure_response(request, &counted)
    })
    .unwrap();
    let url = format!("az://backups?account=acme&endpoint=http://{address}");
    // Inherited Azure variables would select other credentials, and their login service.
    succeed(
        command(&["backup", "rm", &url, "1", "--backup.instance-credentials"])
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"))
            .env("IDENTITY_ENDPOINT", format!("http://{identity}/token"))
            .env("IDENTITY_HEADER", "secret"),
    );
    assert!(deletes.load(Ordering::Relaxed) > 0);
}
