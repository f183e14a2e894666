//! Settings of an HTTP client: credentials, TLS, proxies. Jobs, Alertmanagers, remote storages and most kinds of
//! service discovery have them among their own.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::inline::{Check, Checked, With, inline_settings};
use crate::mistake::Mistake;
use crate::values::{Parameters, Secret, Text, Url, is_given, join_folder};
use crate::{Error, read_text, yaml};

/// A section with the settings of an HTTP client among its own.
pub type Http<T> = With<HttpClient, T>;

inline_settings! {
    /// How to reach an HTTP server.
    HttpClient {
        basic_auth: Checked<BasicAuth>,
        authorization: Checked<Authorization>,
        oauth2: Checked<OAuth2>,
        /// The old name of `authorization.credentials`.
        bearer_token: Secret,
        bearer_token_file: String,
        tls_config: Checked<TlsConfig>,
        /// True unless given.
        follow_redirects: bool,
        /// True unless given.
        enable_http2: bool,
        proxy_url: Url,
        no_proxy: String,
        proxy_from_environment: bool,
        proxy_connect_header: BTreeMap<String, Vec<Secret>>,
        http_headers: BTreeMap<String, Header>,
    }
}

/// What a file has beside the settings of a client if it has nothing else.
#[derive(Debug, Deserialize)]
struct Nothing {}

/// A name and a password.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct BasicAuth {
    pub username: Option<String>,
    pub username_file: Option<String>,
    pub username_ref: Option<String>,
    pub password: Option<Secret>,
    pub password_file: Option<String>,
    pub password_ref: Option<String>,
}

/// The header `Authorization`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Authorization {
    /// `Bearer` unless given.
    pub r#type: Option<String>,
    pub credentials: Option<Secret>,
    pub credentials_file: Option<String>,
    pub credentials_ref: Option<String>,
}

/// A token that is asked for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OAuth2 {
    pub client_id: Option<String>,
    pub grant_type: Option<String>,
    pub client_secret: Option<Secret>,
    pub client_secret_file: Option<String>,
    pub client_secret_ref: Option<String>,
    pub client_certificate_key: Option<Secret>,
    pub client_certificate_key_file: Option<String>,
    pub client_certificate_key_ref: Option<String>,
    pub client_certificate_key_id: Option<String>,
    #[serde(default, deserialize_with = "crate::values::unless_empty")]
    pub signature_algorithm: Option<SignatureAlgorithm>,
    pub iss: Option<String>,
    pub audience: Option<String>,
    pub claims: Option<BTreeMap<String, serde_json::Value>>,
    pub scopes: Option<Vec<String>>,
    pub token_url: Option<Url>,
    pub endpoint_params: Option<Parameters>,
    pub tls_config: Option<Checked<TlsConfig>>,
    pub proxy_url: Option<Url>,
    pub no_proxy: Option<String>,
    pub proxy_from_environment: Option<bool>,
    pub proxy_connect_header: Option<BTreeMap<String, Vec<Secret>>>,
    pub http_headers: Option<BTreeMap<String, Header>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SignatureAlgorithm {
    Rs256,
    Rs384,
    Rs512,
}

/// Certificates: those that servers must have, and the client's own.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    pub ca: Option<String>,
    pub ca_file: Option<String>,
    pub ca_ref: Option<String>,
    pub cert: Option<String>,
    pub cert_file: Option<String>,
    pub cert_ref: Option<String>,
    pub key: Option<Secret>,
    pub key_file: Option<String>,
    pub key_ref: Option<String>,
    pub server_name: Option<String>,
    pub insecure_skip_verify: Option<bool>,
    pub min_version: Option<TlsVersion>,
    pub max_version: Option<TlsVersion>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum TlsVersion {
    Tls10,
    Tls11,
    Tls12,
    Tls13,
}

/// The values of a header, wherever they are.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    pub values: Option<Vec<Text>>,
    pub secrets: Option<Vec<Secret>>,
    pub files: Option<Vec<String>>,
}

/// Headers that the client sets itself.
const OWN_HEADERS: [&str; 18] = [
    "authorization",
    "host",
    "content-encoding",
    "content-length",
    "content-type",
    "user-agent",
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "www-authenticate",
    "accept-encoding",
    "x-prometheus-remote-write-version",
    "x-prometheus-remote-read-version",
    "x-prometheus-scrape-timeout-seconds",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-content-sha256",
];

/// Refuses headers that the client sets itself.
pub fn check_headers<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    let own = |name: &&String| OWN_HEADERS.contains(&name.to_lowercase().as_str());
    match names.into_iter().find(own) {
        Some(name) if name.eq_ignore_ascii_case("authorization") => {
            Err("the authorization header must be changed via basic_auth, authorization or oauth2"
                .to_owned())
        }
        Some(name) => Err(format!("{name} is a reserved header. It must not be changed")),
        None => Ok(()),
    }
}

/// Refuses several settings that exclude each other. `names` lists them for the message.
pub fn at_most_one(names: &str, are_given: &[bool]) -> Result<(), String> {
    match are_given.iter().filter(|is_given| **is_given).count() {
        0 | 1 => Ok(()),
        _ => Err(format!("at most one of {names} must be configured")),
    }
}

impl HttpClient {
    /// Reads a file with nothing but these settings, as `promtool --http.config.file` has it. Relative paths in it begin
    /// in its folder.
    ///
    /// # Errors
    /// When it cannot be read, or has what is no such setting; the text shows the place.
    pub fn read_file(path: &Path) -> Result<Self, Error> {
        let read: Result<Option<Http<Nothing>>, _> = yaml::read(&read_text(path)?);
        let settings = read.map_err(|error| {
            let mistake = Mistake::new(&path.display().to_string(), &error);
            Error::invalid(path, [&mistake])
        })?;
        let mut settings = settings.map(|file| file.inline).unwrap_or_default();
        settings.set_folder(path.parent().unwrap_or(path));
        Ok(settings)
    }

    /// Whether all settings have their defaults.
    pub fn is_default(&self) -> bool {
        let is_usual = self.follow_redirects != Some(false) && self.enable_http2 != Some(false);
        is_usual && !self.has_login() && !self.has_way()
    }

    /// Whether the client sends the header `Authorization`.
    pub fn has_login(&self) -> bool {
        self.basic_auth.is_some() || self.oauth2.is_some() || self.has_token()
    }

    /// Whether it has a token to show.
    pub fn has_token(&self) -> bool {
        let has_old_token =
            is_given(self.bearer_token.as_ref()) || is_given(self.bearer_token_file.as_ref());
        self.authorization.is_some() || has_old_token
    }

    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        let mut paths = vec![&mut self.bearer_token_file];
        if let Some(Checked(login)) = &mut self.basic_auth {
            paths.extend([&mut login.username_file, &mut login.password_file]);
        }
        if let Some(Checked(authorization)) = &mut self.authorization {
            paths.push(&mut authorization.credentials_file);
        }
        if let Some(Checked(oauth2)) = &mut self.oauth2 {
            paths.extend([&mut oauth2.client_secret_file, &mut oauth2.client_certificate_key_file]);
            paths.extend(oauth2.tls_config.iter_mut().flat_map(|Checked(tls)| tls.files()));
            set_headers_folder(oauth2.http_headers.as_mut(), folder);
        }
        paths.extend(self.tls_config.iter_mut().flat_map(|Checked(tls)| tls.files()));
        paths.into_iter().flatten().for_each(|path| join_folder(folder, path));
        set_headers_folder(self.http_headers.as_mut(), folder);
    }

    fn has_way(&self) -> bool {
        let has_proxy =
            is_given(self.proxy_url.as_ref()) || self.proxy_from_environment == Some(true);
        has_proxy || self.tls_config.is_some() || self.http_headers.is_some()
    }
}

impl Check for HttpClient {
    fn check(&self, (): &()) -> Result<(), String> {
        let token = is_given(self.bearer_token.as_ref());
        let token_file = is_given(self.bearer_token_file.as_ref());
        let (basic, oauth2) = (self.basic_auth.is_some(), self.oauth2.is_some());
        let authorization = self.authorization.is_some();
        at_most_one("bearer_token & bearer_token_file", &[token, token_file])?;
        at_most_one("basic_auth, oauth2 & authorization", &[basic, oauth2, authorization])?;
        let ways = [basic || oauth2 || authorization, token || token_file];
        at_most_one("basic_auth, oauth2, authorization, bearer_token & bearer_token_file", &ways)?;
        check_headers(self.http_headers.iter().flat_map(BTreeMap::keys))?;
        check_proxy(self.proxy_url.as_ref(), self.proxy_from_environment, self.no_proxy.as_ref())
    }
}

impl Check<HttpClient> for Nothing {}

fn set_headers_folder(headers: Option<&mut BTreeMap<String, Header>>, folder: &Path) {
    let headers = headers.into_iter().flat_map(BTreeMap::values_mut);
    let files = headers.flat_map(|header| header.files.iter_mut().flatten());
    files.for_each(|path| join_folder(folder, path));
}

fn check_proxy(
    url: Option<&Url>,
    from_environment: Option<bool>,
    exceptions: Option<&String>,
) -> Result<(), String> {
    match (is_given(url), from_environment == Some(true), is_given(exceptions)) {
        (true, true, _) => {
            Err("if proxy_from_environment is configured, proxy_url must not be configured")
        }
        (_, true, true) => {
            Err("if proxy_from_environment is configured, no_proxy must not be configured")
        }
        (false, _, true) => Err("if no_proxy is configured, proxy_url must also be configured"),
        _ => Ok(()),
    }
    .map_err(str::to_owned)
}

impl Check for BasicAuth {
    fn check(&self, (): &()) -> Result<(), String> {
        let [name, name_file, name_ref] = [&self.username, &self.username_file, &self.username_ref]
            .map(|text| is_given(text.as_ref()));
        at_most_one(
            "basic_auth username, username_file & username_ref",
            &[name, name_file, name_ref],
        )?;
        let password = is_given(self.password.as_ref());
        let [file, reference] =
            [&self.password_file, &self.password_ref].map(|text| is_given(text.as_ref()));
        at_most_one(
            "basic_auth password, password_file & password_ref",
            &[password, file, reference],
        )
    }
}

impl Check for Authorization {
    fn check(&self, (): &()) -> Result<(), String> {
        if self.r#type.as_ref().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("basic")) {
            return Err(r#"authorization type cannot be set to "basic", use "basic_auth" instead"#
                .to_owned());
        }
        let credentials = is_given(self.credentials.as_ref());
        let [file, reference] =
            [&self.credentials_file, &self.credentials_ref].map(|text| is_given(text.as_ref()));
        at_most_one("authorization credentials & credentials_file", &[credentials, file, reference])
    }
}

impl Check for OAuth2 {
    fn check(&self, (): &()) -> Result<(), String> {
        if !is_given(self.client_id.as_ref()) {
            return Err("oauth2 client_id must be configured".to_owned());
        }
        if !is_given(self.token_url.as_ref()) {
            return Err("oauth2 token_url must be configured".to_owned());
        }
        let secret = is_given(self.client_secret.as_ref());
        let [file, reference] =
            [&self.client_secret_file, &self.client_secret_ref].map(|text| is_given(text.as_ref()));
        at_most_one(
            "oauth2 client_secret, client_secret_file & client_secret_ref",
            &[secret, file, reference],
        )?;
        check_headers(self.http_headers.iter().flat_map(BTreeMap::keys))?;
        check_proxy(self.proxy_url.as_ref(), self.proxy_from_environment, self.no_proxy.as_ref())
    }
}

impl TlsConfig {
    /// The settings that are paths.
    pub fn files(&mut self) -> [&mut Option<String>; 3] {
        [&mut self.ca_file, &mut self.cert_file, &mut self.key_file]
    }
}

impl Check for TlsConfig {
    fn check(&self, (): &()) -> Result<(), String> {
        let [ca, ca_file, ca_ref, cert, cert_file, cert_ref, key_file, key_ref] = [
            &self.ca,
            &self.ca_file,
            &self.ca_ref,
            &self.cert,
            &self.cert_file,
            &self.cert_ref,
            &self.key_file,
            &self.key_ref,
        ]
        .map(|text| is_given(text.as_ref()));
        let key = is_given(self.key.as_ref());
        at_most_one("ca, ca_file & ca_ref", &[ca, ca_file, ca_ref])?;
        at_most_one("cert, cert_file & cert_ref", &[cert, cert_file, cert_ref])?;
        at_most_one("key, key_file & key_ref", &[key, key_file, key_ref])?;
        match (cert || cert_file || cert_ref, key || key_file || key_ref) {
            (true, false) => Err(
                "exactly one of key or key_file must be configured when a client certificate is configured"
                    .to_owned(),
            ),
            (false, true) => Err(
                "exactly one of cert or cert_file must be configured when a client key is configured"
                    .to_owned(),
            ),
            _ if self.max_version.is_some_and(|max| Some(max) < self.min_version) => Err(
                "tls_config.max_version must be greater than or equal to tls_config.min_version".to_owned(),
            ),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_nothing_but_the_settings_of_a_client() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("client.yml");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            HttpClient::read_file(&path)
        };
        assert_eq!(read("# nothing\n").unwrap(), HttpClient::default());
        let settings = read("basic_auth: {username: a, password_file: secrets/b}\n").unwrap();
        let Checked(login) = settings.basic_auth.unwrap();
        let expected = folder.path().join("secrets/b").display().to_string();
        assert_eq!((login.username.as_deref(), login.password_file), (Some("a"), Some(expected)));
        for (text, expected) in [
            ("basic_auth: {user: a}\n", "client.yml"),
            ("basic_aut: {}\n", "did you mean `basic_auth`?"),
            ("bearer_token: a\nbasic_auth: {username: a}\n", "at most one of"),
        ] {
            let error = read(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
