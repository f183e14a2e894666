//! Values that several receivers have.

use std::fmt;
use std::str::FromStr;

use config::inline::{Check, Checked};
use config::mistake::refused;
use config::sections::client::{Authorization, Http, HttpClient, at_most_one};
use config::values::{HttpUrl, Period, Secret, is_given, parse_go_duration};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::config::global::Global;

/// What is shown of a webhook's URL. Older versions of amtool read it, and want a URL there.
const COVERED_URL: &str = "http://<secret>";

/// `http_config`: how a service is reached.
pub type HttpConfig = Http<NothingElse>;

/// `http_config` has the settings of a client and no others.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub struct NothingElse {}

/// A URL that is shown to nobody: whoever has it can send messages.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretUrl(String);

/// A URL that may be a template, and is shown to nobody.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateUrl(Secret);

/// A server's name and port. Without a name nothing is given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostPort {
    /// A name, or an IP address without brackets.
    pub host: String,
    /// Where it listens.
    pub port: u16,
}

/// Whether a secret is set, inline or as a file.
pub(crate) fn has_secret<T: AsRef<str>>(inline: &Option<T>, file: &Option<String>) -> bool {
    is_given(inline.as_ref()) || is_given(file.as_ref())
}

/// Rejects a secret that is set both as `key` and as `key_file`.
pub(crate) fn not_both<T: AsRef<str>>(
    key: &str,
    inline: &Option<T>,
    file: &Option<String>,
) -> Result<(), String> {
    at_most_one(
        &format!("{key} & {key}_file"),
        &[is_given(inline.as_ref()), is_given(file.as_ref())],
    )
}

/// Requires exactly one of `key` and `key_file`.
pub(super) fn one_of<T: AsRef<str>>(
    key: &str,
    inline: &Option<T>,
    file: &Option<String>,
) -> Result<(), String> {
    match has_secret(inline, file) {
        true => not_both(key, inline, file),
        false => Err(format!("one of {key} or {key}_file must be configured")),
    }
}

/// Takes over what a section leaves open.
pub(super) fn inherit<T: Clone + AsRef<str>>(own: &mut Option<T>, global: Option<&T>) {
    if !is_given(own.as_ref()) {
        *own = global.cloned();
    }
}

/// Takes over a secret, or the file that it is in.
pub(super) fn inherit_secret<T: Clone + AsRef<str>>(
    own: (&mut Option<T>, &mut Option<String>),
    global: (Option<&T>, Option<&String>),
) {
    let (secret, file) = own;
    if !has_secret(secret, file) {
        (*secret, *file) = (global.0.cloned(), global.1.cloned());
    }
}

/// Makes a token, or the file with it, the only authentication of an `http_config`, which defaults to the global one.
pub(super) fn set_bearer_token(
    http: &mut Option<HttpConfig>,
    global: &Global,
    (credentials, credentials_file): (Option<Secret>, Option<String>),
) {
    let usual = || HttpConfig { own: NothingElse {}, inline: HttpClient::default() };
    let http = http.get_or_insert_with(|| global.http_config.clone().unwrap_or_else(usual));
    (http.inline.basic_auth, http.inline.oauth2) = (None, None);
    (http.inline.bearer_token, http.inline.bearer_token_file) = (None, None);
    let authorization =
        Authorization { r#type: None, credentials, credentials_file, credentials_ref: None };
    http.inline.authorization = Some(Checked(authorization));
}

/// Reads a duration in Prometheus' syntax or in Go's, which Alertmanager uses in receivers.
pub(super) fn go_duration<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Period>, D::Error> {
    let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
    let period = text
        .parse()
        .or_else(|reason: String| go_duration_ms(&text).map(|ms| Period { ms }).ok_or(reason));
    period.map(Some).map_err(|reason| refused(&reason))
}

/// `1.5s`, `500us`, or a number of nanoseconds. A negative duration is 0, which means the same in all receivers.
fn go_duration_ms(text: &str) -> Option<i64> {
    if let Ok(ns) = text.parse::<i64>() {
        // A small number was meant as seconds, and would make every attempt time out.
        return Some(ns / 1_000_000).filter(|ms| *ms > 0);
    }
    let duration = parse_go_duration(text.strip_prefix(['+', '-']).unwrap_or(text))?;
    let ns = i64::try_from(duration.as_nanos()).ok()?;
    Some(if text.starts_with('-') { 0 } else { ns / 1_000_000 })
}

impl Check<HttpClient> for NothingElse {}

impl AsRef<str> for SecretUrl {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl FromStr for SecretUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // The reader's own words show the URL.
        match text.parse::<HttpUrl>() {
            Ok(_) => Ok(Self(text.to_owned())),
            Err(_) => Err("not a URL with http:// or https://, a host and a valid port".to_owned()),
        }
    }
}

config::deserialize_from_str!(SecretUrl, HostPort);

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

impl Serialize for SecretUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("<secret>")
    }
}

impl AsRef<str> for TemplateUrl {
    fn as_ref(&self) -> &str {
        self.0.as_ref()
    }
}

impl<'de> Deserialize<'de> for TemplateUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Secret::deserialize(deserializer)?;
        let is_fixed = !text.as_ref().is_empty() && !text.as_ref().contains("{{");
        if is_fixed {
            text.as_ref().parse::<SecretUrl>().map_err(|reason| refused(&reason))?;
        }
        Ok(Self(text))
    }
}

impl Serialize for TemplateUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(COVERED_URL)
    }
}

impl AsRef<str> for HostPort {
    fn as_ref(&self) -> &str {
        &self.host
    }
}

impl FromStr for HostPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let (host, port) = text
            .rsplit_once(':')
            .ok_or_else(|| format!("address {text}: missing port in address"))?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        // Go's dialer takes an empty host for this machine, and resolves the names of services.
        let host = if host.is_empty() { "localhost" } else { host };
        let number = match port.to_ascii_lowercase().as_str() {
            "smtp" | "mail" => Ok(25),
            "smtps" | "ssmtp" | "submissions" => Ok(465),
            "submission" => Ok(587),
            _ => port.parse(),
        };
        match (bare, number) {
            (None, _) if host.contains(':') => {
                Err(format!("address {text}: too many colons in address"))
            }
            (_, _) if port.is_empty() => Err(format!("address {text:?}: port cannot be empty")),
            (_, Err(_)) => Err(format!("address {text:?}: port must be a number up to 65535")),
            (bare, Ok(port)) => Ok(Self { host: bare.unwrap_or(host).to_owned(), port }),
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_str() {
            "" => Ok(()),
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

impl Serialize for HostPort {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
