//! TLS failures in plain words: Go's message where it has one, then the remedy.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, Error, InvalidMessage, OtherError, PeerIncompatible,
};

use crate::chain::{TlsPeer, seconds};

const VERSIONS: &str = "TLS 1.2 or 1.3, and check min_version and max_version";
const CIPHERS: &str = "TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20, and one of the groups X25519MLKEM768, X25519, P-256, P-384 and P-521";

/// Describes a TLS failure; `None` for other errors. `ca_setting` is where users configure the CAs for this `peer`.
#[must_use]
pub fn error_text(error: &io::Error, peer: TlsPeer, ca_setting: &str) -> Option<String> {
    let who = words(&peer);
    Some(match error.get_ref()?.downcast_ref()? {
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            format!(
                "tls: invalid signature by the {who} certificate; check that the {who}'s key matches its certificate"
            )
        }
        Error::InvalidCertificate(error) => {
            format!(
                "tls: failed to verify certificate: x509: {}",
                certificate_text(error, &who, ca_setting)
            )
        }
        Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_text(*alert, peer)),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            format!(
                "tls: first record does not look like a TLS handshake; check that the {who} uses TLS on this port"
            )
        }
        Error::NoCertificatesPresented => {
            format!("tls: {who} didn't provide a certificate; configure one on the {who}")
        }
        Error::NoApplicationProtocol => {
            format!("tls: no application protocol in common; enable HTTP/1.1 on the {who}")
        }
        Error::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => format!("tls: protocol version not supported; configure the {who} for {VERSIONS}"),
        Error::PeerIncompatible(why) => {
            format!("tls: {}; configure the {who} for {CIPHERS}", words(why))
        }
        Error::General(text) => format!("tls: {text}"),
        error => {
            let detail = match error {
                Error::InvalidMessage(why) => words(why),
                Error::PeerMisbehaved(why) => words(why),
                error => words(error),
            };
            format!(
                "tls: protocol error: {detail}; update the {who}'s TLS library, and check any proxy in between"
            )
        }
    })
}

fn certificate_text(error: &CertificateError, who: &str, ca_setting: &str) -> String {
    let outside = |now, relation, limit| {
        let [now, limit] = [now, limit].map(|time| date(seconds(time)));
        format!(
            "certificate has expired or is not yet valid: current time {now} is {relation} {limit}"
        )
    };
    match error {
        CertificateError::UnknownIssuer => format!(
            "certificate signed by unknown authority; add its CA to {ca_setting}, and check that the {who} sends its intermediate certificates"
        ),
        CertificateError::ExpiredContext { time, not_after } => outside(*time, "after", *not_after) + "; renew it",
        CertificateError::NotValidYetContext { time, not_before } => outside(*time, "before", *not_before) + "; check the clock",
        CertificateError::InvalidPurpose => {
            format!("certificate specifies an incompatible key usage; it and its CAs must allow extendedKeyUsage={who}Auth")
        }
        CertificateError::UnhandledCriticalExtension => {
            "unhandled critical extension; reissue the certificate or its CA's with that extension not marked critical".to_owned()
        }
        // A server's name is reported with more detail, as `Other`.
        CertificateError::NotValidForName => "certificate has no allowed name; add one of its names to client_allowed_sans".to_owned(),
        CertificateError::BadEncoding => "malformed certificate; reissue it".to_owned(),
        CertificateError::Other(text) => text.to_string(),
        error => words(error),
    }
}

fn alert_text(alert: AlertDescription, peer: TlsPeer) -> String {
    use AlertDescription as Alert;
    let who = words(&peer);
    let name = match alert {
        Alert::UnknownCA => "unknown certificate authority".to_owned(),
        Alert::ProtocolVersion => "protocol version not supported".to_owned(),
        alert => words(&alert),
    };
    let remedy = match alert {
        Alert::ProtocolVersion => format!("configure the {who} for {VERSIONS}"),
        Alert::HandshakeFailure | Alert::InsufficientSecurity if peer == TlsPeer::Server => {
            format!(
                "if the server requires a client certificate, set cert_file and key_file; otherwise configure it for {CIPHERS} \
             (Varve does not support CBC cipher suites or RSA key exchange)"
            )
        }
        Alert::UnrecognisedName => "set server_name to a name that the server accepts".to_owned(),
        Alert::NoApplicationProtocol => "set enable_http2: false".to_owned(),
        Alert::NoCertificate
        | Alert::BadCertificate
        | Alert::UnsupportedCertificate
        | Alert::CertificateRevoked
        | Alert::CertificateExpired
        | Alert::CertificateUnknown
        | Alert::UnknownCA
        | Alert::CertificateUnobtainable
        | Alert::BadCertificateStatusResponse
        | Alert::BadCertificateHashValue
        | Alert::CertificateRequired => {
            format!("set cert_file and key_file to a valid certificate that the {who} trusts")
        }
        _ => format!("see the {who}'s log"),
    };
    format!("{name}; {remedy}")
}

/// The name of a variant without its fields: `BadCertificate` as `bad certificate`.
fn words(variant: &impl Debug) -> String {
    let mut text = String::new();
    for c in format!("{variant:?}").chars().take_while(char::is_ascii_alphanumeric) {
        if c.is_ascii_uppercase() && !text.is_empty() {
            text.push(' ');
        }
        text.push(c.to_ascii_lowercase());
    }
    text.replace("kx", "key exchange").replace("sig scheme", "signature scheme")
}

/// A reason that rustls has no variant for.
pub(crate) fn rejected(text: impl Into<String>) -> Error {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(text.into())))).into()
}

pub(crate) fn malformed() -> Error {
    CertificateError::BadEncoding.into()
}

/// Formats seconds since 1970 as in RFC 3339.
#[must_use]
pub fn date(seconds: i64) -> String {
    DateTime::from_timestamp(seconds, 0)
        .unwrap_or_default()
        .to_rfc3339_opts(SecondsFormat::Secs, true)
}
