//! HTTP/2: when it is used, how many connections it takes, and what happens when they end.

use futures::future::{join_all, pending};
use tokio::sync::Barrier;
use tokio_rustls::server::TlsStream;

use super::encrypted::Authority;
use super::*;

const INSECURE: &str = "tls_config: {insecure_skip_verify: true}";

/// A server that prefers HTTP/2, and passes each connection to `serve` with its number.
async fn site<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(usize, TlsStream<Stream>) -> F + Clone + Send + Sync + 'static,
) -> Site {
    let mut config = Authority::new().server();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    Site::serve("127.0.0.1:0", move |number, stream| {
        let (accepted, serve) = (acceptor.accept(stream), serve.clone());
        async move {
            if let Ok(stream) = accepted.await {
                serve(number, stream).await;
            }
        }
    })
    .await
}

async fn routed(routes: Router, streams_max: u32) -> Site {
    site(move |_, stream| {
        let service = TowerToHyperService::new(routes.clone());
        async move {
            let mut server =
                hyper_util::server::conn::auto::Builder::new(hyper_util::rt::TokioExecutor::new());
            server.http2().max_concurrent_streams(streams_max);
            drop(server.serve_connection(TokioIo::new(stream), service).await);
        }
    })
    .await
}

fn url(site: &Site) -> String {
    format!("https://{}/", site.address)
}

fn post(site: &Site) -> ClientRequest {
    ClientRequest { method: Method::POST, body: "a".into(), ..get(url(site)) }
}

async fn respond_to_all(stream: TlsStream<Stream>) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((_, mut response))) = connection.accept().await {
        response.send_response(http::Response::new(()), true).unwrap();
    }
}

/// Responds only when this many requests are waiting.
fn long_polls(count: usize) -> Router {
    let barrier = Arc::new(Barrier::new(count));
    Router::new().fallback(move || async move { _ = barrier.wait().await })
}

#[tokio::test]
async fn enable_http2_selects_the_protocol() {
    let echo = |version: http::Version, body: String| async move {
        format!("{version:?}{}", body.repeat(5))
    };
    let site = routed(Router::new().fallback(echo), 10).await;
    for (setting, version) in
        [("", "HTTP/2.0"), ("enable_http2: true", "HTTP/2.0"), ("enable_http2: false", "HTTP/1.1")]
    {
        // Both bodies exceed the flow control windows.
        let mut request = ClientRequest { body: vec![b'a'; 1_200_000].into(), ..post(&site) };
        request.headers.insert("connection", HeaderValue::from_static("keep-alive"));
        let response = client(&format!("{INSECURE}\n{setting}")).send(request).await.unwrap();
        let body = text(response).await.unwrap();
        assert_eq!((&body[..8], body.len()), (version, 6_000_008));
    }
}

#[tokio::test]
async fn concurrent_long_polls_take_as_few_connections_as_the_stream_limit_allows() {
    for (streams_max, connections) in [(1_000, 1), (250, 2), (30, 10)] {
        let (site, client) = (routed(long_polls(300), streams_max).await, client(INSECURE));
        for _ in 0..2 {
            let bodies = join_all((0..300).map(|_| ask(&client, url(&site)))).await;
            assert_eq!(bodies, vec![Ok(String::new()); 300]);
            assert_eq!(site.accepted(), connections);
        }
    }
}

#[tokio::test]
async fn waiting_requests_share_a_failure_and_do_not_share_http1() {
    let site = Authority::new().site(&["a"], long_polls(5)).await;
    let stranger = Authority::new();
    let strict = format!("tls_config: {{ca_file: {}}}", stranger.file().display());
    for (settings, succeeds, accepted) in [(strict.as_str(), false, 1), (INSECURE, true, 6)] {
        let client = client(settings);
        let bodies = join_all((0..5).map(|_| ask(&client, url(&site)))).await;
        assert!(bodies.iter().all(|body| body.is_ok() == succeeds), "{bodies:?}");
        assert_eq!(site.accepted(), accepted);
        assert!(client.inner.origins.is_empty());
    }
}

#[tokio::test]
async fn a_post_is_retried_only_if_goaway_says_that_it_was_not_processed() {
    for (last_stream, connections) in [(0, 2), (1, 1)] {
        let site = site(move |number, mut stream| async move {
            if number > 0 {
                return respond_to_all(stream).await;
            }
            // SETTINGS; then GOAWAY when the DATA frame of stream 1 has arrived.
            stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"\0\x01\0\0\0\x01a") {
                received.push(stream.read_u8().await.unwrap());
            }
            stream
                .write_all(&[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, last_stream, 0, 0, 0, 0])
                .await
                .unwrap();
        })
        .await;
        let client = client(INSECURE);
        let sent = client.send(post(&site)).await;
        assert_eq!((sent.is_ok(), site.accepted()), (last_stream == 0, connections), "{sent:?}");
        assert_eq!(ask(&client, url(&site)).await.unwrap(), "");
    }
}

#[tokio::test]
async fn a_connection_that_goes_silent_fails_its_requests_and_is_removed() {
    let site = site(|_, stream| async {
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let _request = connection.accept().await;
        tokio::time::pause();
        pending::<()>().await;
    })
    .await;
    let client = client(INSECURE);
    let error = ask(&client, url(&site)).await.unwrap_err();
    assert!(error.ends_with("http2: client connection lost"), "{error}");
    assert!(client.inner.origins.is_empty());
}

#[tokio::test]
async fn requests_work_during_shutdown_and_leave_no_connection() {
    let (site, context) = (routed(mirror(&[]), 10).await, Context::system());
    let client = HttpClient::new(&settings(INSECURE), &context).unwrap();
    for _ in 0..3 {
        assert_eq!(client.send(post(&site)).await.unwrap().status, 200);
        context.tasks.stop();
        while !client.inner.origins.is_empty() {
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(site.accepted(), 3);
}

#[tokio::test]
async fn grpc_calls_verify_the_server_and_share_a_connection_even_without_enable_http2() {
    let site = site(|_, stream| respond_to_all(stream)).await;
    let trusting = client(&format!("{INSECURE}\nenable_http2: false"));
    for response in join_all((0..8).map(|_| trusting.send_grpc(post(&site)))).await {
        assert_eq!(response.unwrap().status(), 200);
    }
    assert_eq!(site.accepted(), 1);
    let error = client("{}").send_grpc(post(&site)).await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
}
