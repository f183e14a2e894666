//! Our own certificate and key, loaded as Go's `tls.X509KeyPair` loads them. Judging the certificate is left to the peer.

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::Certificate;
use crate::pem::{self, Block};
use crate::signature::PublicKey;

/// Loads a certificate chain and its key from PEM. Both may be the same file.
///
/// # Errors
/// When one is missing or unsupported, or they do not match.
pub fn identity(
    chain: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, String> {
    let is_swapped = !certificates(key).is_empty();
    let chain = certificates(chain);
    if chain.is_empty() && is_swapped {
        return Err("the certificate is in the place of the key; swap the two".to_owned());
    }
    let leaf = chain.first().ok_or(
        "the certificate is not in PEM format: there is no CERTIFICATE block; check the path, or convert it with `openssl x509`",
    )?;
    let leaf = Certificate::parse(leaf).ok_or("the certificate is malformed; reissue it")?;
    let unsupported = |what: &str| {
        format!(
            "Varve cannot sign with {what}; use RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519"
        )
    };
    let public = PublicKey::parse(leaf.key).ok_or_else(|| unsupported("this type of key"))?;
    let key = match (provider.key_provider.load_private_key(private_key(key)?), &public) {
        (Ok(key), _) if key.public_key().is_some_and(|own| PublicKey::parse(&own).as_ref() == Some(&public)) => key,
        (Err(_), PublicKey::Rsa(key, _)) => return Err(unsupported(&format!("this {}-bit RSA key", key.bits))),
        _ => return Err("private key does not match public key; use the key of the first certificate in the file".to_owned()),
    };
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

/// The certificates in `pem`, in their order.
#[must_use]
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    pem::blocks(pem).into_iter().filter_map(Block::into_certificate).collect()
}

/// The first private key in `pem`. As in Go, its content decides the format, whatever the label says.
///
/// # Errors
/// When there is none, or it is encrypted.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let block = pem::blocks(pem).into_iter().find(|block| block.label.ends_with("PRIVATE KEY"));
    let block = block.ok_or(
        "the key is not in PEM format: there is no PRIVATE KEY block; check the path, or convert it with `openssl pkey`",
    )?;
    if block.label.contains("ENCRYPTED") || block.headers.contains("ENCRYPTED") {
        return Err("the key is encrypted; remove its passphrase with `openssl pkey`");
    }
    PrivateKeyDer::try_from(block.bytes).map_err(
        |_| "the key is not in PKCS #1, PKCS #8 or SEC 1 format; convert it with `openssl pkey`",
    )
}
