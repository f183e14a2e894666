//! An HTTP server that a command talks to from threads outside the runtime.

use bytes::Bytes;
use client::{ClientRequest, HttpClient};
use config::values::HttpUrl;
use http::{HeaderMap, Method};
use tokio::runtime::Handle;

/// A URL, and what each request to it needs.
#[derive(Debug, Clone)]
pub struct HttpEndpoint {
    /// Paths are appended to it.
    pub url: HttpUrl,
    /// Sent with each request, such as the tenant.
    pub headers: HeaderMap,
    /// Adds credentials.
    pub client: HttpClient,
    /// A runtime with worker threads, on which callers block.
    pub runtime: Handle,
}

impl HttpEndpoint {
    /// A request for `path`, which is empty or starts with a slash.
    #[must_use]
    pub fn request(&self, method: Method, path: &str, body: Bytes) -> ClientRequest {
        let url = format!("{}{path}", self.url.as_ref().trim_end_matches('/'));
        ClientRequest { method, url, unix_socket: None, headers: self.headers.clone(), body }
    }

    /// The URL of `path` for messages, without a password.
    #[must_use]
    pub fn shown(&self, path: &str) -> String {
        format!("{}{path}", self.url.to_string().trim_end_matches('/'))
    }
}
