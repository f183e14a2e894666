//! Logins by token, password and certificate: who is let in, and what their requests say of them.

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::access::{Login, Scope};
use crate::server::authentication::files::LOOK_INTERVAL;

/// The hash of the token `abc`.
const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn logins() -> String {
    format!(
        "logins:
  - {{name: grafana, token_sha256: {ABC}, rights: [read], tenants: [a, b]}}
  - {{name: dave, password: {DAVE}, rights: [read, admin]}}
  - {{name: agent, certificate: agent.example, rights: [write, read]}}
  - {{name: alice, certificate: common client, rights: [read]}}
"
    )
}

/// Answers with what a request says of its caller.
async fn whoami(request: Request) -> String {
    let Some(login) = request.extensions().get::<Arc<Login>>() else { return "nobody".to_owned() };
    let rights: Vec<_> = login.rights.iter().map(|right| right.name()).collect();
    let scope = match &login.scope {
        Scope::All => "all".to_owned(),
        Scope::Listed(tenants) => {
            tenants.iter().map(ToString::to_string).collect::<Vec<_>>().join("|")
        }
    };
    format!("{} {} {scope}", login.name, rights.join(","))
}

/// A server whose `/hello` says who asks.
async fn start(files: &Files, web: Option<&str>, logins: Option<&str>) -> Bench {
    let bench = files.start(web, logins).await.unwrap();
    bench.ready(Routes::new().route("/hello", Right::Read, get(whoami)));
    bench
}

#[tokio::test]
async fn a_request_says_who_asks() {
    let (files, logins) = (Files::new(), logins());
    let web = format!(
        "tls_server_config: {{{SERVER}, client_auth_type: VerifyClientCertIfGiven, client_ca_file: ca.pem}}
basic_auth_users: {{alice: {ALICE}, dave: {ALICE}, bob: {ALICE}}}"
    );
    let bench = start(&files, Some(&web), Some(&logins)).await;
    let (none, client) = (TlsClient::new(), TlsClient::with("client"));
    let bearer = |token: &str| format!("authorization: bearer {token}\r\n");
    for (client, headers, expected) in [
        (&none, bearer("abc"), "200 grafana read a|b"),
        (&none, bearer("ABC"), "401 Unauthorized"),
        (&none, bearer(""), "401 Unauthorized"),
        (&none, bearer(ABC), "401 Unauthorized"),
        (&none, bearer("abc").repeat(2), "401 Unauthorized"),
        (&none, "Authorization: Digest abc\r\n".to_owned(), "401 Unauthorized"),
        (&none, "Authorization: Basic é\r\n".to_owned(), "401 Unauthorized"),
        (&none, basic("dave", "dave123"), "200 dave read,admin all"),
        // The password of a login replaces that of a user with the same name.
        (&none, basic("dave", "alice123"), "401 Unauthorized"),
        // Only who is no login may do everything.
        (&none, basic("bob", "alice123"), "200 bob write,read,rules,admin,cluster all"),
        (&none, basic("alice", "alice123"), "200 alice read all"),
        (&none, String::new(), "401 Unauthorized"),
        (&client, String::new(), "200 agent write,read all"),
        (&client, basic("bob", "alice123"), "200 agent write,read all"),
    ] {
        let answer = files.ask(client, &bench, &headers).await.unwrap();
        assert_eq!(answer, expected, "{headers}");
    }
}

#[tokio::test]
async fn a_certificate_that_anybody_can_make_is_no_login() {
    let files = Files::new();
    for (policy, certificate, expected) in [
        ("RequireAnyClientCert", "client", "401 Unauthorized"),
        ("RequestClientCert", "foreign", "401 Unauthorized"),
        ("RequireAndVerifyClientCert", "client", "200 agent write,read all"),
    ] {
        let settings = format!("{SERVER}, client_auth_type: {policy}, client_ca_file: ca.pem");
        let web = format!("tls_server_config: {{{settings}}}");
        let bench = start(&files, Some(&web), Some(&logins())).await;
        let answer = files.ask(&TlsClient::with(certificate), &bench, "").await;
        assert_eq!(answer.unwrap(), expected, "{policy}");
    }
}

#[tokio::test]
async fn nobody_is_asked_where_nobody_has_to_log_in_and_probes_never_are() {
    let files = Files::new();
    let open = start(&files, Some("http_server_config: {}"), None).await;
    assert_eq!(ask_plain(&open, &basic("a", "b")).await, "200 nobody");

    let secured = files.start(None, Some(&logins())).await.unwrap();
    for is_ready in [true, false] {
        if !is_ready {
            // As while the roles are built.
            secured.server.shared.routes.store(Arc::new(routes::starting(
                &secured.context,
                &secured.readiness,
                &secured.server.shared.permissions,
                &secured.server.shared.reach,
            )));
        }
        for (path, is_open) in [
            ("/-/healthy", true),
            ("/-/ready", true),
            ("/prometheus/-/healthy", true),
            ("/x/-/healthy", false),
            ("/-/healthy/", false),
            ("//-/healthy", false),
            ("/", false),
            ("/metrics", false),
            ("/hello", false),
            ("/api/v1/write", false),
            ("/nowhere", false),
        ] {
            let answer = secured.exchange(&format!("GET {path} HTTP/1.0\r\n\r\n")).await;
            assert_eq!(answer.starts_with("HTTP/1.0 200"), is_open, "{path}: {answer}");
            assert_eq!(answer.starts_with("HTTP/1.0 401"), !is_open, "{path}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_refused_request_leaves_its_connection_in_order() {
    let files = Files::new();
    let bench = files.start(None, Some(&logins())).await.unwrap();
    let refused = "POST /hello HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nGET /";
    let probe = "GET /-/healthy HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let answers = bench.exchange(&format!("{refused}{probe}")).await;
    let (first, second) = answers.split_once("Unauthorized\n").unwrap();
    assert!(first.starts_with("HTTP/1.1 401") && second.starts_with("HTTP/1.1 200"), "{answers}");
}

#[tokio::test]
async fn who_is_withdrawn_gets_the_answer_that_was_begun_and_no_other() {
    let files = Files::new();
    let bench = files.start(None, Some(&logins())).await.unwrap();
    let (entered, go_on) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (inside, gate) = (Arc::clone(&entered), Arc::clone(&go_on));
    let slow = async move || {
        inside.notify_one();
        gate.notified().await;
        "done"
    };
    bench.ready(Routes::new().route("/hello", Right::Read, get(slow)));
    let login = "Authorization: Bearer abc\r\n";
    let change = async {
        entered.notified().await;
        files.write("logins.yml", &logins().replace(ABC, &ABC.replace('b', "c")));
        pass(3 * LOOK_INTERVAL).await;
        assert_eq!(ask_plain(&bench, login).await, "401 Unauthorized");
        go_on.notify_one();
    };
    let (answer, ()) = tokio::join!(ask_plain(&bench, login), change);
    assert_eq!(answer, "200 done");
}

/// Keeps what is logged.
#[derive(Clone, Default)]
struct Log(Arc<parking_lot::Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn failed_logins_are_logged_once_a_second_and_secrets_never() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    let _logged = tracing::subscriber::set_default(subscriber);
    let files = Files::new();
    let bench = files.start(None, Some(&logins())).await.unwrap();
    let failed = AtomicUsize::new(0);
    let ask = async |path: &str, headers: &str| {
        let request = format!("GET {path} HTTP/1.0\r\n{headers}\r\n");
        let answer = bench.exchange(&request).await;
        failed.fetch_add(usize::from(answer.starts_with("HTTP/1.0 401")), Ordering::SeqCst);
        assert!(answer.contains("\nx-varve-request-id: "), "{answer}");
    };
    ask("/hello?access_token=canary", "").await;
    for _ in 0..3 {
        ask("/hello?token=canary", "Authorization: Bearer canary\r\n").await;
    }
    pass(2 * LOOK_INTERVAL).await;
    ask("/hello", &basic("dave", "canary")).await;
    pass(2 * LOOK_INTERVAL).await;
    ask("/hello", &basic("canary", "dave123")).await;
    assert_eq!(failed.load(Ordering::SeqCst), 6);
    let text = String::from_utf8(log.0.lock().clone()).unwrap();
    assert!(!text.contains("canary"), "{text}");
    let lines: Vec<_> = text.lines().filter(|line| line.contains("action=\"log in\"")).collect();
    assert_eq!(lines.len(), 3, "{text}");
    assert!(lines.iter().all(|line| line.contains("err-varve-unauthorized")), "{text}");
    assert!(lines[1].contains("dave") && lines[2].contains("127.0.0.1"), "{text}");
    pass(2 * LOOK_INTERVAL).await;
    ask("/hello", &format!("Authorization: Bearer {ABC}\r\n")).await;
    let text = String::from_utf8(log.0.lock().clone()).unwrap();
    assert_eq!(failed.load(Ordering::SeqCst), 7);
    assert!(text.contains("a token_sha256 instead of the token"), "{text}");

    let policy = "client_auth_type: VerifyClientCertIfGiven, client_ca_file: ca.pem";
    let web = format!("tls_server_config: {{{SERVER}, {policy}}}");
    let files = Files::new();
    let others = "logins: [{name: other, certificate: other.example, rights: [read]}]";
    let secured = start(&files, Some(&web), Some(others)).await;
    let answer = files.ask(&TlsClient::with("client"), &secured, "").await;
    assert_eq!(answer.unwrap(), "401 Unauthorized");
    let text = String::from_utf8(log.0.lock().clone()).unwrap();
    let line = text.lines().find(|line| line.contains("no login matches the certificate"));
    assert!(line.is_some_and(|line| line.contains("agent.example")), "{text}");
}
