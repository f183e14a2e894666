//! Files that change while the server runs: what is right in them holds soon, and what is wrong changes nothing.

use super::*;
use crate::server::authentication::files::LOOK_INTERVAL;

/// The time after which a change holds.
const CHANGE_TIME: Duration = LOOK_INTERVAL.saturating_mul(3);

/// Says whether the files are right.
const READ: &str = "varve_http_files_last_reload_successful";

/// The certificate that the server shows.
async fn shown(files: &Files, bench: &Bench) -> Vec<u8> {
    let stream = files.connect(&TlsClient::new(), bench).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

/// The value of a metric without labels.
fn metric(bench: &Bench, name: &str) -> String {
    let metrics = bench.context.metrics.lock();
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &metrics).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.trim().to_owned()
}

#[tokio::test]
async fn certificates_rotate_while_requests_run() {
    let files = Files::new();
    let bench = files.start(Some(&format!("tls_server_config: {{{SERVER}}}")), None).await.unwrap();
    let mut open = files.connect(&TlsClient::new(), &bench).await.unwrap();
    let before = shown(&files, &bench).await;
    let signer = Signer::new("a new authority");
    files.write("ca.pem", &signer.0.pem());
    let old_key = files.read("server.key");
    files.sign("server", &["localhost"], &signer, 4000);
    let key = files.read("server.key");
    // For a while, certificate and key do not belong together.
    files.write("server.key", &old_key);
    pass(CHANGE_TIME).await;
    assert_eq!(metric(&bench, READ), "0");
    files.write("server.key", &key);
    pass(CHANGE_TIME).await;
    assert_eq!(metric(&bench, READ), "1");
    assert_ne!(shown(&files, &bench).await, before);
    assert_eq!(ask_on(&mut open, "").await.unwrap(), "200 Hello World!");
}

#[tokio::test]
async fn a_file_with_a_mistake_changes_nothing() {
    let files = Files::new();
    let users = |name: &str| format!("basic_auth_users: {{{name}: {ALICE}}}");
    let bench = files.start(Some(&users("alice")), None).await.unwrap();
    let login = basic("alice", "alice123");
    for (text, is_right) in [
        ("basic_auth_users: {alice", false),
        ("", false),
        ("# Who may log in.", false),
        ("http_server_config: {http2: false}", false),
        ("basic_auth_users:", false),
        ("basic_auth_users: {alice: secret}", false),
        (&format!("tls_server_config: {{{SERVER}}}"), false),
        (&users("alice"), true),
    ] {
        files.write("web.yml", text);
        pass(CHANGE_TIME).await;
        assert_eq!(ask_plain(&bench, &login).await, "200 Hello World!", "{text}");
        assert_eq!(ask_plain(&bench, "").await, "401 Unauthorized", "{text}");
        assert_eq!(metric(&bench, READ), i32::from(is_right).to_string(), "{text}");
    }
    files.write("web.yml", &users("bob"));
    pass(CHANGE_TIME).await;
    assert_eq!(ask_plain(&bench, &login).await, "401 Unauthorized");
    assert_eq!(ask_plain(&bench, &basic("bob", "alice123")).await, "200 Hello World!");
    files.write("web.yml", "{}");
    pass(CHANGE_TIME).await;
    assert_eq!(ask_plain(&bench, "").await, "200 Hello World!");
}

#[tokio::test]
async fn a_file_that_is_cut_off_lets_nobody_in_without_a_certificate() {
    let files = Files::new();
    let lines = [
        "tls_server_config:",
        "  cert_file: server.pem",
        "  key_file: server.key",
        "  client_auth_type: RequireAndVerifyClientCert",
        "  client_ca_file: ca.pem",
        "  client_allowed_sans: [nobody]",
    ];
    let bench = files.start(Some(&lines.join("\n")), None).await.unwrap();
    for count in 1..lines.len() {
        files.write("web.yml", &lines[..count].join("\n"));
        pass(CHANGE_TIME).await;
        assert_eq!(metric(&bench, READ), "0", "{count} lines");
        for client in [TlsClient::new(), TlsClient::with("client")] {
            assert!(files.ask(&client, &bench, "").await.is_err(), "{count} lines");
        }
    }
    let on_purpose = format!("tls_server_config: {{{SERVER}, client_auth_type: NoClientCert}}");
    files.write("web.yml", &on_purpose);
    pass(CHANGE_TIME).await;
    assert_eq!(files.ask(&TlsClient::new(), &bench, "").await.unwrap(), "200 Hello World!");
}

#[tokio::test]
async fn a_file_that_is_cut_off_before_its_authority_does_not_trust_those_of_the_system() {
    let files = Files::new();
    let cut = "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n  \
               client_auth_type: RequireAndVerifyClientCert\n";
    let bench = files.start(Some(&format!("{cut}  client_ca_file: ca.pem")), None).await.unwrap();
    files.write("web.yml", cut);
    pass(CHANGE_TIME).await;
    assert_eq!(metric(&bench, READ), "0");
    let answer = files.ask(&TlsClient::with("client"), &bench, "").await;
    assert_eq!(answer.unwrap(), "200 Hello World!", "its own authority is still the one");
}

#[tokio::test]
async fn who_never_begins_a_handshake_is_given_up() {
    let files = Files::new();
    let bench = files.start(Some(&format!("tls_server_config: {{{SERVER}}}")), None).await.unwrap();
    let mut silent = bench.connect().await;
    silent.write_all(&[22, 3]).await.unwrap();
    // A second connection shows that the first one has been taken.
    shown(&files, &bench).await;
    pass(2 * tls::HANDSHAKE_TIMEOUT).await;
    assert_eq!(read_all(&mut silent).await, "");
    assert_eq!(metric(&bench, "varve_http_failed_handshakes_total"), "1");
}
