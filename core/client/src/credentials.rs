//! What a client shows to servers: `basic_auth`, `authorization`, `oauth2`, and `http_headers`.

use std::collections::BTreeMap;
use std::sync::Arc;

use chassis::Context;
use config::sections::client::{Authorization, BasicAuth, Header, HttpClient as Settings};
use http::header::{AUTHORIZATION, COOKIE, HeaderMap, PROXY_AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue};

use super::address::basic;
use super::from_files::{FromFiles, Source};
use super::oauth2::OAuth2;

/// Headers that stay away from other hosts than the first of a chain of redirects.
pub(super) const SENSITIVE: [HeaderName; 6] = [
    AUTHORIZATION,
    WWW_AUTHENTICATE,
    COOKIE,
    HeaderName::from_static("cookie2"),
    PROXY_AUTHORIZATION,
    HeaderName::from_static("proxy-authenticate"),
];

/// Headers that prove who asks, and those of the configuration.
pub(super) struct Credentials {
    login: Login,
    headers: Option<FromFiles<Arc<[SetHeader]>>>,
}

enum Login {
    None,
    Header(FromFiles<HeaderValue>),
    OAuth2(Box<OAuth2>),
}

/// One value of `http_headers`.
struct SetHeader {
    name: HeaderName,
    value: HeaderValue,
}

/// Where such a value comes from.
struct HeaderSource {
    name: HeaderName,
    source: Source,
    is_secret: bool,
}

impl Credentials {
    pub(super) fn new(settings: &Settings, context: &Context) -> Result<Self, String> {
        Ok(Self {
            login: Login::new(settings, context)?,
            headers: settings.http_headers.as_ref().map(set_headers).transpose()?,
        })
    }

    /// Only the headers of a section that logs in by other means.
    pub(super) fn only_headers(headers: Option<&BTreeMap<String, Header>>) -> Result<Self, String> {
        Ok(Self { login: Login::None, headers: headers.map(set_headers).transpose()? })
    }

    /// Adds them to a request. A login that it has already stays. `is_elsewhere`: a redirect has led to another host,
    /// which gets no secret.
    pub(super) async fn add_to(
        &self,
        headers: &mut HeaderMap,
        is_elsewhere: bool,
    ) -> Result<(), String> {
        if let Some(set) = &self.headers {
            for SetHeader { name, value } in set.get()?.iter() {
                let is_secret = value.is_sensitive() || SENSITIVE.contains(name);
                if !is_elsewhere || !is_secret {
                    headers.append(name.clone(), value.clone());
                }
            }
        }
        if !is_elsewhere && !headers.contains_key(AUTHORIZATION) {
            let login = match &self.login {
                Login::None => return Ok(()),
                Login::Header(header) => header.get()?,
                Login::OAuth2(oauth2) => oauth2.token().await?,
            };
            headers.insert(AUTHORIZATION, login);
        }
        Ok(())
    }
}

impl Login {
    fn new(settings: &Settings, context: &Context) -> Result<Self, String> {
        if let Some(basic_auth) = &settings.basic_auth {
            return Ok(Self::Header(basic_header(&basic_auth.0)?));
        }
        if let Some(oauth2) = &settings.oauth2 {
            return Ok(Self::OAuth2(Box::new(OAuth2::new(&oauth2.0, context)?)));
        }
        let old = Authorization {
            r#type: None,
            credentials: settings.bearer_token.clone(),
            credentials_file: settings.bearer_token_file.clone(),
            credentials_ref: None,
        };
        match &settings.authorization {
            Some(authorization) => token_header(&authorization.0).map(Self::Header),
            None if settings.has_token() => token_header(&old).map(Self::Header),
            None => Ok(Self::None),
        }
    }
}

impl HeaderSource {
    fn read(&self) -> Result<SetHeader, String> {
        let text = self.source.read().map_err(|why| format!("unable to read headers: {why}"))?;
        let mut value = secret_value(self.name.as_str(), &text)?;
        value.set_sensitive(self.is_secret);
        Ok(SetHeader { name: self.name.clone(), value })
    }
}

fn basic_header(settings: &BasicAuth) -> Result<FromFiles<HeaderValue>, String> {
    let BasicAuth { username, username_file, username_ref, .. } = settings;
    let user = Source::choose(
        "username",
        username.as_ref(),
        username_file.as_ref(),
        username_ref.as_ref(),
    )?;
    let BasicAuth { password, password_file, password_ref, .. } = settings;
    let password = Source::choose(
        "password",
        password.as_ref(),
        password_file.as_ref(),
        password_ref.as_ref(),
    )?;
    let sources: Vec<_> = user.iter().chain(&password).cloned().collect();
    Ok(FromFiles::new(&sources, move || {
        let read = |what: &str, source: &Option<Source>| {
            let text = source.as_ref().map(Source::read).transpose();
            let text = text.map_err(|why| format!("unable to read basic auth {what}: {why}"))?;
            Ok::<_, String>(text.unwrap_or_default())
        };
        Ok(basic(&read("username", &user)?, &read("password", &password)?))
    }))
}

fn token_header(settings: &Authorization) -> Result<FromFiles<HeaderValue>, String> {
    let Authorization { r#type, credentials, credentials_file, credentials_ref } = settings;
    let credentials = Source::choose(
        "credentials",
        credentials.as_ref(),
        credentials_file.as_ref(),
        credentials_ref.as_ref(),
    )?;
    let kind = r#type.as_deref().map(str::trim).filter(|kind| !kind.is_empty());
    let kind = kind.unwrap_or("Bearer").to_owned();
    Ok(FromFiles::new(&credentials.clone(), move || {
        let token = credentials.as_ref().map(Source::read).transpose();
        let token =
            token.map_err(|why| format!("unable to read authorization credentials: {why}"))?;
        secret_value("Authorization", &format!("{kind} {}", token.unwrap_or_default()))
    }))
}

/// The values of `http_headers`; those from secrets and files are marked as sensitive.
fn set_headers(settings: &BTreeMap<String, Header>) -> Result<FromFiles<Arc<[SetHeader]>>, String> {
    let mut sources = Vec::new();
    for (name, Header { values, secrets, files }) in settings {
        let valid = HeaderName::try_from(name);
        let valid =
            valid.map_err(|_| format!("http_headers: {name:?} is not a valid header name"))?;
        let mut add = |source, is_secret| {
            sources.push(HeaderSource { name: valid.clone(), source, is_secret });
        };
        values.iter().flatten().for_each(|text| add(Source::Inline(text.0.clone()), false));
        secrets.iter().flatten().for_each(|text| add(Source::Inline(text.as_ref().into()), true));
        files.iter().flatten().for_each(|path| add(Source::File(path.into()), true));
    }
    let files: Vec<_> = sources.iter().map(|header| header.source.clone()).collect();
    Ok(FromFiles::new(&files, move || sources.iter().map(HeaderSource::read).collect()))
}

/// A value that no log shows.
pub(super) fn secret_value(name: &str, text: &str) -> Result<HeaderValue, String> {
    let value = HeaderValue::from_bytes(text.as_bytes());
    let mut value = value.map_err(|_| {
        format!("net/http: invalid header field value for {name:?}: it has a line break or another control character")
    })?;
    value.set_sensitive(true);
    Ok(value)
}
