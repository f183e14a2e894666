//! A bucket of `moto`, behind a proxy that decides what nodes may do with it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread;

use crate::installed::InstalledServer;

/// Credentials, which `moto` does not check.
pub const VARIABLES: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "varve"), ("AWS_SECRET_ACCESS_KEY", "varve")];

static MOTO: LazyLock<InstalledServer> =
    LazyLock::new(|| InstalledServer::start("moto_server", &["-H", "127.0.0.1", "-p", "0"]));

const FORBIDDEN: &str = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n\
                         <Error><Code>AccessDenied</Code></Error>";

/// What nodes may do with a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// All that there is.
    Whole,
    /// Nothing: it was not created yet.
    Missing,
    /// Read.
    ReadOnly,
    /// All but delete.
    NoDeletes,
    /// All, but conditions are ignored: the last of several writers wins.
    Unconditional,
}

/// A bucket.
pub struct MotoBucket {
    name: &'static str,
    address: SocketAddr,
    access: Arc<Mutex<Access>>,
}

impl MotoBucket {
    /// Creates it, unless it is to be missing.
    pub fn start(name: &'static str, access: Access) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let shared = Arc::new(Mutex::new(access));
        let bucket = Self { name, address, access: Arc::clone(&shared) };
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let access = *shared.lock().expect("nobody panics with it");
                thread::spawn(move || pass(client, access));
            }
        });
        if access != Access::Missing {
            bucket.create();
        }
        bucket
    }

    /// As `--archive.url` has it.
    pub fn url(&self) -> String {
        format!("s3://{}?endpoint=http://{}", self.name, self.address)
    }

    /// Has nodes do more or less with it from now on.
    pub fn allow(&self, access: Access) {
        let mut shared = self.access.lock().expect("nobody panics with it");
        if std::mem::replace(&mut *shared, access) == Access::Missing {
            self.create();
        }
    }

    fn create(&self) {
        let created = ureq::put(format!("http://{}/{}", MOTO.address, self.name)).send_empty();
        created.expect("moto makes a bucket");
    }
}

/// Passes one request on, and its answer back. Both sides hang up then.
fn pass(client: TcpStream, access: Access) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        client.read_line(&mut line)?;
        let Some((name, value)) = line.split_once(':') else {
            if line.trim().is_empty() {
                break;
            }
            head += &line;
            continue;
        };
        let name = name.to_lowercase();
        if name == "content-length" {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        let is_ignored = access == Access::Unconditional && name == "if-none-match";
        if !is_ignored && name != "connection" {
            head += &line;
        }
    }
    let mut body = vec![0; length];
    client.read_exact(&mut body)?;
    let reads = head.starts_with("GET") || head.starts_with("HEAD");
    let deletes = head.starts_with("DELETE") || head.contains("?delete");
    if (access == Access::ReadOnly && !reads) || (access == Access::NoDeletes && deletes) {
        return client.get_mut().write_all(FORBIDDEN.as_bytes());
    }
    let mut server = TcpStream::connect(MOTO.address)?;
    write!(server, "{head}Connection: close\r\n\r\n")?;
    server.write_all(&body)?;
    io::copy(&mut server, client.get_mut()).map(drop)
}
