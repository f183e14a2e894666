//! Logins with a JSON Web Token, and the cache of verified tokens.
//!
//! Audience and claims are compared only after the signature is verified, so that nobody can probe the configuration with
//! forged tokens. The cache belongs to one version of the logins file.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::{AlgorithmFamily, Header};
use model::cache::ByteCache;
use model::{Clock, TimestampMs};
use serde_json::Value;

use super::issuers::{Issuer, Issuers};
use super::key_set::IssuerKey;
use super::token_error::{TokenError, shown};
use crate::access::Login;
use crate::server::logins::JwtSettings;

/// Tokens with hundreds of groups have about half of this.
const TOKEN_BYTES_MAX: usize = 32 << 10;

/// Enough for more than 10,000 tokens of the usual size.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// The allowed difference between the clocks of issuer and node.
const LEEWAY_S: f64 = 60.0;

/// The most characters of a subject in logs and errors.
const SUBJECT_CHARS_MAX: usize = 128;

/// The end of a token's signature. It finds a cached token without hashing a kilobyte for each request.
type CacheKey = [u8; 16];

/// The JWT logins of one version of the file.
pub(super) struct JwtLogins {
    /// In the order of the file.
    logins: Vec<JwtLogin>,
    verified: ByteCache<CacheKey, Arc<VerifiedToken>>,
    clock: Arc<dyn Clock>,
}

struct JwtLogin {
    settings: JwtSettings,
    issuer: Arc<Issuer>,
    login: Arc<Login>,
}

struct VerifiedToken {
    token: Box<[u8]>,
    valid_s: Range<f64>,
    key: Arc<IssuerKey>,
    login: Arc<Login>,
}

impl JwtLogins {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { logins: Vec::new(), verified: ByteCache::new(CACHE_BYTES_MAX), clock }
    }

    pub(super) fn add(&mut self, settings: &JwtSettings, login: Arc<Login>, issuers: &Issuers) {
        if let Some(issuer) = issuers.get(&settings.issuer).cloned() {
            self.logins.push(JwtLogin { settings: settings.clone(), issuer, login });
        }
    }

    /// The login of a token that was verified before, and is still valid.
    pub(super) fn cached(&self, token: &[u8]) -> Option<Arc<Login>> {
        if self.logins.is_empty() {
            return None;
        }
        let known = self.verified.get(token.last_chunk()?)?;
        let now_ms = self.clock.now_ms();
        let is_valid = verify_slices_are_equal(&known.token, token).is_ok()
            && known.valid_s.contains(&seconds(now_ms))
            && known.key.is_trusted(now_ms);
        is_valid.then(|| Arc::clone(&known.login))
    }

    /// Whether there are JWT logins, and `token` has the three parts of a JWT.
    pub(super) fn applies_to(&self, token: &[u8]) -> bool {
        !self.logins.is_empty() && token.split(|byte| *byte == b'.').count() == 3
    }

    /// The first login that accepts `token`, with the token's subject added to its name.
    pub(super) async fn verify(&self, token: &[u8]) -> Result<Arc<Login>, TokenError> {
        let (header, claims) = parse(token)?;
        let is_of_issuer = |login: &&JwtLogin| claims["iss"] == login.settings.issuer;
        let first = self.logins.iter().find(is_of_issuer);
        let first = first.ok_or_else(|| TokenError::Issuer(shown(&claims["iss"])))?;
        let valid_s = validity(&claims, self.clock.now_ms())?;
        let key = first.issuer.signer(token, &header).await?;
        let login = Arc::new(self.login(&claims)?);
        if let Some(cache_key) = token.last_chunk() {
            let verified =
                VerifiedToken { token: token.into(), valid_s, key, login: Arc::clone(&login) };
            self.verified.put(cache_key, Arc::new(verified), token.len());
        }
        Ok(login)
    }

    /// The login for verified claims.
    fn login(&self, claims: &Value) -> Result<Login, TokenError> {
        let of_issuer = self.logins.iter().filter(|it| claims["iss"] == it.settings.issuer);
        let mut of_audience = of_issuer.filter(|it| it.settings.is_audience_of(claims)).peekable();
        of_audience.peek().ok_or_else(|| TokenError::Audience(shown(&claims["aud"])))?;
        let subject = claims["sub"].as_str().unwrap_or_default().chars();
        let subject: String = subject.filter(|c| !c.is_control()).take(SUBJECT_CHARS_MAX).collect();
        let Some(JwtLogin { login, .. }) = of_audience.find(|it| it.settings.accepts(claims))
        else {
            return Err(TokenError::Claims { subject });
        };
        let mut login = Login::clone(login);
        if !subject.is_empty() {
            login.name = format!("{} ({subject})", login.name).into();
        }
        Ok(login)
    }
}

impl fmt::Debug for JwtLogins {
    /// Without the cached tokens, which are secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtLogins").finish_non_exhaustive()
    }
}

/// The header and the claims, which are not verified yet.
fn parse(token: &[u8]) -> Result<(Header, Value), TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::Malformed);
    }
    if token.ends_with(b".") {
        return Err(TokenError::Unsigned);
    }
    let claims = insecure_decode_claims::<Value>(token).map_err(|_| TokenError::Malformed)?;
    // The library parses no header with an algorithm that it does not know, such as `none`.
    let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Algorithm)?;
    if header.alg.family() == AlgorithmFamily::Hmac {
        return Err(TokenError::Algorithm);
    }
    Ok((header, claims))
}

/// When a token is valid, if that includes `now_ms`.
fn validity(claims: &Value, now_ms: TimestampMs) -> Result<Range<f64>, TokenError> {
    let end_s = claims["exp"].as_f64().ok_or(TokenError::NoExpiry)? + LEEWAY_S;
    let start_s = match claims.get("nbf") {
        Some(time) => time.as_f64().ok_or(TokenError::Malformed)? - LEEWAY_S,
        None => f64::NEG_INFINITY,
    };
    match seconds(now_ms) {
        now_s if now_s >= end_s => Err(TokenError::Expired),
        now_s if now_s < start_s => Err(TokenError::NotYetValid),
        _ => Ok(start_s..end_s),
    }
}

fn seconds(time_ms: TimestampMs) -> f64 {
    time_ms as f64 / 1_000.0
}

#[cfg(test)]
mod tests;
