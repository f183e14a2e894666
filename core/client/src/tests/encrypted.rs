//! Whom a client trusts, and how it proves itself, with certificates that the test signs.

use std::fs;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use tempfile::TempDir;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{DEFAULT_VERSIONS, RootCertStore};

use super::*;

/// Signs certificates. Its own one is in a file.
pub(super) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: TempDir,
}

/// A certificate and its key in PEM.
struct Pair {
    certificate: String,
    key: String,
}

impl Authority {
    pub(super) fn new() -> Self {
        Self::until(4000)
    }

    /// One that expires when `year` begins.
    fn until(year: i32) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(year, 1, 1);
        params.distinguished_name.push(DnType::CommonName, format!("until {year}"));
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("ca.pem"), issuer.pem()).unwrap();
        Self { issuer, folder }
    }

    pub(super) fn file(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    fn sign(&self, names: &[&str], year: i32) -> Pair {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Pair { certificate, key: key.serialize_pem() }
    }

    pub(super) fn server(&self) -> ServerConfig {
        server(&self.sign(&["127.0.0.1"], 4000), &[])
    }

    /// A server that this authority knows by `names`.
    pub(super) async fn site(&self, names: &[&str], routes: Router) -> Site {
        encrypted(&self.sign(names, 4000), &[], routes).await
    }
}

/// A server that shows `pair`, and wants a certificate of one of `clients` if there are any.
fn server(pair: &Pair, clients: &[&Authority]) -> ServerConfig {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    for client in clients {
        roots.add(client.issuer.der().clone()).unwrap();
    }
    let verifier = match clients {
        [] => WebPkiClientVerifier::no_client_auth(),
        _ => WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .build()
            .unwrap(),
    };
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
    ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(DEFAULT_VERSIONS)
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![certificate], key)
        .unwrap()
}

async fn encrypted(pair: &Pair, clients: &[&Authority], routes: Router) -> Site {
    Site::start_at("127.0.0.1:0", routes, Some(Arc::new(server(pair, clients)))).await
}

async fn ask_encrypted(client: &HttpClient, site: &Site) -> Result<String, String> {
    ask(client, format!("https://{}/", site.address)).await
}

#[tokio::test]
async fn a_server_is_trusted_as_in_go() {
    let (authority, expired) = (Authority::new(), Authority::until(2001));
    let mut own = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let own = Pair { certificate: own.self_signed(&key).unwrap().pem(), key: key.serialize_pem() };
    let own_file = authority.folder.path().join("own.pem");
    fs::write(&own_file, &own.certificate).unwrap();
    let [ca, old_ca, own_ca] = [authority.file(), expired.file(), own_file]
        .map(|path| format!("ca_file: {}", path.display()));
    let wrong = "tls: failed to verify certificate: x509: ";
    let here = ["127.0.0.1"];
    for (pair, settings, said) in [
        (authority.sign(&here, 4000), ca.clone(), String::new()),
        (authority.sign(&["a"], 4000), format!("{ca}, server_name: a"), String::new()),
        (authority.sign(&["a"], 4000), "insecure_skip_verify: true".to_owned(), String::new()),
        (own, own_ca, String::new()),
        (
            expired.sign(&here, 4000),
            ca.clone(),
            format!("{wrong}certificate signed by unknown authority"),
        ),
        (
            authority.sign(&["a", "b"], 4000),
            ca.clone(),
            format!("{wrong}certificate is valid for a, b, not 127.0.0.1"),
        ),
        (
            authority.sign(&here, 2001),
            ca,
            format!("{wrong}certificate has expired or is not yet valid"),
        ),
        (
            expired.sign(&here, 4000),
            old_ca,
            format!("{wrong}the CA certificate in file {} expired", expired.file().display()),
        ),
    ] {
        let site = encrypted(&pair, &[], mirror(&[])).await;
        let client = client(&format!("tls_config: {{{settings}}}"));
        match ask_encrypted(&client, &site).await {
            Ok(_) => assert_eq!(said, "", "{settings}"),
            Err(error) => {
                let start = format!("Get \"https://{}/\": {said}", site.address);
                assert!(!said.is_empty() && error.starts_with(&start), "{settings}: {error}");
            }
        }
    }
}

#[tokio::test]
async fn a_certificate_is_rotated_without_a_failed_request() {
    let [servers, old, new] = [(); 3].map(|()| Authority::new());
    let pair = servers.sign(&["127.0.0.1"], 4000);
    let site = encrypted(&pair, &[&old, &new], mirror(&[])).await;
    let strict = encrypted(&pair, &[&new], mirror(&[])).await;
    let folder = tempfile::tempdir().unwrap();
    let [certificate, key] = ["client.pem", "client.key"].map(|name| folder.path().join(name));
    let first = old.sign(&["a"], 4000);
    fs::write(&certificate, first.certificate).unwrap();
    fs::write(&key, first.key).unwrap();
    let client = client(&format!(
        "tls_config: {{ca_file: {}, cert_file: {}, key_file: {}}}",
        servers.file().display(),
        certificate.display(),
        key.display()
    ));
    assert_eq!(ask_encrypted(&client, &site).await.unwrap(), "");
    ask_encrypted(&client, &strict).await.unwrap_err();

    let second = new.sign(&["a"], 4000);
    fs::write(&certificate, second.certificate).unwrap();
    a_second_later().await;
    // For this moment the two do not belong together.
    assert_eq!(ask_encrypted(&client, &site).await.unwrap(), "");
    fs::write(&key, second.key).unwrap();
    a_second_later().await;
    for site in [&site, &strict] {
        assert_eq!(ask_encrypted(&client, site).await.unwrap(), "");
    }
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused_at_once() {
    for (yaml, why) in [
        (
            "tls_config: {max_version: TLS11}",
            "tls_config.max_version TLS11 is too old: Varve supports TLS 1.2 and 1.3; use TLS12 or omit it",
        ),
        (
            "tls_config: {ca_ref: a}",
            "ca_ref needs a secret manager, which Varve does not have; use ca_file",
        ),
    ] {
        let error = HttpClient::new(&settings(yaml), &Context::system()).unwrap_err();
        assert_eq!(error.to_string(), why);
    }
}
