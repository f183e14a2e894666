//! Requests through proxies that the test runs itself.

use std::sync::Mutex;

use http::Uri;
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use super::encrypted::Authority;
use super::*;

/// Connects whoever asks by `CONNECT`, and keeps the heads of these requests.
async fn tunnel(context: &Context, answer: &'static str) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, heads) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
    let heard = Arc::clone(&heads);
    context.tasks.spawn("tunnel", async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let head = read_head(&mut stream).await;
            let server = head.split(' ').nth(1).unwrap().to_owned();
            heard.lock().unwrap().push(head);
            stream.write_all(answer.as_bytes()).await.unwrap();
            if answer.contains(" 200 ") {
                connect_through(&mut stream, &server).await;
            }
        }
    });
    (address, heads)
}

/// Passes bytes on until both sides are done.
async fn connect_through(stream: &mut TcpStream, server: &str) {
    let mut server = TcpStream::connect(server).await.unwrap();
    drop(copy_bidirectional(stream, &mut server).await);
}

#[tokio::test]
async fn an_http_proxy_is_told_the_whole_url() {
    let answer = |uri: Uri, headers: HeaderMap| async move {
        let header = |name: &str| headers[name].to_str().unwrap().to_owned();
        format!("{uri} {} {}", header("host"), header("proxy-authorization"))
    };
    let proxy = Site::start(Router::new().fallback(any(answer))).await;
    let client =
        client(&format!("{{proxy_url: 'http://me:pw@{}', no_proxy: far.example}}", proxy.address));
    assert_eq!(
        ask(&client, "http://exporter.example:9100/metrics?x=1").await.unwrap(),
        "http://exporter.example:9100/metrics?x=1 exporter.example:9100 Basic bWU6cHc="
    );
    // An exception for this machine is part of `no_proxy`.
    let site = Site::start(mirror(&["host"])).await;
    assert_eq!(ask(&client, site.url("/")).await.unwrap(), format!("host: {}", site.address));
}

#[tokio::test]
async fn an_encrypted_connection_goes_through_a_tunnel() {
    let (context, authority) = (Context::system(), Authority::new());
    let site = authority.site(&["127.0.0.1"], mirror(&["proxy-authorization", "x-a"])).await;
    let (proxy, heads) = tunnel(&context, "HTTP/1.1 200 Connection established\r\n\r\n").await;
    let yaml = |proxy: SocketAddr| {
        format!(
            "{{proxy_url: 'http://me:pw@{proxy}', proxy_connect_header: {{X-A: [b]}}, tls_config: {{ca_file: {}}}}}",
            authority.file().display()
        )
    };
    let client = client(&yaml(proxy));
    for _ in 0..2 {
        let shown = ask(&client, site.url("/").replace("http:", "https:")).await.unwrap();
        assert_eq!(shown, "", "what is for the proxy stays there");
    }
    let expected = format!(
        "CONNECT {0} HTTP/1.1\r\nHost: {0}\r\nX-A: b\r\nProxy-Authorization: Basic bWU6cHc=\r\nUser-Agent: {AGENT}\r\n\r\n",
        site.address
    );
    assert_eq!(*heads.lock().unwrap(), [expected]);

    let (refusing, _) =
        tunnel(&context, "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await;
    let url = format!("https://{}/", site.address);
    let error = ask(&super::client(&yaml(refusing)), &url).await.unwrap_err();
    assert_eq!(error, format!("Get \"{url}\": Proxy Authentication Required"));
}

/// A SOCKS5 proxy (RFC 1928, RFC 1929) that knows one user, and looks every name up as this machine.
async fn socks(context: &Context, needs_login: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    context.tasks.spawn("socks", async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut greeting = [0; 4];
            stream.read_exact(&mut greeting).await.unwrap();
            assert_eq!(greeting, [5, 2, 0, 2], "without authentication, or with a password");
            if needs_login {
                stream.write_all(&[5, 2]).await.unwrap();
                let mut login = [0; 7];
                stream.read_exact(&mut login).await.unwrap();
                assert_eq!(&login, b"\x01\x02me\x02pw");
                stream.write_all(&[1, 0]).await.unwrap();
            } else {
                stream.write_all(&[5, 0]).await.unwrap();
            }
            let mut wanted = [0; 5];
            stream.read_exact(&mut wanted).await.unwrap();
            assert_eq!(wanted[..4], [5, 1, 0, 3], "connect to a name");
            let mut name = vec![0; wanted[4].into()];
            stream.read_exact(&mut name).await.unwrap();
            assert_eq!(name, b"exporter.example");
            let port = stream.read_u16().await.unwrap();
            stream.write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 0]).await.unwrap();
            connect_through(&mut stream, &format!("127.0.0.1:{port}")).await;
        }
    });
    address
}

#[tokio::test]
async fn a_socks_proxy_resolves_names_and_may_ignore_the_login() {
    let (context, site) = (Context::system(), Site::start(mirror(&["host"])).await);
    for needs_login in [true, false] {
        let proxy = socks(&context, needs_login).await;
        let client = client(&format!("proxy_url: 'socks5://me:pw@{proxy}'"));
        let host = format!("exporter.example:{}", site.address.port());
        let shown = ask(&client, format!("http://{host}/")).await.unwrap();
        assert_eq!(shown, format!("host: {host}"));
    }
}

#[tokio::test]
async fn a_proxy_that_is_not_there_is_named() {
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let proxy = refusing.local_addr().unwrap();
    let error = ask(&client(&format!("proxy_url: 'http://{proxy}'")), "http://a/").await;
    assert_eq!(
        error.unwrap_err(),
        format!(
            "Get \"http://a/\": proxyconnect tcp: dial tcp {proxy}: connect: connection refused"
        )
    );
}
