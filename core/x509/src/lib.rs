//! Certificates and keys for rustls, by the rules of Go's `crypto/x509`.
//!
//! rustls verifies certificates by the rules of the public web, which reject much of what private networks use with
//! Prometheus: version 1 certificates, server certificates with `CA:TRUE`, P-521 and 1024-bit RSA keys. This crate accepts
//! them, and makes every check that Go makes. rustls and aws-lc still run the protocol and everything that uses a secret.
//!
//! | module | purpose |
//! |---|---|
//! | [`pem`], [`der`], [`certificate`], [`syntax`], [`extensions`] | parsing |
//! | [`chain`], [`names`] | whether a certificate is trusted, and for which names |
//! | [`signature`] | signatures on certificates and handshakes |
//! | [`identity`](mod@identity), [`key_exchange`] | our own certificate and keys |
//! | [`server`], [`error`] | the verifier of a client, and error messages |

mod certificate;
mod chain;
mod der;
mod error;
mod extensions;
mod identity;
mod key_exchange;
mod names;
mod pem;
mod server;
mod signature;
mod syntax;

pub use self::certificate::validity;
pub use self::chain::{TlsPeer, TrustedAuthorities};
pub use self::error::{date, error_text};
pub use self::identity::{certificates, identity, private_key};
pub use self::key_exchange::{SECP521R1, provider};
pub use self::names::CertificateNames;
pub use self::server::ServerVerifier;
pub use self::signature::{signature_schemes, verify_tls12_signature, verify_tls13_signature};

#[cfg(test)]
mod tests;
