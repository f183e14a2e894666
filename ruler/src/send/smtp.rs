//! Mail servers: one connection a mail, encrypted at once, after `STARTTLS`, or not at all.
//!
//! The client of a configuration makes and encrypts connections, so that `tls_config` means the same everywhere and mail
//! keeps to the same addresses as all else. lettre speaks SMTP over them, and writes mail out.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use alerting::config::receiver::email::Email;
use alerting::config::receiver::values::HostPort;
use alerting::notification::Notification;
use alerting::payload::{FailureReason, Mail, PayloadContext, SmtpLogin, login, mail};
use chassis::Context;
use chassis::network::Connection;
use client::TcpClient;
use lettre::Message;
use lettre::address::Envelope;
use lettre::message::header::{ContentTransferEncoding, ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Mailboxes, MultiPart, SinglePart};
use lettre::transport::smtp::Error as SmtpError;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::Starttls;
use lettre::transport::smtp::extension::ClientId;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Failure;

/// What servers are greeted as, unless the configuration says otherwise.
const HELLO: &str = "localhost";

/// A server begins a conversation with a greeting, but not once more after `STARTTLS`, where lettre waits for one.
const GREETING: &[u8] = b"220 encrypted\r\n";

/// Held by whoever writes a mail. One about hundreds of alerts takes a while, and all other notifications need a core, too.
static WRITING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A server that takes mail.
#[derive(Debug)]
pub(super) struct MailServer {
    email: Box<Email>,
    client: TcpClient,
    address: HostPort,
    hello: ClientId,
    encryption: Encryption,
}

/// When a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encryption {
    AtOnce,
    StartTls,
    Never,
}

/// `None` once somebody has taken it.
type Lendable = Arc<Mutex<Option<Box<dyn Connection>>>>;

/// A connection that lettre speaks over, and that can be taken back.
struct SharedConnection {
    inner: Lendable,
    /// What is read before anything else.
    greeting: &'static [u8],
}

impl MailServer {
    pub(super) fn new(email: &Email, context: &Context) -> Result<Self, String> {
        let tls = email.tls_config.as_ref().map(|tls| &tls.0);
        let hello = email.hello.clone().filter(|hello| !hello.is_empty());
        let encryption = match (email.is_tls_implicit(), email.require_tls) {
            (true, _) => Encryption::AtOnce,
            (false, Some(false)) => Encryption::Never,
            (false, _) => Encryption::StartTls,
        };
        Ok(Self {
            email: Box::new(email.clone()),
            client: TcpClient::new(tls, context).map_err(|error| error.to_string())?,
            address: email.smarthost.clone().ok_or("no global SMTP smarthost set")?,
            hello: ClientId::Domain(hello.unwrap_or_else(|| HELLO.to_owned())),
            encryption,
        })
    }

    /// Hands over a mail about a notification. The server answers for it from then on.
    pub(super) async fn deliver(
        &self,
        notification: &Notification,
        context: &PayloadContext<'_>,
    ) -> Result<(), Failure> {
        let (envelope, text) = {
            let _turn = WRITING.lock().await;
            // Whoever has a short message goes first.
            tokio::task::yield_now().await;
            let message = write_mail(&mail(&self.email, notification, context)?)?;
            (message.envelope().clone(), message.formatted())
        };
        let login = login(&self.email, context)?;
        let mut smtp = self.connect().await?;
        if let Some(login) = &login {
            self.log_in(&mut smtp, login).await?;
        }
        smtp.send(&envelope, &text).await?;
        // The mail is delivered, whatever becomes of the farewell.
        drop(smtp.quit().await);
        Ok(())
    }

    async fn connect(&self) -> Result<AsyncSmtpConnection, Failure> {
        let HostPort { host, port } = &self.address;
        let mut stream = self.client.connect(host, *port).await.map_err(Failure::passing)?;
        if self.encryption == Encryption::AtOnce {
            stream = self.client.encrypt(stream, host).await.map_err(Failure::passing)?;
        }
        let (connection, shared) = SharedConnection::new(stream, b"");
        let mut smtp =
            AsyncSmtpConnection::connect_with_transport(Box::new(connection), &self.hello).await?;
        if self.encryption != Encryption::StartTls {
            return Ok(smtp);
        }
        if !smtp.can_starttls() {
            return Err(Failure::passing(format!(
                "'require_tls' is true (default) but \"{}\" does not advertise the STARTTLS extension",
                self.address
            )));
        }
        smtp.command(Starttls).await?;
        // Whatever has been read ahead goes with it: nobody but the server speaks after this.
        drop(smtp);
        let plain = shared.lock().take().ok_or_else(|| Failure::passing("connection lost"))?;
        let stream = self.client.encrypt(plain, host).await.map_err(Failure::passing)?;
        let (connection, _) = SharedConnection::new(stream, GREETING);
        Ok(AsyncSmtpConnection::connect_with_transport(Box::new(connection), &self.hello).await?)
    }

    /// Servers that ask for no login get none. As Go does it, PLAIN shows the password to this machine or over an encrypted
    /// connection only.
    async fn log_in(
        &self,
        smtp: &mut AsyncSmtpConnection,
        login: &SmtpLogin,
    ) -> Result<(), Failure> {
        let [plain, other] = [Mechanism::Plain, Mechanism::Login]
            .map(|mechanism| smtp.server_info().supports_auth_mechanism(mechanism));
        let is_local = ["localhost", "127.0.0.1", "::1"].contains(&self.address.host.as_str());
        let refused =
            |error: SmtpError| Failure { reason: FailureReason::Auth, ..Failure::from(error) };
        if plain {
            if self.encryption == Encryption::Never && !is_local {
                return Err(Failure::lasting("PLAIN auth: unencrypted connection"));
            }
            let command = format!("AUTH PLAIN {}\r\n", login.plain());
            smtp.command(command).await.map_err(refused)?;
        } else if other {
            let credentials = Credentials::new(login.username.clone(), login.password.clone());
            smtp.auth(&[Mechanism::Login], &credentials).await.map_err(refused)?;
        }
        Ok(())
    }
}

/// Text before HTML: programs show the last part that they can.
fn write_mail(mail: &Mail) -> Result<Message, Failure> {
    let wrong = |what: &str, error: &dyn fmt::Display| {
        Failure::lasting(format!("parse '{what}' addresses: {error}"))
    };
    let from: Mailbox = mail.from.parse().map_err(|error| wrong("from", &error))?;
    let to: Mailboxes = mail.to.parse().map_err(|error| wrong("to", &error))?;
    let to = to.into_iter().map(|mailbox| mailbox.email).collect();
    let envelope = Envelope::new(Some(from.email), to).map_err(|error| wrong("to", &error))?;
    let mut message = Message::builder().envelope(envelope);
    for (name, value) in &mail.headers {
        let name = HeaderName::new_from_ascii(name.clone());
        let name = name.map_err(|_| Failure::lasting("invalid header name"))?;
        message = message.raw_header(HeaderValue::new(name, value.clone()));
    }
    let parts = [(ContentType::TEXT_PLAIN, &mail.text), (ContentType::TEXT_HTML, &mail.html)];
    let mut body = MultiPart::alternative().build();
    for (content_type, text) in parts {
        if let Some(text) = text {
            let part = SinglePart::builder()
                .header(content_type)
                .header(ContentTransferEncoding::QuotedPrintable);
            body = body.singlepart(part.body(with_crlf(text)));
        }
    }
    message.multipart(body).map_err(Failure::lasting)
}

/// A text whose lines end as those of mails do. lettre does the same, but moves the rest of the text for each line:
/// mails of a hundred alerts would keep all other notifications waiting.
pub(super) fn with_crlf(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\n', "\r\n")
}

impl From<SmtpError> for Failure {
    fn from(error: SmtpError) -> Self {
        if error.is_permanent() {
            return Self { reason: FailureReason::Client, ..Self::lasting(error) };
        }
        let reason =
            if error.is_transient() { FailureReason::Server } else { FailureReason::Other };
        Self { reason, ..Self::passing(error) }
    }
}

impl SharedConnection {
    fn new(stream: Box<dyn Connection>, greeting: &'static [u8]) -> (Self, Lendable) {
        let inner = Arc::new(Mutex::new(Some(stream)));
        (Self { inner: Arc::clone(&inner), greeting }, inner)
    }

    fn poll<T>(
        &self,
        poll: impl FnOnce(Pin<&mut (dyn Connection + 'static)>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match self.inner.lock().as_deref_mut() {
            Some(stream) => poll(Pin::new(stream)),
            None => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for SharedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.greeting.is_empty() {
            return self.poll(|stream| stream.poll_read(cx, buffer));
        }
        let (now, later) = self.greeting.split_at(self.greeting.len().min(buffer.remaining()));
        buffer.put_slice(now);
        self.greeting = later;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SharedConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}

impl AsyncTokioStream for SharedConnection {
    /// Nobody asks: the client knows where it has connected to.
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl fmt::Debug for SharedConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedConnection").finish_non_exhaustive()
    }
}
