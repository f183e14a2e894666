//! A bucket of `moto` behind a server that applies a rule to each request. The server is an HTTP proxy, too.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::thread;

use parking_lot::Mutex;
use testkit::installed::InstalledServer;
use testkit::varve::Varve;

static MOTO: LazyLock<InstalledServer> =
    LazyLock::new(|| InstalledServer::start("moto_server", &["-H", "127.0.0.1", "-p", "0"]));

/// What happens to a request.
pub(crate) enum Verdict {
    Pass,
    /// With this status, code and message.
    Refuse(u16, &'static str, &'static str),
    /// It is never answered.
    Hang,
}

/// Judges a request by its head, in lower case.
type Rule = fn(&str) -> Verdict;

/// The server in front of one bucket.
pub(crate) struct Front {
    pub(crate) address: SocketAddr,
    bucket: &'static str,
    state: Arc<Mutex<State>>,
}

struct State {
    rule: Rule,
    /// The heads of all requests, in lower case.
    seen: Vec<String>,
}

impl Front {
    /// Creates the bucket.
    pub(crate) fn start(bucket: &'static str, rule: Rule) -> Self {
        let created = ureq::put(format!("http://{}/{bucket}", MOTO.address)).send_empty();
        created.expect("moto makes a bucket");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let state = Arc::new(Mutex::new(State { rule, seen: Vec::new() }));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                thread::spawn(move || serve(client, &state));
            }
        });
        Self { address, bucket, state }
    }

    /// As `--archive.url` has it.
    pub(crate) fn url(&self) -> String {
        format!("s3://{}?endpoint=http://{}", self.bucket, self.address)
    }

    pub(crate) fn set_rule(&self, rule: Rule) {
        self.state.lock().rule = rule;
    }

    /// The heads of the latest requests, in lower case.
    pub(crate) fn latest(&self, count: usize) -> Vec<String> {
        self.state.lock().seen.iter().rev().take(count).cloned().collect()
    }

    /// Whether the head of some request has this text, in lower case.
    pub(crate) fn has_seen(&self, text: &str) -> bool {
        self.state.lock().seen.iter().any(|head| head.contains(text))
    }
}

/// A node with an archive at `url`, and keys for it.
pub(crate) fn node_with_keys(folder: &Path, url: &str) -> Varve {
    Varve::new(folder)
        .with_variable("VARVE_ARCHIVE_URL", url)
        .with_variable("AWS_ACCESS_KEY_ID", "varve")
        .with_variable("AWS_SECRET_ACCESS_KEY", "varve")
}

/// Serves one request, and closes the connection.
fn serve(client: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let (mut client, mut head, mut length) = (BufReader::new(client), String::new(), 0);
    loop {
        let mut line = String::new();
        client.read_line(&mut line)?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        head += &line;
    }
    let mut body = vec![0; length];
    client.read_exact(&mut body)?;
    state.lock().seen.push(head.to_lowercase());
    let rule = state.lock().rule;
    match rule(&head.to_lowercase()) {
        Verdict::Hang => client.read_to_end(&mut body).map(drop),
        Verdict::Refuse(status, code, message) => write!(
            client.get_mut(),
            "HTTP/1.1 {status} Refused\r\nConnection: close\r\n\r\n\
             <Error><Code>{code}</Code><Message>{message}</Message></Error>"
        ),
        Verdict::Pass => {
            let mut server = TcpStream::connect(MOTO.address)?;
            write!(server, "{head}Connection: close\r\n\r\n")?;
            server.write_all(&body)?;
            io::copy(&mut server, client.get_mut()).map(drop)
        }
    }
}
