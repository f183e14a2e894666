//! The commands and replies of one SMTP connection. Replies are read at least as leniently as by Go's `net/smtp`: lines may
//! end with LF alone, may have any encoding, and need no code in the middle of a multi-line reply.

use std::io;

use alerting::payload::{EncodedMail, FailureReason, SmtpLogin};
use chassis::network::Connection;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::send::Failure;

/// The size limit for all lines of a reply together.
const REPLY_BYTES_MAX: u64 = 64 << 10;

/// How much of a reply an error shows.
const ERROR_CHARS_MAX: usize = 1_000;

/// LOGIN has the most: user and password.
const CHALLENGES_MAX: usize = 2;

/// The first digits of reply codes.
const COMPLETED: u16 = 2;
const INTERMEDIATE: u16 = 3;
const TRANSIENT_ERROR: u16 = 4;
const PERMANENT_ERROR: u16 = 5;

/// A connection to a mail server.
pub(super) struct Session {
    stream: BufReader<Box<dyn Connection>>,
    /// The lines of the reply to `EHLO`, without the first.
    extensions: Vec<String>,
}

struct Reply {
    code: u16,
    /// Without their codes.
    lines: Vec<String>,
}

impl Session {
    pub(super) fn new(stream: Box<dyn Connection>) -> Self {
        Self { stream: BufReader::new(stream), extensions: Vec::new() }
    }

    /// Waits until the server is ready.
    pub(super) async fn read_greeting(&mut self) -> Result<(), Failure> {
        require(self.read_reply(b"").await, COMPLETED, "greeting").map(drop)
    }

    /// Sends `EHLO`, and `HELO` if that fails.
    pub(super) async fn hello(&mut self, name: &str) -> Result<(), Failure> {
        if name.contains(['\r', '\n']) {
            return Err(Failure::lasting("hello must not contain a line break"));
        }
        match self.command(&format!("EHLO {name}"), COMPLETED).await {
            Ok(reply) => self.extensions = reply.lines.into_iter().skip(1).collect(),
            Err(first) => {
                let second = self.exchange(&format!("HELO {name}")).await;
                // If the server has closed the connection, the first reply has the reason.
                require(Ok(second.map_err(|_| first)?), COMPLETED, "HELO")?;
            }
        }
        Ok(())
    }

    /// The parameters of an extension, if the server supports it.
    pub(super) fn extension(&self, name: &str) -> Option<&str> {
        let mut all = self.extensions.iter().map(|line| line.split_once(' ').unwrap_or((line, "")));
        all.rfind(|(keyword, _)| keyword.eq_ignore_ascii_case(name))
            .map(|(_, parameters)| parameters)
    }

    /// Returns the connection for the TLS handshake. Extensions and buffered input are discarded: they are unauthenticated.
    pub(super) async fn start_tls(mut self) -> Result<Box<dyn Connection>, Failure> {
        self.command("STARTTLS", COMPLETED).await?;
        Ok(self.stream.into_inner())
    }

    pub(super) async fn authenticate(&mut self, login: &SmtpLogin) -> Result<(), Failure> {
        let mut reply = self.exchange(&login.command()).await;
        for _ in 0..CHALLENGES_MAX {
            let Ok(Reply { code: 334, lines }) = &reply else { break };
            reply = self.exchange(&login.response(&lines.concat())).await;
        }
        let outcome = require(reply, COMPLETED, "AUTH").map(drop);
        outcome.map_err(|failure| Failure { reason: FailureReason::Auth, ..failure })
    }

    /// Sends a mail. It is delivered as soon as the code of the last reply has arrived, however that reply ends.
    pub(super) async fn send(&mut self, mail: &EncodedMail) -> Result<(), Failure> {
        let body = self.extension("8BITMIME").map_or("", |_| " BODY=8BITMIME");
        let utf8 = self.extension("SMTPUTF8").map_or("", |_| " SMTPUTF8");
        self.command(&format!("MAIL FROM:<{}>{body}{utf8}", mail.sender), COMPLETED).await?;
        for recipient in &mail.recipients {
            self.command(&format!("RCPT TO:<{recipient}>"), COMPLETED).await?;
        }
        self.command("DATA", INTERMEDIATE).await?;
        require(self.send_message(&mail.message).await, COMPLETED, "message").map(drop)
    }

    /// Sends `QUIT`, and waits until the server closes the connection.
    pub(super) async fn quit(mut self) -> io::Result<()> {
        self.write_line("QUIT").await?;
        tokio::io::copy(&mut (&mut self.stream).take(REPLY_BYTES_MAX), &mut tokio::io::sink())
            .await?;
        self.stream.shutdown().await
    }

    async fn send_message(&mut self, message: &str) -> io::Result<Reply> {
        // A dot at the start of a line is doubled, because a single one ends the message.
        let first = if message.starts_with('.') { "." } else { "" };
        self.write_line(&format!("{first}{}.", message.replace("\n.", "\n.."))).await?;
        let mut code = [0; 3];
        self.stream.read_exact(&mut code).await?;
        match &code {
            b"250" => Ok(Reply { code: 250, lines: Vec::new() }),
            _ => self.read_reply(&code).await,
        }
    }

    /// For commands without secrets: errors show the command.
    async fn command(&mut self, line: &str, class: u16) -> Result<Reply, Failure> {
        require(self.exchange(line).await, class, line)
    }

    async fn exchange(&mut self, line: &str) -> io::Result<Reply> {
        self.write_line(line).await?;
        self.read_reply(b"").await
    }

    async fn write_line(&mut self, line: &str) -> io::Result<()> {
        self.stream.write_all(format!("{line}\r\n").as_bytes()).await?;
        self.stream.flush().await
    }

    /// `start` is the part of the reply that has been read already.
    async fn read_reply(&mut self, start: &[u8]) -> io::Result<Reply> {
        let mut input = start.chain(&mut self.stream).take(REPLY_BYTES_MAX);
        let (mut first_code, mut lines) = (None, Vec::new());
        loop {
            let mut line = Vec::new();
            input.read_until(b'\n', &mut line).await?;
            if input.limit() == 0 {
                return Err(io::Error::other(format!("the reply exceeds {REPLY_BYTES_MAX} bytes")));
            }
            if line.is_empty() {
                return Err(io::Error::other("the server closed the connection"));
            }
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            match parse_line(&line) {
                Some((code, is_last, text)) if *first_code.get_or_insert(code) == code => {
                    lines.push(text.to_owned());
                    if is_last {
                        return Ok(Reply { code, lines });
                    }
                }
                _ if first_code.is_some() => lines.push(line.into_owned()),
                _ => return Err(io::Error::other(format!("not an SMTP reply: {line:?}"))),
            }
        }
    }
}

/// The code of a line, whether the line ends its reply, and its text.
fn parse_line(line: &str) -> Option<(u16, bool, &str)> {
    let (code, rest) = line.split_at_checked(3)?;
    let text = if rest.is_empty() { rest } else { rest.strip_prefix([' ', '-'])? };
    Some((code.parse().ok()?, !rest.starts_with('-'), text))
}

/// Fails unless the first digit of the code is `class`. `step` is named in the error.
fn require(reply: io::Result<Reply>, class: u16, step: &str) -> Result<Reply, Failure> {
    let failure =
        |text: String| Failure::passing(format!("{text:.ERROR_CHARS_MAX$} (SMTP {step})"));
    let reply = reply.map_err(|error| failure(error.to_string()))?;
    let (kind, reason, is_retryable) = match reply.code / 100 {
        actual if actual == class => return Ok(reply),
        PERMANENT_ERROR => ("permanent error", FailureReason::Client, false),
        TRANSIENT_ERROR => ("transient error", FailureReason::Server, true),
        _ => ("unexpected reply", FailureReason::Other, true),
    };
    let text = format!("{kind} ({}): {}", reply.code, reply.lines.join(" "));
    Err(Failure { reason, is_retryable, ..failure(text) })
}
