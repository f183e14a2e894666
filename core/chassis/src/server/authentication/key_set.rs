//! The public keys of an issuer, and the check of a signature with them.
//!
//! A key determines its algorithms. A token's header only selects among the keys: a key or URL in it is never used.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jsonwebtoken::jwk::{
    AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, KeyOperations, PublicKeyUse,
};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header, Validation};
use model::TimestampMs;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::token_error::TokenError;

/// The most keys of one issuer.
const KEYS_MAX: usize = 256;

/// The most keys that are tried for a token, since anybody can send one without a key ID.
const CANDIDATES_MAX: usize = 4;

/// The sizes of an RSA modulus that the library verifies: 2,048 to 8,192 bits.
const MODULUS_BYTES: RangeInclusive<usize> = 256..=1_024;

/// The usable keys of one issuer. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct KeySet(Arc<[Arc<IssuerKey>]>);

/// A public key. Cached tokens refer to it, so that they are valid only as long as it is trusted.
#[derive(Debug)]
pub(super) struct IssuerKey {
    jwk: Jwk,
    key: DecodingKey,
    validation: Validation,
    trusted_until_ms: AtomicI64,
}

#[derive(Deserialize)]
struct Published {
    /// Not parsed yet, so that one unknown key does not invalidate the others.
    keys: Vec<Value>,
}

impl KeySet {
    /// The keys in `json`, trusted until `until_ms`. Revokes those of `self` that it lacks.
    pub(super) fn replace(&self, json: &[u8], until_ms: TimestampMs) -> serde_json::Result<Self> {
        let Published { keys } = serde_json::from_slice(json)?;
        let jwks = keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
        let keys = jwks.filter_map(|jwk| {
            let known = self.0.iter().find(|known| known.jwk == jwk);
            known.cloned().or_else(|| IssuerKey::new(jwk).map(Arc::new))
        });
        let keys: Arc<[Arc<IssuerKey>]> = keys.take(KEYS_MAX).collect();
        for key in keys.iter() {
            key.trusted_until_ms.store(until_ms, Ordering::Relaxed);
        }
        for removed in self.0.iter().filter(|old| !keys.iter().any(|key| Arc::ptr_eq(key, old))) {
            removed.trusted_until_ms.store(TimestampMs::MIN, Ordering::Relaxed);
        }
        Ok(Self(keys))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key that has signed `token`; `None` if a newer set may have it.
    pub(super) fn signer(
        &self,
        token: &[u8],
        header: &Header,
        now_ms: TimestampMs,
    ) -> Result<Option<Arc<IssuerKey>>, TokenError> {
        let trusted = || self.0.iter().filter(move |key| key.is_trusted(now_ms));
        let is_named =
            |key: &IssuerKey| header.kid.is_some() && key.jwk.common.key_id == header.kid;
        let is_known = trusted().any(|key| is_named(key));
        let candidates = trusted().filter(|key| match is_known {
            true => is_named(key),
            false => header.kid.is_none() || key.jwk.common.key_id.is_none(),
        });
        let mut error = TokenError::Algorithm;
        let fitting = candidates.filter(|key| key.validation.algorithms.contains(&header.alg));
        for key in fitting.take(CANDIDATES_MAX) {
            if jsonwebtoken::decode::<IgnoredAny>(token, &key.key, &key.validation).is_ok() {
                return Ok(Some(Arc::clone(key)));
            }
            error = TokenError::Signature;
        }
        if is_known { Err(error) } else { Ok(None) }
    }
}

impl IssuerKey {
    /// `None` unless it is an asymmetric key for signatures that the library supports.
    fn new(jwk: Jwk) -> Option<Self> {
        let common = &jwk.common;
        let is_for_signatures = common
            .public_key_use
            .as_ref()
            .is_none_or(|it| *it == PublicKeyUse::Signature)
            && common.key_operations.as_ref().is_none_or(|it| it.contains(&KeyOperations::Verify));
        let mut algorithms = algorithms(&jwk.algorithm);
        if let Some(named) = common.key_algorithm {
            algorithms.retain(|algorithm| named == KeyAlgorithm::from(*algorithm));
        }
        if !is_for_signatures || algorithms.is_empty() {
            return None;
        }
        let mut key = DecodingKey::from_jwk(&jwk).ok()?;
        if let DecodingKeyKind::RsaModulusExponent { n, e } = key.kind() {
            // Some issuers add a sign byte, which the library rejects.
            let modulus = n.strip_prefix(b"\0").unwrap_or(n);
            if !MODULUS_BYTES.contains(&modulus.len()) {
                return None;
            }
            key = DecodingKey::from_rsa_raw_components(modulus, e);
        }
        // The caller checks the claims: the library reads the system's clock, and knows nothing of logins.
        let mut validation = Validation {
            algorithms,
            validate_exp: false,
            validate_aud: false,
            ..Validation::default()
        };
        validation.required_spec_claims.clear();
        Some(Self { jwk, key, validation, trusted_until_ms: AtomicI64::new(TimestampMs::MIN) })
    }

    pub(super) fn is_trusted(&self, now_ms: TimestampMs) -> bool {
        now_ms < self.trusted_until_ms.load(Ordering::Relaxed)
    }
}

fn algorithms(key: &AlgorithmParameters) -> Vec<Algorithm> {
    match key {
        AlgorithmParameters::RSA(_) => AlgorithmFamily::Rsa.algorithms().to_vec(),
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
            vec![Algorithm::ES256]
        }
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P384 => {
            vec![Algorithm::ES384]
        }
        AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
            vec![Algorithm::EdDSA]
        }
        _ => Vec::new(),
    }
}
