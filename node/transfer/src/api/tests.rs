//! The retry policy, against a server on loopback.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use tokio::runtime::Runtime;

use super::*;

const OK: &str = "200 OK\r\n\r\ndone";
const UNAVAILABLE: &str = "503 Service Unavailable\r\n\r\nno leader";
const BUSY: &str = "429 Too Many Requests\r\n\r\n";
const TRUNCATED: &str = "200 OK\r\ncontent-length: 9\r\n\r\ndo";
/// Closes the connection without a response.
const SILENT: &str = "";

/// Independent of the speed of the machine.
const THREE_ATTEMPTS: RetryLimit = RetryLimit { attempts: 3, ..RetryLimit::NONE };

thread_local! {
    static NOTICES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

fn client_of(listener: &TcpListener) -> (Runtime, ApiClient) {
    let runtime = Runtime::new().unwrap();
    let handle = runtime.handle().clone();
    let _entered = handle.enter();
    let client = HttpClient::new(&Default::default(), &chassis::Context::system()).unwrap();
    let url = format!("http://user:hunter2@{}", listener.local_addr().unwrap()).parse().unwrap();
    let mut client = ApiClient::new(url, HeaderMap::new(), client, handle.clone());
    client.notify = |notice| NOTICES.with_borrow_mut(|all| all.push(notice.to_owned()));
    (runtime, client)
}

/// Sends `request` to a server that gives these responses, and then repeats the last one. Returns the number of attempts, and
/// the body or the error.
fn send(request: &ApiRequest, script: &[&str]) -> (usize, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (_runtime, client) = client_of(&listener);
    std::thread::scope(|scope| {
        let server = scope.spawn(|| serve(&listener, script));
        let text = client.call(request).map_or_else(|error| error.to_string(), |it| it.message());
        drop(TcpStream::connect(address).unwrap());
        (server.join().unwrap(), text.replace(&address.to_string(), "node"))
    })
}

/// Counts requests until a connection has none.
fn serve(listener: &TcpListener, script: &[&str]) -> usize {
    let mut count = 0;
    loop {
        let (mut stream, _) = listener.accept().unwrap();
        if stream.read(&mut [0; 4096]).unwrap() == 0 {
            return count;
        }
        if let Some((status, rest)) = script[count.min(script.len() - 1)].split_once("\r\n") {
            let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\n{rest}");
            stream.write_all(response.as_bytes()).unwrap();
        }
        count += 1;
    }
}

fn request(method: Method) -> ApiRequest {
    ApiRequest { retry: THREE_ATTEMPTS, ..ApiRequest::new(method, "/a?token=b") }
}

#[test]
fn only_a_server_error_shows_the_request_id() {
    for (status, suffix) in
        [("503 Service Unavailable", " (request ID 12ab)"), ("400 Bad Request", "")]
    {
        let response = format!("{status}\r\nx-varve-request-id: 12ab\r\n\r\nfailed");
        let (_, error) = send(&request(Method::POST), &[response.as_str()]);
        assert!(error.ends_with(&format!("{status}: failed{suffix}")), "{error}");
    }
}

#[test]
fn an_idempotent_request_is_repeated_after_temporary_errors() {
    let get = request(Method::GET);
    for script in [[BUSY, UNAVAILABLE, OK], [TRUNCATED, SILENT, OK]] {
        assert_eq!(send(&get, &script), (3, "done".to_owned()), "{script:?}");
    }
    let (attempts, error) = send(&get, &[UNAVAILABLE]);
    assert_eq!(attempts, 3);
    assert!(error.ends_with("node/a returned 503 Service Unavailable: no leader"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn lasting_errors_and_a_server_that_has_never_responded_get_one_attempt() {
    for (response, expected) in [
        (SILENT, "no response from "),
        ("404 Not Found\r\n\r\n{\"error\":\"no such route\"}", "404 Not Found: no such route"),
        ("500 -\r\nx-varve-error: err-varve-admin-disabled\r\n\r\n", "returned 500"),
        ("500 -\r\n\r\nexceeded sample limit", "exceeded sample limit"),
        ("200 OK\r\n\r\n[\n\"VARVE ERROR err-varve-internal: why\n", "err-varve-internal: why"),
    ] {
        let (attempts, error) = send(&request(Method::GET), &[response, OK]);
        assert!(attempts == 1 && error.contains(expected), "{attempts} {error}");
    }
    let small = ApiRequest { response_bytes_max: 3, ..request(Method::GET) };
    let (attempts, error) = send(&small, &[OK]);
    assert!(attempts == 1 && error.ends_with("returned more than 3 bytes"), "{attempts} {error}");
}

#[test]
fn an_unusable_client_certificate_is_reported_as_the_cause() {
    let runtime = Runtime::new().unwrap();
    let handle = runtime.handle().clone();
    let _entered = handle.enter();
    let tls = serde_json::from_str(r#"{"insecure_skip_verify": true, "cert": "a", "key": "b"}"#);
    let settings = config::sections::client::HttpClient {
        tls_config: Some(tls.unwrap()),
        ..Default::default()
    };
    let client = HttpClient::new(&settings, &chassis::Context::system()).unwrap();
    let url = "https://127.0.0.1:1".parse().unwrap();
    let client = ApiClient::new(url, HeaderMap::new(), client, handle.clone());
    let error = client.call(&request(Method::GET)).map(drop).unwrap_err().to_string();
    assert!(error.starts_with("unable to use specified client cert"), "{error}");
}

#[test]
fn other_requests_are_repeated_only_if_they_cannot_have_taken_effect() {
    for (script, attempts) in [
        ([UNAVAILABLE, OK, OK], 1),
        ([TRUNCATED, OK, OK], 1),
        ([BUSY, SILENT, OK], 2),
        ([BUSY, BUSY, OK], 3),
    ] {
        assert_eq!(send(&request(Method::POST), &script).0, attempts, "{script:?}");
    }
}

#[test]
fn retry_after_is_followed() {
    let get = ApiRequest { retry: RetryLimit::seconds(150), ..ApiRequest::get("/a") };
    let start = Instant::now();
    assert_eq!(send(&get, &["503 -\r\nretry-after: 1\r\n\r\n", OK]), (2, "done".to_owned()));
    assert!(start.elapsed() >= Duration::from_secs(1));
}

#[test]
fn a_retry_after_beyond_the_limit_ends_the_request_and_is_named() {
    let get = ApiRequest { retry: RetryLimit::TRANSFER, ..ApiRequest::get("/a") };
    assert_eq!(send(&get, &["429 -\r\nretry-after: 90\r\n\r\n", OK]).0, 1);
    assert_eq!(
        NOTICES.take(),
        ["not retrying: the server asks to wait 90s, which exceeds the time limit"]
    );
}

#[test]
fn an_html_page_is_shown_in_one_line() {
    for (page, expected) in [
        ("<html>\n<title>Proxy\n error</title>\n<p>text", "Gateway: Proxy error"),
        ("<h1>down</h1>\r\n  try later\n", "Gateway: <h1>down</h1> try later"),
    ] {
        let (_, error) = send(&request(Method::POST), &[&format!("502 -\r\n\r\n{page}")]);
        assert!(error.ends_with(expected), "{error}");
    }
}

#[test]
fn the_first_request_of_an_export_waits_as_long_as_later_ones() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let request = crate::fetch::request(&client_of(&listener).1, "/a", &[]);
    assert_eq!(request.retry, RetryLimit::TRANSFER);
    assert_eq!(request.hint, ApiRequest::get("/a").hint);
}
