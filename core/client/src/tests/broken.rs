//! Servers that do not answer as they should, and what is said of them.

use tokio::net::TcpSocket;

use super::*;

const LATER: Duration = Duration::from_mins(1);

/// Sends a GET to `address`, and returns what was said of it, with the address as `SERVER`.
async fn failure(url: &str, address: SocketAddr) -> String {
    let url = url.replace("SERVER", &address.to_string());
    let error = ask(&client("{}"), url).await.unwrap_err();
    error.replace(&address.to_string(), "SERVER")
}

#[tokio::test]
async fn a_broken_server_is_described_in_gos_words() {
    for (answer, why) in [
        ("", "Get \"http://SERVER/metrics\": EOF"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na 1", "unexpected EOF"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\na 1", "unexpected EOF"),
        (
            "HTTP/1.1 302 Found\r\nLocation: http://a b/\r\n\r\n",
            "Get \"http://SERVER/metrics\": failed to parse Location header \"http://a b/\": \
             invalid international domain name",
        ),
        (
            "HTTP/1.1 302 Found\r\nLocation: foo://a/\r\n\r\n",
            "Get \"foo://a/\": unsupported protocol scheme \"foo\"",
        ),
    ] {
        let address = answer_once(answer, true).await;
        assert_eq!(failure("http://SERVER/metrics", address).await, why, "{answer}");
    }
    let refusing = TcpSocket::new_v4().unwrap();
    refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = refusing.local_addr().unwrap();
    assert_eq!(
        failure("http://SERVER/metrics", address).await,
        "Get \"http://SERVER/metrics\": dial tcp SERVER: connect: connection refused"
    );
    assert_eq!(
        failure("foo://SERVER/metrics", address).await,
        "Get \"foo://SERVER/metrics\": unsupported protocol scheme \"foo\""
    );
}

#[tokio::test]
async fn an_endless_redirect_is_stopped() {
    let to_itself = || async { (StatusCode::FOUND, [("location", "/loop")]) };
    let site = Site::start(Router::new().route("/loop", any(to_itself))).await;
    let error = ask(&client("{}"), site.url("/loop")).await.unwrap_err();
    assert_eq!(error, "Get \"/loop\": stopped after 10 redirects");
    assert_eq!(site.accepted(), 1, "redirects use the connection again");
}

#[tokio::test]
async fn a_status_is_told_as_it_came() {
    for (answer, status) in [
        ("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "404 Not Found"),
        ("HTTP/1.1 404 Gone fishing\r\nContent-Length: 0\r\n\r\n", "404 Gone fishing"),
        ("HTTP/1.1 204 No Content\r\n\r\n", "204 No Content"),
        ("HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n", "302 Found"),
    ] {
        let address = answer_once(answer, true).await;
        let response = client("{}").send(get(format!("http://{address}/"))).await.unwrap();
        assert_eq!(response.status_text(), status);
    }
    let address = answer_once("HTTP/1.1 302 Found\r\nLocation: /b\r\n\r\n", true).await;
    let client = client("follow_redirects: false");
    let response = client.send(get(format!("http://{address}/"))).await.unwrap();
    assert_eq!(response.status_text(), "302 Found");
}

#[tokio::test]
async fn a_deadline_holds_for_headers_and_body() {
    let deadline = Instant::now() + LATER;
    let address = answer_once("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na 1", false).await;
    let url = format!("http://{address}/metrics");
    let mut response = client("{}").send_by(get(&url), deadline).await.unwrap();
    assert_eq!(response.chunk().await.unwrap().unwrap(), "a 1");
    // From here on nothing comes, so the clock goes straight to the deadline.
    tokio::time::pause();
    let error = response.chunk().await.unwrap_err();
    assert_eq!(error.to_string(), "context deadline exceeded");

    let silent = answer_once("", false).await;
    let url = format!("http://{silent}/metrics");
    let deadline = Instant::now() + LATER;
    let error = client("{}").send_by(get(&url), deadline).await.unwrap_err();
    assert_eq!(error.to_string(), format!("Get \"{url}\": context deadline exceeded"));
}
