//! A bucket of `moto`, behind a server that decides what nodes may do with it. The server is an HTTP proxy, too.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;

use crate::installed::InstalledServer;
use crate::listener::{read_request, serve_forever};

/// Credentials, which `moto` does not check.
pub const VARIABLES: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "varve"), ("AWS_SECRET_ACCESS_KEY", "varve")];

static MOTO: LazyLock<InstalledServer> = LazyLock::new(InstalledServer::moto);

/// What nodes may do with a bucket.
#[derive(Debug, Clone, Copy)]
pub enum Access {
    /// Everything.
    Whole,
    /// Nothing: it was not created yet.
    Missing,
    /// Read.
    ReadOnly,
    /// Everything but delete.
    NoDeletes,
    /// Everything, but conditions are ignored: the last of several writers wins.
    Unconditional,
    /// What a function decides from the head of each request, in lower case.
    By(fn(&str) -> Verdict),
}

/// What happens to a request.
#[derive(Debug)]
pub enum Verdict {
    /// It goes to `moto`.
    Pass,
    /// It gets this status, code and message.
    Refuse(u16, &'static str, &'static str),
    /// It gets no response.
    Hang,
}

/// One bucket, and the server in front of it.
#[derive(Debug)]
pub struct MotoBucket {
    /// Where the server listens.
    pub address: SocketAddr,
    name: &'static str,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    access: Access,
    /// The heads of all requests, in lower case.
    seen: Vec<String>,
}

impl MotoBucket {
    /// Creates the bucket, unless it is to be missing.
    #[must_use]
    pub fn start(name: &'static str, access: Access) -> Self {
        // Otherwise a node's first request would wait for the start of moto.
        LazyLock::force(&MOTO);
        let state = Arc::new(Mutex::new(State { access: Access::Missing, seen: Vec::new() }));
        let shared = Arc::clone(&state);
        let address = serve_forever(move |client| serve(client, &shared));
        let bucket = Self { address, name, state };
        if !matches!(access, Access::Missing) {
            bucket.allow(access);
        }
        bucket
    }

    /// The value of `--archive.url`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("s3://{}?endpoint=http://{}", self.name, self.address)
    }

    /// Changes what nodes may do, and creates the bucket if it was missing.
    pub fn allow(&self, access: Access) {
        let mut state = self.state.lock();
        if matches!(std::mem::replace(&mut state.access, access), Access::Missing) {
            let created = ureq::put(format!("http://{}/{}", MOTO.address, self.name)).send_empty();
            created.expect("moto makes a bucket");
        }
    }

    /// The heads of the latest requests, in lower case.
    #[must_use]
    pub fn latest(&self, count: usize) -> Vec<String> {
        self.state.lock().seen.iter().rev().take(count).cloned().collect()
    }

    /// Whether the head of some request has this text, in lower case.
    #[must_use]
    pub fn has_seen(&self, text: &str) -> bool {
        self.state.lock().seen.iter().any(|head| head.contains(text))
    }
}

impl Access {
    fn judge(self, head: &str) -> Verdict {
        let is_denied = match self {
            Self::By(rule) => return rule(head),
            Self::ReadOnly => !head.starts_with("get") && !head.starts_with("head"),
            Self::NoDeletes => head.starts_with("delete") || head.contains("?delete"),
            Self::Whole | Self::Missing | Self::Unconditional => false,
        };
        if is_denied {
            Verdict::Refuse(403, "AccessDenied", "Access Denied")
        } else {
            Verdict::Pass
        }
    }
}

/// Serves one request, and closes the connection.
fn serve(mut client: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut request = Vec::new();
    let Some(head_bytes) = read_request(&mut BufReader::new(client), &mut request)? else {
        return Ok(());
    };
    let (head, body) = request.split_at(head_bytes);
    let (head, access) = (String::from_utf8_lossy(head), state.lock().access);
    state.lock().seen.push(head.to_lowercase());
    match access.judge(&head.to_lowercase()) {
        Verdict::Hang => client.read_to_end(&mut Vec::new()).map(drop),
        Verdict::Refuse(status, code, message) => write!(
            client,
            "HTTP/1.1 {status} Refused\r\nConnection: close\r\n\r\n\
             <Error><Code>{code}</Code><Message>{message}</Message></Error>"
        ),
        Verdict::Pass => {
            let is_kept = |line: &&str| match line.to_lowercase().split(':').next() {
                Some("" | "connection") => false,
                Some("if-none-match") => !matches!(access, Access::Unconditional),
                _ => true,
            };
            let head = head.lines().filter(is_kept).collect::<Vec<_>>().join("\r\n");
            let mut server = TcpStream::connect(MOTO.address)?;
            write!(server, "{head}\r\nConnection: close\r\n\r\n")?;
            server.write_all(body)?;
            io::copy(&mut server, &mut client).map(drop)
        }
    }
}
