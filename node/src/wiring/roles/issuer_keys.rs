//! Downloads the keys of JWT issuers for the server, which cannot depend on the HTTP client.
//!
//! Credentials go only to the configured origin. Redirects are not followed: they could lead to plain HTTP.

use chassis::Context;
use chassis::server::logins::{IssuerSettings, KeySource};
use client::{HttpClient, api};
use config::inline::Checked;
use config::sections::client::{HttpClient as ClientSettings, TlsConfig};
use config::values::redacted_url;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::Deserialize;
use url::Url;

/// For a discovery document or a key set. Both usually have a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

struct HttpKeySource {
    settings: IssuerSettings,
    client: Result<HttpClient, String>,
    /// For keys that discovery finds at another origin.
    anonymous: Result<HttpClient, String>,
}

/// The used part of an OpenID Connect discovery document.
#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
}

/// A source whose client cannot be created reports that as the error of each download.
pub(super) fn key_source(settings: &IssuerSettings, context: &Context) -> Box<dyn KeySource> {
    let client = |settings: ClientSettings| {
        let settings = ClientSettings { follow_redirects: Some(false), ..settings };
        HttpClient::new(&settings, context).map_err(|error| error.to_string())
    };
    Box::new(HttpKeySource {
        settings: settings.clone(),
        client: client(settings.http_config.clone()),
        anonymous: client(without_credentials(settings.http_config.clone())),
    })
}

/// Keeps only the proxy, the authorities and the TLS versions.
fn without_credentials(settings: ClientSettings) -> ClientSettings {
    let tls_config = settings.tls_config.map(|Checked(tls)| {
        let tls = TlsConfig { cert: None, cert_file: None, key: None, key_file: None, ..tls };
        Checked(TlsConfig { server_name: None, ..tls })
    });
    ClientSettings {
        tls_config,
        proxy_url: settings.proxy_url,
        no_proxy: settings.no_proxy,
        proxy_from_environment: settings.proxy_from_environment,
        proxy_connect_header: settings.proxy_connect_header,
        ..ClientSettings::default()
    }
}

impl KeySource for HttpKeySource {
    fn fetch(&self) -> BoxFuture<'_, Result<Vec<u8>, String>> {
        match &self.settings.jwks_url {
            Some(url) => download(&self.client, url.as_ref()).boxed(),
            None => self.discover().boxed(),
        }
    }
}

impl HttpKeySource {
    async fn discover(&self) -> Result<Vec<u8>, String> {
        let issuer = self.settings.issuer.as_str();
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let (url, is_same_origin) = keys_url(issuer, &download(&self.client, &url).await?)?;
        if is_same_origin {
            return download(&self.client, url.as_str()).await;
        }
        download(&self.anonymous, url.as_str()).await.map_err(|error| {
            format!(
                "{error} (discovery names another host, which gets no credentials; set jwks_url)"
            )
        })
    }
}

/// The URL of the keys in the discovery document of `issuer`, and whether it has the issuer's origin.
fn keys_url(issuer: &str, document: &[u8]) -> Result<(Url, bool), String> {
    let document: DiscoveryDocument = serde_json::from_slice(document)
        .map_err(|_| "its discovery document is not JSON with issuer and jwks_uri")?;
    if document.issuer != issuer {
        return Err(format!(
            "its discovery document names the issuer \"{:.200}\"",
            document.issuer
        ));
    }
    let url = Url::parse(&document.jwks_uri).map_err(|_| "its jwks_uri is not a URL")?;
    let is_same_origin = Url::parse(issuer).is_ok_and(|issuer| issuer.origin() == url.origin());
    if !is_same_origin && url.scheme() != "https" {
        return Err("its jwks_uri does not use HTTPS; to use it anyway, set jwks_url".to_owned());
    }
    Ok((url, is_same_origin))
}

async fn download(client: &Result<HttpClient, String>, url: &str) -> Result<Vec<u8>, String> {
    let client = client.as_ref().map_err(String::clone)?;
    let sent = client.send(api::get(url.to_owned())).boxed().await;
    let mut response = sent.map_err(|error| error.to_string())?;
    let shown = redacted_url(url);
    if !response.status.is_success() {
        return Err(format!("{shown:.200} returned HTTP status {}", response.status));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| error.to_string())? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(format!("{shown:.200} returned more than {RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn discovery_neither_downgrades_to_http_nor_passes_credentials_on() {
        const ISSUER: &str = "https://a.example/realm";
        for (issuer, jwks_uri, gets_credentials) in [
            (ISSUER, "https://a.example:443/keys", Some(true)),
            (ISSUER, "https://a.example:8443/keys", Some(false)),
            (ISSUER, "https://b.a.example/keys", Some(false)),
            (ISSUER, "https://a.example@b.example/keys", Some(false)),
            (ISSUER, "http://a.example/keys", None),
            (ISSUER, "/keys", None),
            ("https://a.example/other", "https://a.example/keys", None),
        ] {
            let document = json!({"issuer": issuer, "jwks_uri": jwks_uri}).to_string();
            let found = keys_url(ISSUER, document.as_bytes()).ok();
            assert_eq!(found.map(|(_, is_same)| is_same), gets_credentials, "{document}");
        }
    }
}
