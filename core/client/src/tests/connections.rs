//! Connections are kept, and a request does not suffer from one that has ended.

use std::io;

use chassis::network::{Connection as NetworkConnection, Incoming as NetworkIncoming, Network};
use futures::future::BoxFuture;
use tokio::io::AsyncBufReadExt;
use tokio::net::{TcpStream, UnixListener};

use super::*;

#[tokio::test]
async fn one_connection_serves_many_requests() {
    let page = "a 1\n".repeat(100_000);
    let sent = page.clone();
    let routes = Router::new()
        .route("/page", any(move || async move { sent }))
        .route("/empty", any(|| async {}))
        .route("/echo", any(|body: String| async { body }));
    let (site, client) = (Site::start(routes).await, client("{}"));
    for _ in 0..3 {
        assert_eq!(ask(&client, site.url("/page")).await.unwrap().len(), page.len());
        assert_eq!(ask(&client, site.url("/empty")).await.unwrap(), "");
        // Nobody reads why a page is missing.
        assert_eq!(client.send(get(site.url("/no"))).await.unwrap().status, 404);
        let post =
            ClientRequest { method: Method::POST, body: "b".into(), ..get(site.url("/echo")) };
        assert_eq!(text(client.send(post).await.unwrap()).await.unwrap(), "b");
    }
    assert_eq!((site.accepted(), client.inner.pool.idle_count()), (1, 1));
    let together = (0..8).map(|_| ask(&client, site.url("/page")));
    let pages = futures::future::join_all(together).await;
    assert!(pages.iter().all(|answer| answer.as_ref() == Ok(&page)));
    assert!(site.accepted() <= 8, "{}", site.accepted());
}

#[tokio::test]
async fn a_request_can_run_in_a_task_of_its_own() {
    let (site, client) = (Site::start(mirror(&["host"])).await, client("{}"));
    let (url, expected) = (site.url("/"), format!("host: {}", site.address));
    let asked = site.context.tasks.spawn("asks", async move { ask(&client, url).await });
    assert_eq!(asked.await.unwrap(), Ok(expected));
}

/// Answers one request a connection, without saying that it will not take another.
async fn forgetful(context: &Context) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    context.tasks.spawn("forgetful", async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1").await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn a_server_that_hangs_up_between_requests_costs_none() {
    let (context, client) = (Context::system(), client("{}"));
    let address = forgetful(&context).await;
    for _ in 0..20 {
        assert_eq!(ask(&client, format!("http://{address}/")).await.unwrap(), "1");
    }
}

#[tokio::test]
async fn only_a_read_only_post_is_retried_when_its_idle_connection_closes() {
    for (client, is_retried) in [(client("{}").read_only(), true), (client("{}"), false)] {
        let (context, listener) =
            (Context::system(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let url = format!("http://{}/", listener.local_addr().unwrap());
        context.tasks.spawn("closes", async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                read_head(&mut stream).await;
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1").await.unwrap();
                // Closes only when the next request begins, so the pool cannot detect it earlier.
                drop(stream.read_u8().await);
            }
        });
        assert_eq!(ask(&client, url.clone()).await.unwrap(), "1");
        let post = ClientRequest { method: Method::POST, ..get(url) };
        assert_eq!(client.send(post).await.is_ok(), is_retried);
    }
}

#[tokio::test]
async fn idle_connections_end() {
    let (site, client) = (Site::start(mirror(&[])).await, client("{}"));
    ask(&client, site.url("/")).await.unwrap();
    assert_eq!(client.inner.pool.idle_count(), 1);
    tokio::time::pause();
    for _ in 0..11 {
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
    assert_eq!(client.inner.pool.idle_count(), 0);
}

/// A network with one server, which is called `exporter.example:9100` there.
#[derive(Debug)]
struct OneServer(SocketAddr);

impl Network for OneServer {
    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn NetworkIncoming>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect(
        &self,
        address: String,
    ) -> BoxFuture<'static, io::Result<Box<dyn NetworkConnection>>> {
        let server = self.0;
        Box::pin(async move {
            match address.as_str() {
                "exporter.example:9100" => {
                    Ok(Box::new(TcpStream::connect(server).await?) as Box<_>)
                }
                _ => Err(io::Error::from_raw_os_error(113)),
            }
        })
    }
}

#[tokio::test]
async fn a_simulated_network_is_used_if_there_is_one() {
    let site = Site::start(mirror(&["host"])).await;
    let mut context = Context::system();
    context.network = Some(Arc::new(OneServer(site.address)));
    let client = HttpClient::new(&settings("{}"), &context).unwrap();
    let shown = ask(&client, "http://exporter.example:9100/").await.unwrap();
    assert_eq!(shown, "host: exporter.example:9100");
    let error = ask(&client, "http://b/").await.unwrap_err();
    assert_eq!(error, "Get \"http://b/\": dial tcp b:80: connect: no route to host");
}

#[tokio::test]
async fn a_unix_socket_stands_for_the_host() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("exporter.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let served = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = tokio::io::BufReader::new(stream);
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\na 1").await.unwrap();
        line
    };
    let asked = |path: &std::path::Path| {
        let unix_socket = Some(path.to_str().unwrap().to_owned());
        ClientRequest { unix_socket, ..get("http://exporter/metrics") }
    };
    let client = client("{}");
    let (line, response) = tokio::join!(served, client.send(asked(&path)));
    assert_eq!(line, "GET /metrics HTTP/1.1\r\n");
    assert_eq!(text(response.unwrap()).await.unwrap(), "a 1");
    let gone = folder.path().join("gone");
    assert_eq!(
        client.send(asked(&gone)).await.unwrap_err().to_string(),
        format!(
            "Get \"http://exporter/metrics\": dial unix {}: connect: no such file or directory",
            gone.display()
        )
    );
}

#[tokio::test]
async fn a_response_may_arrive_before_the_request_is_complete() {
    let address = answer_once("HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n", false).await;
    let (client, body) = (client("{}"), vec![0; 64 << 20].into());
    let request = ClientRequest { method: Method::POST, body, ..get(format!("http://{address}/")) };
    assert_eq!(client.send(request).await.unwrap().status, 413);
    assert_eq!(client.inner.pool.idle_count(), 0);
}
