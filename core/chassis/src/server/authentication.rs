//! Who calls: found out before any route, and left with the request as a [`Login`].
//!
//! ```text
//!  request ─► probe? ─► rate limit ─► certificate ─► Bearer ─► Basic ─► Arc<Login> in the extensions ─► routes
//!             open      429           └────────── nobody's: 401 ──┘
//! ```
//!
//! A bearer token is a static one or a JWT ([`jwt`]).
//!
//! What is asked stands in the files of `--web.config.file` and `--web.logins.file` ([`files`]). A node without them
//! has no [`Authenticator`], and its requests pay nothing. Probes are open, and not counted: one that is refused has
//! the node killed.

use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::extract::ConnectInfo;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Request, StatusCode};
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use model::{Failure, FailureKind};

use self::accounts::Accounts;
use self::failures::FailedCalls;
use self::passwords::{PasswordChecks, QueueFull};
use self::rules::AccessRules;
use self::token_error::TokenError;
use super::prefix::COMPATIBLE;
use super::tls::ClientCertificate;
use crate::access::Login;
use crate::audit::{self, AuditRecord};
use crate::hashed::TokenHash;
use crate::status;

mod accounts;
mod failures;
pub(super) mod files;
mod guards;
pub(super) mod issuers;
mod jwt;
mod key_set;
mod login_guards;
mod login_history;
mod passwords;
mod rate_limit;
mod rules;
mod token_error;
mod watched_file;

/// Paths that everybody may ask for.
pub(super) const PROBES: [&str; 2] = ["/-/healthy", "/-/ready"];

/// Finds out who calls.
#[derive(Debug)]
pub(crate) struct Authenticator {
    rules: ArcSwap<AccessRules>,
    passwords: PasswordChecks,
    failures: FailedCalls,
    /// Before the paths of probes, as before all others.
    prefix: String,
}

/// Why a request is refused before it reaches a route.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Refusal {
    /// The credentials are missing or wrong.
    Unauthorized,
    /// The token is a login's `token_sha256`. Only the audit log says so.
    HashAsToken,
    /// No login has one of these names of the client's certificate. Only the audit log says so.
    UnknownCertificate(String),
    /// There are more requests than `rate_limit` allows.
    TooManyRequests,
    /// There are more passwords to be checked than can wait.
    TooManyPasswords,
    /// A JWT is invalid, or cannot be verified now.
    Token(TokenError),
}

/// What a request says in its header `Authorization`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Credentials {
    Token(Vec<u8>),
    Password { user: String, password: Vec<u8> },
}

impl Authenticator {
    pub(super) fn new(rules: AccessRules, prefix: &str) -> Self {
        Self {
            rules: ArcSwap::from_pointee(rules),
            passwords: PasswordChecks::new(),
            failures: FailedCalls::default(),
            prefix: prefix.to_owned(),
        }
    }

    /// What the files say.
    pub(super) fn rules(&self) -> Arc<AccessRules> {
        self.rules.load_full()
    }

    /// Has the next request meet other rules.
    pub(super) fn change(&self, rules: AccessRules) {
        self.rules.store(Arc::new(rules));
        self.passwords.forget();
    }

    /// Notes that a client could not connect, if that is worth a line.
    pub(super) fn is_noted(&self, caller: Option<SocketAddr>) -> bool {
        self.failures.is_noted(caller)
    }

    /// Leaves with `request` who calls, if anybody has to say that. Otherwise returns the answer that refuses it.
    pub(super) async fn admit<B>(&self, request: &mut Request<B>) -> Result<(), Response> {
        if is_probe(request.uri().path(), &self.prefix) {
            return Ok(());
        }
        let rules = self.rules();
        if rules.rate_limit.as_ref().is_some_and(|limit| !limit.allows()) {
            return Err(Refusal::TooManyRequests.answer());
        }
        let Some(accounts) = &rules.accounts else { return Ok(()) };
        let login = self.login(accounts, request).await.map_err(Refusal::answer)?;
        request.extensions_mut().insert(login);
        Ok(())
    }

    async fn login<B>(
        &self,
        accounts: &Accounts,
        request: &mut Request<B>,
    ) -> Result<Arc<Login>, Refusal> {
        let certificate = request.extensions().get::<ClientCertificate>();
        if let Some(login) = certificate.and_then(|shown| accounts.of_certificate(&shown.names)) {
            return Ok(Arc::clone(login));
        }
        let caller = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|caller| caller.0);
        let Some(credentials) = Credentials::read(request.headers()) else {
            let Some(shown) = certificate else { return Err(Refusal::Unauthorized) };
            let names = format!("{:?}", shown.names.all().collect::<Vec<_>>());
            return Err(self.record(Refusal::UnknownCertificate(names), None, caller));
        };
        let (user, login) = match &credentials {
            Credentials::Token(token) => {
                let known = accounts.jwt.cached(token);
                let known = known.or_else(|| accounts.of_token(&TokenHash::of(token)).cloned());
                if known.is_none() && accounts.jwt.applies_to(token) {
                    // Boxed, so that the future of every other request stays small.
                    let verified = Box::pin(accounts.jwt.verify(token)).await;
                    return verified
                        .map_err(|error| self.record(Refusal::Token(error), None, caller));
                }
                if known.is_none() && is_hash_of_a_token(token, accounts) {
                    return Err(self.record(Refusal::HashAsToken, None, caller));
                }
                (None, known)
            }
            Credentials::Password { user, password } => {
                let (hash, login) = accounts.of_user(user);
                let is_right = self.passwords.check(user, hash, password).await;
                let is_right = is_right.map_err(|QueueFull| Refusal::TooManyPasswords)?;
                let known = login.is_some().then_some(user.as_str());
                // Everybody would guess an empty password.
                (known, login.filter(|_| is_right && !password.is_empty()).cloned())
            }
        };
        login.ok_or_else(|| self.record(Refusal::Unauthorized, user, caller))
    }

    /// Notes a failed login in the audit log, and returns it. An unknown user name is left out: it may be a password.
    fn record(&self, refusal: Refusal, user: Option<&str>, caller: Option<SocketAddr>) -> Refusal {
        if self.failures.is_noted(caller) {
            let address = || caller.map(|caller| caller.ip().to_string()).unwrap_or_default();
            audit::record(&AuditRecord {
                who: user.map_or_else(address, str::to_owned),
                from: caller,
                action: match &refusal {
                    Refusal::Token(error) => format!("log in: {error}"),
                    Refusal::HashAsToken => {
                        "log in: the client sent a token_sha256 instead of the token".to_owned()
                    }
                    Refusal::UnknownCertificate(names) => {
                        format!("log in: no login matches the certificate names {names}")
                    }
                    _ => "log in".to_owned(),
                },
                result: refusal.id().to_owned(),
            });
        }
        refusal
    }
}

fn is_hash_of_a_token(token: &[u8], accounts: &Accounts) -> bool {
    let hash = str::from_utf8(token).ok().and_then(|text| text.parse::<TokenHash>().ok());
    hash.is_some_and(|hash| accounts.of_token(&hash).is_some())
}

/// Whether `path` is one of [`PROBES`], on a server with this route prefix.
pub(super) fn is_probe(path: &str, route_prefix: &str) -> bool {
    let prefix = PROBES.iter().find_map(|probe| path.strip_suffix(probe));
    prefix.is_some_and(|prefix| ["", COMPATIBLE, route_prefix].contains(&prefix))
}

impl Credentials {
    /// `None` without exactly one header that can be read.
    fn read(headers: &HeaderMap) -> Option<Self> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        let (Some(value), None) = (values.next(), values.next()) else { return None };
        let value = value.as_bytes();
        let (scheme, rest) = value.split_at(value.iter().position(|byte| *byte == b' ')?);
        let rest = rest.trim_ascii();
        // InfluxDB clients send `Token`.
        if scheme.eq_ignore_ascii_case(b"bearer") || scheme.eq_ignore_ascii_case(b"token") {
            return Some(Self::Token(rest.to_vec()));
        }
        if !scheme.eq_ignore_ascii_case(b"basic") {
            return None;
        }
        let login = BASE64_STANDARD.decode(rest).ok()?;
        let (user, password) = login.split_at(login.iter().position(|byte| *byte == b':')?);
        let user = String::from_utf8(user.to_vec()).ok()?;
        Some(Self::Password { user, password: password[1..].to_vec() })
    }
}

impl Refusal {
    const fn id(&self) -> &'static str {
        match self {
            Self::Unauthorized | Self::HashAsToken | Self::UnknownCertificate(_) => {
                "err-varve-unauthorized"
            }
            Self::TooManyRequests => "err-varve-request-rate",
            Self::TooManyPasswords => "err-varve-too-many-logins",
            Self::Token(TokenError::KeysUnavailable) => "err-varve-issuer-unavailable",
            Self::Token(_) => "err-varve-invalid-token",
        }
    }

    /// In the words of Prometheus' servers, where they have some.
    fn answer(self) -> Response {
        let (kind, text) = match &self {
            // No kind stands for 401, which only this module needs.
            Self::Unauthorized | Self::HashAsToken | Self::UnknownCertificate(_) => {
                (FailureKind::Forbidden, "Unauthorized".to_owned())
            }
            Self::TooManyRequests => (FailureKind::TooMany, "Too Many Requests".to_owned()),
            // Not 429 or 401: Prometheus drops the samples that get these.
            Self::TooManyPasswords => (
                FailureKind::Unavailable,
                "too many pending password checks; please retry".to_owned(),
            ),
            Self::Token(error @ TokenError::KeysUnavailable) => {
                (FailureKind::Unavailable, error.to_string())
            }
            Self::Token(error) => (FailureKind::Forbidden, format!("Unauthorized: {error}")),
        };
        let mut response = status::text(&Failure::new(kind, self.id(), text));
        if kind == FailureKind::Forbidden {
            let challenge = if matches!(self, Self::Token(_)) {
                r#"Bearer error="invalid_token""#
            } else {
                "Basic"
            };
            *response.status_mut() = StatusCode::UNAUTHORIZED;
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        response
    }
}
