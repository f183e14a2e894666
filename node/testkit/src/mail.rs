//! An SMTP server that accepts every mail, and keeps its envelope, subject and time of arrival.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::clock::now_ms;
use crate::listener::serve_forever;

/// A server that runs as long as this process.
#[derive(Debug)]
pub struct MailSink {
    /// Where it listens.
    pub address: SocketAddr,
    mails: Arc<Mutex<Vec<ReceivedMail>>>,
}

/// A mail that was accepted.
#[derive(Debug, Clone, Default)]
pub struct ReceivedMail {
    /// When it arrived, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// Its `MAIL` and `RCPT` commands.
    pub envelope: Vec<String>,
    /// Its `Subject` header.
    pub subject: String,
}

impl MailSink {
    /// Starts it on a free port.
    #[must_use]
    pub fn start() -> Self {
        let mails = Arc::<Mutex<Vec<ReceivedMail>>>::default();
        let shared = Arc::clone(&mails);
        Self { address: serve_forever(move |connection| serve(connection, &shared)), mails }
    }

    /// All that have arrived, in their order.
    #[must_use]
    pub fn mails(&self) -> Vec<ReceivedMail> {
        self.mails.lock().clone()
    }
}

fn serve(mut connection: &TcpStream, mails: &Mutex<Vec<ReceivedMail>>) -> io::Result<()> {
    connection.set_nodelay(true)?;
    connection.write_all(b"220 ready\r\n")?;
    let (mut mail, mut is_message) = (ReceivedMail::default(), false);
    for line in BufReader::new(connection).lines() {
        let line = line?;
        if is_message && line != "." {
            if let Some(subject) = line.strip_prefix("Subject: ") {
                subject.clone_into(&mut mail.subject);
            }
            continue;
        }
        if is_message {
            mails.lock().push(ReceivedMail { at_ms: now_ms(), ..std::mem::take(&mut mail) });
        }
        is_message = line == "DATA";
        connection.write_all(match line.split(' ').next() {
            Some("EHLO") => b"250-server\r\n250-8BITMIME\r\n250 SMTPUTF8\r\n",
            Some("DATA") => b"354 continue\r\n",
            Some("QUIT") => return connection.write_all(b"221 bye\r\n"),
            _ => b"250 ok\r\n",
        })?;
        if line.starts_with("MAIL") || line.starts_with("RCPT") {
            mail.envelope.push(line);
        }
    }
    Ok(())
}
