//! A mail server on this machine: takes everything, and keeps the subjects and when they came.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::clock::now_ms;
use crate::ports::free_socket_address;

/// How long a client may be silent.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// A server that runs as long as this process.
#[derive(Debug)]
pub struct MailSink {
    pub address: SocketAddr,
    mails: Arc<Mutex<Vec<ReceivedMail>>>,
}

/// A mail that was taken.
#[derive(Debug, Clone)]
pub struct ReceivedMail {
    pub at_ms: i64,
    pub subject: String,
}

impl MailSink {
    pub fn start() -> anyhow::Result<Self> {
        let address = free_socket_address()?;
        let (listener, mails) =
            (TcpListener::bind(address)?, Arc::<Mutex<Vec<ReceivedMail>>>::default());
        let kept = Arc::clone(&mails);
        thread::spawn(move || {
            for connection in listener.incoming() {
                let kept = Arc::clone(&kept);
                // A client that hangs up ends its connection, not the server.
                thread::spawn(move || {
                    connection.and_then(|connection| serve(connection, &kept)).ok()
                });
            }
        });
        Ok(Self { address, mails })
    }

    /// All that have come so far.
    pub fn mails(&self) -> Vec<ReceivedMail> {
        self.mails.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn serve(connection: TcpStream, mails: &Mutex<Vec<ReceivedMail>>) -> io::Result<()> {
    connection.set_nodelay(true)?;
    connection.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let mut connection = BufReader::new(connection);
    let mut answer = "220 localhost ESMTP";
    loop {
        write!(connection.get_mut(), "{answer}\r\n")?;
        let mut line = String::new();
        if connection.read_line(&mut line)? == 0 {
            return Ok(());
        }
        answer = match line.trim_end().to_uppercase().as_str() {
            "DATA" => {
                write!(connection.get_mut(), "354 go on\r\n")?;
                let subject = read_mail(&mut connection)?;
                let mail = ReceivedMail { at_ms: now_ms(), subject };
                mails.lock().unwrap_or_else(PoisonError::into_inner).push(mail);
                "250 taken"
            }
            "QUIT" => "221 bye",
            _ => "250 localhost",
        };
    }
}

/// Reads a mail to its end, and returns its subject.
fn read_mail(connection: &mut impl BufRead) -> io::Result<String> {
    let (mut subject, mut line) = (String::new(), Vec::new());
    loop {
        line.clear();
        if connection.read_until(b'\n', &mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let text = String::from_utf8_lossy(&line);
        if text.trim_end() == "." {
            return Ok(subject);
        }
        if let Some(found) = text.strip_prefix("Subject: ") {
            found.trim_end().clone_into(&mut subject);
        }
    }
}
