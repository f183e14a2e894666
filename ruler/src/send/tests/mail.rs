//! A small mail server, and what it hears.

use chassis::network::Connection;
use rcgen::{CertificateParams, CertifiedIssuer, KeyPair};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::*;

/// A server that takes mail, and refuses some recipients.
struct MailSink {
    address: SocketAddr,
    heard: Arc<Mutex<Vec<String>>>,
    context: Context,
}

/// What it can do.
#[derive(Clone)]
struct Abilities {
    /// The lines behind the first one of its answer to `EHLO`.
    features: &'static [&'static str],
    tls: Option<TlsAcceptor>,
    is_tls_implicit: bool,
}

impl MailSink {
    async fn start(abilities: Abilities) -> Self {
        let (context, heard) = (Context::system(), Arc::new(Mutex::new(Vec::new())));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let lines = Arc::clone(&heard);
        context.tasks.spawn("mail-sink", async move {
            loop {
                let mut stream: Box<dyn Connection> = Box::new(listener.accept().await.unwrap().0);
                if let Some(tls) = abilities.tls.as_ref().filter(|_| abilities.is_tls_implicit) {
                    stream = Box::new(tls.accept(stream).await.unwrap());
                }
                // A client may leave when it likes.
                drop(converse(stream, &abilities, &lines).await);
            }
        });
        Self { address, heard, context }
    }

    async fn notify(&self, settings: &str) -> Result<BTreeMap<String, String>, SendError> {
        let settings = format!("{settings}, smarthost: 'localhost:{}'", self.address.port());
        let settings = format!(
            "email_configs: [{{to: 'a@example.org, B <b@example.org>', from: 'Varve <v@example.org>', {settings}}}]"
        );
        sender(&settings, ConfigSource::File).unwrap().notify(&BTreeMap::new()).await
    }

    fn heard(&self) -> Vec<String> {
        self.heard.lock().clone()
    }
}

impl Drop for MailSink {
    fn drop(&mut self) {
        self.context.tasks.stop();
    }
}

/// Greets, and answers line after line until the client leaves.
async fn converse(
    stream: Box<dyn Connection>,
    abilities: &Abilities,
    heard: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    stream.write_all(b"220 sink\r\n").await?;
    let (mut is_message, mut line) = (false, String::new());
    while stream.read_line(&mut line).await? > 0 {
        let told = std::mem::take(&mut line).trim_end().to_owned();
        heard.lock().push(told.clone());
        let word = told.split([' ', ':']).next().unwrap_or_default().to_uppercase();
        let answer = match word.as_str() {
            _ if is_message && told != "." => continue,
            _ if is_message => {
                is_message = false;
                "250 taken\r\n".to_owned()
            }
            "EHLO" => {
                let lines =
                    ["sink"].iter().chain(abilities.features).map(|line| format!("250-{line}\r\n"));
                lines.chain(["250 HELP\r\n".to_owned()]).collect()
            }
            "STARTTLS" => {
                stream.write_all(b"220 go on\r\n").await?;
                let tls = abilities.tls.clone().unwrap();
                stream = BufReader::new(Box::new(tls.accept(stream.into_inner()).await?));
                continue;
            }
            "DATA" => {
                is_message = true;
                "354 go on\r\n".to_owned()
            }
            "AUTH" if told == "AUTH LOGIN" => "334 VXNlcm5hbWU6\r\n".to_owned(),
            "BWU=" => "334 UGFzc3dvcmQ6\r\n".to_owned(),
            "CHC=" | "AUTH" => "235 welcome\r\n".to_owned(),
            "RCPT" if abilities.features.contains(&"FULL") => "452 later\r\n".to_owned(),
            "RCPT" if abilities.features.contains(&"CLOSED") => "550 nobody here\r\n".to_owned(),
            "QUIT" => return stream.write_all(b"221 bye\r\n").await,
            _ => "250 fine\r\n".to_owned(),
        };
        stream.write_all(answer.as_bytes()).await?;
    }
    Ok(())
}

fn plain(features: &'static [&'static str]) -> Abilities {
    Abilities { features, tls: None, is_tls_implicit: false }
}

/// A server's side of TLS, and the certificate that clients have to trust.
fn encrypted() -> (TlsAcceptor, String) {
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let pem = issuer.pem();
    let chain = vec![CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(issuer.key().serialize_pem().as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    (TlsAcceptor::from(Arc::new(config.with_single_cert(chain, key).unwrap())), pem)
}

#[tokio::test]
async fn a_mail_has_a_text_and_html_and_says_who_sends_it() {
    let sink = MailSink::start(plain(&["AUTH PLAIN LOGIN"])).await;
    let settings = "require_tls: false, auth_username: me, auth_password: pw, text: 'é {{ .Status }}', \
                    headers: {x-team: 'ä', subject: '{{ .CommonAnnotations.summary }}'}";
    assert_eq!(sink.notify(settings).await, Ok(BTreeMap::new()));
    let heard = sink.heard();
    let (commands, message) = heard.split_at(6);
    assert_eq!(
        commands,
        [
            "EHLO localhost",
            "AUTH PLAIN AG1lAHB3",
            "MAIL FROM:<v@example.org>",
            "RCPT TO:<a@example.org>",
            "RCPT TO:<b@example.org>",
            "DATA"
        ]
    );
    let has = |line: &str| message.iter().any(|told| told == line);
    for line in [
        "From: Varve <v@example.org>",
        "To: a@example.org, B <b@example.org>",
        "Subject: Disk =?utf-8?b?w6k=?= is full",
        "X-Team: =?utf-8?b?w6Q=?=",
        "Date: Fri, 02 Jan 2026 03:05:00 +0000",
        "MIME-Version: 1.0",
        "Content-Type: text/plain; charset=utf-8",
        "Content-Type: text/html; charset=utf-8",
        "Content-Transfer-Encoding: quoted-printable",
        "=C3=A9 firing",
        "<title>[FIRING:1] Full (a)</title>",
    ] {
        assert!(has(line), "{line:?} is missing in {message:#?}");
    }
    let id = message.iter().find(|line| line.starts_with("Message-Id: <")).unwrap();
    assert!(id.ends_with("@example.org>"), "{id}");
}

#[tokio::test]
async fn a_server_with_a_certificate_is_spoken_to_in_private() {
    let (tls, certificate) = encrypted();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ca.pem");
    std::fs::write(&path, certificate).unwrap();
    let settings = format!(
        "tls_config: {{ca_file: '{}'}}, auth_username: me, auth_password: pw",
        path.display()
    );
    let login = ["EHLO localhost", "AUTH LOGIN", "bWU=", "cHc=", "MAIL FROM:<v@example.org>"];

    let features = &["STARTTLS", "AUTH LOGIN"];
    let abilities = Abilities { features, tls: Some(tls), is_tls_implicit: false };
    let sink = MailSink::start(abilities.clone()).await;
    sink.notify(&settings).await.unwrap();
    assert_eq!(sink.heard()[..2], ["EHLO localhost", "STARTTLS"]);
    assert_eq!(sink.heard()[2..7], login);

    let sink = MailSink::start(Abilities { is_tls_implicit: true, ..abilities }).await;
    sink.notify(&format!("{settings}, force_implicit_tls: true")).await.unwrap();
    assert_eq!(sink.heard()[..5], login);
}

#[tokio::test]
async fn what_a_server_refuses_permanently_is_not_tried_again() {
    let sink = MailSink::start(plain(&["CLOSED"])).await;
    let error = sink.notify("require_tls: false").await.unwrap_err();
    assert_eq!(error.reason, FailureReason::Client);
    assert!(
        error.to_string().contains("after 1 attempts: permanent error (550): nobody here"),
        "{error}"
    );
}

#[tokio::test]
async fn a_server_that_cannot_encrypt_gets_no_mail() {
    let sink = MailSink::start(plain(&[])).await;
    let settings = format!(
        "email_configs: [{{to: a@b.c, from: a@b.c, smarthost: 'localhost:{}'}}]",
        sink.address.port()
    );
    let sender = sender(&settings, ConfigSource::File).unwrap();
    let deadline = Instant::now() + Duration::from_millis(100);
    let error = sender.send(0, &notification(), &BTreeMap::new(), deadline).await.unwrap_err();
    assert!(error.to_string().contains("does not advertise the STARTTLS extension"), "{error}");
    assert!(sink.heard().iter().all(|line| line.starts_with("EHLO") || line.starts_with("QUIT")));
}
