//! `tls_server_config`: the server's certificate, whose certificates it takes, and what it speaks.
//!
//! Go has some cipher suites that are too old for rustls. A file that lists one is rejected with its name: if it were
//! ignored, some clients could not connect, and no error would say why.

use std::str::FromStr;

use config::inline::Check;
use config::sections::client::TlsVersion;
use config::values::{Secret, is_given};
use serde::Deserialize;
use tokio_rustls::rustls::SupportedCipherSuite;
use tokio_rustls::rustls::crypto::SupportedKxGroup;
use tokio_rustls::rustls::crypto::aws_lc_rs::{ALL_CIPHER_SUITES, kx_group};

/// Go's names of the cipher suites of TLS 1.3. They are always on.
const TLS_1_3: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/// Other cipher suites that Go has, by the beginning and the end of their names.
const ONLY_IN_GO: [(&str, &str); 2] = [("TLS_ECDHE_", "_CBC_SHA"), ("TLS_RSA_WITH_AES_", "")];

/// How connections are encrypted.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsServerConfig {
    /// The server's certificate in PEM, unless `cert_file` names it.
    pub cert: Option<String>,
    /// Its private key in PEM, unless `key_file` names it.
    pub key: Option<Secret>,
    /// Who signs the certificates of clients, in PEM, unless `client_ca_file` names it.
    pub client_ca: Option<String>,
    /// The file with the server's certificate.
    pub cert_file: Option<String>,
    /// The file with its private key.
    pub key_file: Option<String>,
    /// The file with those who sign the certificates of clients.
    pub client_ca_file: Option<String>,
    /// Whether clients need a certificate; they do not unless given.
    pub client_auth_type: Option<ClientAuthentication>,
    /// Names of which a client's certificate must have one.
    pub client_allowed_sans: Option<Vec<String>>,
    /// Those of TLS 1.2; all unless given.
    pub cipher_suites: Option<Vec<CipherSuite>>,
    /// All unless given.
    pub curve_preferences: Option<Vec<KeyExchange>>,
    /// TLS 1.2 unless given.
    pub min_version: Option<TlsVersion>,
    /// TLS 1.3 unless given.
    pub max_version: Option<TlsVersion>,
    /// Whether the server chooses among the cipher suites that both sides have. True unless given.
    pub prefer_server_cipher_suites: Option<bool>,
}

/// Whether clients need a certificate, and who has to have signed it; by Go's names.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuthentication {
    /// Nobody is asked for one.
    #[default]
    NoClientCert,
    /// Any or none.
    RequestClientCert,
    /// Any, whoever has signed it.
    RequireAnyClientCert,
    /// One of a known authority, or none.
    VerifyClientCertIfGiven,
    /// One of a known authority.
    RequireAndVerifyClientCert,
}

/// A cipher suite of TLS 1.2; `None` stands for one of TLS 1.3, which are always on.
#[derive(Debug, Clone, Copy)]
pub struct CipherSuite(pub Option<SupportedCipherSuite>);

/// A curve by which both sides agree on a key.
#[derive(Debug, Clone, Copy)]
pub struct KeyExchange(pub &'static dyn SupportedKxGroup);

config::deserialize_from_str!(ClientAuthentication, CipherSuite, KeyExchange);

impl TlsServerConfig {
    /// Whether it says who signs the certificates of clients.
    #[must_use]
    pub fn has_authority(&self) -> bool {
        is_given(self.client_ca.as_ref()) || is_given(self.client_ca_file.as_ref())
    }

    /// A warning if it verifies clients, but against the system's authorities. Go's servers accept that, too.
    pub(crate) fn warning(&self) -> Option<&'static str> {
        (self.client_authentication().is_verified() && !self.has_authority()).then_some(
            "client_auth_type verifies client certificates, but client_ca_file is not set: certificates of any \
             authority that the system trusts are accepted, and those of your own are not; set client_ca_file",
        )
    }

    /// Whether any setting asks for TLS. Those that only say how ask for nothing.
    pub(super) fn is_enabled(&self) -> bool {
        let texts = [&self.cert, &self.client_ca];
        self.client_auth_type.is_some()
            || is_given(self.key.as_ref())
            || texts.into_iter().chain(self.files()).any(|text| is_given(text.as_ref()))
    }

    /// The files that it names.
    pub(crate) const fn files(&self) -> [&Option<String>; 3] {
        [&self.cert_file, &self.key_file, &self.client_ca_file]
    }

    pub(super) const fn files_mut(&mut self) -> [&mut Option<String>; 3] {
        [&mut self.cert_file, &mut self.key_file, &mut self.client_ca_file]
    }

    /// Who may call without a certificate, and who signs those of others.
    pub(crate) fn client_authentication(&self) -> ClientAuthentication {
        self.client_auth_type.unwrap_or_default()
    }
}

impl Check for TlsServerConfig {
    fn check(&self, (): &()) -> Result<(), String> {
        if !self.is_enabled() {
            return Ok(());
        }
        let has = |text: &Option<String>| is_given(text.as_ref());
        let policy = self.client_authentication();
        let wrong = if !has(&self.cert) && !has(&self.cert_file) {
            "missing one of cert or cert_file"
        } else if !is_given(self.key.as_ref()) && !has(&self.key_file) {
            "missing one of key or key_file"
        } else if self.has_authority() && policy == ClientAuthentication::NoClientCert {
            "client CA's have been configured without a Client Auth Policy"
        } else if self.client_allowed_sans.is_some() && !policy.is_required() {
            "client_allowed_sans requires client_auth_type to be one of RequireAnyClientCert or \
             RequireAndVerifyClientCert"
        } else if self.max_version.is_some_and(|max| max < TlsVersion::Tls12) {
            "max_version is too old: Varve supports TLS 1.2 and 1.3; use TLS12 or omit it"
        } else if self.max_version.is_some_and(|max| Some(max) < self.min_version) {
            "max_version must be greater than or equal to min_version"
        } else {
            return Ok(());
        };
        Err(wrong.to_owned())
    }
}

impl ClientAuthentication {
    /// Whether nobody may call without a certificate.
    #[must_use]
    pub const fn is_required(self) -> bool {
        matches!(self, Self::RequireAnyClientCert | Self::RequireAndVerifyClientCert)
    }

    /// Whether a certificate that is shown says who somebody is. Others anybody can make.
    #[must_use]
    pub const fn is_verified(self) -> bool {
        matches!(self, Self::VerifyClientCertIfGiven | Self::RequireAndVerifyClientCert)
    }
}

impl FromStr for ClientAuthentication {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Ok(match name {
            "" | "NoClientCert" => Self::NoClientCert,
            "RequestClientCert" => Self::RequestClientCert,
            "RequireAnyClientCert" | "RequireClientCert" => Self::RequireAnyClientCert,
            "VerifyClientCertIfGiven" => Self::VerifyClientCertIfGiven,
            "RequireAndVerifyClientCert" => Self::RequireAndVerifyClientCert,
            _ => {
                return Err(format!(
                    "invalid ClientAuth: {name}; use NoClientCert, RequestClientCert, RequireAnyClientCert, \
                     VerifyClientCertIfGiven or RequireAndVerifyClientCert"
                ));
            }
        })
    }
}

impl FromStr for CipherSuite {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        if TLS_1_3.contains(&name) {
            return Ok(Self(None));
        }
        let is_named = |suite: &&SupportedCipherSuite| {
            suite.tls13().is_none() && suite.suite().as_str() == Some(name)
        };
        if let Some(suite) = ALL_CIPHER_SUITES.iter().find(is_named) {
            return Ok(Self(Some(*suite)));
        }
        let is_old = |(begin, end): (&str, &str)| name.starts_with(begin) && name.ends_with(end);
        Err(if ONLY_IN_GO.into_iter().any(is_old) {
            format!("the cipher suite {name} is too weak for Varve; remove it from the list")
        } else {
            format!("unknown cipher: {name}")
        })
    }
}

impl FromStr for KeyExchange {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "X25519MLKEM768" => Ok(Self(kx_group::X25519MLKEM768)),
            "X25519" => Ok(Self(kx_group::X25519)),
            "CurveP256" => Ok(Self(kx_group::SECP256R1)),
            "CurveP384" => Ok(Self(kx_group::SECP384R1)),
            "CurveP521" => Ok(Self(x509::SECP521R1)),
            _ => Err(format!("unknown curve: {name}")),
        }
    }
}
