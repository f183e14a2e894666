//! How the Alertmanagers of one entry of `alerting` are reached.

use std::sync::Arc;
use std::time::Duration;

use client::{AwsSigner, ClientRequest, HttpClient};
use tokio::time::Instant;

/// Reaches Alertmanagers.
#[derive(Debug, Clone)]
pub struct AlertmanagerClient {
    /// Knows how to log in, and whom to trust.
    pub http: HttpClient,
    /// `sigv4`, which Amazon's Alertmanagers want.
    pub signer: Option<Arc<AwsSigner>>,
    /// `timeout`.
    pub timeout: Duration,
}

impl AlertmanagerClient {
    /// Sends a request, once.
    ///
    /// # Errors
    /// Says why it was not taken.
    pub(super) async fn send(&self, mut request: ClientRequest) -> Result<(), String> {
        if let Some(signer) = &self.signer {
            signer.sign(&mut request).await?;
        }
        match self.http.send_by(request, Instant::now() + self.timeout).await {
            Ok(response) if response.status.is_success() => Ok(()),
            Ok(response) => Err(format!("bad response status {}", response.status_text())),
            Err(error) => Err(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::{HeaderMap, Method, StatusCode, header};
    use axum::routing::post;
    use bytes::Bytes;
    use chassis::Context;
    use config::sections::client::HttpClient as ClientSettings;
    use config::yaml;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn requests_are_signed_where_the_configuration_says_so() {
        let context = Context::system();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let look = async |headers: HeaderMap| {
            let login = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
            let is_known =
                login.is_some_and(|it| it.starts_with("AWS4-HMAC-SHA256 Credential=me/"));
            if is_known { StatusCode::OK } else { StatusCode::FORBIDDEN }
        };
        let routes = Router::new().route("/", post(look));
        context.tasks.spawn("amazon", async move { axum::serve(listener, routes).await });

        let keys = yaml::read("{region: eu-west-1, access_key: me, secret_key: s}").unwrap();
        let signer = AwsSigner::new(&keys, "aps", &context).unwrap();
        for (signer, expected) in [
            (Some(Arc::new(signer)), Ok(())),
            (None, Err("bad response status 403 Forbidden".to_owned())),
        ] {
            let http = HttpClient::new(&ClientSettings::default(), &context).unwrap();
            let client = AlertmanagerClient { http, signer, timeout: Duration::from_secs(10) };
            let request = ClientRequest {
                method: Method::POST,
                url: url.clone(),
                unix_socket: None,
                headers: HeaderMap::new(),
                body: Bytes::new(),
            };
            assert_eq!(client.send(request).await, expected);
        }
    }
}
