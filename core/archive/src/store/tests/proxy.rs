//! A proxy that does to requests and answers what happens to them on bad days.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

/// What happens to one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// None.
    Nothing,
    /// It arrives without its condition, as at a server that does not know any.
    Unconditional,
    /// It is refused with this status and this code, and does not arrive.
    Refused(&'static str, &'static str),
    /// The connection breaks in the middle of the answer.
    Cut,
    /// The server does it, and the answer gets lost.
    Lost,
    /// The server does it, and somebody on the way says that it took too long.
    Unsure,
    /// The connection breaks, and the request arrives later, before the next one.
    Late,
    /// Nobody ever answers.
    Silent,
}

/// A proxy on the loopback.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    faults: Arc<Faults>,
}

#[derive(Default)]
struct Faults {
    /// What happens to the next requests, one after the other.
    next: Mutex<VecDeque<Fault>>,
    /// What happens to those after them.
    always: Option<Fault>,
    /// What happens to them if that is nothing follows from it; nothing does while it is 0.
    seed: Mutex<u64>,
    /// Requests that arrive later.
    late: Mutex<Vec<Message>>,
}

/// A request or an answer: its first lines, and what follows.
struct Message {
    head: String,
    body: Vec<u8>,
}

impl Fault {
    /// Come again: the store has too much to do.
    pub(crate) const BUSY: Self = Self::Refused("503 Slow Down", "SlowDown");
    /// Another request for the same object is being done, and may fail.
    pub(crate) const CONFLICT: Self = Self::Refused("409 Conflict", "ConditionalRequestConflict");
}

impl Faults {
    fn draw(&self, request: &Message) -> Fault {
        let next = self.next.lock().unwrap().pop_front().or(self.always);
        next.unwrap_or_else(|| {
            let mut seed = self.seed.lock().unwrap();
            if *seed == 0 {
                return Fault::Nothing;
            }
            *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            match (*seed >> 33) % 32 {
                0 => Fault::BUSY,
                // No other request is refused so.
                1 if request.has("if-none-match") => Fault::CONFLICT,
                2 => Fault::Cut,
                3 => Fault::Lost,
                4 => Fault::Unsure,
                5 => Fault::Late,
                _ => Fault::Nothing,
            }
        })
    }
}

impl Proxy {
    /// Stands before the server at `upstream`; `always` happens to every request, and with `tls` the proxy is spoken to
    /// as a server that has a certificate.
    pub(crate) fn start(
        upstream: SocketAddr,
        always: Option<Fault>,
        tls: Option<ServerConfig>,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let faults = Arc::new(Faults { always, ..Faults::default() });
        let (tls, shared) = (tls.map(Arc::new), Arc::clone(&faults));
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, faults, tls) = (stream.unwrap(), Arc::clone(&shared), tls.clone());
                std::thread::spawn(move || match tls {
                    None => pass(stream, upstream, &faults),
                    Some(tls) => {
                        let connection = ServerConnection::new(tls).map_err(io::Error::other)?;
                        pass(StreamOwned::new(connection, stream), upstream, &faults)
                    }
                });
            }
        });
        Self { address, faults }
    }

    /// Has `faults` happen to the next requests.
    pub(crate) fn next(&self, faults: &[Fault]) {
        self.faults.next.lock().unwrap().extend(faults);
    }

    /// From now on some requests fail, as `seed` says; with 0 none does.
    pub(crate) fn set_seed(&self, seed: u64) {
        *self.faults.seed.lock().unwrap() = seed;
    }

    /// Whether all of them have happened.
    pub(crate) fn is_spent(&self) -> bool {
        self.faults.next.lock().unwrap().is_empty()
    }
}

/// A proxy that connects the user `me` with the password `pw` to `upstream`, if the user asks for `127.0.0.1:1`.
/// It accepts `CONNECT` and SOCKS5.
pub(crate) fn start_tunnel(upstream: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let connect = move |mut client: TcpStream| -> io::Result<u64> {
        let mut first = [0];
        client.peek(&mut first)?;
        if first == [5] { accept_socks(&mut client) } else { accept_connect(&mut client) }?;
        let mut server = TcpStream::connect(upstream)?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        std::thread::spawn(move || io::copy(&mut from, &mut to));
        io::copy(&mut server, &mut client)
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            std::thread::spawn(move || connect(client));
        }
    });
    address
}

fn accept_connect(client: &mut TcpStream) -> io::Result<()> {
    let Message { head, .. } = Message::read(&mut BufReader::new(&*client))?;
    assert!(head.starts_with("CONNECT 127.0.0.1:1 ") && head.contains("Basic bWU6cHc="), "{head}");
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")
}

fn accept_socks(client: &mut TcpStream) -> io::Result<()> {
    let exchanges: [(&[u8], &[u8]); 3] = [
        (&[5, 2, 0, 2], &[5, 2]),
        (b"\x01\x02me\x02pw", &[1, 0]),
        (&[5, 1, 0, 1, 127, 0, 0, 1, 0, 1], &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]),
    ];
    for (expected, reply) in exchanges {
        let mut received = vec![0; expected.len()];
        client.read_exact(&mut received)?;
        assert_eq!(received, expected);
        client.write_all(reply)?;
    }
    Ok(())
}

/// Passes one request on, and its answer back. Both sides hang up then.
fn pass(client: impl Read + Write, upstream: SocketAddr, faults: &Faults) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let mut request = Message::read(&mut client)?;
    request.remove("connection");
    let late = std::mem::take(&mut *faults.late.lock().unwrap());
    late.iter().try_for_each(|late| late.send(upstream).map(drop))?;
    let fault = faults.draw(&request);
    match fault {
        Fault::Refused(status, code) => return refuse(client.get_mut(), status, code),
        Fault::Silent => return client.read_to_end(&mut Vec::new()).map(|_| ()),
        Fault::Late => {
            faults.late.lock().unwrap().push(request);
            return Ok(());
        }
        Fault::Unconditional => {
            request.remove("if-none-match");
            request.remove("if-match");
            request.remove("x-goog-if-generation-match");
        }
        Fault::Nothing | Fault::Cut | Fault::Lost | Fault::Unsure => {}
    }
    let answer = request.send(upstream)?;
    match fault {
        Fault::Lost => Ok(()),
        Fault::Unsure => refuse(client.get_mut(), "504 Gateway Timeout", "GatewayTimeout"),
        Fault::Cut => finish(client.get_mut(), &answer[..answer.len() - 3]),
        _ => finish(client.get_mut(), &answer),
    }
}

/// Answers as servers of S3 and Azure do that refuse.
fn refuse(client: &mut impl Write, status: &str, code: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
    finish(client, (head + &body).as_bytes())
}

fn finish(client: &mut impl Write, answer: &[u8]) -> io::Result<()> {
    client.write_all(answer)?;
    client.flush()
}

impl Message {
    /// Reads a request, whose length the client always tells.
    fn read(client: &mut impl BufRead) -> io::Result<Self> {
        let (mut head, mut length) = (String::new(), 0);
        loop {
            let start = head.len();
            if client.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let line = head[start..].to_lowercase();
            if let Some(value) = line.strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
            if line.trim().is_empty() {
                head.truncate(start);
                break;
            }
        }
        let mut body = vec![0; length];
        client.read_exact(&mut body)?;
        Ok(Self { head, body })
    }

    /// Sends it, and returns the whole answer.
    fn send(&self, server: SocketAddr) -> io::Result<Vec<u8>> {
        let mut server = TcpStream::connect(server)?;
        write!(server, "{}Connection: close\r\n\r\n", self.head)?;
        server.write_all(&self.body)?;
        let mut answer = Vec::new();
        server.read_to_end(&mut answer)?;
        Ok(answer)
    }

    fn has(&self, name: &str) -> bool {
        self.head.lines().any(|line| is_header(line, name))
    }

    fn remove(&mut self, name: &str) {
        let others = self.head.split_inclusive('\n').filter(|line| !is_header(line, name));
        self.head = others.collect();
    }
}

fn is_header(line: &str, name: &str) -> bool {
    line.split_once(':').is_some_and(|(header, _)| header.eq_ignore_ascii_case(name))
}
