//! Values that several receivers have.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use config::inline::Check;
use config::mistake::refused;
use config::sections::client::{Http, HttpClient, TlsConfig};
use config::values::{HttpUrl, Secret, is_given, join_folder};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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

/// What Alertmanager says of a section that needs one of two settings, and has none or both.
pub(super) fn one_of(key: &str, is_inline: bool, file: Option<&String>) -> Result<(), String> {
    match (is_inline, is_given(file)) {
        (false, false) => Err(format!("one of {key} or {key}_file must be configured")),
        (true, true) => Err(format!("at most one of {key} & {key}_file must be configured")),
        _ => Ok(()),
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
    if !is_given(secret.as_ref()) && !is_given(file.as_ref()) {
        (*secret, *file) = (global.0.cloned(), global.1.cloned());
    }
}

/// Has the relative paths of `tls_config` begin in `folder`.
pub(crate) fn set_tls_folder(tls: &mut TlsConfig, folder: &Path) {
    let paths = [&mut tls.ca_file, &mut tls.cert_file, &mut tls.key_file];
    paths.into_iter().flatten().for_each(|path| join_folder(folder, path));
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
            Err(_) => Err("not a URL with a host that begins with http:// or https://".to_owned()),
        }
    }
}

impl<'de> Deserialize<'de> for SecretUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|reason: String| refused(&reason))
    }
}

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
        match (bare, port.parse()) {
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

impl<'de> Deserialize<'de> for HostPort {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|reason: String| refused(&reason))
    }
}

impl Serialize for HostPort {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
