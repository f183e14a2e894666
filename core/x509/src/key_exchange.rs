//! The key exchange groups of Go's `crypto/tls`.
//!
//! rustls has no P-521 group, although aws-lc has the curve. In TLS 1.2, OpenSSL uses a P-521 certificate on either side
//! only if the client offers that group.

use aws_lc_rs::agreement::{ECDH_P521, PrivateKey, PublicKey, UnparsedPublicKey, agree};
use tokio_rustls::rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use tokio_rustls::rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup,
};
use tokio_rustls::rustls::{Error, NamedGroup, PeerMisbehaved};

use crate::signature::UNCOMPRESSED_POINT;

/// Key exchange on the curve P-521.
pub static SECP521R1: &dyn SupportedKxGroup = &P521;

/// The algorithms of aws-lc, with Go's key exchange groups in Go's order.
#[must_use]
pub fn provider() -> CryptoProvider {
    use kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1, SECP521R1];
    CryptoProvider { kx_groups, ..default_provider() }
}

#[derive(Debug)]
struct P521;

struct Exchange {
    private: PrivateKey,
    public: PublicKey,
}

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let private = PrivateKey::generate(&ECDH_P521).or(Err(Error::FailedToGetRandomBytes))?;
        let public = private.compute_public_key().or(Err(Error::FailedToGetRandomBytes))?;
        Ok(Box::new(Exchange { private, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        if !peer.starts_with(UNCOMPRESSED_POINT) {
            return Err(invalid);
        }
        agree(&self.private, UnparsedPublicKey::new(&ECDH_P521, peer), invalid, |secret| {
            Ok(secret.into())
        })
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
