//! Values that Prometheus writes as text: each is read from how it is spelled, so that `1.10` and `no` are
//! texts where a text is wanted.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use model::matcher::GoRegex;
use model::size::{format_size, parse_size};
use model::time::{format_duration, parse_duration_ms};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::yaml::literal;

/// Labels with their values.
pub type LabelSet = BTreeMap<String, Text>;

/// A text that may be left empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Text(pub String);

/// A text that must not be empty.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct NonEmpty(pub String);

/// Named texts that others are sent, such as headers. Those with the name of a secret are shown to nobody.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(transparent)]
pub struct Parameters(pub BTreeMap<String, Text>);

/// A time with its units: `30s`, `1h30m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Period {
    /// In milliseconds.
    pub ms: i64,
}

/// A size with its unit: `10MB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Size {
    /// In bytes.
    pub bytes: u64,
}

/// A whole number from 0, in any of YAML's spellings, such as `1.5e+06`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Count(pub u64);

/// A regular expression.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Pattern(pub String);

/// A URL with a host or a socket's path, or nothing. Its password is shown to nobody.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Url(String);

/// The URL of something that speaks HTTP.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct HttpUrl(Url);

/// A text that is shown to nobody.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Secret(String);

/// What stands for a secret, in Prometheus' word.
pub(crate) const COVER: &str = "<secret>";

/// What stands for the password in a URL, as Go writes it.
const URL_COVER: &str = "xxxxx";

/// Parts of the names of secrets.
const SECRETS: [&str; 6] = ["auth", "credential", "key", "password", "secret", "token"];

/// Implements `Deserialize` for types that implement `FromStr`. The parser's error becomes the reason.
#[macro_export]
macro_rules! deserialize_from_str {
    ($($value:ty),*) => {$(
        impl<'de> ::serde::Deserialize<'de> for $value {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text: String = ::serde::Deserialize::deserialize(deserializer)?;
                text.parse::<Self>().map_err(::serde::de::Error::custom)
            }
        }
    )*};
}
deserialize_from_str!(NonEmpty, Period, Size, Count, Pattern, Url, HttpUrl);

/// Whether a text is there and not empty.
pub fn is_given(text: Option<&impl AsRef<str>>) -> bool {
    text.is_some_and(|text| !text.as_ref().is_empty())
}

/// Has a relative path begin in `folder`.
pub fn join_folder(folder: &Path, path: &mut String) {
    if !path.is_empty() {
        *path = folder.join(&path).to_string_lossy().into_owned();
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Option::deserialize(deserializer)?.unwrap_or_default()))
    }
}

impl FromStr for NonEmpty {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.is_empty() {
            true => Err("must not be empty".to_owned()),
            false => Ok(Self(text.to_owned())),
        }
    }
}

impl Serialize for Parameters {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_secret = |name: &str| {
            let name = name.to_lowercase();
            SECRETS.iter().any(|part| name.contains(part))
        };
        serializer.collect_map(self.0.iter().map(|(name, Text(value))| {
            (name, if is_secret(name) { COVER } else { value.as_str() })
        }))
    }
}

/// Reads an enum for which upstream takes an empty string as not set.
pub(crate) fn unless_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.filter(|text| !text.is_empty());
    text.map(|text| T::deserialize(serde::de::value::StringDeserializer::new(text))).transpose()
}

/// Parses a sequence of numbers with units, such as `1.5s` or `1m500us`, as Go's `time.ParseDuration` does. It accepts no sign.
#[must_use]
pub fn parse_go_duration(mut text: &str) -> Option<Duration> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = Duration::ZERO;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let unit_s = match unit {
            "ns" => 1e-9,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3_600.0,
            _ => return None,
        };
        let part = Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit_s).ok()?;
        total = total.checked_add(part)?;
        text = rest;
        if text.is_empty() {
            return Some(total);
        }
    }
}

impl FromStr for Period {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ms = parse_duration_ms(text).map_err(|error| match text.parse::<u64>() {
            Ok(number) => format!("{error}; write {number}s for seconds"),
            Err(_) if text.contains('.') => format!("{error}; use whole numbers, as in 1m30s"),
            Err(_) => error.to_string(),
        })?;
        Ok(Self { ms })
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_duration(self.ms))
    }
}

impl Serialize for Period {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_size(text).map(|bytes| Self { bytes }).map_err(|error| error.to_string())
    }
}

impl Serialize for Size {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format_size(self.bytes))
    }
}

impl FromStr for Count {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let count = literal::integer(text);
        let count = count.and_then(|count| u64::try_from(count).ok());
        count.map(Self).ok_or_else(|| format!("not a non-negative integer: {text:?}"))
    }
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match GoRegex::new(text) {
            // Lists of thousands of machines are valid; how they are matched is for whoever matches.
            Err(error) if !error.is_too_large => Err(error.to_string()),
            _ => Ok(Self(text.to_owned())),
        }
    }
}

impl Url {
    fn scheme(&self) -> &str {
        self.0.split_once(':').map_or("", |(scheme, _)| scheme)
    }
}

impl AsRef<str> for Url {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self(String::new()));
        }
        // In an invalid URL, a password or token is indistinguishable from the rest.
        let wrong = |what: &str| match text.contains(['@', '?']) {
            true => format!("not a URL: it {what}"),
            false => format!("not a URL: {text:?} {what}"),
        };
        let (scheme, rest) =
            text.split_once("://").ok_or_else(|| wrong("has no scheme, such as http://"))?;
        let is_part = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        if !scheme.starts_with(|c: char| c.is_ascii_alphabetic()) || !scheme.chars().all(is_part) {
            return Err(wrong("has no scheme, such as http://"));
        }
        let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
        let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
        let is_socket = scheme == "unix" && !rest.is_empty();
        if host.is_empty() && !is_socket {
            return Err(wrong("has no host"));
        }
        if text.contains(|c: char| c.is_control()) || host.contains(' ') {
            return Err(wrong("contains a space or a control character"));
        }
        let port = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
        match port {
            Some((_, port)) if !port.is_empty() && port.parse::<u16>().is_err() => {
                Err(wrong("has an invalid port (expected a number up to 65535)"))
            }
            _ => Ok(Self(format!("{}://{rest}", scheme.to_ascii_lowercase()))),
        }
    }
}

fn shown_url(text: &str) -> String {
    cover_password(text, URL_COVER)
}

/// Replaces the password in `https://user:password@host/` with `cover`. Other text is unchanged.
#[must_use]
pub fn cover_password(text: &str, cover: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    let login =
        authority.rsplit_once('@').and_then(|(login, host)| Some((login.split_once(':')?, host)));
    let Some(((user, _), host)) = login else { return text.to_owned() };
    let path = &rest[authority.len()..];
    format!("{scheme}://{user}:{cover}@{host}{path}")
}

/// Hides a URL's password, its query, and a user name without a password. Each may be a token. Other text is unchanged.
#[must_use]
pub fn redacted_url(text: &str) -> String {
    let mut url = shown_url(text);
    let Some(start) = url.find("://").map(|at| at + "://".len()) else { return url };
    if let Some(at) = url[start..].find('?') {
        url.replace_range(start + at + 1.., URL_COVER);
    }
    let authority = url[start..].split(['/', '?', '#']).next().unwrap_or_default();
    let token_bytes = authority.rfind('@').filter(|at| !authority[..*at].contains(':'));
    if let Some(bytes) = token_bytes {
        url.replace_range(start..start + bytes, URL_COVER);
    }
    url
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown_url(&self.0))
    }
}

impl Serialize for Url {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&shown_url(&self.0))
    }
}

impl HttpUrl {
    /// As [`redacted_url`].
    pub(crate) fn serialize_redacted<S: Serializer>(
        &self,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&redacted_url(self.as_ref()))
    }
}

impl fmt::Display for HttpUrl {
    /// With its password covered.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl AsRef<str> for HttpUrl {
    fn as_ref(&self) -> &str {
        self.0.as_ref()
    }
}

impl FromStr for HttpUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url: Url = text.parse()?;
        match url.scheme() {
            "http" | "https" => Ok(Self(url)),
            "" => Err("URL is missing".to_owned()),
            _ => Err("URL scheme must be 'http' or 'https'".to_owned()),
        }
    }
}

impl AsRef<str> for Secret {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Text::deserialize(deserializer).map(|Text(text)| Self(text))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(COVER)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(COVER)
    }
}
