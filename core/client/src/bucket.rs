//! The client for object stores. It sends requests that are already signed, so it changes no path and follows no redirect.
//!
//! It uses HTTP/1.1, since stores spread load over connections.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use config::sections::client::HttpClient as Settings;
use http::Request;
use tokio::sync::Notify;

use super::address::Address;
use super::connect::Connector;
use super::credentials::Credentials;
use super::error::{ClientError, SendFailure};
use super::pool::IdleLimits;
use super::proxy::Proxies;
use super::tls::Tls;
use super::{ClientRequest, ClientResponse, HttpClient};

/// A store may close an idle connection earlier, even as a request is sent. The caller then retries.
const IDLE_LIMITS: IdleLimits = IdleLimits { per_server_max: 32, timeout: Duration::from_secs(15) };

impl HttpClient {
    /// A client for buckets. It trusts the CAs in `ca_file`, or else the system's, and uses the proxies that `value_of`
    /// has in `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. Its connections may take every descriptor that is not
    /// reserved for files, so scrapes cannot crowd them out.
    ///
    /// # Errors
    /// When a proxy's URL is invalid.
    pub fn for_buckets(
        ca_file: Option<&Path>,
        value_of: &dyn Fn(&str) -> Option<String>,
        context: &Context,
    ) -> Result<Self, ClientError> {
        let settings = Settings {
            follow_redirects: Some(false),
            enable_http2: Some(false),
            ..Settings::default()
        };
        let credentials = Credentials::new(&settings, context).map_err(ClientError::new)?;
        let proxies = Proxies::from_variables(&(&settings).into(), value_of);
        let proxies = proxies.map_err(ClientError::new)?.including_loopback();
        let tls = Tls::trusting(ca_file, "--archive.ca-file");
        let connector = Connector::new(tls, proxies, context).for_storage();
        Ok(Self::from_parts(credentials, connector, context, &settings, IDLE_LIMITS))
    }

    /// Sends a signed request, and returns when the headers of the response have arrived. `progress` is notified
    /// whenever a part of the request has been written.
    ///
    /// # Errors
    /// When there is no response. The variant says whether the request may be repeated.
    pub async fn send_signed(
        &self,
        request: Request<Bytes>,
        progress: Arc<Notify>,
    ) -> Result<ClientResponse, SendFailure> {
        let (head, body) = request.into_parts();
        let url = head.uri.to_string();
        let mut address = Address::read(&url).map_err(SendFailure::Invalid)?;
        if let Some(path) = head.uri.path_and_query() {
            address.path = path.clone();
        }
        let (method, headers) = (head.method, head.headers);
        let request = ClientRequest { method, url, unix_socket: None, headers, body };
        self.send_once(&request, &address, false, Some(progress)).await
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_ca_file_that_becomes_invalid_has_no_effect() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let authority = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
        fs::write(&file, authority.cert.pem()).unwrap();
        let client = HttpClient::for_buckets(Some(file.path()), &|_| None, &Context::system());
        let client = client.unwrap();
        for _ in 0..4 {
            client.check_tls().unwrap();
            fs::write(&file, "").unwrap();
            tokio::time::advance(Duration::from_secs(2)).await;
        }
    }

    #[tokio::test]
    async fn a_failure_names_the_proxy() {
        let value_of = |name: &str| (name == "HTTP_PROXY").then(|| "127.0.0.1:1".to_owned());
        let client = HttpClient::for_buckets(None, &value_of, &Context::system()).unwrap();
        let request = Request::get("http://127.0.0.1:2/").body(Bytes::new()).unwrap();
        let why = client.send_signed(request, Arc::default()).await.unwrap_err().to_string();
        assert!(why.starts_with("proxy 127.0.0.1:1: "), "{why}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_names_the_proxy() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = silent.local_addr().unwrap();
        let value_of = |name: &str| (name == "HTTP_PROXY").then(|| format!("socks5://{proxy}"));
        let client = HttpClient::for_buckets(None, &value_of, &Context::system()).unwrap();
        let request = Request::get("http://127.0.0.1:2/").body(Bytes::new()).unwrap();
        let why = client.send_signed(request, Arc::default()).await.unwrap_err().to_string();
        assert_eq!(why, format!("proxy {proxy}: connect to 127.0.0.1:2: i/o timeout"));
    }
}
