//! HTTP by hand: what goes over the network is what a test says, and nothing is followed, tried again or
//! tidied up.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Longest wait for more of an answer.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What came back.
#[derive(Debug)]
pub struct HttpResponse {
    /// Its status code.
    pub status: u16,
    /// Names in small letters.
    pub headers: Vec<(String, String)>,
    /// Without the framing of chunks.
    pub body: Vec<u8>,
}

/// A request that ends its connection. `start` is `METHOD PATH`, and each of `headers` ends with a line break.
#[must_use]
pub fn request_bytes(start: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "{start} HTTP/1.1\r\nHost: varve\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// Sends a request that ends its connection, and reads until it has ended.
pub fn send(address: &str, request: &[u8]) -> HttpResponse {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the time is not zero");
    // Who refuses a large body answers before it is there, and closes the connection.
    let sent = stream.write_all(request);
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    assert!(!answer.is_empty(), "there is no answer: {sent:?}, {read:?}");
    HttpResponse::read(&answer)
}

impl HttpResponse {
    fn read(answer: &[u8]) -> Self {
        let end = answer.windows(4).position(|four| four == b"\r\n\r\n").expect("a head ends");
        let head = String::from_utf8_lossy(&answer[..end]);
        let mut lines = head.lines();
        let status = lines.next().and_then(|line| line.split(' ').nth(1));
        let headers = lines.filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let mut answer = Self {
            status: status.and_then(|status| status.parse().ok()).expect("a head has a status"),
            headers: headers.collect(),
            body: answer[end + 4..].to_vec(),
        };
        if answer.header("transfer-encoding") == Some("chunked") {
            answer.body = whole(&answer.body);
        }
        answer
    }

    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// A body without the lengths of its chunks.
fn whole(mut chunks: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    while let Some(end) = chunks.windows(2).position(|two| two == b"\r\n") {
        let length = std::str::from_utf8(&chunks[..end]).expect("a length is text");
        let length = usize::from_str_radix(length, 16).expect("a length is a number");
        chunks = &chunks[end + 2..];
        body.extend_from_slice(&chunks[..length]);
        chunks = &chunks[length + 2..];
    }
    body
}
