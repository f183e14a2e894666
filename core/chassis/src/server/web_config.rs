//! The file of `--web.config.file`: TLS, passwords, headers and a limit for requests.
//!
//! All of Prometheus' servers read this format (exporter-toolkit). What they accept is accepted here, and means the
//! same; what they refuse is refused in their words, since people search for these.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use axum::http::header::{
    CONTENT_SECURITY_POLICY, STRICT_TRANSPORT_SECURITY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
    X_XSS_PROTECTION,
};
use axum::http::{HeaderName, HeaderValue};
use config::inline::Checked;
use config::mistake::{Mistake, refused};
use config::read_text;
use config::values::{Text, join_folder, parse_go_duration};
use config::yaml::{Dialect, YamlDocument};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::hashed::PasswordHash;

mod tls;

pub use tls::{CipherSuite, ClientAuthentication, KeyExchange, TlsServerConfig};

/// The headers that a file may set, with the values that each may have; any for those without some.
const HEADERS: [(&str, HeaderName, &[&str]); 5] = [
    ("Content-Security-Policy", CONTENT_SECURITY_POLICY, &[]),
    ("Strict-Transport-Security", STRICT_TRANSPORT_SECURITY, &[]),
    ("X-Content-Type-Options", X_CONTENT_TYPE_OPTIONS, &["nosniff"]),
    ("X-Frame-Options", X_FRAME_OPTIONS, &["deny", "sameorigin"]),
    ("X-XSS-Protection", X_XSS_PROTECTION, &[]),
];

/// Such a file. An empty one asks for nothing.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebConfig {
    /// How connections are encrypted.
    pub tls_server_config: Option<Checked<TlsServerConfig>>,
    /// How requests are answered.
    pub http_server_config: Option<HttpServerConfig>,
    /// Who may log in with which password.
    pub basic_auth_users: Option<BTreeMap<String, PasswordHash>>,
    /// How many requests are taken.
    pub rate_limit: Option<RateLimit>,
}

/// How requests are answered.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpServerConfig {
    /// Accepted without effect: a client that can speak HTTP/2 speaks HTTP/1.1 here.
    pub http2: Option<bool>,
    /// What each response has.
    pub headers: Option<ResponseHeaders>,
}

/// Headers that each response has, unless a route has set them.
#[derive(Debug, Default)]
pub struct ResponseHeaders(pub Vec<(HeaderName, HeaderValue)>);

/// One request each `interval`, and up to `burst` at once.
#[derive(Debug, Default, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// Zero for no limit.
    pub interval: Option<GoDuration>,
    /// Zero for no request at all.
    pub burst: Option<u32>,
}

/// A time as Go writes it, `1.5s` or `1m30s`, or a number of nanoseconds.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct GoDuration(pub Duration);

/// Why a file of the web server was not accepted. Never shows its text, in which there are secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WebFileError(String);

impl WebConfig {
    /// Reads a file. Relative paths in it begin where it is.
    ///
    /// # Errors
    /// For the first thing in it that has no place there.
    pub fn read(path: &Path) -> Result<Self, WebFileError> {
        let mut config: Self = read_file(path, Dialect::V3)?;
        if let Some(Checked(tls)) = &mut config.tls_server_config {
            let folder = path.parent().unwrap_or_else(|| Path::new(""));
            tls.files_mut().into_iter().flatten().for_each(|path| join_folder(folder, path));
        }
        Ok(config)
    }

    /// The section about TLS, if it asks for that.
    #[must_use]
    pub fn tls(&self) -> Option<&TlsServerConfig> {
        let Checked(tls) = self.tls_server_config.as_ref()?;
        tls.is_enabled().then_some(tls)
    }
}

/// Reads a file of the web server; an empty one is a `T` without anything.
pub(super) fn read_file<T: DeserializeOwned + Default>(
    path: &Path,
    dialect: Dialect,
) -> Result<T, WebFileError> {
    let text = read_text(path).map_err(|error| WebFileError(error.to_string()))?;
    let read = YamlDocument::parse(&text, dialect).and_then(|document| {
        // Ignoring a second document could leave the server without its passwords.
        document.check_end()?;
        document.read::<Option<T>>()
    });
    let read = read.map_err(|error| {
        // One line, without the lines around the mistake.
        WebFileError(Mistake::new(&path.display().to_string(), &error).line)
    });
    Ok(read?.unwrap_or_default())
}

impl ResponseHeaders {
    fn checked(headers: &BTreeMap<String, Text>) -> Result<Self, String> {
        let mut all = Vec::new();
        for (name, Text(value)) in headers {
            let known = HEADERS.into_iter().find(|(known, ..)| *known == name.as_str());
            let (_, header, values) =
                known.ok_or_else(|| format!("HTTP header {name:?} can not be configured"))?;
            if !values.is_empty() && !values.contains(&value.as_str()) {
                return Err(format!(
                    "invalid value for {name}. Expected one of: {values:?}, but got: {value:?}"
                ));
            }
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| format!("invalid value for {name}: it has a control character"))?;
            if !value.is_empty() {
                all.push((header, value));
            }
        }
        Ok(Self(all))
    }
}

impl<'de> Deserialize<'de> for ResponseHeaders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let headers = BTreeMap::deserialize(deserializer)?;
        Self::checked(&headers).map_err(|reason| refused(&reason))
    }
}

impl FromStr for GoDuration {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(nanoseconds) = text.parse() {
            return Ok(Self(Duration::from_nanos(nanoseconds)));
        }
        let wrong = || format!("{text:?} is not a duration like 1s, 500ms or 1m30s");
        parse_go_duration(text).map(Self).ok_or_else(wrong)
    }
}

config::deserialize_from_str!(GoDuration);

impl WebFileError {
    /// What is wrong with the file at `path`.
    pub(crate) fn new(path: &Path, reason: impl fmt::Display) -> Self {
        Self(format!("{}: {reason}", path.display()))
    }
}

#[cfg(test)]
mod tests;
