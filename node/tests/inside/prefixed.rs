//! A node with every optional route, under a route prefix, and an HTTP client for it.

use axum::http::{HeaderMap, Method};
use chassis::Context;
use chassis::readiness::Readiness;
use client::{ClientRequest, HttpClient};
use config::sections::client::HttpClient as ClientSettings;
use node::{Config, Node};
use tempfile::TempDir;

pub(super) struct PrefixedNode {
    pub(super) node: Node,
    client: HttpClient,
    _directory: TempDir,
}

pub(super) struct Reply {
    pub(super) status: u16,
    headers: HeaderMap,
    pub(super) body: String,
}

impl PrefixedNode {
    pub(super) async fn start(context: Context) -> Self {
        let directory = tempfile::tempdir().expect("the disk has space");
        let config = Config::from_args([
            &*format!("--storage.path={}", directory.path().display()),
            "--web.listen-address=127.0.0.1:0",
            "--web.route-prefix=/a/b",
            "--web.enable-pprof",
        ]);
        let config = config.expect("the arguments are valid");
        let node =
            Box::pin(Node::start_with(config, context, Readiness::new())).await.expect("it starts");
        let client = HttpClient::new(&ClientSettings::default(), &Context::system());
        Self { node, client: client.expect("the defaults are valid"), _directory: directory }
    }

    /// The node's URL with the prefix, without a trailing slash.
    pub(super) fn url(&self) -> String {
        self.node.url()
    }

    /// Sends a request without a body, and follows redirects.
    pub(super) async fn send(&self, method: Method, url: &str) -> Reply {
        let request = ClientRequest {
            method,
            url: url.to_owned(),
            unix_socket: None,
            headers: HeaderMap::new(),
            body: "".into(),
        };
        let mut response = self.client.send(request).await.expect("the node responds");
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.expect("the body is complete") {
            body.extend_from_slice(&chunk);
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        Reply { status: response.status.as_u16(), headers: response.headers.clone(), body }
    }

    pub(super) async fn stop(self) {
        self.node.stop().await.expect("it stops");
    }
}

impl Reply {
    /// The value of a header; empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}
