//! The client against real servers on loopback, each with the settings of a configuration file.

mod broken;
mod compared;
mod connections;
mod encrypted;
mod guarded;
mod login;
mod multiplexed;
mod proxied;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::any;
use config::inline::Check;
use config::sections::client::Http;
use http::header::HeaderName;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::connect::Stream;
use super::*;

/// A section with nothing but the settings of a client.
#[derive(Debug, Deserialize, Serialize)]
struct OnlyClient {}

/// An HTTP server, for as long as it is kept.
struct Site {
    address: SocketAddr,
    /// How many connections it has taken.
    accepted: Arc<AtomicUsize>,
    context: Context,
}

impl Check<Settings> for OnlyClient {}

impl Site {
    async fn start(routes: Router) -> Self {
        Self::start_at("127.0.0.1:0", routes, None).await
    }

    async fn start_at(address: &str, routes: Router, tls: Option<Arc<ServerConfig>>) -> Self {
        Self::serve(address, move |_, stream| {
            let (routes, tls) = (routes.clone(), tls.clone().map(TlsAcceptor::from));
            async move {
                let stream: Stream = match tls {
                    None => stream,
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => Box::new(stream),
                        Err(_) => return,
                    },
                };
                let service = TowerToHyperService::new(routes);
                // A client may leave when it likes.
                drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
            }
        })
        .await
    }

    /// Passes each connection to `serve`, with its number.
    async fn serve<F: Future<Output = ()> + Send + 'static>(
        address: &str,
        serve: impl Fn(usize, Stream) -> F + Send + 'static,
    ) -> Self {
        let (context, accepted) = (Context::system(), Arc::new(AtomicUsize::new(0)));
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (tasks, count) = (context.tasks.clone(), Arc::clone(&accepted));
        context.tasks.spawn("site", async move {
            loop {
                let stream = listener.accept().await.unwrap().0;
                let number = count.fetch_add(1, Ordering::SeqCst);
                tasks.spawn("site-connection", serve(number, Box::new(stream)));
            }
        });
        Self { address, accepted, context }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    fn accepted(&self) -> usize {
        self.accepted.load(Ordering::SeqCst)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.context.tasks.stop();
    }
}

fn settings(yaml: &str) -> Settings {
    let section: Http<OnlyClient> = config::yaml::read(yaml).unwrap();
    section.inline
}

fn client(yaml: &str) -> HttpClient {
    HttpClient::new(&settings(yaml), &Context::system()).unwrap()
}

fn get(url: impl Into<String>) -> ClientRequest {
    ClientRequest {
        method: Method::GET,
        url: url.into(),
        unix_socket: None,
        headers: HeaderMap::new(),
        body: Bytes::new(),
    }
}

async fn text(mut response: ClientResponse) -> Result<String, ClientError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
    }
    Ok(String::from_utf8(body).unwrap())
}

/// Has the clock jump to when files are looked at again.
async fn a_second_later() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(1)).await;
    tokio::time::resume();
}

/// The body, or why there is none.
async fn ask(client: &HttpClient, url: impl Into<String>) -> Result<String, String> {
    let response = client.send(get(url)).await.map_err(|error| error.to_string())?;
    text(response).await.map_err(|error| error.to_string())
}

/// Answers with some headers of the request, one a line.
fn mirror(names: &'static [&'static str]) -> Router {
    let answer = move |headers: HeaderMap| async move {
        let mut lines = Vec::new();
        for name in names {
            let name = HeaderName::from_static(name);
            for value in headers.get_all(&name) {
                lines.push(format!("{name}: {}", str::from_utf8(value.as_bytes()).unwrap()));
            }
        }
        lines.join("\n")
    };
    Router::new().fallback(any(answer))
}

/// Takes one connection, reads a request, writes `answer`, and then hangs up, or goes silent.
async fn answer_once(answer: &'static str, hangs_up: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    Context::system().tasks.spawn("answer-once", async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_head(&mut stream).await;
        stream.write_all(answer.as_bytes()).await.unwrap();
        if !hangs_up {
            std::future::pending::<()>().await;
        }
    });
    address
}

/// What comes up to an empty line.
async fn read_head(stream: &mut (impl AsyncReadExt + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}
