//! One version of the certificate files, as TLS settings for both sides of a connection.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use webpki::EndEntityCert;

use super::problem::handshake_problem;
use super::{AUTHORITY_FILE, CERTIFICATE_FILE, CertificateError, KEY_FILE, server_name};
use crate::certificates::{CertificateUse, disable_resumption};
use crate::grpc::identity::Identity;

/// The contents of the three files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct PemFiles {
    authority: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
}

/// Files that belong together.
pub(super) struct Loaded {
    pub(super) files: PemFiles,
    pub(super) identity: Option<Identity>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    pub(super) in_use: Vec<CertificateUse>,
    certificate: CertificateDer<'static>,
    /// Why a node with the same authorities would have rejected the certificate when it was loaded.
    untrusted: Option<String>,
    /// The names of the cluster and its roles under which such a node would have accepted it from a server.
    server_names: Vec<String>,
}

impl PemFiles {
    pub(super) fn read(folder: &Path) -> Result<Self, CertificateError> {
        let read = |name: &str| {
            let path = folder.join(name);
            config::read_file(&path).map_err(|reason| CertificateError::File { path, reason })
        };
        Ok(Self {
            authority: read(AUTHORITY_FILE)?,
            certificate: read(CERTIFICATE_FILE)?,
            key: read(KEY_FILE)?,
        })
    }
}

impl Loaded {
    /// Fails if a file is malformed, or the key is not that of the certificate.
    pub(super) fn new(files: PemFiles) -> Result<Self, String> {
        Self::parse(files).map_err(|error| error.to_string())
    }

    fn parse(files: PemFiles) -> Result<Self, Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        for root in certificates(AUTHORITY_FILE, &files.authority)? {
            roots.add(root)?;
        }
        let chain = certificates(CERTIFICATE_FILE, &files.certificate)?;
        let (roots, provider) = (Arc::new(roots), Arc::new(aws_lc_rs::default_provider()));
        let explain = |error: &dyn Error| {
            let reason = x509::identity(&files.certificate, &files.key, &provider).err();
            format!("{KEY_FILE}: {}", reason.unwrap_or_else(|| error.to_string()))
        };
        let key = PrivateKeyDer::from_pem_slice(&files.key).map_err(|error| explain(&error))?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()?;
        let servers =
            WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider)).build()?;
        let (certificate, now) = (chain[0].clone(), UnixTime::now());
        let identity = Identity::read(&certificate)?;
        let untrusted =
            ClientCertVerifier::verify_client_cert(&*clients, &certificate, &chain[1..], now);
        let mut server_names = names(identity.as_ref(), &certificate);
        server_names.retain(|name| {
            ServerName::try_from(name.as_str()).is_ok_and(|name| {
                servers.verify_server_cert(&certificate, &chain[1..], &name, &[], now).is_ok()
            })
        });
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(clients)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|error| explain(&error))?;
        server.alpn_protocols = vec![b"h2".to_vec()];
        disable_resumption(&mut server);
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_webpki_verifier(servers)
            .with_client_auth_cert(chain, key)?;
        client.alpn_protocols.clone_from(&server.alpn_protocols);
        client.resumption = Resumption::disabled();
        let in_use = [
            CertificateUse::of_chain("cluster", &files.certificate),
            CertificateUse::of_authorities("cluster_ca", &files.authority),
        ];
        Ok(Self {
            files,
            identity,
            client: Arc::new(client),
            server: Arc::new(server),
            in_use: in_use.into_iter().flatten().collect(),
            certificate,
            untrusted: untrusted.err().map(|error| handshake_problem(&error)),
            server_names,
        })
    }

    /// Whether the certificate has this DNS name.
    pub(super) fn has_name(&self, name: &str) -> bool {
        let Ok(name) = ServerName::try_from(name) else { return false };
        let parsed = EndEntityCert::try_from(&self.certificate);
        parsed.is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(&name).is_ok())
    }

    /// Checks that the process stays a working part of its cluster if this replaces `previous`.
    pub(super) fn check_renews(&self, previous: &Self) -> Result<(), String> {
        if let Some(error) = &self.untrusted {
            return Err(format!("{CERTIFICATE_FILE} is not valid under {AUTHORITY_FILE}: {error}"));
        }
        let keeps_identity = match (&previous.identity, &self.identity) {
            (Some(old), Some(new)) => {
                old.cluster == new.cluster && old.roles.iter().all(|role| new.may_be(role))
            }
            (old, new) => old == new,
        };
        if !keeps_identity {
            return Err(format!(
                "{CERTIFICATE_FILE} is for another cluster or fewer roles, which needs a restart"
            ));
        }
        match previous.server_names.iter().find(|name| !self.server_names.contains(name)) {
            Some(name) => Err(format!("{CERTIFICATE_FILE} is not valid for the server {name}")),
            None => Ok(()),
        }
    }
}

/// The certificates in the file `name`; at least one.
fn certificates(name: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(format!("{name} has no certificate")),
        Ok(all) => Ok(all),
        Err(_) => Err(format!("{name} is incomplete, or not in PEM format")),
    }
}

/// The names under which other nodes may call the owner of `certificate`.
fn names(identity: Option<&Identity>, certificate: &CertificateDer<'_>) -> Vec<String> {
    let cluster = server_name(identity, None);
    let Ok(parsed) = EndEntityCert::try_from(certificate) else { return Vec::new() };
    let is_ours = |name: &&str| {
        *name == cluster || name.split_once('.').is_some_and(|(_, parent)| parent == cluster)
    };
    parsed.valid_dns_names().filter(is_ours).map(str::to_owned).collect()
}
