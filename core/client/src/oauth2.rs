//! `oauth2`: asks a server for a token, and keeps it until it expires.
//!
//! Two grants: client credentials, and a signed assertion ([`assertion`]). Requests that need a token while one is
//! asked for wait for it, so the server is asked once.

mod assertion;

use std::time::Duration;

use chassis::Context;
use config::sections::client::{HttpClient as ClientSettings, OAuth2 as Settings};
use http::header::{ACCEPT, AUTHORIZATION};
use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::form_urlencoded::{self, byte_serialize};

use self::assertion::Assertion;
use super::HttpClient;
use super::address::basic;
use super::connect::Connector;
use super::credentials::{Credentials, secret_value};
use super::from_files::{FromFiles, Source};
use super::pool::IdleLimits;
use super::proxy::{Proxies, ProxySettings};
use super::tls::Tls;
use super::token::post;

/// The name of the grant with an assertion.
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// How long before its end a token is replaced.
const EARLY: Duration = Duration::from_secs(10);
/// The largest answer of a token server.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Tokens of one client at one server.
pub(super) struct OAuth2 {
    http: HttpClient,
    url: String,
    grant: Grant,
    /// Sent with each request for a token.
    parameters: Vec<(String, String)>,
    token: Mutex<Option<Token>>,
}

enum Grant {
    ClientCredentials { id: String, secret: FromFiles<String> },
    Assertion(Assertion),
}

struct Token {
    header: HeaderValue,
    /// `None` if the server does not say.
    expires: Option<Instant>,
    /// The client's secret for which it was given.
    secret: String,
    place: Option<SecretPlace>,
}

/// How the client's id and secret are sent. Servers know one of these, and do not say which.
#[derive(Debug, Clone, Copy)]
enum SecretPlace {
    Header,
    Form,
}

/// What a token server answers.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Answer {
    access_token: String,
    token_type: String,
    /// Seconds. Some servers write them as text.
    expires_in: serde_json::Value,
    error: String,
    error_description: String,
}

impl OAuth2 {
    pub(super) fn new(settings: &Settings, context: &Context) -> Result<Self, String> {
        let proxy = ProxySettings {
            url: settings.proxy_url.as_ref(),
            exceptions: settings.no_proxy.as_deref(),
            is_from_environment: settings.proxy_from_environment == Some(true),
            connect_headers: settings.proxy_connect_header.as_ref(),
        };
        let credentials = Credentials::only_headers(settings.http_headers.as_ref())?;
        let tls = Tls::new(settings.tls_config.as_ref().map(|tls| &tls.0))?;
        let connector = Connector::new(tls, Proxies::new(&proxy)?, context);
        // Prometheus requests tokens over HTTP/1.1.
        let protocol = ClientSettings { enable_http2: Some(false), ..ClientSettings::default() };
        let http =
            HttpClient::from_parts(credentials, connector, context, &protocol, IdleLimits::DEFAULT);
        let url = settings.token_url.as_ref().map_or("", AsRef::as_ref).to_owned();
        let scope = settings.scopes.as_deref().unwrap_or_default().join(" ");
        let grant = if settings.grant_type.as_deref() == Some(JWT_BEARER) {
            Grant::Assertion(Assertion::new(settings, &url, &scope, context)?)
        } else {
            let secret = Source::choose(
                "client_secret",
                settings.client_secret.as_ref(),
                settings.client_secret_file.as_ref(),
                settings.client_secret_ref.as_ref(),
            )?;
            let id = settings.client_id.clone().unwrap_or_default();
            let secret = FromFiles::new(&secret.clone(), move || {
                secret.as_ref().map_or_else(|| Ok(String::new()), Source::read)
            });
            Grant::ClientCredentials { id, secret }
        };
        let mut parameters = vec![("grant_type".to_owned(), grant.name().to_owned())];
        if !scope.is_empty() {
            parameters.push(("scope".to_owned(), scope));
        }
        for (name, value) in settings.endpoint_params.iter().flat_map(|given| &given.0) {
            parameters.retain(|(known, _)| known != name);
            parameters.push((name.clone(), value.0.clone()));
        }
        Ok(Self { http, url, grant, parameters, token: Mutex::new(None) })
    }

    /// The value of `Authorization`, from the server if there is none that is still good.
    pub(super) async fn token(&self) -> Result<HeaderValue, String> {
        let secret = self.grant.secret()?;
        let mut kept = self.token.lock().await;
        let is_good = |token: &&Token| {
            let lives = token.expires.is_none_or(|expires| Instant::now() + EARLY < expires);
            lives && token.secret == secret
        };
        if let Some(token) = kept.as_ref().filter(is_good) {
            return Ok(token.header.clone());
        }
        let place = kept.as_ref().and_then(|token| token.place);
        let (answer, place) = self.ask_for_token(&secret, place).await?;
        let header = answer.header()?;
        let expires = answer.lifetime().and_then(|lifetime| Instant::now().checked_add(lifetime));
        *kept = Some(Token { header: header.clone(), expires, secret, place });
        Ok(header)
    }

    /// `known` is the place of the secret that the server has taken before.
    async fn ask_for_token(
        &self,
        secret: &str,
        known: Option<SecretPlace>,
    ) -> Result<(Answer, Option<SecretPlace>), String> {
        let id = match &self.grant {
            Grant::ClientCredentials { id, .. } => id,
            Grant::Assertion(assertion) => {
                let assertion = ("assertion".to_owned(), assertion.sign(secret)?);
                return Ok((self.ask(&[assertion], None).await?, None));
            }
        };
        let first = known.unwrap_or(SecretPlace::Header);
        let refused = match self.ask_with_secret(id, secret, first).await {
            Ok(answer) => return Ok((answer, Some(first))),
            Err(refused) if known.is_some() => return Err(refused),
            Err(refused) => refused,
        };
        let answer = self.ask_with_secret(id, secret, SecretPlace::Form).await;
        Ok((answer.map_err(|_| refused)?, Some(SecretPlace::Form)))
    }

    async fn ask_with_secret(
        &self,
        id: &str,
        secret: &str,
        place: SecretPlace,
    ) -> Result<Answer, String> {
        let escaped = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        match place {
            SecretPlace::Header => self.ask(&[], Some(basic(&escaped(id), &escaped(secret)))).await,
            SecretPlace::Form => {
                let mut own = vec![("client_id".to_owned(), id.to_owned())];
                if !secret.is_empty() {
                    own.push(("client_secret".to_owned(), secret.to_owned()));
                }
                self.ask(&own, None).await
            }
        }
    }

    async fn ask(
        &self,
        own: &[(String, String)],
        login: Option<HeaderValue>,
    ) -> Result<Answer, String> {
        let pairs = self.parameters.iter().chain(own);
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        let mut request = post(&self.url, "application/x-www-form-urlencoded", form);
        request.headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        request.headers.extend(login.map(|login| (AUTHORIZATION, login)));
        // A client asks for a token with another client: without the box, its future would contain itself.
        let response = Box::pin(self.http.send(request)).await;
        let mut response = response.map_err(|error| error.to_string())?;
        let body = response.body_within(ANSWER_BYTES_MAX).await.map_err(|error| cannot(&error))?;
        let body = body.ok_or_else(|| {
            cannot(&format!("the response is larger than {ANSWER_BYTES_MAX} bytes"))
        })?;
        Answer::read(response.status, &response.status_text(), &body)
    }
}

fn cannot(why: &dyn std::fmt::Display) -> String {
    format!("oauth2: cannot fetch token: {why}")
}

impl Grant {
    const fn name(&self) -> &'static str {
        match self {
            Self::ClientCredentials { .. } => "client_credentials",
            Self::Assertion(_) => JWT_BEARER,
        }
    }

    /// The client's secret, or its key.
    fn secret(&self) -> Result<String, String> {
        let secret = match self {
            Self::ClientCredentials { secret, .. } => secret.get(),
            Self::Assertion(assertion) => assertion.key(),
        };
        secret.map_err(|why| format!("unable to read oauth2 client secret: {why}"))
    }
}

impl Answer {
    /// Reads JSON, or a form as some servers send it, whatever they call it.
    fn read(status: StatusCode, shown: &str, body: &[u8]) -> Result<Self, String> {
        let answer = match body.trim_ascii_start().starts_with(b"{") {
            true => config::json::read(body),
            false => Ok(Self::from_form(body)),
        };
        let text = String::from_utf8_lossy(body);
        match answer {
            Ok(Self { error, error_description, .. }) if !error.is_empty() => {
                Err(match error_description.as_str() {
                    "" => format!("oauth2: {error:?}"),
                    why => format!("oauth2: {error:?} {why:?}"),
                })
            }
            _ if !status.is_success() => Err(cannot(&format!("{shown}\nResponse: {text}"))),
            Err(error) => Err(cannot(&format!("cannot parse json: {error}"))),
            Ok(answer) if answer.access_token.is_empty() => {
                Err("oauth2: server response missing access_token".to_owned())
            }
            Ok(answer) => Ok(answer),
        }
    }

    fn from_form(body: &[u8]) -> Self {
        let mut answer = Self::default();
        // The first of several values counts.
        let pairs: Vec<_> = form_urlencoded::parse(body.trim_ascii()).collect();
        for (name, value) in pairs.into_iter().rev() {
            let value = value.into_owned();
            match &*name {
                "access_token" => answer.access_token = value,
                "token_type" => answer.token_type = value,
                "expires_in" => answer.expires_in = value.into(),
                "error" => answer.error = value,
                "error_description" => answer.error_description = value,
                _ => {}
            }
        }
        answer
    }

    fn header(&self) -> Result<HeaderValue, String> {
        let kind = match self.token_type.to_ascii_lowercase().as_str() {
            "" | "bearer" => "Bearer",
            "mac" => "MAC",
            "basic" => "Basic",
            _ => &self.token_type,
        };
        secret_value("Authorization", &format!("{kind} {}", self.access_token))
    }

    fn lifetime(&self) -> Option<Duration> {
        let as_text = || self.expires_in.as_str()?.trim().parse().ok();
        let seconds = self.expires_in.as_f64().or_else(as_text)?;
        // Zero means that it never expires; a negative number, that it has expired.
        Duration::try_from_secs_f64(seconds.max(0.0)).ok().filter(|_| seconds != 0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_responses_are_decoded_as_in_go() {
        for (body, seconds) in [
            (
                &br#"{"access_token":"a","token_type":null,"error":null,"expires_in":null}"#[..],
                None,
            ),
            (br#"{"Access_Token":"a","TOKEN_TYPE":"bearer","expires_in":"60"}"#, Some(60)),
            (br#"{"access_token":"old","access_token":"a","expires_in":0}"#, None),
            (br#"{"access_token":"a","expires_in":-1}"#, Some(0)),
            (b"{\"access_token\":\"a\",\"error_description\":\"\xe9\"}", None),
            (b"access_token=%61&expires_in=60&access_token=second", Some(60)),
        ] {
            let answer = Answer::read(StatusCode::OK, "200 OK", body).unwrap();
            assert_eq!(answer.header().unwrap(), "Bearer a");
            assert_eq!(answer.lifetime(), seconds.map(Duration::from_secs));
        }
    }
}
