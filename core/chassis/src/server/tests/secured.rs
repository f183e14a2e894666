//! A server that asks callers for something, and clients that have it or not: with certificates that the test signs,
//! over real sockets.

mod logins;
mod openssl;
mod rotation;
mod web_config;

use std::fs;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::*;

/// What a server needs for TLS.
const SERVER: &str = "cert_file: server.pem, key_file: server.key";

/// Hashes of `alice123` and `dave123`, which cost little.
const ALICE: &str = "$2y$04$P1jGQcJ/ah8nUOxc3QdfBuxEeSqyjo3.SqJb1TLXa0jHxRuAuP1RK";
const DAVE: &str = "$2y$04$K6PxOjbV4VYueXcIIWkIxOIvcVIl8y0PVqcBCp8Qb74I/ftpleX7i";

/// Certificates and keys, and what is to be configured.
struct Files {
    folder: TempDir,
}

/// Signs certificates.
struct Signer(CertifiedIssuer<'static, KeyPair>);

/// How a client encrypts: with everything that there is, unless told otherwise.
struct TlsClient {
    provider: CryptoProvider,
    /// The name of its certificate and key in the folder.
    certificate: Option<&'static str>,
}

impl Files {
    /// `ca.pem` has signed `server`, `client` and `expired`. `foreign` is somebody else's, and `own` its own.
    fn new() -> Self {
        let files = Self { folder: tempfile::tempdir().unwrap() };
        let (signer, other) = (Signer::new("authority"), Signer::new("another authority"));
        files.write("ca.pem", &signer.0.pem());
        for (name, names, signer, year) in [
            ("server", ["localhost", "127.0.0.1"], &signer, 4000),
            ("client", ["test3", "agent.example"], &signer, 4000),
            ("expired", ["test3", "agent.example"], &signer, 2001),
            ("foreign", ["test3", "agent.example"], &other, 4000),
        ] {
            files.sign(name, &names, signer, year);
        }
        let key = KeyPair::generate().unwrap();
        let own = CertificateParams::new(vec!["own".to_owned()]).unwrap();
        files.write("own.pem", &own.self_signed(&key).unwrap().pem());
        files.write("own.key", &key.serialize_pem());
        files
    }

    /// Writes a certificate and its key; it expires when `year` begins.
    fn sign(&self, name: &str, names: &[&str], signer: &Signer, year: i32) {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, format!("common {name}"));
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &signer.0).unwrap();
        self.write(&format!("{name}.pem"), &certificate.pem());
        self.write(&format!("{name}.key"), &key.serialize_pem());
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap()
    }

    /// Starts a server with these files, as far as they have a text. Fails as a node would.
    async fn start(&self, web: Option<&str>, logins: Option<&str>) -> Result<Bench, String> {
        let path = |name: &str, text: Option<&str>| {
            text.map(|text| {
                self.write(name, text);
                self.folder.path().join(name)
            })
        };
        let config = Config {
            web_config_file: path("web.yml", web),
            web_logins_file: path("logins.yml", logins),
            ..config()
        };
        let (context, readiness) = (Context::system(), Readiness::new());
        let server = Server::bind(&config, &context, &readiness).await;
        let bench = Bench { context, readiness, server: server.map_err(|it| it.to_string())? };
        bench.ready(Routes::new().route("/hello", Right::Read, get(async || "Hello World!")));
        Ok(bench)
    }

    async fn connect(&self, client: &TlsClient, bench: &Bench) -> io::Result<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        let read = |name: &str| CertificateDer::from_pem_slice(self.read(name).as_bytes()).unwrap();
        roots.add(read("ca.pem")).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(client.provider.clone()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let mut config = match client.certificate {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let key = self.read(&format!("{name}.key"));
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
                builder.with_client_auth_cert(vec![read(&format!("{name}.pem"))], key).unwrap()
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let name = ServerName::try_from("localhost").unwrap();
        TlsConnector::from(Arc::new(config)).connect(name, bench.connect().await).await
    }

    /// The status and the body of an answer over TLS, or why there is none.
    async fn ask(
        &self,
        client: &TlsClient,
        bench: &Bench,
        headers: &str,
    ) -> Result<String, String> {
        let mut stream = self.connect(client, bench).await.map_err(|error| error.to_string())?;
        ask_on(&mut stream, headers).await
    }
}

impl Signer {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }
}

impl TlsClient {
    fn new() -> Self {
        Self { provider: aws_lc_rs::default_provider(), certificate: None }
    }

    fn with(certificate: &'static str) -> Self {
        Self { certificate: Some(certificate), ..Self::new() }
    }
}

/// Asks for `/hello`, and returns the status and the body of the answer, or why there is none.
async fn ask_on<S>(stream: &mut S, headers: &str) -> Result<String, String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let head = "GET /hello HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
    // A server that refuses a certificate may have hung up already.
    _ = stream.write_all(format!("{head}{headers}\r\n").as_bytes()).await;
    let mut answer = Vec::new();
    let read = tokio::time::timeout(SOON, stream.read_to_end(&mut answer)).await.unwrap();
    if answer.is_empty() {
        return Err(read.err().map_or_else(|| "no answer".to_owned(), |error| error.to_string()));
    }
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    Ok(format!("{} {}", &head[9..12], body.trim_end()))
}

/// The same without TLS.
async fn ask_plain(bench: &Bench, headers: &str) -> String {
    ask_on(&mut bench.connect().await, headers).await.unwrap()
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
}
