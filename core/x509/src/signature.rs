//! Verifies the signatures on certificates and in handshakes.
//!
//! aws-lc does so wherever it can. [`rsa`] covers the other short RSA keys that Go accepts. It only computes with public
//! values, so it need not run in constant time. SHA-1 and MD5 are rejected, as in Go.

mod rsa;

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme,
};
use x509_parser::asn1_rs::oid;

use self::rsa::RsaKey;
use crate::certificate::Certificate;
use crate::der::{CONSTRUCTED, Der, NULL, OID, SEQUENCE};
use crate::error::{malformed, rejected};

/// The beginnings of OIDs.
const PKCS1: &[u8] = &oid!(raw 1.2.840.113549.1.1);
const ECDSA_WITH_SHA2: &[u8] = &oid!(raw 1.2.840.10045.4.3);
const SHA2: &[u8] = &oid!(raw 2.16.840.1.101.3.4.2);

pub(crate) const RSA: &[u8] = &oid!(raw 1.2.840.113549.1.1.1);
const MGF1: &[u8] = &oid!(raw 1.2.840.113549.1.1.8);
const PSS: &[u8] = &oid!(raw 1.2.840.113549.1.1.10);
const EC_PUBLIC_KEY: &[u8] = &oid!(raw 1.2.840.10045.2.1);
const P256: &[u8] = &oid!(raw 1.2.840.10045.3.1.7);
const P384: &[u8] = &oid!(raw 1.3.132.0.34);
const P521: &[u8] = &oid!(raw 1.3.132.0.35);
pub(crate) const ED25519: &[u8] = &oid!(raw 1.3.101.112);

/// The start of the only encoding of a point that Go and TLS allow. aws-lc reads others too.
pub(crate) const UNCOMPRESSED_POINT: &[u8] = &[4];

/// What peers may sign a handshake with, in the order of preference.
const SCHEMES: [(SignatureScheme, Algorithm); 10] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, Algorithm::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Algorithm::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ED25519, Algorithm::Ed25519),
    (SignatureScheme::RSA_PSS_SHA256, Algorithm::Pss(Hash::Sha256)),
    (SignatureScheme::RSA_PSS_SHA384, Algorithm::Pss(Hash::Sha384)),
    (SignatureScheme::RSA_PSS_SHA512, Algorithm::Pss(Hash::Sha512)),
    (SignatureScheme::RSA_PKCS1_SHA256, Algorithm::Pkcs1(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Algorithm::Pkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Algorithm::Pkcs1(Hash::Sha512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Algorithm::Ecdsa(Hash::Sha512)),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Algorithm {
    Pkcs1(Hash),
    /// With MGF1 of the same hash, and a salt of its length.
    Pss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

/// A supported public key.
#[derive(PartialEq, Eq)]
pub(crate) enum PublicKey<'a> {
    Rsa(RsaKey, &'a [u8]),
    /// With the OID of its curve.
    Ecdsa(&'a [u8], &'a [u8]),
    Ed25519(&'a [u8]),
}

/// The schemes that [`verify_tls12_signature`] and [`verify_tls13_signature`] support.
#[must_use]
pub fn signature_schemes() -> Vec<SignatureScheme> {
    SCHEMES.map(|(scheme, _)| scheme).into()
}

/// Verifies that the peer of a TLS 1.2 handshake has the key of its certificate.
///
/// # Errors
/// When the signature is invalid, or the key is not supported.
pub fn verify_tls12_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(message, certificate, signed, |_, _| true)
}

/// The same for TLS 1.3, which has no PKCS #1 signatures, and one hash for each curve.
///
/// # Errors
/// When the signature is invalid, or the key is not supported.
pub fn verify_tls13_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(message, certificate, signed, |key, algorithm| match (key, algorithm) {
        (PublicKey::Ecdsa(curve, _), Algorithm::Ecdsa(hash)) => {
            matches!(
                (*curve, hash),
                (P256, Hash::Sha256) | (P384, Hash::Sha384) | (P521, Hash::Sha512)
            )
        }
        _ => !matches!(algorithm, Algorithm::Pkcs1(_)),
    })
}

fn verify_handshake(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
    is_allowed: fn(&PublicKey<'_>, Algorithm) -> bool,
) -> Result<HandshakeSignatureValid, Error> {
    let key = PublicKey::of(&Certificate::parse(certificate).ok_or_else(malformed)?)?;
    let found = SCHEMES
        .iter()
        .find(|(scheme, algorithm)| *scheme == signed.scheme && is_allowed(&key, *algorithm));
    let (_, algorithm) = found.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    match key.verifies(*algorithm, message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Verifies that the key of `issuer` has signed `certificate`.
pub(crate) fn verify_certificate(
    certificate: &Certificate<'_>,
    issuer: &Certificate<'_>,
) -> Result<(), Error> {
    let algorithm = Algorithm::parse(certificate.algorithm).ok_or_else(|| {
        rejected("a certificate is signed with an insecure or unsupported algorithm, such as SHA-1; reissue it with SHA-256")
    })?;
    match certificate.signature {
        [0, signature @ ..]
            if PublicKey::of(issuer)?.verifies(algorithm, certificate.signed, signature) =>
        {
            Ok(())
        }
        _ => Err(CertificateError::BadSignature.into()),
    }
}

impl Hash {
    fn digest(self, message: &[u8]) -> Digest {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, message)
    }

    /// For three consecutive OIDs below `prefix`, of which SHA-256 has the number `first`.
    fn in_family(id: &[u8], prefix: &[u8], first: u8) -> Option<Self> {
        let [number] = id.strip_prefix(prefix)? else { return None };
        [Self::Sha256, Self::Sha384, Self::Sha512]
            .get(usize::from(number.checked_sub(first)?))
            .copied()
    }
}

impl Algorithm {
    fn parse(mut fields: Der<'_>) -> Option<Self> {
        let id = fields.take(OID)?.0;
        if id == ED25519 {
            return fields.0.is_empty().then_some(Self::Ed25519);
        }
        if id == PSS {
            return Self::parse_pss(fields.take(SEQUENCE)?);
        }
        let rsa = Hash::in_family(id, PKCS1, 11).map(Self::Pkcs1);
        rsa.or_else(|| Hash::in_family(id, ECDSA_WITH_SHA2, 2).map(Self::Ecdsa))
    }

    fn parse_pss(mut parameters: Der<'_>) -> Option<Self> {
        let hash_in = |der: Der<'_>| {
            let mut fields = der.only(SEQUENCE)?;
            Hash::in_family(fields.take(OID)?.0, SHA2, 1).filter(|_| matches!(fields.0, [] | NULL))
        };
        let hash = hash_in(parameters.take(CONSTRUCTED)?)?;
        let mut mask = parameters.take(CONSTRUCTED + 1)?.only(SEQUENCE)?;
        let is_mgf1 = mask.take(OID)?.0 == MGF1 && hash_in(mask)? == hash;
        let [salt_bytes] = parameters.take(CONSTRUCTED + 2)?.unsigned()? else { return None };
        let has_usual_trailer =
            parameters.0.is_empty() || parameters.take(CONSTRUCTED + 3)?.unsigned()? == [1];
        (is_mgf1
            && has_usual_trailer
            && usize::from(*salt_bytes) == hash.digest(&[]).as_ref().len())
        .then_some(Self::Pss(hash))
    }
}

impl<'a> PublicKey<'a> {
    fn of(certificate: &Certificate<'a>) -> Result<Self, Error> {
        Self::parse(certificate.key).ok_or_else(|| {
            rejected("a certificate has an unsupported key; reissue it with RSA (1024 to 8192 bits), P-256, P-384, P-521 or Ed25519")
        })
    }

    /// Parses a `SubjectPublicKeyInfo`.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut fields = Der(der).only(SEQUENCE)?;
        let (mut algorithm, key) = (fields.take(SEQUENCE)?, fields.bits()?);
        match algorithm.take(OID)?.0 {
            ED25519 if key.len() == algorithms::ED25519_PUBLIC_KEY_LEN => Some(Self::Ed25519(key)),
            EC_PUBLIC_KEY if key.starts_with(UNCOMPRESSED_POINT) => {
                let curve = algorithm.take(OID)?.0;
                matches!(curve, P256 | P384 | P521).then_some(Self::Ecdsa(curve, key))
            }
            RSA => Some(Self::Rsa(RsaKey::parse(key)?, key)),
            _ => None,
        }
    }

    pub(crate) fn verifies(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        use Algorithm::{Ecdsa, Ed25519, Pkcs1, Pss};
        use Hash::{Sha256, Sha384, Sha512};
        let verification: &'static dyn VerificationAlgorithm = match (self, algorithm) {
            (Self::Rsa(key, _), Pkcs1(Sha384)) if key.is_short() => {
                return key.verifies_pkcs1_sha384(message, signature);
            }
            (Self::Rsa(key, _), Pss(hash)) if key.is_short() => {
                return key.verifies_pss(hash, message, signature);
            }
            (Self::Rsa(..), Pkcs1(Sha256)) => {
                &algorithms::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY
            }
            (Self::Rsa(..), Pkcs1(Sha384)) => &algorithms::RSA_PKCS1_2048_8192_SHA384,
            (Self::Rsa(..), Pkcs1(Sha512)) => {
                &algorithms::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY
            }
            (Self::Rsa(..), Pss(Sha256)) => &algorithms::RSA_PSS_2048_8192_SHA256,
            (Self::Rsa(..), Pss(Sha384)) => &algorithms::RSA_PSS_2048_8192_SHA384,
            (Self::Rsa(..), Pss(Sha512)) => &algorithms::RSA_PSS_2048_8192_SHA512,
            (Self::Ecdsa(P256, _), Ecdsa(Sha256)) => &algorithms::ECDSA_P256_SHA256_ASN1,
            (Self::Ecdsa(P256, _), Ecdsa(Sha384)) => &algorithms::ECDSA_P256_SHA384_ASN1,
            (Self::Ecdsa(P256, _), Ecdsa(Sha512)) => &algorithms::ECDSA_P256_SHA512_ASN1,
            (Self::Ecdsa(P384, _), Ecdsa(Sha256)) => &algorithms::ECDSA_P384_SHA256_ASN1,
            (Self::Ecdsa(P384, _), Ecdsa(Sha384)) => &algorithms::ECDSA_P384_SHA384_ASN1,
            (Self::Ecdsa(P384, _), Ecdsa(Sha512)) => &algorithms::ECDSA_P384_SHA512_ASN1,
            (Self::Ecdsa(P521, _), Ecdsa(Sha256)) => &algorithms::ECDSA_P521_SHA256_ASN1,
            (Self::Ecdsa(P521, _), Ecdsa(Sha384)) => &algorithms::ECDSA_P521_SHA384_ASN1,
            (Self::Ecdsa(P521, _), Ecdsa(Sha512)) => &algorithms::ECDSA_P521_SHA512_ASN1,
            (Self::Ed25519(_), Ed25519) => &algorithms::ED25519,
            _ => return false,
        };
        let (Self::Rsa(_, key) | Self::Ecdsa(_, key) | Self::Ed25519(key)) = self;
        UnparsedPublicKey::new(verification, key).verify(message, signature).is_ok()
    }
}
