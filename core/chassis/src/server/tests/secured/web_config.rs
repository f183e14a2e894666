//! The cases of exporter-toolkit's suite: the same files and clients, and what becomes of them.
//!
//! Its certificates are of RSA, which the test cannot make, so cipher suites for ECDSA stand in for those for RSA.
//! Where rustls lacks what Go has, the file is refused by name.

use tokio_rustls::rustls::crypto::aws_lc_rs::{cipher_suite, kx_group};

use super::*;

const HELLO: &str = "200 Hello World!";
const UNAUTHORIZED: &str = "401 Unauthorized";

/// What a server says that does not start with this file; nothing if it does.
async fn start_error(files: &Files, text: &str) -> String {
    files.start(Some(text), None).await.err().unwrap_or_default()
}

/// A file with these settings of TLS.
fn tls(settings: &str) -> String {
    format!("tls_server_config: {{{SERVER}, {settings}}}")
}

#[tokio::test]
async fn files_are_accepted_and_refused_as_by_prometheus() {
    let files = Files::new();
    for (text, expected) in [
        ("", ""),
        ("hWkNKCv3fvMuezar", "web.yml:1:1: "),
        ("tls_config: {}", "unknown key `tls_config`"),
        (
            "tls_server_config: {cert_file: '', key_file: server.key}",
            "missing one of cert or cert_file",
        ),
        ("tls_server_config: {cert: '', key_file: server.key}", "missing one of cert or cert_file"),
        (
            "tls_server_config: {cert_file: server.pem, key_file: ''}",
            "missing one of key or key_file",
        ),
        ("tls_server_config: {cert_file: server.pem, key: ''}", "missing one of key or key_file"),
        (
            "tls_server_config: {cert_file: '', key_file: '', client_auth_type: RequestClientCert}",
            "missing one of cert or cert_file",
        ),
        ("tls_server_config: {cert_file: none, key_file: server.key}", "No such file"),
        ("tls_server_config: {cert_file: server.pem, key_file: none}", "No such file"),
        ("tls_server_config: {cert_file: none, key_file: none}", "No such file"),
        (
            &tls("client_ca_file: ca.pem"),
            "client CA's have been configured without a Client Auth Policy",
        ),
        (
            &tls("client_auth_type: RequireAndVerifyClientCert, client_ca_file: none"),
            "No such file",
        ),
        ("basic_auth_users: {bob: secret}", "not a bcrypt hash"),
        (&tls("cipher_suites: [TLS_AES_2048]"), "unknown cipher: TLS_AES_2048"),
        (&tls("curve_preferences: [CurveP257]"), "unknown curve: CurveP257"),
        (&tls("min_version: TLS111"), "unknown value `TLS111`"),
        (&tls("client_auth_type: x"), "invalid ClientAuth: x"),
    ] {
        let error = start_error(&files, text).await;
        assert_eq!(error.is_empty(), expected.is_empty(), "{text}: {error}");
        assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
    }
    let missing = Config { web_config_file: Some("/nowhere/web.yml".into()), ..config() };
    let error = Server::bind(&missing, &Context::system(), &Readiness::new()).await.unwrap_err();
    assert!(error.to_string().contains("cannot read /nowhere/web.yml: No such file"), "{error}");
}

#[tokio::test]
async fn only_who_encrypts_is_served_where_the_file_says_so() {
    let (files, client) = (Files::new(), TlsClient::new());
    let open = files.start(None, None).await.unwrap();
    assert_eq!((ask_plain(&open, "").await.as_str(), open.server.scheme()), (HELLO, "http"));
    let error = files.ask(&client, &open, "").await.unwrap_err();
    assert!(error.contains("InvalidContentType"), "{error}");

    let secured = files.start(Some(&tls("")), None).await.unwrap();
    assert_eq!(secured.server.scheme(), "https");
    let answer = ask_plain(&secured, "").await;
    assert_eq!(answer, "400 Client sent an HTTP request to an HTTPS server.");
    assert_eq!(files.ask(&client, &secured, "").await.unwrap(), HELLO);

    let indented = |name: &str| files.read(name).replace('\n', "\n    ");
    let (certificate, key) = (indented("server.pem"), indented("server.key"));
    let inline = format!("tls_server_config:\n  cert: |\n    {certificate}\n  key: |\n    {key}\n");
    let inline = files.start(Some(&inline), None).await.unwrap();
    assert_eq!(files.ask(&client, &inline, "").await.unwrap(), HELLO);
}

#[tokio::test]
async fn an_old_version_of_tls_is_refused() {
    let files = Files::new();
    let bench = files.start(Some(&tls("")), None).await.unwrap();
    // TLS 1.1 with one cipher suite.
    let mut hello = vec![22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 2];
    hello.extend([7; 32]);
    hello.extend([0, 0, 2, 0xc0, 9, 1, 0]);
    let mut stream = bench.connect().await;
    stream.write_all(&hello).await.unwrap();
    let mut answer = Vec::new();
    tokio::time::timeout(SOON, stream.read_to_end(&mut answer)).await.unwrap().unwrap();
    let is_fatal_alert = matches!(answer.as_slice(), [21, 3, _, 0, 2, 2, _]);
    assert!(is_fatal_alert, "{answer:?}");
}

#[tokio::test]
async fn client_and_server_agree_on_a_cipher_suite_and_a_curve() {
    let files = Files::new();
    let [short, long] = [
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ];
    let chacha = cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256;
    let names = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    let some = format!("cipher_suites: [{names}], max_version: TLS12");
    let clients_choice = format!("{some}, prefer_server_cipher_suites: false");
    let all = format!(
        "cipher_suites: [{names}, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_AES_128_GCM_SHA256, \
         TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, TLS_CHACHA20_POLY1305_SHA256]"
    );
    for (settings, offered, chosen) in [
        (&all, vec![], None),
        (&some, vec![short], Some(short)),
        (&some, vec![chacha], None),
        (&some, vec![long, short], Some(short)),
        (&clients_choice, vec![short, long], Some(short)),
        (&clients_choice, vec![long, short], Some(long)),
    ] {
        let mut client = TlsClient::new();
        let is_refused = offered == [chacha];
        if !offered.is_empty() {
            client.provider.cipher_suites = offered;
        }
        let bench = files.start(Some(&tls(settings)), None).await.unwrap();
        match files.connect(&client, &bench).await {
            Ok(stream) => {
                let suite = stream.get_ref().1.negotiated_cipher_suite();
                assert!(
                    !is_refused && (chosen.is_none() || suite == chosen),
                    "{settings}: {suite:?}"
                );
            }
            Err(error) => {
                assert!(is_refused && error.to_string().contains("HandshakeFailure"), "{error}");
            }
        }
    }
    for (settings, curve, is_served) in [
        ("curve_preferences: [X25519, CurveP256, CurveP384]", kx_group::SECP384R1, true),
        ("curve_preferences: [CurveP256]", kx_group::SECP256R1, true),
        ("curve_preferences: [CurveP256]", kx_group::SECP384R1, false),
        ("curve_preferences: [CurveP521]", x509::SECP521R1, true),
        ("curve_preferences: [X25519MLKEM768]", kx_group::X25519MLKEM768, true),
        ("curve_preferences: [X25519]", kx_group::X25519MLKEM768, false),
        ("curve_preferences: []", kx_group::X25519MLKEM768, true),
    ] {
        let mut client = TlsClient::new();
        client.provider.kx_groups = vec![curve];
        let bench = files.start(Some(&tls(settings)), None).await.unwrap();
        let answer = files.ask(&client, &bench, "").await;
        assert_eq!(answer.is_ok(), is_served, "{settings}: {answer:?}");
    }
}

#[tokio::test]
async fn http2_is_accepted_and_what_only_go_has_is_refused_by_name() {
    let files = Files::new();
    let suite = "cipher_suites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384], max_version: TLS12";
    for http2 in [true, false] {
        let text = format!("{}\nhttp_server_config: {{http2: {http2}}}", tls(suite));
        let bench = files.start(Some(&text), None).await.unwrap();
        let stream = files.connect(&TlsClient::new(), &bench).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    }
    for (settings, expected) in [
        (
            "cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA]",
            "TLS_RSA_WITH_AES_128_CBC_SHA is too weak",
        ),
        (
            "cipher_suites: [TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA]",
            "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA is too weak",
        ),
        ("max_version: TLS11", "max_version is too old"),
        ("min_version: TLS13, max_version: TLS12", "max_version must be greater than or equal to"),
        ("cipher_suites: [TLS_AES_128_GCM_SHA256], max_version: TLS12", "no usable cipher"),
    ] {
        let error = start_error(&files, &tls(settings)).await;
        assert!(error.contains(expected), "{settings}: {error}");
    }
}

#[tokio::test]
async fn five_headers_can_be_set() {
    let files = Files::new();
    let headers = [
        ("Strict-Transport-Security", "max-age=31536000; includeSubDomains"),
        ("X-Frame-Options", "deny"),
        ("X-Content-Type-Options", "nosniff"),
        ("X-XSS-Protection", "1"),
        ("Content-Security-Policy", "default-src 'self'"),
    ];
    let lines = headers.map(|(name, value)| format!("    {name}: {value}\n")).concat();
    let web = format!("http_server_config:\n  headers:\n{lines}");
    let bench = files.start(Some(&web), None).await.unwrap();
    let answer = bench.exchange("GET /hello HTTP/1.0\r\n\r\n").await;
    for (name, value) in headers {
        let header = format!("\r\n{}: {value}\r\n", name.to_lowercase());
        assert!(answer.contains(&header), "{header} is not in {answer}");
    }
    for (header, expected) in [
        (
            "X-Content-Type-Options: x",
            r#"invalid value for X-Content-Type-Options. Expected one of: ["nosniff"], but got: "x""#,
        ),
        ("X-Frame-Options: x", r#"invalid value for X-Frame-Options. Expected one of: ["deny", "#),
        ("Server: x", r#"HTTP header "Server" can not be configured"#),
    ] {
        let error =
            start_error(&files, &format!("http_server_config: {{headers: {{{header}}}}}")).await;
        assert!(error.contains(expected), "{header}: {error}");
    }
}

#[tokio::test]
async fn clients_need_the_certificate_that_the_policy_asks_for() {
    const ASKED: &str = "client_auth_type: RequestClientCert";
    const ANY: &str = "client_auth_type: RequireAnyClientCert";
    const IF_GIVEN: &str = "client_auth_type: VerifyClientCertIfGiven, client_ca_file: ca.pem";
    const VERIFIED: &str = "client_auth_type: RequireAndVerifyClientCert, client_ca_file: ca.pem";
    const OWN: &str = "client_auth_type: RequireAndVerifyClientCert, client_ca_file: own.pem";
    let good_name = format!("{VERIFIED}, client_allowed_sans: [one, test3, two]");
    let bad_name = format!("{VERIFIED}, client_allowed_sans: [one, two]");
    let (required, unknown, expired) = ("CertificateRequired", "UnknownCA", "CertificateExpired");
    let files = Files::new();
    for (settings, certificate, expected) in [
        (ASKED, None, HELLO),
        (ASKED, Some("foreign"), HELLO),
        (ANY, None, required),
        (ANY, Some("foreign"), HELLO),
        (ANY, Some("expired"), HELLO),
        (IF_GIVEN, None, HELLO),
        (IF_GIVEN, Some("client"), HELLO),
        (IF_GIVEN, Some("foreign"), unknown),
        (VERIFIED, None, required),
        (VERIFIED, Some("client"), HELLO),
        (VERIFIED, Some("foreign"), unknown),
        (VERIFIED, Some("own"), unknown),
        (VERIFIED, Some("expired"), expired),
        (OWN, Some("own"), HELLO),
        (OWN, Some("client"), unknown),
        (&good_name, Some("client"), HELLO),
        (&bad_name, Some("client"), "BadCertificate"),
    ] {
        let bench = files.start(Some(&tls(settings)), None).await.unwrap();
        let mut client = TlsClient { certificate, ..TlsClient::new() };
        // With TLS 1.3, a client hears of it only later, and not if the connection has been reset by then.
        client.provider.cipher_suites = vec![cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256];
        let answer = files.ask(&client, &bench, "").await.unwrap_or_else(|error| error);
        assert!(answer.contains(expected), "{settings}, {certificate:?}: {answer}");
    }
    let error = start_error(&files, &tls(&format!("{IF_GIVEN}, client_allowed_sans: [one]"))).await;
    assert!(
        error.contains("client_allowed_sans requires client_auth_type to be one of"),
        "{error}"
    );
}

#[tokio::test]
async fn a_limit_for_requests_is_kept_and_probes_are_not_counted() {
    let files = Files::new();
    for (limit, expected) in [
        ("interval: 0, burst: 0", [HELLO; 3]),
        ("interval: 1s, burst: 0", ["429 Too Many Requests"; 3]),
        ("interval: 1h, burst: 2", [HELLO, HELLO, "429 Too Many Requests"]),
    ] {
        let bench = files.start(Some(&format!("rate_limit: {{{limit}}}")), None).await.unwrap();
        for expected in expected {
            assert_eq!(ask_plain(&bench, "").await, expected, "{limit}");
        }
        let probe = bench.exchange("GET /-/ready HTTP/1.0\r\n\r\n").await;
        assert!(probe.starts_with("HTTP/1.0 200"), "{probe}");
    }
}

#[tokio::test]
async fn users_log_in_with_their_passwords() {
    let (files, client) = (Files::new(), TlsClient::new());
    let users = format!("basic_auth_users: {{alice: {ALICE}, dave: {DAVE}}}");
    let plain = files.start(Some(&users), None).await.unwrap();
    let secured = files.start(Some(&format!("{}\n{users}", tls(""))), None).await.unwrap();
    for (login, expected) in [
        (String::new(), UNAUTHORIZED),
        (basic("dave", "dave123"), HELLO),
        (basic("alice", "alice123"), HELLO),
        (basic("dave", "bad"), UNAUTHORIZED),
        (basic("dave", ""), UNAUTHORIZED),
        (basic("nonexistent", "nonexistent"), UNAUTHORIZED),
    ] {
        assert_eq!(ask_plain(&plain, &login).await, expected, "{login}");
        assert_eq!(files.ask(&client, &secured, &login).await.unwrap(), expected, "{login}");
    }
    let refused = plain.exchange("GET /hello HTTP/1.0\r\n\r\n").await;
    assert!(refused.contains("\r\nwww-authenticate: Basic\r\n"), "{refused}");
}

#[tokio::test]
async fn what_is_known_of_passwords_lets_nobody_else_in() {
    let files = Files::new();
    let users = format!("basic_auth_users: {{alice: {ALICE}, dave: {DAVE}}}");
    let bench = files.start(Some(&users), None).await.unwrap();
    for _ in 0..2 {
        for (user, password, expected) in [
            ("alice", "alice123", HELLO),
            ("alice", "alice1234", UNAUTHORIZED),
            // Where the fields of a cache's key are joined, these are the same as others.
            ("alice", ALICE, UNAUTHORIZED),
            ("alice", &format!("{ALICE}:alice123"), UNAUTHORIZED),
            ("alic", "ealice123", UNAUTHORIZED),
            // Unknown users are compared with a hash, too, and that has no password.
            ("fakeuser", "fakepassword", UNAUTHORIZED),
            ("fakeuser", "alice123", UNAUTHORIZED),
        ] {
            let answer = ask_plain(&bench, &basic(user, password)).await;
            assert_eq!(answer, expected, "{user} {password}");
        }
    }
    let (right, wrong) = (basic("alice", "alice123"), basic("alice", "alice1234"));
    let ask = |login: &str| {
        let login = login.to_owned();
        let bench = &bench;
        async move { ask_plain(bench, &login).await }
    };
    let right = futures::future::join_all((0..150).map(|_| ask(&right)));
    let wrong = futures::future::join_all((0..150).map(|_| ask(&wrong)));
    let (right, wrong) = tokio::join!(right, wrong);
    assert!(right.iter().all(|answer| answer == HELLO));
    assert!(wrong.iter().all(|answer| answer == UNAUTHORIZED));
}
