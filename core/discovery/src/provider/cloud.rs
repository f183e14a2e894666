//! What the APIs of Azure and Google have in common: bearer tokens and paging.

use client::api::get;
use client::token::{Token, TokenCache, send};
use client::{ClientResponse, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use http::header::AUTHORIZATION;
use http::{HeaderValue, StatusCode};
use url::Url;

/// Ends a listing whose pages never end.
const PAGES_MAX: usize = 10_000;

/// A source of access tokens.
pub(super) trait Credential: Send + Sync {
    /// Requests a new token. Reads its files again, so that they can be rotated.
    fn token(&self) -> impl Future<Output = Result<Token, String>> + Send;
}

/// Sends authenticated requests.
#[derive(Debug)]
pub(super) struct CloudApi<C> {
    client: HttpClient,
    credential: C,
    token: TokenCache,
}

impl<C: Credential> CloudApi<C> {
    pub(super) fn new(client: HttpClient, credential: C) -> Self {
        Self { client, credential, token: TokenCache::default() }
    }

    pub(super) async fn get(&self, url: Url) -> Result<ClientResponse, String> {
        let mut request = get(url.into());
        request.headers.insert(AUTHORIZATION, self.authorization().await?);
        let response = send(&self.client, request).await?;
        // The token was revoked, or predates a change of permissions.
        if matches!(response.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            self.token.clear().await;
        }
        Ok(response)
    }

    async fn authorization(&self) -> Result<HeaderValue, String> {
        self.token.header(Box::pin(self.credential.token())).await
    }
}

/// The settings of Go's default client, which the SDKs use.
pub(super) fn proxy_from_environment() -> ClientSettings {
    ClientSettings { proxy_from_environment: Some(true), ..ClientSettings::default() }
}

/// Fails if a listing has grown beyond its limits.
pub(super) fn check_listing(pages: usize, items: usize) -> Result<(), String> {
    if pages >= PAGES_MAX {
        return Err(format!("the listing has more than {PAGES_MAX} pages"));
    }
    super::check_targets(items).map(drop)
}

#[cfg(test)]
pub(super) mod tests;
