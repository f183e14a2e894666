//! Answers scrapes and other requests of servers: a thread for each connection, and a function that has the answers.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Context;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::wait::await_some;

/// How long an address is tried that others may still use.
const BIND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client may be silent before its connection ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest head of a request that is read.
const HEAD_BYTES_MAX: u64 = 1 << 16;
/// The longest body. A notification of ten thousand alerts has a few megabytes.
const BODY_BYTES_MAX: usize = 1 << 26;
/// Between the head of a request and its body.
const HEAD_END: &str = "\r\n\r\n";

/// Servers that answer until this is dropped.
pub struct PageListener {
    /// Where each of them is.
    pub addresses: Vec<SocketAddr>,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// An answer as it is sent.
#[derive(Debug, Clone)]
pub struct ServedPage {
    /// Head and body.
    pub bytes: Arc<[u8]>,
    /// Whether the connection ends with it, as its head says.
    pub is_last: bool,
}

struct Shared {
    answer: Box<AnswerFn>,
    is_stopped: AtomicBool,
}

type AnswerFn = dyn Fn(usize, &str) -> ServedPage + Send + Sync;

impl PageListener {
    /// Starts a server on each address. `answer` is told which one was asked, and the request: its head, an empty line,
    /// and its body.
    ///
    /// # Errors
    /// An address is taken.
    pub fn start(
        addresses: Vec<SocketAddr>,
        answer: impl Fn(usize, &str) -> ServedPage + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let is_stopped = AtomicBool::new(false);
        let shared = Arc::new(Shared { answer: Box::new(answer), is_stopped });
        let mut servers = Self { addresses: Vec::new(), shared, threads: Vec::new() };
        for (server, address) in addresses.into_iter().enumerate() {
            let listener = bind(address).with_context(|| format!("bind {address}"))?;
            let shared = Arc::clone(&servers.shared);
            servers.threads.push(thread::spawn(move || shared.listen(&listener, server)));
            servers.addresses.push(address);
        }
        Ok(servers)
    }
}

/// Takes an address that was free a moment ago. The socket with which that was tried may still be open in a process that
/// another thread is starting, until that runs its program.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let bound = await_some(BIND_TIMEOUT, || match TcpListener::bind(address) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        bound => bound.map(Some),
    })?;
    bound.map_or_else(|| TcpListener::bind(address), Ok)
}

impl fmt::Debug for PageListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PageListener").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl Drop for PageListener {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for (address, thread) in self.addresses.iter().zip(self.threads.drain(..)) {
            // Whoever waits for a connection gets one, and sees that it was the last.
            drop(TcpStream::connect(address));
            // A server that panicked has said so.
            thread.join().ok();
        }
    }
}

impl ServedPage {
    /// An answer with a status such as `200 OK`, and the media type of its body.
    #[must_use]
    pub fn new(status: &str, media_type: &str, body: &str) -> Self {
        Self::with_body(status, &format!("Content-Type: {media_type}\r\n"), body.as_bytes())
    }

    /// The same, compressed.
    ///
    /// # Errors
    /// When it cannot be compressed.
    pub fn gzipped(status: &str, media_type: &str, body: &str) -> io::Result<Self> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(body.as_bytes())?;
        let headers = format!("Content-Type: {media_type}\r\nContent-Encoding: gzip\r\n");
        Ok(Self::with_body(status, &headers, &encoder.finish()?))
    }

    fn with_body(status: &str, headers: &str, body: &[u8]) -> Self {
        let head = format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        Self { bytes: [head.as_bytes(), body].concat().into(), is_last: false }
    }
}

impl Shared {
    fn listen(self: Arc<Self>, listener: &TcpListener, server: usize) {
        for connection in listener.incoming() {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            let shared = Arc::clone(&self);
            // A client that hangs up ends its connection, not the server.
            thread::spawn(move || connection.and_then(|it| shared.serve(it, server)).ok());
        }
    }

    fn serve(&self, connection: TcpStream, server: usize) -> io::Result<()> {
        connection.set_nodelay(true)?;
        connection.set_read_timeout(Some(IDLE_TIMEOUT))?;
        let mut connection = BufReader::new(connection);
        let mut request = Vec::new();
        while read_request(&mut connection, &mut request)?.is_some()
            && !self.is_stopped.load(Ordering::Relaxed)
        {
            let request = String::from_utf8_lossy(&request);
            let page = (self.answer)(server, &request);
            connection.get_mut().write_all(&page.bytes)?;
            let closes = |value: &str| value.eq_ignore_ascii_case("close");
            if page.is_last || header(&request, "connection").is_some_and(closes) {
                break;
            }
        }
        Ok(())
    }
}

/// The value of a header of a request.
#[must_use]
pub fn header<'a>(request: &'a str, name: &str) -> Option<&'a str> {
    let (head, _) = request.split_once(HEAD_END)?;
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    let mut named = headers.filter(|(known, _)| known.eq_ignore_ascii_case(name));
    named.next().map(|(_, value)| value.trim())
}

/// The body of a request.
#[must_use]
pub fn body(request: &str) -> &str {
    request.split_once(HEAD_END).map_or("", |(_, body)| body)
}

/// Serves each connection on a thread of its own, until this process ends. An error ends only its connection.
pub(crate) fn serve_forever(
    serve: impl Fn(&TcpStream) -> io::Result<()> + Clone + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(&connection));
        }
    });
    address
}

/// Reads a request, and returns the length of its head. `None` if the connection has ended.
pub(crate) fn read_request(
    connection: &mut impl BufRead,
    request: &mut Vec<u8>,
) -> io::Result<Option<usize>> {
    request.clear();
    let mut head = connection.by_ref().take(HEAD_BYTES_MAX);
    while !request.ends_with(HEAD_END.as_bytes()) {
        if head.read_until(b'\n', request)? == 0 {
            return Ok(None);
        }
    }
    let length = match header(&String::from_utf8_lossy(request), "content-length") {
        Some(length) => length.parse().ok().filter(|length| *length <= BODY_BYTES_MAX),
        None => Some(0),
    };
    let length =
        length.ok_or_else(|| io::Error::other("the length of a body is invalid or too large"))?;
    let head_end = request.len();
    request.resize(head_end + length, 0);
    connection.read_exact(&mut request[head_end..])?;
    Ok(Some(head_end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::free_socket_address;
    use crate::query::QueryClient;

    #[test]
    fn a_request_is_read_to_its_end_and_not_beyond() {
        let first = "POST /a HTTP/1.1\r\nContent-Length: 3\r\nX-Key:  k \r\n\r\none";
        let mut sent = io::Cursor::new(format!("{first}GET /b HTTP/1.1\r\n\r\n"));
        let mut request = Vec::new();
        assert!(read_request(&mut sent, &mut request).unwrap().is_some());
        let text = String::from_utf8(request.clone()).unwrap();
        assert_eq!((text.as_str(), body(&text), header(&text, "x-key")), (first, "one", Some("k")));
        assert!(read_request(&mut sent, &mut request).unwrap().is_some());
        assert_eq!(request, b"GET /b HTTP/1.1\r\n\r\n");
        assert_eq!(read_request(&mut sent, &mut request).unwrap(), None);
    }

    #[test]
    fn each_server_is_told_what_it_is_asked() {
        let addresses = vec![free_socket_address().unwrap(), free_socket_address().unwrap()];
        let servers = PageListener::start(addresses, |server, head| {
            let page = format!("{server} {}\n", head.lines().next().unwrap());
            let page = ServedPage::new("404 Not Found", "text/plain", &page);
            ServedPage { is_last: server == 1, ..page }
        });
        let servers = servers.unwrap();
        for (server, address) in servers.addresses.iter().enumerate() {
            for path in ["/a", "/b"] {
                let client = QueryClient::new(&format!("http://{address}"));
                let expected = format!("{server} GET {path} HTTP/1.1\n");
                assert_eq!(client.get(path, &[]).unwrap(), (404, expected));
            }
        }
    }
}
